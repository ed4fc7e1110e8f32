//! Functions that harm processes, volumes and network links. What they do can be undone if they return a value for
//! that.

use std::fs;
use std::io::Read;
use std::net::SocketAddr;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, ResourceExt};

use crate::support::{Story, copy, eventually, kill_in_pod, processes, shift};

/// Both the guard's and etcd's command lines contain this path; that of the Pod's pause process does not.
const ETCD: &str = "/usr/local/bin/etcd";
/// The number of bytes that are damaged at once.
const PIECE: usize = 65536;
/// The value that [`Story::write`] writes, and its changed form. etcd does not notice the change, because database
/// pages have no checksum.
const VALUE: (&[u8], &[u8]) = (b"acknowledged", b"acknowledgeD");

/// The length of a record, and its header as etcd writes it: an entry, its checksum, and 4085 bytes of data, of which
/// only a few were written.
const TORN_LENGTH: u64 = 4096;
const TORN_HEADER: [u8; 14] =
    [0x08, 0x02, 0x10, 0xff, 0xff, 0xff, 0xff, 0x0f, 0x1a, 0xf5, 0x1f, 0xa5, 0xa5, 0xa5];

/// Damage to a member's volume while none of its processes run.
#[derive(Clone, Debug)]
pub(crate) enum Damage {
    Wiped,
    WalGone,
    DatabaseGone,
    /// `member/` is replaced by this older copy.
    RolledBack(PathBuf),
    /// Everything is replaced by this copy of another cluster's volume.
    Foreign(PathBuf),
    /// Random bytes in the middle of the used part of the log.
    WalDamaged,
    /// An incomplete last record, as after a crash: its length and its first bytes, then nothing.
    WalTorn,
    /// Random bytes in the middle of the values.
    DatabaseDamaged,
    /// Random bytes in the first page.
    DatabaseBegun,
    /// Random bytes behind the used part.
    DatabaseUnused,
    ValueChanged,
}

/// Ends the container as kill -9 does; the kubelet restarts it.
pub(crate) async fn kill(story: &Story, member: &str) {
    assert!(kill_in_pod(&uid(story, member).await, ETCD) > 0, "no process of {member} was found");
}

/// Pauses the guard and etcd at any point of their work.
pub(crate) async fn freeze(story: &Story, member: &str) {
    assert!(signal(&uid(story, member).await, "-STOP") > 0, "no process of {member} was found");
}

/// Lets them continue, unless the kubelet has ended them meanwhile.
pub(crate) async fn thaw(story: &Story, member: &str) {
    signal(&uid(story, member).await, "-CONT");
}

/// Sends a signal to etcd, and not to its guard.
pub(crate) async fn signal_etcd(story: &Story, member: &str, signal: &str) {
    let is_etcd = |process: &PathBuf| {
        fs::read(process.join("cmdline")).is_ok_and(|command| command.starts_with(ETCD.as_bytes()))
    };
    send(processes(&uid(story, member).await, ETCD).into_iter().filter(is_etcd), signal);
}

fn signal(pod: &str, signal: &str) -> usize {
    send(processes(pod, ETCD).into_iter(), signal)
}

fn send(processes: impl Iterator<Item = PathBuf>, signal: &str) -> usize {
    let sent = processes.filter(|process| {
        let pid = process.file_name().expect("a process has a number");
        // A process may have ended meanwhile, which kill would report.
        Command::new("kill").arg(signal).arg(pid).stderr(Stdio::null()).status().unwrap().success()
    });
    sent.count()
}

/// The Pod's UID, and how often its container was restarted.
pub(crate) async fn restarts(story: &Story, member: &str) -> Option<(Option<String>, i32)> {
    let pod = story.pod(member).await?;
    let (uid, status) = (pod.uid(), pod.status?);
    Some((uid, status.container_statuses?.first()?.restart_count))
}

async fn uid(story: &Story, member: &str) -> String {
    story.pod(member).await.and_then(|pod| pod.uid()).expect("the member has a Pod")
}

/// A copy of a volume's earlier content.
pub(crate) struct Kept {
    volume: PathBuf,
    /// The directory is beside the volume, so that moving the files is enough.
    folder: PathBuf,
}

impl Kept {
    fn of(volume: &Path) -> Self {
        let folder = volume.with_extension(format!("kept-{:08x}", rand::random::<u32>()));
        fs::create_dir(&folder).unwrap();
        Self { volume: volume.to_owned(), folder }
    }

