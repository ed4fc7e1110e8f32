//! What releases of etcd do differently, or what stands before them: a status that only root may read, progress that
//! cannot be believed, and `etcd grpc-proxy`.

use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use h2::server::SendResponse;
use h2::{RecvStream, SendStream};
use http::{Request, Response};
use prost::Message;
use quorate_mirror::agent::config::Fence;
use quorate_mirror::agent::status::AgentPhase;
use quorate_real_etcd::programs::{own_addresses, program, until};
use quorate_real_etcd::{Pair, Proxy, Settings, Side};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use super::agent::until_it_says;
use super::{Mirror, alike, ended, held, level};
use crate::fenced_pair::File;

/// The fields of etcd's RangeRequest that decide what it costs.
#[derive(Clone, prost::Message)]
struct Read {
    #[prost(bytes = "vec", tag = "2")]
    range_end: Vec<u8>,
    #[prost(bool, tag = "9")]
    count_only: bool,
    #[prost(int64, tag = "10")]
    min_mod_revision: i64,
}

/// The operations of etcd's TxnRequest that run if its conditions hold.
#[derive(Clone, prost::Message)]
struct Transaction {
    #[prost(message, repeated, tag = "2")]
    success: Vec<Operation>,
}

/// etcd's RequestOp, as far as it is a read.
#[derive(Clone, prost::Message)]
struct Operation {
    #[prost(message, optional, tag = "1")]
    read: Option<Read>,
}

/// The requests that a relay has passed on.
#[derive(Default)]
struct Requests {
    reads: Vec<Read>,
    transactions: Vec<Transaction>,
}

type Seen = Arc<Mutex<Requests>>;

/// Passes requests on to an etcd, and refuses its status, as 3.4.42 to 3.4.45, 3.5.28 to 3.5.31 and 3.6.0 to 3.6.11 do to
/// all but root.
struct Relay {
    address: SocketAddr,
    task: JoinHandle<()>,
    seen: Seen,
}

impl Relay {
    async fn to(server: SocketAddr) -> Self {
        let listener = TcpListener::bind(own_addresses()[0]).await.unwrap();
        let address = listener.local_addr().unwrap();
        let seen = Seen::default();
        let noted = seen.clone();
        let task = tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let seen = noted.clone();
                // A connection ends with an error if one of its ends is gone.
                tokio::spawn(async move { drop(serve(socket, server, seen).await) });
            }
        });
        Self { address, task, seen }
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn serve(socket: TcpStream, server: SocketAddr, seen: Seen) -> Result<(), h2::Error> {
    let mut client = h2::server::handshake(socket).await?;
    let stream = TcpStream::connect(server).await.unwrap();
    let (requests, connection) = h2::client::handshake(stream).await?;
    tokio::spawn(async move { drop(connection.await) });
    while let Some(accepted) = client.accept().await {
        let (request, answer) = accepted?;
        let (requests, seen) = (requests.clone(), seen.clone());
        tokio::spawn(async move { drop(pass_on(request, answer, requests, seen).await) });
    }
    Ok(())
}

async fn pass_on(
    request: Request<RecvStream>,
    mut answer: SendResponse<Bytes>,
    requests: h2::client::SendRequest<Bytes>,
    seen: Seen,
) -> Result<(), h2::Error> {
    if request.uri().path() == "/etcdserverpb.Maintenance/Status" {
        let denied = Response::builder()
            .header("content-type", "application/grpc")
            .header("grpc-status", "7")
            .header("grpc-message", "etcdserver: permission denied");
        return answer.send_response(denied.body(()).unwrap(), true).map(drop);
    }
    let noted = Some((request.uri().path().to_owned(), seen));
    let (head, body) = request.into_parts();
    let (response, up) = requests.ready().await?.send_request(Request::from_parts(head, ()), false)?;
    tokio::spawn(async move { drop(copy(body, up, noted).await) });
    let (head, body) = response.await?.into_parts();
    let down = answer.send_response(Response::from_parts(head, ()), false)?;
    copy(body, down, None).await
}

