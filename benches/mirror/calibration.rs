//! Whether the proxy gives the distances and the bandwidth on which the other figures rest.

use std::time::{Duration, Instant};

use quorate_real_etcd::Proxy;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::waits::Wait;

/// Round trips for each distance, of which the shortest counts.
const TRIPS: usize = 20;

pub(crate) async fn measure(waits: &mut Vec<Wait>) {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let proxy = Proxy::to(listener.local_addr().unwrap()).unwrap();
    let mut client = TcpStream::connect(proxy.address()).await.unwrap();
    let mut server = listener.accept().await.unwrap().0;
    client.set_nodelay(true).unwrap();
    server.set_nodelay(true).unwrap();
    let mut excess = Duration::ZERO;
    for distance in [0, 1, 5, 30, 100].map(Duration::from_millis) {
        proxy.distance(distance);
        let mut least = Duration::MAX;
        for _ in 0..TRIPS {
            least = least.min(
                transfer(&mut client, &mut server, 1).await + transfer(&mut server, &mut client, 1).await,
            );
        }
        excess = excess.max(least.saturating_sub(distance));
    }
    waits.push(Wait::new(
        "what the proxy adds to a distance of 0 to 100 ms",
        excess,
        Duration::from_millis(1),
    ));
    proxy.distance(Duration::ZERO);
    proxy.change(|link| link.to_client.bytes_per_second = Some(1_000_000));
    let took = transfer(&mut server, &mut client, 400_000).await;
    waits.push(Wait::new("400 kB through the proxy at 1 MB/s", took, Duration::from_millis(1500)));
}

async fn transfer(from: &mut TcpStream, to: &mut TcpStream, bytes: usize) -> Duration {
    let sent = vec![0; bytes];
    let mut received = sent.clone();
    let begun = Instant::now();
    tokio::try_join!(from.write_all(&sent), to.read_exact(&mut received)).unwrap();
    begun.elapsed()
}
