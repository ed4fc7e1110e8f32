//! Faults of a data centre. Each can be repeated, and `heal` removes all faults of a node's network link.

use anyhow::{Result, bail};

use crate::network::inside;
use crate::process::{in_control_group, kill, run};
use crate::state::Cluster;
use crate::{control_plane, node};

/// The comment that marks the rules for `heal`.
const COMMENT: [&str; 4] = ["-m", "comment", "--comment", "quorate-fault"];

/// A node loses its power: the kubelet, the runtime and all containers end at once, and its network link is cut.
pub(crate) fn kill_node(cluster: &Cluster, node: u8) -> Result<()> {
    cut(cluster, node)?;
    kill(|| node::processes(cluster, node, ""))?;
    kill(|| in_control_group(&format!("/{}/", cluster.control_group(node))))
}

/// Starts a node again, with its disk as it was.
pub(crate) fn restart_node(cluster: &Cluster, node: u8) -> Result<()> {
    heal(cluster, node)?;
    if node::processes(cluster, node, "").is_empty() {
        node::start_containerd(cluster, node)?;
        node::start_kubelet(cluster, node)?;
        node::start_proxy(cluster, node)?;
    }
    Ok(())
}

/// Restarts only the kubelet.
pub(crate) fn restart_kubelet(cluster: &Cluster, node: u8) -> Result<()> {
    kill(|| node::processes(cluster, node, "kubelet"))?;
    node::start_kubelet(cluster, node)
}

/// Drops all packets to and from a node.
pub(crate) fn cut(cluster: &Cluster, node: u8) -> Result<()> {
    heal(cluster, node)?;
    drop_packets(cluster, node, &[])
}

/// Drops some packets in both directions.
pub(crate) fn lossy(cluster: &Cluster, node: u8, percent: u8) -> Result<()> {
    if percent > 100 {
        bail!("--percent must be between 0 and 100");
    }
    heal(cluster, node)?;
    let probability = format!("{:.2}", f64::from(percent) / 100.0);
    drop_packets(cluster, node, &["-m", "statistic", "--mode", "random", "--probability", &probability])
}

/// The rules are in the first and the last chain that a packet passes, so that they also affect the node's Pods.
fn drop_packets(cluster: &Cluster, node: u8, matches: &[&str]) -> Result<()> {
    for place in [["raw", "PREROUTING", "-i"], ["mangle", "POSTROUTING", "-o"]] {
        let [table, chain, direction] = place;
        let words = [iptables(cluster), "-w", "-t", table, "-I", chain, direction, "eth0"];
        inside(cluster, node, &[&words, matches, &COMMENT, &["-j", "DROP"]].concat())?;
    }
    Ok(())
}

/// Limits the rate in both directions.
pub(crate) fn slow(cluster: &Cluster, node: u8, rate: &str) -> Result<()> {
    heal(cluster, node)?;
    let limit = ["root", "tbf", "rate", rate, "burst", "32kbit", "latency", "400ms"];
    inside(cluster, node, &[&["tc", "qdisc", "add", "dev", "eth0"], limit.as_slice()].concat())?;
    run(&[&["tc", "qdisc", "add", "dev", cluster.cable(node).as_str()], limit.as_slice()].concat())?;
    Ok(())
}

/// Gives the connections of its Pods to other nodes' members the node's own address.
pub(crate) fn masquerade(cluster: &Cluster, node: u8) -> Result<()> {
    let rule = [iptables(cluster), "-w", "-t", "nat", "-I", "POSTROUTING"];
    let which = ["-o", "eth0", "-p", "tcp", "--dport", "2380"];
    inside(cluster, node, &[&rule, which.as_slice(), &COMMENT, &["-j", "MASQUERADE"]].concat())?;
    Ok(())
}

/// Removes all faults of a node's network link.
pub(crate) fn heal(cluster: &Cluster, node: u8) -> Result<()> {
    for table in ["raw", "mangle", "nat"] {
        let rules = inside(cluster, node, &[iptables(cluster), "-w", "-t", table, "-S"])?;
        for rule in rules.lines().filter(|rule| rule.contains("quorate-fault")) {
            let rule = rule.replacen("-A", "-D", 1).replace('"', "");
            let words: Vec<&str> = rule.split_whitespace().collect();
            inside(cluster, node, &[&[iptables(cluster), "-w", "-t", table], words.as_slice()].concat())?;
        }
    }
    if inside(cluster, node, &["tc", "qdisc", "show", "dev", "eth0"])?.contains("tbf") {
        inside(cluster, node, &["tc", "qdisc", "del", "dev", "eth0", "root"])?;
    }
    let cable = cluster.cable(node);
    if run(&["tc", "qdisc", "show", "dev", &cable])?.contains("tbf") {
        run(&["tc", "qdisc", "del", "dev", &cable, "root"])?;
    }
    Ok(())
}

/// Kills the apiserver and starts it again.
pub(crate) fn restart_apiserver(cluster: &Cluster) -> Result<()> {
    control_plane::stop_apiserver(cluster)?;
    control_plane::apiserver(cluster)
}

fn iptables(cluster: &Cluster) -> &'static str {
    if cluster.kind.ipv6 { "ip6tables" } else { "iptables" }
}