async fn copy(
    mut from: RecvStream,
    mut to: SendStream<Bytes>,
    noted: Option<(String, Seen)>,
) -> Result<(), h2::Error> {
    while let Some(data) = from.data().await {
        let data = data?;
        // gRPC puts five bytes before a message, and a read fits into one frame.
        if let (Some((path, seen)), Some(message)) = (&noted, data.get(5..)) {
            let mut seen = seen.lock().unwrap();
            match path.as_str() {
                "/etcdserverpb.KV/Range" => seen.reads.extend(Read::decode(message)),
                "/etcdserverpb.KV/Txn" => seen.transactions.extend(Transaction::decode(message)),
                _ => {}
            }
        }
        from.flow_control().release_capacity(data.len())?;
        to.send_data(data, false)?;
    }
    match from.trailers().await? {
        Some(trailers) => to.send_trailers(trailers),
        None => to.send_data(Bytes::new(), true),
    }
}

/// A side whose status only root may read.
async fn closed() -> (Side, Relay) {
    let mut side = Side::start(Settings::of("3.6")).await;
    let relay = Relay::to(side.etcd.address(0)).await;
    side.proxies = vec![Proxy::to(relay.address).unwrap()];
    (side, relay)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sides_that_tell_their_status_to_root_only_are_mirrored_and_switched() {
    let ((source, _one), (target, _other)) = tokio::join!(closed(), closed());
    let pair = Pair { source, target };
    pair.source.etcd.fill("/k/", 100, 10).await;
    assert_eq!(ended(&pair.source, &pair.target, &["--once"]).await.code, Some(0));
    let mut mirror = Mirror::start(&pair.source, &pair.target, &["--prefix", "/k/"]);
    mirror.says("to root only").await;
    pair.source.etcd.put("/k/new", "1").await;
    alike(&pair.source, "/k/", &pair.target, "/k/").await;
    mirror.kill();

    let mut file = File::of(&pair);
    file.change(|config| (config.id, config.fence) = ("sites".to_owned(), Some(Fence::Manual)));
    pair.target.etcd.delete("/__quorate/mirror/claims").await;
    let agent = Mirror::by_file(&file.path());
    until_it_says(&agent, "that it follows", |said| said.phase == AgentPhase::Streaming).await;
    file.change(|config| config.active = "b".to_owned());
    let switched = until_it_says(&agent, "that b is active", |said| {
        said.phase == AgentPhase::Streaming && said.active.as_deref() == Some("b")
    });
    assert_eq!(switched.await.term, Some(2));
    pair.target.etcd.put("/k/at b", "1").await;
    alike(&pair.target, "/k/", &pair.source, "/k/").await;
}

/// etcd walks its index for a range whatever the limit, and loads all values to filter them by revision. A transaction that
/// only reads can crash 3.5.0 to 3.5.6.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_looks_nor_a_switch_ask_the_source_for_costly_reads() {
    let ((source, relay), target) = tokio::join!(closed(), Side::start(Settings::of("3.6")));
    let pair = Pair { source, target };
    pair.source.etcd.fill("/k/", 10, 10).await;
    let mut file = File::of(&pair);
    let agent = Mirror::by_file(&file.path());
    until_it_says(&agent, "that it follows", |said| said.phase == AgentPhase::Streaming).await;
    relay.seen.lock().unwrap().reads.clear();
    let reads = || relay.seen.lock().unwrap().reads.clone();
    until("the source was looked at twice", async || reads().len() >= 6).await;
    // The count for the progress of the first sync may come late.
    assert!(reads().iter().all(|read| read.range_end.is_empty() || read.count_only), "{:?}", reads());
    file.change(|config| (config.active, config.fence) = ("b".to_owned(), Some(Fence::Manual)));
    until_it_says(&agent, "that a follows", |said| said.term == Some(2)).await;
    assert!(reads().iter().any(|read| !read.range_end.is_empty()), "the comparison was not seen");
    assert!(reads().iter().all(|read| read.min_mod_revision == 0), "{:?}", reads());
    let transactions = relay.seen.lock().unwrap().transactions.clone();
    let writes = |transaction: &Transaction| transaction.success.iter().any(|op| op.read.is_none());
    assert!(!transactions.is_empty() && transactions.iter().all(writes), "{transactions:?}");
}

