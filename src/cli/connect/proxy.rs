//! The proxy on the way to the Kubernetes API.

use std::net::IpAddr;

use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::SocksV5;
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::TokioExecutor;
use kube::client::ConfigExt as _;
use kube::{Client, Config};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use tower::{BoxError, ServiceBuilder};

use crate::problem::Problem;

/// The proxy for a server. `configured` is the kubeconfig's `proxy-url`, to which NO_PROXY does not apply.
pub(super) fn choose_proxy(
    server: &Uri,
    configured: Option<&str>,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<Option<Uri>, Problem> {
    if let Some(url) = configured {
        return parse(url, "proxy-url in the kubeconfig").map(Some);
    }
    let non_empty = |name: &str| variable(name).filter(|value| !value.is_empty());
    let in_either_case = |name: &str| non_empty(name).or_else(|| non_empty(&name.to_lowercase()));
    if is_loopback(server) || in_either_case("NO_PROXY").is_some_and(|list| is_excluded(server, &list)) {
        return Ok(None);
    }
    let name = if server.scheme_str() == Some("https") { "HTTPS_PROXY" } else { "HTTP_PROXY" };
    in_either_case(name).map(|url| parse(&url, name)).transpose()
}

/// Like kubectl, the program uses no proxy from the environment for a server on this machine.
fn is_loopback(server: &Uri) -> bool {
    let host = server.host().unwrap_or_default().trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

/// Whether the value of NO_PROXY covers a server.
fn is_excluded(server: &Uri, no_proxy: &str) -> bool {
    // The matcher applies `*` only to names, and knows neither `*.example.com` nor `[::1]`. kubectl accepts them.
    let entries = no_proxy.split(',').map(|entry| match entry.trim() {
        "*" => "*,0.0.0.0/0,::/0",
        entry => entry.trim_start_matches("*.").trim_matches(['[', ']']),
    });
    let no_proxy = entries.collect::<Vec<_>>().join(",");
    // The matcher gets a placeholder for the proxy: it would treat an invalid URL as no proxy, but `parse` must report that.
    let matcher = Matcher::builder().all("http://proxy.invalid").no(no_proxy).build_lossy();
    matcher.intercept(server).is_none()
}

/// Parses a proxy's URL into the form that kube needs: with a scheme and a port, and with special characters of the login escaped.
fn parse(url: &str, origin: &str) -> Result<Uri, Problem> {
    // The URL may have a password, so it is not shown.
    let invalid = || {
        Problem::Usage(format!(
            "{origin} is no URL of a proxy; write http://, https:// or socks5://HOST:PORT"
        ))
    };
    let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
    let (scheme, port) = match scheme.to_lowercase().as_str() {
        "http" => ("http", 80),
        "https" => ("https", 443),
        "socks5" | "socks5h" => ("socks5", 1080),
        _ => return Err(invalid()),
    };
    let escape = |text: &str| {
        percent_encode(&percent_decode_str(text).collect::<Vec<_>>(), NON_ALPHANUMERIC).to_string()
    };
    let (login, address) = match rest.rsplit_once('@') {
        Some((login, address)) => {
            let (user, password) = login.split_once(':').unwrap_or((login, ""));
            (format!("{}:{}@", escape(user), escape(password)), address)
        }
        None => (String::new(), rest),
    };
    let address: Uri = format!("{scheme}://{address}").parse().map_err(|_| invalid())?;
    let host = address.host().ok_or_else(invalid)?;
    let port = address.port_u16().unwrap_or(port);
    format!("{scheme}://{login}{host}:{port}").parse().map_err(|_| invalid())
}

/// A client that uses the proxy of `config`, if that has one. kube sends no password to a SOCKS5 proxy.
pub(super) fn client_with_proxy(config: Config) -> kube::Result<Client> {
    let socks = config.proxy_url.as_ref().filter(|proxy| proxy.scheme_str() == Some("socks5"));
    let login = socks.and_then(|proxy| proxy.authority()?.as_str().split_once('@')?.0.split_once(':'));
    let Some((proxy, (user, password))) = socks.zip(login) else { return Client::try_from(config) };
    let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    let socks = SocksV5::new(proxy.clone(), tcp).with_auth(decode(user), decode(password));
    let tls = config.rustls_https_connector_with_connector(socks)?;
    let service = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .option_layer(config.auth_layer()?)
        .layer(config.extra_headers_layer()?)
        .map_err(BoxError::from)
        .service(hyper_util::client::legacy::Client::builder(TokioExecutor::new()).build(tls));
    Ok(Client::new(service, config.default_namespace))
}

#[cfg(test)]
mod tests {
    use super::choose_proxy;

    fn proxy(server: &str, configured: Option<&str>, variables: &[(&str, &str)]) -> String {
        let variable = |name: &str| variables.iter().find(|one| one.0 == name).map(|one| one.1.to_owned());
        match choose_proxy(&server.parse().unwrap(), configured, variable) {
            Ok(proxy) => proxy.map_or_default(|proxy| proxy.to_string()),
            Err(problem) => problem.to_string(),
        }
    }

    #[test]
    fn no_proxy_covers_domains_addresses_and_ranges() {
        for (server, list, is_direct) in [
            ("https://api.corp.example", "corp.example", true),
            ("https://corp.example", "other, CORP.example,", true),
            ("https://corp.example", ".corp.example", true),
            ("https://api.corp.example:6443", " other , .CORP.example ", true),
            ("https://API.Corp.Example", "corp.example", true),
            ("https://api.corp.example", "*.corp.example", true),
            ("https://notcorp.example", "corp.example,,", false),
            ("https://corp.example:6443", "corp.example:6443", false),
            ("https://192.0.2.7", "192.0.2.0/24", true),
            ("https://192.0.2.7", "198.51.100.0/24,2.7", false),
            ("https://192.0.2.7:6443", "192.0.2.7", true),
            ("https://[2001:db8::1]", "2001:db8::1", true),
            ("https://[2001:db8::1]", "[2001:db8::1]", true),
            ("https://[2001:db8::1]:6443", "2001:db8::/32", true),
            ("https://[2001:db8::1]:6443", "*", true),
            ("https://192.0.2.7:6443", "a, * ", true),
            ("https://corp.example", "a,*", true),
            ("https://corp.example", "proxy.example", false),
            ("https://127.0.0.1:6443", "", true),
            ("https://[::1]:6443", "", true),
            ("https://LocalHost:6443", "", true),
        ] {
            let found = proxy(server, None, &[("HTTPS_PROXY", "proxy.example:3128"), ("no_proxy", list)]);
            assert_eq!(found, if is_direct { "" } else { "http://proxy.example:3128/" }, "{server} {list}");
        }
    }

    #[test]
    fn the_kubeconfig_wins_and_the_scheme_chooses_the_variable() {
        let variables = [("https_proxy", "http://a:1"), ("HTTP_PROXY", "http://b:2"), ("NO_PROXY", "near")];
        assert_eq!(proxy("https://far", None, &variables), "http://a:1/");
        assert_eq!(proxy("http://far", None, &variables), "http://b:2/");
        assert_eq!(
            proxy("https://near", Some("socks5h://u:p@s%21@c"), &variables),
            "socks5://u:p%40s%21@c:1080/"
        );
        let refusal = proxy("https://far", Some("ftp://u:secret@c"), &[]);
        assert!(refusal.starts_with("proxy-url in the kubeconfig is no URL") && !refusal.contains("secret"));
    }
}
