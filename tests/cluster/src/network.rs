//! A bridge, and for each node a network namespace with a link to it.

use std::fs;
use std::net::IpAddr;

use anyhow::{Context, Result};

use crate::process::run;
use crate::state::Cluster;

/// Whether this machine has IPv6.
pub(crate) fn has_ipv6() -> bool {
    fs::read_to_string("/proc/sys/net/ipv6/conf/all/disable_ipv6")
        .is_ok_and(|disabled| disabled.trim() == "0")
}

/// Creates the whole network.
pub(crate) fn up(cluster: &Cluster) -> Result<()> {
    let (bridge, gateway) = (cluster.bridge(), cluster.gateway().to_string());
    run(&["ip", "link", "add", &bridge, "type", "bridge"])
        .context("cannot make a bridge, which needs CAP_NET_ADMIN")?;
    run(&address(cluster, cluster.gateway(), &bridge).each_ref().map(String::as_str))?;
    run(&["ip", "link", "set", &bridge, "up"])?;
    // All addresses are unique. Without this, the kernel would look for a second owner of each IPv6 address first, which
    // makes every start of a Pod 2 s longer.
    let unique = ["net.ipv6.conf.all.accept_dad=0", "net.ipv6.conf.default.accept_dad=0"];
    let (family, settings) = if cluster.kind.ipv6 {
        // The networks of Pods inherit the settings of their node, not those of the host. An older kernel cannot do that.
        drop(fs::write("/proc/sys/net/core/devconf_inherit_init_net", "3"));
        // The host forwards nothing between the nodes, which are on the same link. It might lose its own routes if it did.
        ("-6", [&["net.ipv6.conf.all.forwarding=1"], unique.as_slice()].concat())
    } else {
        fs::write("/proc/sys/net/ipv4/ip_forward", "1")?;
        ("-4", vec!["net.ipv4.ip_forward=1"])
    };
    for node in cluster.node_numbers() {
        let (namespace, cable) = (cluster.namespace(node), cluster.cable(node));
        run(&["ip", "netns", "add", &namespace])?;
        run(&["ip", "link", "add", &cable, "type", "veth", "peer", "name", "eth0", "netns", &namespace])?;
        run(&["ip", "link", "set", &cable, "master", &bridge, "up"])?;
        inside(cluster, node, &[&["sysctl", "-qw"], settings.as_slice()].concat())?;
        inside(cluster, node, &["ip", "link", "set", "lo", "up"])?;
        let own = address(cluster, cluster.node_address(node), "eth0");
        inside(cluster, node, &own.each_ref().map(String::as_str))?;
        inside(cluster, node, &["ip", "link", "set", "eth0", "up"])?;
        inside(cluster, node, &["ip", family, "route", "add", "default", "via", &gateway])?;
        // The host needs a route to the Pods, since tests, and operators under development, run there.
        let (pods, through) = (cluster.pod_network(node), cluster.node_address(node).to_string());
        run(&["ip", family, "route", "replace", &pods, "via", &through])?;
    }
    for node in cluster.node_numbers() {
        for other in cluster.node_numbers().filter(|other| *other != node) {
            let (pods, through) = (cluster.pod_network(other), cluster.node_address(other).to_string());
            inside(cluster, node, &["ip", family, "route", "add", &pods, "via", &through])?;
        }
    }
    Ok(())
}

/// The command that gives a link its address, of which the kernel need not look for a second owner.
fn address(cluster: &Cluster, address: IpAddr, link: &str) -> [String; 7] {
    let address = format!("{address}/{}", cluster.prefix());
    ["ip", "addr", "add", &address, "dev", link, "nodad"].map(str::to_owned)
}

/// Runs a command in a node's network. (`ip netns exec` would mount /sys again and hide the control groups.)
pub(crate) fn inside(cluster: &Cluster, node: u8, words: &[&str]) -> Result<String> {
    let namespace = format!("--net=/run/netns/{}", cluster.namespace(node));
    run(&[&["nsenter", namespace.as_str()], words].concat())
}

/// Removes the network. Routes disappear with the bridge, links with the namespaces.
pub(crate) fn down(cluster: &Cluster) -> Result<()> {
    let namespaces = run(&["ip", "netns", "list"])?;
    for node in cluster.node_numbers() {
        let name = cluster.namespace(node);
        if namespaces.lines().any(|line| line.split(' ').next() == Some(&name)) {
            run(&["ip", "netns", "del", &name])?;
        }
    }
    let cables = cluster.node_numbers().map(|node| cluster.cable(node));
    for link in cables.chain([cluster.bridge()]) {
        // Usually the link is gone already: the kernel removes it a moment after its other end.
        if std::path::Path::new("/sys/class/net").join(&link).exists() {
            drop(run(&["ip", "link", "del", &link]));
        }
    }
    Ok(())
}