    /// Restores everything. The stamp is restored last: without it the guard does not start etcd.
    pub(crate) fn put_back(&self) {
        empty(&self.volume);
        for part in ["data", "quorate.json"] {
            shift(&self.folder.join(part), &self.volume.join(part));
        }
        for entry in fs::read_dir(&self.folder).unwrap().flatten() {
            shift(&entry.path(), &self.volume.join(entry.file_name()));
        }
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(&self.folder));
    }
}

/// Damages a member's volume while its processes are frozen, then kills them, so that no write can come in between.
/// With `keep` it returns the earlier content.
pub(crate) async fn damage(story: &Story, member: &str, damage: &Damage, keep: bool) -> Option<Kept> {
    let volume = story.volume(member).await;
    freeze(story, member).await;
    let kept = keep.then(|| {
        let kept = Kept::of(&volume);
        for entry in fs::read_dir(&volume).unwrap().flatten() {
            copy(&entry.path(), &kept.folder.join(entry.file_name()));
        }
        kept
    });
    apply(damage, &volume);
    kill(story, member).await;
    kept
}

fn apply(damage: &Damage, volume: &Path) {
    let data = volume.join("data/member");
    match damage {
        Damage::Wiped => empty(volume),
        Damage::WalGone => fs::remove_dir_all(data.join("wal")).unwrap(),
        Damage::DatabaseGone => fs::remove_file(data.join("snap/db")).unwrap(),
        Damage::RolledBack(older) => {
            fs::remove_dir_all(&data).unwrap();
            copy(older, &data);
        }
        Damage::Foreign(other) => {
            empty(volume);
            for entry in fs::read_dir(other).unwrap().flatten() {
                copy(&entry.path(), &volume.join(entry.file_name()));
            }
        }
        Damage::WalDamaged => {
            let log = segments(volume).pop().expect("there is a log");
            let (_, end) = records(&log);
            spoil(&log, end / 2, usize::try_from(end / 4).unwrap().min(PIECE));
        }
        Damage::WalTorn => {
            let log = segments(volume).pop().expect("there is a log");
            let (_, end) = records(&log);
            let file = fs::File::options().write(true).open(&log).unwrap();
            file.write_all_at(&TORN_LENGTH.to_le_bytes(), end).unwrap();
            file.write_all_at(&TORN_HEADER, end + 8).unwrap();
        }
        Damage::DatabaseDamaged => {
            let database = data.join("snap/db");
            let places = places(&database);
            let middle = *places.get(places.len() / 2).expect("the values are in the database");
            spoil(&database, middle.saturating_sub(PIECE as u64 / 2), PIECE);
        }
        Damage::DatabaseBegun => spoil(&data.join("snap/db"), 0, PIECE),
        Damage::DatabaseUnused => {
            // etcd's bbolt enlarges the file in advance; the part that it has never used is a hole.
            let database = data.join("snap/db");
            let length = fs::metadata(&database).unwrap().len();
            spoil(&database, length.max(used(&database) + PIECE as u64) - PIECE as u64, PIECE);
        }
        Damage::ValueChanged => change_value(&data.join("snap/db")),
    }
}

/// Empties a directory. The directory itself stays, since it may be a mount.
pub(crate) fn empty(folder: &Path) {
    for entry in fs::read_dir(folder).unwrap().flatten() {
        let path = entry.path();
        if path.is_dir() { fs::remove_dir_all(path).unwrap() } else { fs::remove_file(path).unwrap() }
    }
}

fn spoil(file: &Path, at: u64, length: usize) {
    let bytes: Vec<u8> = (0..length).map(|_| rand::random()).collect();
    fs::File::options().write(true).open(file).unwrap().write_all_at(&bytes, at).unwrap();
}

fn segments(volume: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(volume.join("data/member/wal")).unwrap().flatten();
    let mut found: Vec<PathBuf> = entries
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|end| end == "wal"))
        .collect();
    found.sort();
    found
}

/// The number of records in a segment, and the end of the last one. A record consists of its length (whose highest byte
/// contains the length of the padding), the data and the padding.
fn records(segment: &Path) -> (usize, u64) {
    let mut file = std::io::BufReader::new(fs::File::open(segment).unwrap());
    let (mut count, mut end) = (0, 0);
    let mut head = [0; 8];
    while file.read_exact(&mut head).is_ok() {
        let field = u64::from_le_bytes(head);
        if field == 0 {
            break;
        }
        let padding = if field >> 63 == 1 { (field >> 56) & 0x7 } else { 0 };
        let length = (field & 0x00ff_ffff_ffff_ffff) + padding;
        std::io::copy(&mut file.by_ref().take(length), &mut std::io::sink()).unwrap();
        (count, end) = (count + 1, end + 8 + length);
    }
    (count, end)
}

