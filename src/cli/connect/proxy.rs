//! The proxy on the way to the Kubernetes API. The rules are those of Go, and so of kubectl; those of curl and of kube differ.

use std::net::IpAddr;

use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::SocksV5;
use hyper_util::rt::TokioExecutor;
use ipnet::IpNet;
use kube::client::ConfigExt as _;
use kube::{Client, Config};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use tower::{BoxError, ServiceBuilder};

use crate::problem::Problem;

/// The proxy for a server. `configured` is the kubeconfig's, to which NO_PROXY does not apply.
pub(super) fn choose_proxy(
    server: &Uri,
    configured: Option<&str>,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<Option<Uri>, Problem> {
    if let Some(url) = configured {
        return parse(url, "proxy-url in the kubeconfig").map(Some);
    }
    let set = |name: &str| variable(name).filter(|value| !value.is_empty());
    let either = |name: &str| set(name).or_else(|| set(&name.to_lowercase()));
    let (name, port) =
        if server.scheme_str() == Some("https") { ("HTTPS_PROXY", 443) } else { ("HTTP_PROXY", 80) };
    let host = server.host().unwrap_or_default().trim_matches(['[', ']']).to_lowercase();
    let port = server.port_u16().unwrap_or(port);
    let is_direct = host == "localhost"
        || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
        || either("NO_PROXY").is_some_and(|list| {
            list.to_lowercase().split(',').any(|entry| entry_covers(entry.trim(), &host, port))
        });
    if is_direct {
        return Ok(None);
    }
    either(name).map(|url| parse(&url, name)).transpose()
}

/// Whether an entry of NO_PROXY applies to a server.
fn entry_covers(entry: &str, host: &str, port: u16) -> bool {
    let address = host.parse::<IpAddr>().ok();
    if entry == "*" {
        return true;
    }
    if let Ok(range) = entry.parse::<IpNet>() {
        return address.is_some_and(|address| range.contains(&address));
    }
    let name_and_port = if entry.parse::<IpAddr>().is_ok() { None } else { entry.rsplit_once(':') };
    let name = match name_and_port {
        Some((name, only)) if only.is_empty() || only.parse() == Ok(port) => name,
        Some(_) => return false,
        None => entry,
    };
    if address.is_some() {
        return name.trim_matches(['[', ']']).parse().ok() == address;
    }
    match name.strip_prefix("*.").or_else(|| name.strip_prefix('.')) {
        Some(domain) => host.ends_with(&format!(".{domain}")),
        None => !name.is_empty() && (host == name || host.ends_with(&format!(".{name}"))),
    }
}

/// Writes the URL as kube needs it: with a scheme and a port, and with all special characters of the login escaped.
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
            Ok(proxy) => proxy.map(|proxy| proxy.to_string()).unwrap_or_default(),
            Err(problem) => problem.to_string(),
        }
    }

    #[test]
    fn no_proxy_is_read_as_go_reads_it() {
        for (server, list, is_direct) in [
            ("https://api.corp.example", "corp.example", true),
            ("https://corp.example", "other, CORP.example,", true),
            ("https://corp.example", ".corp.example", false),
            ("https://api.corp.example", "*.corp.example", true),
            ("https://notcorp.example", "corp.example,,", false),
            ("https://corp.example:6443", "corp.example:6443", true),
            ("https://corp.example", "corp.example:6443", false),
            ("https://192.0.2.7", "192.0.2.0/24", true),
            ("https://192.0.2.7", "198.51.100.0/24,2.7", false),
            ("https://192.0.2.7:6443", "192.0.2.7", true),
            ("https://[2001:db8::1]", "2001:db8::1", true),
            ("https://[2001:db8::1]:6443", "[2001:db8::1]:6443", true),
            ("https://corp.example", "a,*", true),
            ("https://corp.example", "proxy.example", false),
            ("https://127.0.0.1:6443", "", true),
            ("https://localhost:6443", "", true),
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
