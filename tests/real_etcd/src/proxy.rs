//! A TCP proxy on loopback that simulates the network to one server, with its faults.
//!
//! It has its own thread and runtime, so the delay stays the same while the test is busy. Like TCP, it loses nothing
//! within a connection: held data arrive after they are released. A connection ends normally (`FIN` is delayed like
//! data), by [`Proxy::cut`] (`RST` to both ends), or never, after [`Proxy::forget`].

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot, watch};

use crate::timer::Timer;

/// Size of one read.
const CHUNK: usize = 16 << 10;
/// Chunks in transit in one direction of a connection: 16 MiB, more than a TCP window. Beyond that the proxy stops
/// reading, and the sender has to wait.
const WINDOW: usize = 1024;
/// Connections of one proxy: far more than any test makes.
const CONNECTIONS: usize = 10_000;
/// A server on loopback answers sooner.
const CONNECT_DEADLINE: Duration = Duration::from_secs(10);

/// Properties of one direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Way {
    /// Delay of each byte.
    pub delay: Duration,
    /// Limit of all connections together, if any.
    pub bytes_per_second: Option<u32>,
    /// Whether nothing arrives, as if every packet were dropped. Held data arrive later, as TCP would send them again.
    pub held: bool,
}

/// Properties of both directions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Link {
    /// From client to server.
    pub to_server: Way,
    /// From server to client.
    pub to_client: Way,
    /// Whether new connections are reset at once.
    pub refused: bool,
}

impl Link {
    /// A link with this round-trip time, half of it in each direction.
    #[must_use]
    pub fn round_trip(time: Duration) -> Self {
        let way = Way { delay: time / 2, ..Way::default() };
        Self { to_server: way, to_client: way, refused: false }
    }
}

/// Traffic so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Traffic {
    /// Connections that were accepted.
    pub connections: u64,
    /// Bytes that arrived at the server.
    pub to_server: u64,
    /// Bytes that arrived at the client.
    pub to_client: u64,
}

/// A running proxy. Dropping it ends all its connections.
pub struct Proxy {
    address: SocketAddr,
    shared: Arc<Shared>,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

/// Stops the traffic of all its proxies after a number of chunks. Each chunk is what an end has written at once, so the
/// points between chunks cover every moment at which an end can die.
#[derive(Clone, Default)]
pub struct Trap(Arc<Spring>);

struct Spring {
    passed: AtomicU64,
    point: watch::Sender<Point>,
}

struct Point {
    /// Number of chunks after which nothing passes.
    after: u64,
    /// Whether a chunk is being held.
    sprung: bool,
}

/// An event for all connections.
#[derive(Clone, Copy, Debug)]
enum Fate {
    Kept,
    Cut,
    Forgotten,
}

/// State shared by all connections.
struct Shared {
    server: SocketAddr,
    link: watch::Sender<Link>,
    fate: watch::Sender<Fate>,
    trap: Mutex<Option<Trap>>,
    connections: AtomicU64,
    to_server: Direction,
    to_client: Direction,
}

/// State of one direction of all connections.
struct Direction {
    way: fn(&Link) -> Way,
    passed: AtomicU64,
    /// Bytes until all connections are cut; negative: never.
    left: AtomicI64,
    /// When the line is free for the next byte.
    free: Mutex<Instant>,
    rewritten: Mutex<Option<Rewrite>>,
}

/// Text that replaces other text.
#[derive(Clone, Copy)]
struct Rewrite {
    from: &'static str,
    to: &'static str,
}

/// Bytes in transit. An empty chunk is the end of the stream.
struct Chunk {
    due: Instant,
    bytes: Vec<u8>,
}

impl Proxy {
    /// Starts a proxy for a server, at the server's own IP with another port, so that its certificate is valid here,
    /// too.
    pub fn to(server: SocketAddr) -> io::Result<Self> {
        Self::at(server.ip(), server)
    }

    /// Starts a proxy at another IP of this machine.
    pub fn at(ip: std::net::IpAddr, server: SocketAddr) -> io::Result<Self> {
        let listener = std::net::TcpListener::bind((ip, 0))?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        let shared = Arc::new(Shared::new(server));
        let (stop, stopped) = oneshot::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let thread = thread::Builder::new().name("proxy".to_owned()).spawn({
            let shared = shared.clone();
            move || {
                runtime.block_on(async {
                    tokio::select! {
                        () = accept(listener, shared) => {}
                        _ = stopped => {}
                    }
                });
            }
        })?;
        Ok(Self { address, shared, stop: Some(stop), thread: Some(thread) })
    }

    /// Address for clients.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Changes the link for all data read from now on; held data are released or stopped at once.
    pub fn change(&self, change: impl FnOnce(&mut Link)) {
        self.shared.link.send_modify(change);
    }