/// The positions of the values of [`Story::write`] in a database, also in old copies of pages.
fn places(database: &Path) -> Vec<u64> {
    // This crate is not optimised, and a database may have a gibibyte.
    let value = std::str::from_utf8(VALUE.0).unwrap();
    let found =
        Command::new("grep").env("LC_ALL", "C").args(["-obaF", value]).arg(database).output().unwrap();
    let lines = String::from_utf8(found.stdout).unwrap();
    lines.lines().map(|line| line.split_once(':').unwrap().0.parse().unwrap()).collect()
}

/// The end of the used part of a database in bytes: the higher one of the two meta pages' high-water marks.
fn used(database: &Path) -> u64 {
    let file = fs::File::open(database).unwrap();
    let number = |at: u64| {
        let mut bytes = [0; 8];
        file.read_exact_at(&mut bytes, at).unwrap();
        u64::from_le_bytes(bytes)
    };
    // A page begins with a header of 16 bytes. In a meta page the magic number, version, page size, flags, root (16
    // bytes), freelist and high-water mark follow.
    let page = number(16 + 8) & 0xffff_ffff;
    number(16 + 40).max(number(page + 16 + 40)) * page
}

/// Changes a value in the database without damaging its structure. Old copies of the page are changed as well, so that
/// only the value differs.
pub(crate) fn change_value(database: &Path) {
    let places = places(database);
    assert!(!places.is_empty(), "the value is not in the database");
    overwrite(database, &places);
}

fn overwrite(database: &Path, places: &[u64]) {
    let file = fs::File::options().write(true).open(database).unwrap();
    let (_, changed) = VALUE;
    for at in places {
        file.write_all_at(changed, *at).unwrap();
    }
}

/// Changes the values in the database of a running member, which does not notice it. Returns when the member serves the
/// changed value for this key.
pub(crate) async fn change_value_unnoticed(story: &Story, member: &str, key: &str) {
    let database = story.volume(member).await.join("data/member/snap/db");
    // An acknowledged write reaches the file only with a later commit, and a commit that is under way writes pages from etcd's
    // memory, which still have the old value. So only a read shows that the change has taken effect.
    eventually("the member serves the changed value", async || {
        freeze(story, member).await;
        overwrite(&database, &places(&database));
        thaw(story, member).await;
        let mut etcd = story.etcd(member).await;
        if etcd.get(key, None).await.ok()?.kvs().first()?.value() == VALUE.1 {
            return Some(());
        }
        // A read between a write and its commit leaves a copy of that write in etcd's memory, which is served until the next
        // write. A lease is a write that does not raise the revision.
        let lease = etcd.lease_grant(60, None).await.ok()?;
        etcd.lease_revoke(lease.id()).await.ok()?;
        None
    })
    .await;
}

/// Swaps the contents of two members' volumes and kills their processes.
pub(crate) async fn swap(story: &Story, one: &str, other: &str) {
    let (first, second) = (story.volume(one).await, story.volume(other).await);
    freeze(story, one).await;
    freeze(story, other).await;
    exchange(&first, &second);
    kill(story, one).await;
    kill(story, other).await;
}

/// Swaps the contents of two directories. The directories themselves stay, since one may be a mount.
pub(crate) fn exchange(first: &Path, second: &Path) {
    let aside = first.with_extension("aside");
    fs::create_dir(&aside).unwrap();
    let move_all = |from: &Path, to: &Path| {
        for entry in fs::read_dir(from).unwrap().flatten() {
            shift(&entry.path(), &to.join(entry.file_name()));
        }
    };
    move_all(first, &aside);
    move_all(second, first);
    move_all(&aside, second);
    fs::remove_dir(&aside).unwrap();
}

/// A small, full file system in place of a member's volume. Each node has its own mount namespace, so it is mounted in
/// the namespace of the member's node and disappears together with it.
pub(crate) struct FullDisk {
    node: String,
    volume: String,
    /// A directory beside the volume, for the volume's content.
    kept: PathBuf,
}

