//! Runs the sequences on real etcd processes on loopback.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use quorate_etcd::MemberId;
use quorate_etcd::version::Minor;
use quorate_real_etcd::conformance::{Call, Millis, PATIENCE, Reply, Row, STUCK, Subject, TOKEN};
use quorate_real_etcd::etcd::{Member, copy};
use quorate_real_etcd::gateway::{self, base64, number};
use quorate_real_etcd::programs::quick_folder;
use serde_json::{Value, json};
use tempfile::TempDir;

pub(super) struct Real {
    minor: Minor,
    members: BTreeMap<String, Member>,
    folder: TempDir,
}

impl Real {
    pub(super) fn new(minor: Minor) -> Self {
        Self { minor, folder: quick_folder(), members: BTreeMap::new() }
    }

    fn member(&mut self, name: &str) -> &mut Member {
        self.members
            .entry(name.to_owned())
            .or_insert_with(|| Member::new(self.minor.text(), self.folder.path(), name))
    }

    fn wait_until_it_runs(&mut self, name: &str) -> Result<(), String> {
        let end = Instant::now() + Duration::from_millis(PATIENCE);
        loop {
            if let Some(line) = self.ended(name) {
                // etcd ends at once with a fatal line if it refuses to start. A panic comes later, so that process did
                // run.
                return if line.contains("\"level\":\"fatal\"") { Err(line) } else { Ok(()) };
            }
            if gateway::get(self.member(name).peer, "/members").is_some() {
                return Ok(());
            }
            if Instant::now() > end {
                return Err(format!("{STUCK}: {}", self.member(name).log()));
            }
            thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Subject for Real {
    fn now(&self) -> Millis {
        let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
        Millis::try_from(since.as_millis()).unwrap()
    }

    fn pass(&mut self) {
        thread::sleep(Duration::from_millis(50));
    }

    fn peer_url(&mut self, name: &str) -> String {
        self.member(name).peer_url()
    }

    fn start(&mut self, name: &str, cluster: &[&str], new: bool) -> Result<(), String> {
        let initial: Vec<String> = cluster.iter().map(|name| self.member(name).initial()).collect();
        let flags = [
            ("initial-cluster", initial.join(",")),
            ("initial-cluster-state", if new { "new" } else { "existing" }.to_owned()),
            ("initial-cluster-token", TOKEN.to_owned()),
        ];
        // 3.5 allows one learner and has no flag for it.
        let learners = (self.minor > Minor::V3_5).then(|| ("max-learners", "2".to_owned()));
        let member = self.member(name);
        // Only the latest process can say why it has ended.
        drop(fs::remove_file(member.log_file()));
        member.spawn(flags.into_iter().chain(learners));
        self.wait_until_it_runs(name)
    }

    fn kill(&mut self, name: &str) {
        self.member(name).kill();
    }

    fn pause(&mut self, name: &str) {
        self.member(name).pause();
    }

    fn resume(&mut self, name: &str) {
        self.member(name).resume();
    }

    fn save(&mut self, name: &str) {
        let data = &self.member(name).data;
        copy(data, &data.with_extension("saved"));
    }

    fn roll_back(&mut self, name: &str) {
        let data = &self.member(name).data;
        copy(&data.with_extension("saved"), data);
    }

    fn wipe(&mut self, name: &str) {
        drop(fs::remove_dir_all(&self.member(name).data));
    }

    fn is_connected(&mut self, name: &str, member: MemberId) -> bool {
        let Some(metrics) = gateway::get(self.member(name).client, "/metrics") else { return true };
        let peer = format!("Remote=\"{member}\"}} ");
        let mut active = metrics.lines().filter(|line| line.starts_with("etcd_network_active_peers"));
        active.any(|line| line.split_once(&peer).is_some_and(|(_, count)| count != "0"))
    }

    /// If the process has ended by itself: the first line of its log that says why.
    fn ended(&mut self, name: &str) -> Option<String> {
        let member = self.member(name);
        let log = (member.was_started() && !member.runs()).then(|| member.log())?;
        let causes = ["\"level\":\"fatal\"", "\"level\":\"panic\"", "\"msg\":\"server error\""];
        let line = log.lines().find(|line| causes.iter().any(|cause| line.contains(cause)));
        Some(line.or_else(|| log.lines().last()).unwrap_or_default().to_owned())
    }

    fn call(&mut self, name: &str, call: &Call<'_>) -> Result<Reply, String> {
        let member = self.member(name);
        if !member.runs() {
            return Err("connection refused".to_owned());
        }
        ask(member.client, call)
    }
}

fn ask(client: SocketAddr, call: &Call<'_>) -> Result<Reply, String> {
    let post = |path: &str, body: Value| gateway::post(client, path, &body, call.deadline());
    match call {
        Call::Status => {
            let answer = post("/v3/maintenance/status", json!({}))?;
            let leader = number(&answer["leader"]);
            Ok(Reply::Status {
                cluster: number(&answer["header"]["cluster_id"]),
                member: MemberId(number(&answer["header"]["member_id"])),
                leader: (leader != 0).then_some(MemberId(leader)),
                learner: answer["isLearner"] == json!(true),
            })
        }
        Call::Read => post("/v3/kv/range", range(false)).map(|_| Reply::Done),
        Call::Keys => post("/v3/kv/range", range(true)).map(|answer| Reply::Count(number(&answer["count"]))),
        Call::List { linearizable } => {
            post("/v3/cluster/member/list", json!({"linearizable": linearizable})).map(|answer| rows(&answer))
        }
        Call::Put(key) => {
            let body = json!({"key": base64(format!("k{key}").as_bytes()), "value": base64(b"value")});
            post("/v3/kv/put", body).map(|_| Reply::Done)
        }
        Call::Add { peer_url, learner } => {
            let answer =
                post("/v3/cluster/member/add", json!({"peerURLs": [peer_url], "isLearner": learner}))?;
            Ok(Reply::Added(MemberId(number(&answer["member"]["ID"]))))
        }
        Call::Promote(id) => {
            post("/v3/cluster/member/promote", json!({"ID": id.0.to_string()})).map(|answer| rows(&answer))
        }
        Call::Remove(id) => {
            post("/v3/cluster/member/remove", json!({"ID": id.0.to_string()})).map(|answer| rows(&answer))
        }
        Call::Move(id) => post("/v3/maintenance/transfer-leadership", json!({"targetID": id.0.to_string()}))
            .map(|_| Reply::Done),
        Call::Alarms => post("/v3/maintenance/alarm", json!({"action": "GET"})).map(|answer| alarms(&answer)),
        Call::Raise(id, alarm) => {
            post("/v3/maintenance/alarm", alarm_body("ACTIVATE", *id, alarm)).map(|_| Reply::Done)
        }
        Call::Disarm(id, alarm) => {
            post("/v3/maintenance/alarm", alarm_body("DEACTIVATE", *id, alarm)).map(|_| Reply::Done)
        }
    }
}

fn alarm_body(action: &str, id: MemberId, alarm: &str) -> Value {
    json!({"action": action, "memberID": id.0.to_string(), "alarm": alarm})
}

fn range(serializable: bool) -> Value {
    json!({"key": base64(b"k"), "range_end": base64(b"l"), "count_only": true, "serializable": serializable})
}

fn rows(answer: &Value) -> Reply {
    let row = |member: &Value| Row {
        id: MemberId(number(&member["ID"])),
        name: member["name"].as_str().unwrap_or_default().to_owned(),
        peer_url: member["peerURLs"][0].as_str().unwrap_or_default().to_owned(),
        learner: member["isLearner"] == json!(true),
    };
    Reply::Members(answer["members"].as_array().into_iter().flatten().map(row).collect())
}

fn alarms(answer: &Value) -> Reply {
    let alarm = |alarm: &Value| {
        (MemberId(number(&alarm["memberID"])), alarm["alarm"].as_str().unwrap_or_default().to_owned())
    };
    Reply::Alarms(answer["alarms"].as_array().into_iter().flatten().map(alarm).collect())
}
