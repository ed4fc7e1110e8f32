//! Reads one page over HTTP, with a deadline and a size limit.
//!
//! HTTP/1.0 is enough for a small answer: the server closes the connection at its end.

use std::sync::Arc;
use std::time::Duration;

use quorate_etcd::address::{Address, ClientIdentity};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// Metrics and states are answered from memory, so a longer wait means a network that drops packets.
const DEADLINE: Duration = Duration::from_secs(2);
/// Far above any answer: etcd's metrics have about 100 KiB.
const LONGEST_ANSWER: u64 = 1 << 20;

/// The body of a 200 answer of `host` (`address:port`), or an error text.
pub async fn read(host: &str, path: &str) -> Result<Vec<u8>, String> {
    page(host, async { ask(TcpStream::connect(host).await?, host, path).await }).await
}

/// The same at a member's client port.
pub async fn read_from(
    address: &Address,
    identity: Option<&ClientIdentity>,
    path: &str,
) -> Result<Vec<u8>, String> {
    let Some(identity) = identity else { return read(&address.dial, path).await };
    let config =
        crate::handshake::config(identity, rustls::DEFAULT_VERSIONS).map_err(|error| error.to_string())?;
    let name = ServerName::try_from(address.name.clone()).map_err(|error| error.to_string())?;
    let answer = async {
        let tcp = TcpStream::connect(&address.dial).await?;
        ask(TlsConnector::from(Arc::new(config)).connect(name, tcp).await?, &address.dial, path).await
    };
    page(&address.dial, answer).await
}

async fn page(host: &str, answer: impl Future<Output = std::io::Result<Vec<u8>>>) -> Result<Vec<u8>, String> {
    match tokio::time::timeout(DEADLINE, answer).await {
        Err(_) => Err(format!("no answer from {host} within {} s", DEADLINE.as_secs())),
        Ok(Err(error)) => Err(format!("{host}: {error}")),
        Ok(Ok(answer)) => body(&answer).map(<[u8]>::to_vec).map_err(|why| format!("{host}: {why}")),
    }
}

/// Whether a health check fails: `host` takes the request, and answers 503 or not in time. A port that a NetworkPolicy or a
/// mesh keeps closed tells nothing.
pub(crate) async fn fails(host: &str, path: &str) -> bool {
    let Ok(Ok(stream)) = tokio::time::timeout(DEADLINE, TcpStream::connect(host)).await else { return false };
    let Ok(answer) = tokio::time::timeout(DEADLINE, ask(stream, host, path)).await else { return true };
    answer.is_ok_and(|answer| answer.split(|byte| *byte == b' ').nth(1) == Some(b"503"))
}

async fn ask(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    host: &str,
    path: &str,
) -> std::io::Result<Vec<u8>> {
    let request = format!("GET {path} HTTP/1.0\r\nHost: {host}\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut answer = Vec::new();
    match stream.take(LONGEST_ANSWER).read_to_end(&mut answer).await {
        // The server may close without TLS's last message.
        Err(error) if error.kind() != std::io::ErrorKind::UnexpectedEof => Err(error),
        Ok(_) | Err(_) => Ok(answer),
    }
}

fn body(answer: &[u8]) -> Result<&[u8], String> {
    let end = answer.windows(4).position(|window| window == b"\r\n\r\n").ok_or("no whole HTTP answer")?;
    let (head, body) = answer.split_at(end + 4);
    let head = String::from_utf8_lossy(head);
    let first = head.lines().next().unwrap_or_default();
    if first.split(' ').nth(1) == Some("200") { Ok(body) } else { Err(format!("it answers {first}")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_answer_with_status_200_is_accepted() {
        assert_eq!(body(b"HTTP/1.0 200 OK\r\ncontent-length: 2\r\n\r\n{}"), Ok(&b"{}"[..]));
        let refused = body(b"HTTP/1.1 503 Service Unavailable\r\n\r\n").unwrap_err();
        assert_eq!(refused, "it answers HTTP/1.1 503 Service Unavailable");
        for bad in [&b""[..], b"HTTP/1.0 200 OK\r\n", b"nonsense\r\n\r\n{}"] {
            assert!(body(bad).is_err());
        }
    }

    #[tokio::test]
    async fn a_server_that_answers_is_read_to_its_end() {
        let long = "x".repeat(100_000);
        let routes = axum::Router::new().route("/page", axum::routing::get(long.clone()));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let host = listener.local_addr().unwrap().to_string();
        let server = tokio::spawn(async move { axum::serve(listener, routes).await });
        let (page, nothing) = (read(&host, "/page").await, read(&host, "/nothing").await);
        server.abort();
        assert_eq!(page, Ok(long.into_bytes()));
        assert_eq!(nothing, Err(format!("{host}: it answers HTTP/1.0 404 Not Found")));
    }

    #[tokio::test]
    async fn a_check_fails_only_if_its_server_says_so_or_hangs() {
        use axum::routing::get;
        let routes = axum::Router::new()
            .route("/well", get("ok"))
            .route("/ill", get(axum::http::StatusCode::SERVICE_UNAVAILABLE))
            .route("/hangs", get(std::future::pending::<()>));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let host = listener.local_addr().unwrap().to_string();
        let server = tokio::spawn(async move { axum::serve(listener, routes).await });
        for (path, wanted) in [("/well", false), ("/unknown", false), ("/ill", true), ("/hangs", true)] {
            assert_eq!(fails(&host, path).await, wanted, "{path}");
        }
        server.abort();
        let closed = tokio::net::TcpSocket::new_v4().unwrap();
        closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        assert!(!fails(&closed.local_addr().unwrap().to_string(), "/well").await);
    }
}