impl FullDisk {
    /// Mounts a small file system over the volume, fills it, and kills the member's processes, since a container keeps
    /// the mounts that it was started with.
    pub(crate) async fn under(story: &Story, member: &str) -> Self {
        let volume = story.volume(member).await;
        let pod = story.pod(member).await.and_then(|pod| pod.spec?.node_name).expect("the Pod has a node");
        freeze(story, member).await;
        let kept = volume.with_extension("under");
        copy(&volume, &kept);
        let disk = Self { node: mounts_of(&pod), volume: volume.display().to_string(), kept };
        disk.inside(&["mount", "-t", "tmpfs", "-o", "size=2g,mode=0777", "quorate-disk", &disk.volume]);
        // The space that etcd has reserved for its log but not written yet is not copied. So that space runs out.
        let (from, to) = (format!("{}/.", disk.kept.display()), format!("{}/", disk.volume));
        disk.inside(&["cp", "-a", "--sparse=always", &from, &to]);
        let used = disk.inside(&["du", "-sk", &disk.volume]);
        let used: u64 = used.split_whitespace().next().and_then(|word| word.parse().ok()).unwrap();
        disk.resize(&format!("{}k", used + 64));
        kill(story, member).await;
        disk
    }

    /// Space is freed.
    pub(crate) fn free(&self) {
        self.resize("2g");
    }

    /// Removes the file system, and copies its content back to the volume.
    pub(crate) async fn take_away(self, story: &Story, member: &str) {
        freeze(story, member).await;
        empty(&self.kept);
        let to = format!("{}/", self.kept.display());
        self.inside(&["cp", "-a", &format!("{}/.", self.volume), &to]);
        self.inside(&["umount", "-l", &self.volume]);
        empty(Path::new(&self.volume));
        run(&["cp", "-a", &format!("{to}."), &format!("{}/", self.volume)]);
        kill(story, member).await;
    }

    fn resize(&self, size: &str) {
        self.inside(&["mount", "-o", &format!("remount,size={size}"), &self.volume]);
    }

    fn inside(&self, words: &[&str]) -> String {
        run(&[&["nsenter", self.node.as_str()], words].concat())
    }
}

impl Drop for FullDisk {
    /// Unmounts the file system in any case, so that the directory can be deleted.
    fn drop(&mut self) {
        // The volume below is a mount, too.
        let is_mounted =
            self.inside(&["cat", "/proc/mounts"]).contains(&format!("quorate-disk {} ", self.volume));
        if is_mounted {
            self.inside(&["umount", "-l", &self.volume]);
        }
        drop(fs::remove_dir_all(&self.kept));
    }
}

/// nsenter's argument for the mount namespace of a node: that of its containerd.
fn mounts_of(node: &str) -> String {
    format!("--mount={}/ns/mnt", process_of(node, "containerd.toml").display())
}

/// The directory in /proc of the process that was started with this configuration file of the node.
fn process_of(node: &str, file: &str) -> PathBuf {
    let name = std::env::var("QUORATE_CLUSTER").expect("QUORATE_CLUSTER is set by `cargo verify`");
    let wanted = format!("/var/lib/quorate/{name}/{node}/{file}");
    let is_it = |process: &PathBuf| {
        let command = fs::read_to_string(process.join("cmdline")).unwrap_or_default();
        command.split('\0').any(|word| word.trim_start_matches("--config=") == wanted)
    };
    let process = fs::read_dir("/proc").unwrap().flatten().map(|entry| entry.path()).find(is_it);
    process.unwrap_or_else(|| panic!("no process of {node} reads {file}"))
}

/// A kubelet that is paused while this value lives. The node's containers go on.
pub(crate) struct SilentKubelet(PathBuf);

impl SilentKubelet {
    pub(crate) fn of(node: &str) -> Self {
        let kubelet = Self(process_of(node, "kubelet.yaml"));
        kubelet.signal("-STOP");
        kubelet
    }

    fn signal(&self, signal: &str) {
        let pid = self.0.file_name().expect("a process has a number");
        assert!(Command::new("kill").arg(signal).arg(pid).status().unwrap().success());
    }
}

impl Drop for SilentKubelet {
    fn drop(&mut self) {
        self.signal("-CONT");
    }
}

/// A member's network link: the network namespace of its Pod. Changes in it disappear together with the Pod.
pub(crate) struct Link {
    inside: String,
    node: String,
    pub(super) address: String,
}

impl Link {
    pub(crate) async fn of(story: &Story, member: &str) -> Self {
        let pod = story.pod(member).await.expect("the member has a Pod");
        // That of the sandbox, because the guard stops an etcd that is cut off.
        let process = processes(&pod.uid().unwrap(), "/bin/busybox sh").pop().expect("the Pod runs");
        let status = pod.status.unwrap();
        let node = pod.spec.and_then(|spec| spec.node_name).expect("the Pod has a node");
        let node = network_of(&node);
        let address = status.pod_ip.expect("the Pod has an address");
        Self { inside: process.join("ns/net").display().to_string(), node, address }
    }

