//! Reads one page over HTTP, with a deadline and a size limit.

use std::io;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::header::{CONNECTION, HOST};
use http::{Request, StatusCode};
use http_body_util::{BodyExt as _, Empty};
use hyper_util::rt::TokioIo;
use quorate_etcd::address::{Address, ClientIdentity};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::handshake::{client_config, connect_tls};

/// Metrics and states are answered from memory, so a longer wait means a network that drops packets.
const DEADLINE: Duration = Duration::from_secs(2);
/// etcd's metrics have about 100 KiB. A page above the limit is cut off, not refused: the beginning of `/v2/keys` is enough to show
/// that v2 keys exist.
const MAX_ANSWER_BYTES: usize = 1 << 20;

type Answer = io::Result<(StatusCode, Vec<u8>)>;

/// The body of a 200 answer of `host` (`address:port`), or an error text.
pub async fn read(host: &str, path: &str) -> Result<Vec<u8>, String> {
    read_page(host, async { send_request(TcpStream::connect(host).await?, host, path).await }).await
}

/// The body of a 200 answer at a member's client port, with TLS if there is an `identity`.
pub async fn read_from(
    address: &Address,
    identity: Option<&ClientIdentity>,
    path: &str,
) -> Result<Vec<u8>, String> {
    let Some(identity) = identity else { return read(&address.dial, path).await };
    let config = client_config(identity, rustls::DEFAULT_VERSIONS).map_err(|error| error.to_string())?;
    read_page(&address.dial, async {
        send_request(connect_tls(address, config).await?, &address.dial, path).await
    })
    .await
}

async fn read_page(host: &str, answer: impl Future<Output = Answer>) -> Result<Vec<u8>, String> {
    match tokio::time::timeout(DEADLINE, answer).await {
        Err(_) => Err(format!("no answer from {host} within {} s", DEADLINE.as_secs())),
        Ok(Err(error)) => Err(format!("{host}: {}", crate::error::chain(&error))),
        Ok(Ok((StatusCode::OK, body))) => Ok(body),
        Ok(Ok((status, _))) => Err(format!("{host}: it answers {status}")),
    }
}

/// Whether a health check fails: `host` takes the request, and answers 503 or not in time. A port that a NetworkPolicy or a
/// mesh keeps closed does not count as a failure.
pub(crate) async fn health_check_fails(host: &str, path: &str) -> bool {
    let Ok(Ok(stream)) = tokio::time::timeout(DEADLINE, TcpStream::connect(host)).await else { return false };
    let Ok(answer) = tokio::time::timeout(DEADLINE, send_request(stream, host, path)).await else {
        return true;
    };
    matches!(answer, Ok((StatusCode::SERVICE_UNAVAILABLE, _)))
}

/// How long `host` takes to accept a connection, and then to answer that it has no such page; at most the deadline. `None` if it
/// accepts none.
pub(crate) async fn measure_latency(host: &str) -> Option<(Duration, Duration)> {
    let begun = Instant::now();
    let stream = tokio::time::timeout(DEADLINE, TcpStream::connect(host)).await.ok()?.ok()?;
    let connect = begun.elapsed();
    let answer = tokio::time::timeout(DEADLINE, send_request(stream, host, "/")).await;
    (!matches!(answer, Ok(Err(_)))).then(|| (connect, begun.elapsed().saturating_sub(connect)))
}

async fn send_request(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    host: &str,
    path: &str,
) -> Answer {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    // The connection ends with this set, also at a deadline.
    let mut task = JoinSet::new();
    task.spawn(connection);
    let request =
        Request::get(path).header(HOST, host).header(CONNECTION, "close").body(Empty::<Bytes>::new());
    let mut answer =
        sender.send_request(request.map_err(io::Error::other)?).await.map_err(io::Error::other)?;
    let mut body = Vec::new();
    while body.len() < MAX_ANSWER_BYTES
        && let Some(frame) = answer.frame().await
    {
        body.extend_from_slice(&frame.map_err(io::Error::other)?.into_data().unwrap_or_default());
    }
    body.truncate(MAX_ANSWER_BYTES);
    Ok((answer.status(), body))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn only_a_complete_answer_with_status_200_is_accepted() {
        let of = async |answer: &str| {
            let (ours, mut theirs) = tokio::io::duplex(1024);
            let serve = async move {
                assert!(theirs.read(&mut [0; 1024]).await.unwrap() > 0);
                theirs.write_all(answer.as_bytes()).await.unwrap();
            };
            tokio::join!(read_page("a", send_request(ours, "a", "/")), serve).0
        };
        assert_eq!(of("HTTP/1.0 200 OK\r\n\r\n{}").await, Ok(b"{}".to_vec()));
        let cut = "HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\n{}";
        for bad in ["", "HTTP/1.0 200 OK\r\n", "nonsense\r\n\r\n{}", "HTTP/1.1 503 No\r\n\r\n", cut] {
            assert!(of(bad).await.is_err(), "{bad}");
        }
    }

    #[tokio::test]
    async fn a_server_that_answers_is_read_up_to_the_limit() {
        let long = "x".repeat(MAX_ANSWER_BYTES);
        let routes = axum::Router::new().route("/page", axum::routing::get(long.repeat(2)));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let host = listener.local_addr().unwrap().to_string();
        let server = tokio::spawn(async move { axum::serve(listener, routes).await });
        let page = read(&host, "/page").await;
        let nothing = read(&host, "/nothing").await;
        server.abort();
        assert_eq!(page, Ok(long.into_bytes()));
        assert_eq!(nothing, Err(format!("{host}: it answers 404 Not Found")));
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
            assert_eq!(health_check_fails(&host, path).await, wanted, "{path}");
        }
        server.abort();
        let closed = tokio::net::TcpSocket::new_v4().unwrap();
        closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        assert!(!health_check_fails(&closed.local_addr().unwrap().to_string(), "/well").await);
    }
}
