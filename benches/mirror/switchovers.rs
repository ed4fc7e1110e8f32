//! How long a switchover with a fence of roles keeps writers out. The tests check only that writers are let in again.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use etcd_client::PutOptions;
use futures::StreamExt as _;
use quorate_mirror::agent::config::{AgentConfig, LeasePolicy, Revisions};
use quorate_mirror::agent::status::{AgentPhase, AgentStatus};
use quorate_mirror::switchover::steps::KEPT_OUT;
use quorate_real_etcd::programs::{own_addresses, until};
use quorate_real_etcd::{Pair, Side, gateway};

use crate::Plan;
use crate::antagonist::DISTANCE;
use crate::contender::Agent;
use crate::fenced_pair::{Application, File, guarded, may_write};
use crate::waits::Wait;

/// Budget from the first denied write at the old site to the first write at the new one.
const PAUSE: Duration = Duration::from_secs(8);
const FENCE: &str = "/__quorate/mirror/default/fence";
const NAMES: [&str; 2] = ["a", "b"];

pub(crate) async fn measure(plan: &Plan, waits: &mut Vec<Wait>) {
    many_keys(plan.keys * 10, waits).await;
    many_leases(plan.keys / 10, waits).await;
    silent_follower(waits).await;
    cut_link(waits).await;
}

/// A running agent.
struct Switcher {
    _agent: Agent,
    file: File,
    listen: SocketAddr,
}

impl Switcher {
    fn start(file: File) -> Self {
        let listen = own_addresses()[0];
        let agent =
            Agent::with(&["--config", file.path().to_str().unwrap(), "--listen", &listen.to_string()]);
        Self { _agent: agent, file, listen }
    }

    async fn says(&self, what: &str, is_so: impl Fn(&AgentStatus) -> bool) {
        let status = || serde_json::from_str(&gateway::get(self.listen, "/status")?).ok();
        until(what, async || status().as_ref().is_some_and(&is_so)).await;
    }

    async fn follows(&self, site: usize) {
        let follows = |said: &AgentStatus| said.phase == AgentPhase::Streaming && is_active(said, site);
        self.says("the agent follows the active site", follows).await;
    }

    fn activate(&mut self, site: usize) {
        self.file.change(|config| NAMES[site].clone_into(&mut config.active));
    }

    /// Switches to a site, and returns the pause of the writers.
    async fn switch(&mut self, pair: &Pair, to: usize) -> Duration {
        let lacks_fence = side(pair, to).etcd.held(FENCE).await.is_empty();
        let application = Application::writing(side(pair, 1 - to), "bench").await;
        self.activate(to);
        application.denied().await;
        let begun = Instant::now();
        // A new follower has no fence, so only the status tells when it is active.
        if lacks_fence {
            self.says("the new site is active", |said| is_active(said, to)).await;
        }
        let_in(side(pair, to)).await;
        let pause = begun.elapsed();
        self.follows(to).await;
        pause
    }
}

fn is_active(said: &AgentStatus, site: usize) -> bool {
    said.active.as_deref() == Some(NAMES[site])
}

fn side(pair: &Pair, site: usize) -> &Side {
    [&pair.source, &pair.target][site]
}

async fn let_in(side: &Side) {
    until("writers are let in", async || may_write(side, "/k/let in").await).await;
}

async fn many_keys(keys: usize, waits: &mut Vec<Wait>) {
    for revisions in [Revisions::Independent, Revisions::Rising] {
        let (pair, mut file) = guarded().await;
        file.change(|config| config.revisions = Some(revisions));
        pair.source.etcd.fill("/k/many/", keys, 100).await;
        let mut agent = Switcher::start(file);
        agent.follows(0).await;
        pair.target.distance(DISTANCE);
        let pause = agent.switch(&pair, 1).await.max(agent.switch(&pair, 0).await);
        waits.push(Wait::new(
            &format!("writers in a switchover of {keys} keys, {revisions:?}"),
            pause,
            PAUSE,
        ));
        if revisions == Revisions::Independent {
            let version = pair.source.client().await.status().await.unwrap().version().to_owned().leak();
            pair.source.proxies[0].rewrite(version, "3.4.23");
            pair.source.cut();
            // The checkpoint of such a source moves with changes only.
            pair.source.etcd.put("/k/round", "1").await;
            until("the agent has connected again", async || {
                !pair.target.etcd.held("/k/round").await.is_empty()
            })
            .await;
            let pause = agent.switch(&pair, 1).await;
            waits.push(Wait::new("the same from a source that reports 3.4.23", pause, PAUSE));
        }
    }
}

async fn many_leases(leases: usize, waits: &mut Vec<Wait>) {
    for policy in [LeasePolicy::Strip, LeasePolicy::Recreate] {
        let (pair, mut file) = guarded().await;
        file.change(|config| config.leases = policy);
        let client = pair.source.client().await;
        // Every other lease has a key, and the first ten contend for a lock.
        let grants = futures::stream::iter(0..leases).for_each_concurrent(64, async |number| {
            let lease = client.lease_client().grant(3600, None).await.unwrap().id();
            let key = if number < 10 {
                format!("/k/lock/{lease:x}")
            } else {
                format!("/k/services/{number}/address")
            };
            if number < 10 || number % 2 == 0 {
                client
                    .kv_client()
                    .put(key, "value", Some(PutOptions::new().with_lease(lease)))
                    .await
                    .unwrap();
            }
        });
        grants.await;
        let mut agent = Switcher::start(file);
        agent.follows(0).await;
        pair.target.distance(DISTANCE);
        let pause = agent.switch(&pair, 1).await.max(agent.switch(&pair, 0).await);
        waits.push(Wait::new(
            &format!("writers in a switchover with {leases} leases, {policy:?}"),
            pause,
            PAUSE,
        ));
    }
}

/// Holds the traffic to these sides once `a` is fenced, and returns the time until `a` takes writes again.
async fn held_in_the_fence(pair: &Pair, held: &[&Side]) -> Duration {
    until("writers are kept out", async || !may_write(&pair.source, "/k/before").await).await;
    let begun = Instant::now();
    for side in held {
        side.hold(true);
    }
    let_in(&pair.source).await;
    begun.elapsed()
}

async fn silent_follower(waits: &mut Vec<Wait>) {
    let (pair, file) = guarded().await;
    let mut agent = Switcher::start(file);
    agent.follows(0).await;
    pair.target.distance(Duration::from_millis(300));
    agent.activate(1);
    let pause = held_in_the_fence(&pair, &[&pair.target]).await;
    waits.push(Wait::new("writers when the follower falls silent in the fence", pause, KEPT_OUT + PAUSE));
}

async fn cut_link(waits: &mut Vec<Wait>) {
    let (pair, common) = guarded().await;
    let mut agents = [0, 1].map(|site| {
        let mut file = File::of(&pair);
        let etcd = &side(&pair, site).etcd;
        file.change(|config| {
            *config = AgentConfig { site: Some(NAMES[site].to_owned()), ..common.config.clone() };
            config.sites[site].endpoints = vec![etcd.url(etcd.address(0))];
        });
        Switcher::start(file)
    });
    for agent in &agents {
        agent.follows(0).await;
    }
    pair.source.distance(Duration::from_millis(300));
    pair.target.distance(Duration::from_millis(300));
    for agent in &mut agents {
        agent.activate(1);
    }
    let pause = held_in_the_fence(&pair, &[&pair.source, &pair.target]).await;
    waits.push(Wait::new(
        "writers when the link between two agents is cut in the fence",
        pause,
        2 * KEPT_OUT,
    ));
}