    /// Drops all packets from and to these addresses.
    pub(crate) fn cut(&self, from: &[String]) {
        for address in from {
            self.drop_packets("INPUT", &["-s", address]);
            self.drop_packets("OUTPUT", &["-d", address]);
        }
    }

    /// Drops all packets from these addresses.
    pub(crate) fn deafen(&self, from: &[String]) {
        for address in from {
            self.drop_packets("INPUT", &["-s", address]);
        }
    }

    /// Drops one packet in five in each direction.
    pub(crate) fn lose(&self) {
        for chain in ["INPUT", "OUTPUT"] {
            self.drop_packets(chain, &["-m", "statistic", "--mode", "random", "--probability", "0.2"]);
        }
    }

    fn drop_packets(&self, chain: &str, matches: &[&str]) {
        let rule = [self.iptables(), "-w", "-A", chain];
        in_network(&self.inside, &[&rule, matches, &["-j", "DROP"]].concat());
    }

    fn iptables(&self) -> &'static str {
        if self.address.contains(':') { "ip6tables" } else { "iptables" }
    }

    /// Limits the link to 1 Mbit/s in each direction.
    pub(crate) fn slow(&self) {
        let limit = ["root", "tbf", "rate", "1mbit", "burst", "32kbit", "latency", "400ms"];
        in_network(&self.inside, &[&["tc", "qdisc", "add", "dev", "eth0"], limit.as_slice()].concat());
        let device = self.device();
        in_network(&self.node, &[&["tc", "qdisc", "add", "dev", device.as_str()], limit.as_slice()].concat());
    }

    /// The link's device on the node.
    fn device(&self) -> String {
        let said = in_network(&self.node, &["ip", "route", "get", &self.address]);
        let (_, rest) = said.split_once(" dev ").expect("the Pod has a route");
        rest.split(' ').next().unwrap_or_default().to_owned()
    }

    /// Removes all changes of the link.
    pub(crate) fn heal(&self) {
        for chain in ["INPUT", "OUTPUT"] {
            in_network(&self.inside, &[self.iptables(), "-w", "-F", chain]);
        }
        let queue = in_network(&self.inside, &["tc", "qdisc", "show", "dev", "eth0"]);
        if queue.contains("tbf") {
            in_network(&self.inside, &["tc", "qdisc", "del", "dev", "eth0", "root"]);
        }
        if queue.contains("tbf") {
            in_network(&self.node, &["tc", "qdisc", "del", "dev", &self.device(), "root"]);
        }
    }
}

pub(crate) fn network_of(node: &str) -> String {
    // A node of kind is a container of the same name.
    if std::env::var_os("QUORATE_CLUSTER").is_none() {
        let process = run(&["docker", "inspect", "--format={{.State.Pid}}", node]);
        return format!("/proc/{}/ns/net", process.trim());
    }
    format!("/run/netns/quorate{}{node}", slot())
}

fn in_network(network: &str, words: &[&str]) -> String {
    let network = format!("--net={network}");
    run(&[&["nsenter", &network], words].concat())
}

/// The number of the cluster under test, which is part of the names of its nodes' network namespaces.
fn slot() -> u64 {
    let name = std::env::var("QUORATE_CLUSTER").expect("QUORATE_CLUSTER is set by `cargo verify`");
    let text = fs::read_to_string(format!("/var/lib/quorate/{name}/state.json")).unwrap();
    let state: serde_json::Value = serde_json::from_str(&text).unwrap();
    state["slot"].as_u64().unwrap()
}

pub(crate) async fn peers_of(story: &Story, member: &str) -> Vec<String> {
    let all = story.addresses().await.into_iter().filter(|(name, _)| name != member);
    all.filter_map(|(_, address)| Some(address.dial.parse::<SocketAddr>().ok()?.ip().to_string())).collect()
}

pub(crate) async fn operators(story: &Story) -> Vec<String> {
    let pods: Api<Pod> = Api::namespaced(story.client.clone(), "quorate-system");
    let selector = ListParams::default().labels("app.kubernetes.io/component=operator");
    let pods = pods.list(&selector).await.unwrap().items;
    pods.into_iter().filter_map(|pod| pod.status?.pod_ip).collect()
}

pub(super) fn run(words: &[&str]) -> String {
    let (program, arguments) = words.split_first().expect("a command has a name");
    let output = Command::new(program).args(arguments).output().unwrap();
    let wrong = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{words:?}: {wrong}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}