    /// Sets the round-trip time, and resets everything else.
    pub fn distance(&self, round_trip: Duration) {
        self.change(|link| *link = Link::round_trip(round_trip));
    }

    /// Holds all traffic in both directions without closing connections, or releases it.
    pub fn hold(&self, held: bool) {
        self.change(|link| {
            link.to_server.held = held;
            link.to_client.held = held;
        });
    }

    /// Resets every connection at both ends; data in transit are lost. New connections are accepted.
    pub fn cut(&self) {
        self.shared.fate.send_replace(Fate::Cut);
    }

    /// Resets every connection once this many more bytes have arrived at clients.
    pub fn cut_after(&self, bytes_to_client: u32) {
        self.shared.to_client.left.store(i64::from(bytes_to_client), Ordering::SeqCst);
    }

    /// Resets all connections at the server's end only, as if a firewall had forgotten them. Clients get no notice, and
    /// their data go nowhere. New connections are accepted.
    pub fn forget(&self) {
        self.shared.fate.send_replace(Fate::Forgotten);
    }

    /// Replaces text from the server by other text of the same length. The text must be plain in the stream, as in
    /// messages without TLS, and must arrive in a single read, as in short answers.
    pub fn rewrite(&self, from: &'static str, to: &'static str) {
        assert_eq!(from.len(), to.len(), "lengths of messages are in the stream, too");
        *self.shared.to_client.rewritten.lock().unwrap() = Some(Rewrite { from, to });
    }

    /// Counts all delivered chunks in this trap, which can hold them.
    pub fn set_trap(&self, trap: &Trap) {
        *self.shared.trap.lock().unwrap() = Some(trap.clone());
    }

    /// Traffic so far.
    pub fn traffic(&self) -> Traffic {
        let number = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        Traffic {
            connections: number(&self.shared.connections),
            to_server: number(&self.shared.to_server.passed),
            to_client: number(&self.shared.to_client.passed),
        }
    }
}

impl Default for Spring {
    fn default() -> Self {
        let (point, _) = watch::channel(Point { after: u64::MAX, sprung: false });
        Self { passed: AtomicU64::new(0), point }
    }
}

impl Trap {
    /// Resets the count, and holds everything after this many chunks.
    pub fn set(&self, after: u64) {
        self.0.passed.store(0, Ordering::SeqCst);
        self.0.point.send_replace(Point { after, sprung: false });
    }

    /// Waits until a chunk is held.
    pub async fn sprung(&self) {
        // This value has the sender, so the channel stays open.
        drop(self.0.point.subscribe().wait_for(|point| point.sprung).await);
    }

    /// Releases all traffic, now and later.
    pub fn open(&self) {
        self.0.point.send_replace(Point { after: u64::MAX, sprung: false });
    }

    /// Number of chunks since [`Trap::set`].
    pub fn passed(&self) -> u64 {
        self.0.passed.load(Ordering::SeqCst)
    }

    async fn pass(&self) {
        let before = self.0.passed.fetch_add(1, Ordering::SeqCst);
        let stops = |point: &mut Point| {
            let stops = before >= point.after;
            point.sprung |= stops;
            stops
        };
        if self.0.point.send_if_modified(stops) {
            // This value has the sender, so the channel stays open.
            drop(self.0.point.subscribe().wait_for(|point| before < point.after).await);
        }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // Dropping the sender is the signal.
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            let ended = thread.join();
            assert!(ended.is_ok() || thread::panicking(), "a proxy failed; its panic is above");
        }
    }
}

impl Shared {
    fn new(server: SocketAddr) -> Self {
        Self {
            server,
            link: watch::Sender::new(Link::default()),
            fate: watch::Sender::new(Fate::Kept),
            trap: Mutex::default(),
            connections: AtomicU64::new(0),
            to_server: Direction::new(|link| link.to_server),
            to_client: Direction::new(|link| link.to_client),
        }
    }

    fn way(&self, direction: &Direction) -> Way {
        (direction.way)(&self.link.borrow())
    }
}

impl Direction {
    fn new(way: fn(&Link) -> Way) -> Self {
        Self {
            way,
            passed: AtomicU64::new(0),
            left: AtomicI64::new(-1),
            free: Mutex::new(Instant::now()),
            rewritten: Mutex::default(),
        }
    }

    /// Time at which bytes that are sent now will arrive.
    fn due(&self, way: Way, bytes: usize) -> Instant {
        let mut free = self.free.lock().unwrap();
        let begin = (*free).max(Instant::now());
        *free = way.bytes_per_second.map_or(begin, |rate| begin + time_of(bytes, rate));
        *free + way.delay
    }

    /// Counts delivered bytes; returns whether the limit was reached.
    fn arrived(&self, bytes: usize) -> bool {
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        self.passed.fetch_add(bytes, Ordering::Relaxed);
        let spent = i64::try_from(bytes).unwrap_or(i64::MAX);
        let before = self.left.load(Ordering::SeqCst);
        if before < 0 {
            return false;
        }
        let left = before.saturating_sub(spent);
        self.left.store(left, Ordering::SeqCst);
        left < 0
    }
}

