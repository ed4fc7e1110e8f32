//! Advice on the port of the HTTP gateway. With TLS, and gRPC and HTTP on one port, etcd runs gRPC inside Go's HTTP server
//! (server/embed/serve.go), which is slower.

use quorate_api::access::Gateway;
use quorate_api::cluster::{Plain, TlsMode};

use super::facts::Facts;

pub(super) fn gateway_advice(facts: &Facts) -> Option<&'static str> {
    let Some(cluster) = &facts.cluster else {
        return facts.shares_port.then_some(
            "gRPC shares its port with HTTP, which makes it slower and can delay watches. Give HTTP another port, such as 2383, with \
             --listen-client-http-urls. Move health checks, scrapers and clients of the gateway there, and give it to doctor with --metrics.",
        );
    };
    let spec = &cluster.spec;
    if spec.tls.mode == TlsMode::Disabled || spec.tls.plain.contains(&Plain::Clients) {
        return None;
    }
    match spec.access.as_ref().and_then(|access| access.gateway) {
        None | Some(Gateway::SharedPort) => Some(
            "gRPC shares its port with HTTP, which makes it slower and can delay watches. Set spec.access.gateway to OwnPort. If you have \
             clients of the HTTP gateway, such as Patroni or APISIX, first set BothPorts, wait for the roll-out, and move them to port 2383, \
             which your NetworkPolicies must allow.",
        ),
        Some(Gateway::BothPorts) => Some(
            "gRPC shares its port with HTTP, which makes it slower and can delay watches. When all clients of the HTTP gateway use port \
             2383, set spec.access.gateway to OwnPort.",
        ),
        Some(Gateway::OwnPort) => None,
    }
}