/// The newest revisions of the source change no mirrored key, and its answers about progress do not count.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_that_is_to_end_ends_at_a_source_that_is_too_old_for_its_progress() {
    let pair = Pair::of("3.6").await;
    let version = pair.source.client().await.status().await.unwrap().version().to_owned();
    pair.source.proxies[0].rewrite(version.leak(), "3.4.24");
    pair.source.etcd.fill("/a/", 100, 10).await;
    for round in 0..3 {
        pair.source.etcd.delete(format!("/a/{round:05}")).await;
        pair.source.etcd.put("/a/changed", round.to_string()).await;
        pair.source.etcd.put("/elsewhere", round.to_string()).await;
        let done = ended(&pair.source, &pair.target, &["--prefix", "/a/", "--once"]).await;
        assert_eq!(done.code, Some(0), "{}", done.said);
        let names =
            |side| async move { held(side, "/a/").await.into_iter().map(|(key, held)| (key, held.value)) };
        assert!(names(&pair.source).await.eq(names(&pair.target).await), "round {round}");
    }
}

/// Two prefixes, and a role that may not read the keys between them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn several_prefixes_with_a_narrow_role_are_followed_or_refused_by_an_old_source() {
    use etcd_client::Permission;
    let mut pair = Pair::of("3.6").await;
    pair.source.etcd.put("/a/1", "1").await;
    let read = ["/a/", "/c/"].map(|prefix| Permission::read(prefix).with_prefix()).to_vec();
    let password = super::access::user(&mut pair.source.etcd, read).await;
    let file = format!("--source-password-file={}", password.path().display());
    let flags = ["--map=/a/", "--map=/c/", "--source-user=mirror", &file];
    let mirror = Mirror::start(&pair.source, &pair.target, &flags);
    level(&pair.source, &pair.target).await;
    for number in 0..300 {
        pair.source.etcd.put(format!("/{}/{number}", ["a", "b", "c"][number % 3]), vec![b'v'; 10_000]).await;
    }
    level(&pair.source, &pair.target).await;
    assert_eq!(held(&pair.target, "").await.len(), 201);
    assert_eq!(mirror.metric("resyncs_total").await, 0.0);
    mirror.kill();

    let version = pair.source.client().await.status().await.unwrap().version().to_owned();
    pair.source.proxies[0].rewrite(version.leak(), "3.4.24");
    pair.source.etcd.put("/a/later", "1").await;
    let refused = ended(&pair.source, &pair.target, &[&flags[..], &["--once"]].concat()).await;
    assert_eq!(refused.code, Some(18), "{}", refused.said);
    assert!(refused.said.contains("one mirror for each prefix"), "{}", refused.said);
}

/// `etcd grpc-proxy`, ended with this value.
struct GrpcProxy(Child);

impl Drop for GrpcProxy {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_grpc_proxy_before_the_source_is_named() {
    let mut pair = Pair::of("3.6").await;
    pair.source.etcd.fill("/k/", 10, 10).await;
    let address = own_addresses()[0];
    let mut command = Command::new(program("3.6", "etcd"));
    // It connects to itself by the advertised address, and ends if that fails.
    let listen = address.to_string();
    command.args(["grpc-proxy", "start", "--listen-addr", &listen, "--advertise-client-url", &listen]);
    command.args(["--endpoints", &pair.source.etcd.url(pair.source.etcd.address(0))]);
    let _proxy = GrpcProxy(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    pair.source.proxies = vec![Proxy::to(address).unwrap()];
    let mut mirror = Mirror::start(&pair.source, &pair.target, &["--prefix", "/k/"]);
    let source = pair.source.client().await;
    let writer = tokio::spawn(async move {
        let mut source = source;
        while source.put("/elsewhere", "1", None).await.is_ok() {
            super::pass(Duration::from_millis(200)).await;
        }
    });
    mirror.says("name the members themselves").await;
    mirror.kill();
    let refused = super::ended(&pair.source, &pair.target, &["--prefix", "/k/", "--once"]).await;
    assert!(matches!(refused.code, Some(0 | 18)), "{}", refused.said);
    println!("ended with {:?}: {}", refused.code, refused.said);
    writer.abort();
}