fn time_of(bytes: usize, bytes_per_second: u32) -> Duration {
    let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
    Duration::from_secs_f64(f64::from(bytes) / f64::from(bytes_per_second))
}

async fn accept(listener: std::net::TcpListener, shared: Arc<Shared>) {
    let listener = TcpListener::from_std(listener).unwrap();
    for _ in 0..CONNECTIONS {
        let (client, _) = listener.accept().await.unwrap();
        shared.connections.fetch_add(1, Ordering::Relaxed);
        tokio::spawn(serve(client, shared.clone()));
    }
    panic!("more than {CONNECTIONS} connections");
}

/// Handles one connection until it ends.
async fn serve(mut client: TcpStream, shared: Arc<Shared>) {
    let mut fate = shared.fate.subscribe();
    let connected = tokio::time::timeout(CONNECT_DEADLINE, TcpStream::connect(shared.server));
    let refused = shared.link.borrow().refused;
    let server = if refused { None } else { connected.await.ok().and_then(Result::ok) };
    let Some(mut server) = server else {
        return reset(&client);
    };
    for stream in [&client, &server] {
        stream.set_nodelay(true).unwrap();
    }
    let ended = {
        let (client_reads, client_writes) = client.split();
        let (server_reads, server_writes) = server.split();
        let forth = pump(client_reads, server_writes, &shared, &shared.to_server);
        let back = pump(server_reads, client_writes, &shared, &shared.to_client);
        tokio::select! {
            passed = async { tokio::try_join!(forth, back) } => Some(passed),
            _ = fate.changed() => None,
        }
    };
    match ended {
        // Both ends have closed the connection.
        Some(Ok(_)) => {}
        // One end is gone, so the other one gets a reset, as from a kernel.
        Some(Err(_)) => [&client, &server].into_iter().for_each(reset),
        None => {
            reset(&server);
            let forgotten = matches!(*fate.borrow(), Fate::Forgotten);
            if forgotten {
                drop(server);
                swallow(&mut client).await;
            }
            reset(&client);
        }
    }
}

/// Makes the stream end with `RST`.
fn reset(stream: &TcpStream) {
    // The stream may have ended already.
    drop(stream.set_zero_linger());
}

/// Reads and drops data until the client closes the connection.
async fn swallow(client: &mut TcpStream) {
    let mut chunk = vec![0; CHUNK];
    while client.read(&mut chunk).await.is_ok_and(|read| read > 0) {}
}

/// Copies one direction of a connection, until the end of the stream has arrived.
async fn pump(
    from: impl AsyncRead + Unpin,
    to: impl AsyncWrite + Unpin,
    shared: &Shared,
    direction: &Direction,
) -> io::Result<()> {
    let (queue, queued) = mpsc::channel(WINDOW);
    tokio::try_join!(take(from, queue, shared, direction), deliver(to, queued, shared, direction)).map(drop)
}

async fn take(
    mut from: impl AsyncRead + Unpin,
    queue: mpsc::Sender<Chunk>,
    shared: &Shared,
    direction: &Direction,
) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK];
    loop {
        let read = from.read(&mut buffer).await?;
        let mut bytes = buffer[..read].to_vec();
        if let Some(words) = *direction.rewritten.lock().unwrap() {
            words.apply(&mut bytes);
        }
        let due = direction.due(shared.way(direction), read);
        if queue.send(Chunk { due, bytes }).await.is_err() || read == 0 {
            return Ok(());
        }
    }
}

async fn deliver(
    mut to: impl AsyncWrite + Unpin,
    mut queued: mpsc::Receiver<Chunk>,
    shared: &Shared,
    direction: &Direction,
) -> io::Result<()> {
    let mut timer = Timer::new()?;
    let mut link = shared.link.subscribe();
    while let Some(Chunk { due, bytes }) = queued.recv().await {
        timer.until(due).await?;
        // Fails only when the proxy is gone.
        drop(link.wait_for(|link| !(direction.way)(link).held).await);
        if bytes.is_empty() {
            return to.shutdown().await;
        }
        let trap = shared.trap.lock().unwrap().clone();
        if let Some(trap) = trap {
            trap.pass().await;
        }
        to.write_all(&bytes).await?;
        if direction.arrived(bytes.len()) {
            shared.fate.send_replace(Fate::Cut);
        }
    }
    Ok(())
}

impl Rewrite {
    fn apply(self, bytes: &mut [u8]) {
        let length = self.from.len();
        for start in 0..(bytes.len() + 1).saturating_sub(length) {
            let word = &mut bytes[start..start + length];
            if *word == *self.from.as_bytes() {
                word.copy_from_slice(self.to.as_bytes());
            }
        }
    }
}
