//! A proxy on loopback that speaks HTTP's CONNECT and SOCKS5. It demands the login `alice:secret@`, and leads to one server whatever name
//! is asked for.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

const SOCKS5: u8 = 5;
/// The login in base64.
const BASIC: &str = "Basic YWxpY2U6c2VjcmV0QA==";

type Client = BufReader<TcpStream>;

/// It runs until its runtime ends.
pub struct Proxy {
    pub address: SocketAddr,
    tunnels: Arc<AtomicUsize>,
}

impl Proxy {
    pub async fn to(server: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = Self { address: listener.local_addr().unwrap(), tunnels: Arc::default() };
        let tunnels = Arc::clone(&proxy.tunnels);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(serve(BufReader::new(client), server, Arc::clone(&tunnels)));
            }
        });
        proxy
    }

    /// How many connections it has opened to the server.
    pub fn tunnels(&self) -> usize {
        self.tunnels.load(Ordering::SeqCst)
    }
}

async fn serve(mut client: Client, server: SocketAddr, tunnels: Arc<AtomicUsize>) -> io::Result<()> {
    let is_accepted = if client.read_u8().await? == SOCKS5 {
        socks(&mut client).await?
    } else {
        connect(&mut client).await?
    };
    if is_accepted {
        tunnels.fetch_add(1, Ordering::SeqCst);
        tokio::io::copy_bidirectional(&mut client, &mut TcpStream::connect(server).await?).await?;
    }
    Ok(())
}

async fn connect(client: &mut Client) -> io::Result<bool> {
    let mut head = String::new();
    while client.read_line(&mut head).await? > "\r\n".len() {}
    let status = if head.contains(BASIC) { "200 OK" } else { "407 Proxy Authentication Required" };
    client.write_all(format!("HTTP/1.1 {status}\r\n\r\n").as_bytes()).await?;
    Ok(head.contains(BASIC))
}

/// RFC 1928 and 1929.
async fn socks(client: &mut Client) -> io::Result<bool> {
    let _methods = counted(client).await?;
    client.write_all(&[SOCKS5, 2]).await?;
    let _version = client.read_u8().await?;
    let (user, password) = (counted(client).await?, counted(client).await?);
    let is_accepted = user == b"alice" && password == b"secret@";
    client.write_all(&[1, u8::from(!is_accepted)]).await?;
    if is_accepted {
        let length = match client.read_u32().await?.to_be_bytes() {
            [.., 1] => 4,
            [.., 4] => 16,
            _ => client.read_u8().await?.into(),
        };
        // The address and the port.
        client.read_exact(&mut vec![0; length + 2]).await?;
        client.write_all(&[SOCKS5, 0, 0, 1, 0, 0, 0, 0, 0, 0]).await?;
    }
    Ok(is_accepted)
}

/// A length, and so many bytes.
async fn counted(client: &mut Client) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; client.read_u8().await?.into()];
    client.read_exact(&mut bytes).await?;
    Ok(bytes)
}
