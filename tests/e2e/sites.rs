//! A mirror pair in two Kubernetes clusters, set up from its guide. Each site is switched off whole, under a writer.
//!
//! A proxy on this machine stands in for each site's load balancer, and `kubectl apply -k` for the tool that syncs Git.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::symlink;
use std::process::Command;
use std::time::{Duration, Instant};

use etcd_client::{Client, GetOptions};
use k8s_openapi::api::core::v1::Secret;
use quorate::api::EtcdMirror;
use quorate::api::condition::{SWITCHOVER_READY, is_true};
use quorate::api::mirror::EtcdMirrorStatus;
use quorate_client::connect::connect;
use quorate_etcd::address::{Address, ClientIdentity};
use quorate_mirror::switchover::lost_writes::Lost;
use quorate_operator::mirror::probe::probe;
use quorate_real_etcd::Proxy;
use tempfile::TempDir;
use tokio::task::JoinHandle;

use crate::manual::script;
use crate::support::{check_target, eventually, measured};

const NAMES: [&str; 2] = ["north", "south"];
const NODE_PORT: u16 = 32379;
const DISTANCE: Duration = Duration::from_millis(30);
/// So far that each step of a switchover can be seen.
const FAR: Duration = Duration::from_millis(200);
const STEPS: [&str; 6] = ["Verify", "Fence", "Drain", "Compare", "Promote", "Reverse"];
/// A write that is not answered within this time counts as unknown.
const WRITE: Duration = Duration::from_secs(2);
/// The timed writes are repeated so soon.
const AGAIN: Duration = Duration::from_millis(100);

struct Site {
    /// Name of its test cluster.
    cluster: String,
    /// Its etcd's Service, at a node.
    service: SocketAddr,
    balancer: Proxy,
    nodes: usize,
}

struct Sites {
    /// Has the repository, the plugin and the kubeconfig with both contexts.
    directory: TempDir,
    sites: Vec<Site>,
}

fn variable(name: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| panic!("{name} is set by `cargo verify --full --part sites`"))
}

impl Sites {
    async fn set_up() -> Self {
        let mut all = Self { directory: TempDir::new().unwrap(), sites: Vec::new() };
        symlink(env!("CARGO_BIN_EXE_quorate"), all.directory.path().join("kubectl-quorate")).unwrap();
        let (checkout, files) =
            (env!("CARGO_MANIFEST_DIR"), ["KUBECONFIG", "QUORATE_OTHER_KUBECONFIG"].map(variable));
        all.run(&format!(
            "mkdir -p deploy/examples; cp -r {checkout}/deploy/examples/two-sites deploy/examples"
        ));
        for (name, (file, cluster)) in
            NAMES.iter().zip(files.iter().zip(["QUORATE_CLUSTER", "QUORATE_OTHER_CLUSTER"]))
        {
            let flat =
                all.run(&format!("kubectl --kubeconfig {file} config view --raw --flatten --minify -o json"));
            let mut config: serde_json::Value = serde_json::from_str(&flat).unwrap();
            for list in ["clusters", "users", "contexts"] {
                config[list][0]["name"] = (*name).into();
            }
            config["contexts"][0]["context"] = serde_json::json!({"cluster": name, "user": name});
            config["current-context"] = (*name).into();
            fs::write(all.directory.path().join(name), config.to_string()).unwrap();
            let server =
                Address::of_url(config["clusters"][0]["cluster"]["server"].as_str().unwrap()).unwrap();
            let gateway: IpAddr = server.name.parse().unwrap();
            let nodes = all.run(&format!(
                "kubectl --context {name} get nodes -o jsonpath='{{.items[*].status.addresses[0].address}}'"
            ));
            let service = SocketAddr::new(nodes.split(' ').next().unwrap().parse().unwrap(), NODE_PORT);
            let balancer = Proxy::at(gateway, service).unwrap();
            balancer.distance(DISTANCE);
            all.run(&format!(
                "kubectl --context {name} apply --server-side -f {checkout}/deploy/install.yaml
                 kubectl --context {name} wait --for=condition=Established crd --all
                 sed -i 's/etcd.{name}.example:2379/{}/; s/etcd.{name}.example/{gateway}/; s/{{type: LoadBalancer}}/{{type: LoadBalancer, nodePort: {NODE_PORT}}}/' \
                     deploy/examples/two-sites/*/*.yaml",
                balancer.address()
            ));
            all.sites.push(Site {
                cluster: variable(cluster),
                service,
                balancer,
                nodes: nodes.split(' ').count(),
            });
        }
        all.run(&script("docs/guides/two-sites.md"));
        all.settled(0).await;
        all
    }

    fn try_run(&self, script: &str) -> Result<String, String> {
        let directory = self.directory.path();
        let mut shell = Command::new("timeout");
        shell.args(["900", "sh", "-ec", script]).current_dir(directory);
        shell.env("PATH", format!("{}:{}", directory.display(), variable("PATH")));
        let output =
            shell.env("KUBECONFIG", format!("{0}/north:{0}/south", directory.display())).output().unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        if output.status.success() {
            Ok(text(&output.stdout))
        } else {
            Err(text(&output.stdout) + &text(&output.stderr))
        }
    }

    fn run(&self, script: &str) -> String {
        self.try_run(script).unwrap_or_else(|said| panic!("{script}\n{said}"))
    }

    fn get(&self, site: usize, what: &str) -> Option<String> {
        let command = format!("kubectl --context {} --request-timeout 5s get {what}", NAMES[site]);
        self.try_run(&command).inspect_err(|why| println!("{command}: {why}")).ok()
    }

    /// Asks once, and gives a busy apiserver more time than [`Sites::get`] does. A missing object is an answer, and is empty.
    fn read(&self, site: usize, what: &str) -> String {
        self.run(&format!(
            "kubectl --context {} --request-timeout 2m get {what} --ignore-not-found",
            NAMES[site]
        ))
    }

    fn published(&self, site: usize) -> String {
        self.read(site, "configmap dc-active -o jsonpath='{.data.site}'")
    }

    async fn until(
        &self,
        site: usize,
        what: &str,
        is_so: impl Fn(&EtcdMirrorStatus) -> bool,
    ) -> EtcdMirrorStatus {
        let mut last = None;
        eventually(&format!("the mirror at {} {what}", NAMES[site]), async || {
            let mirror: EtcdMirror = serde_json::from_str(&self.get(site, "em dc -o json")?).unwrap();
            let status =
                mirror.status.filter(|status| status.observed_generation == mirror.metadata.generation)?;
            if last != status.summary {
                last.clone_from(&status.summary);
                println!("{}: {}", NAMES[site], status.summary.as_deref().unwrap_or_default());
            }
            is_so(&status).then_some(status)
        })
        .await
    }

    async fn settled(&self, active: usize) {
        for site in 0..2 {
            let is_so = |status: &EtcdMirrorStatus| {
                status.source.as_deref() == Some(NAMES[active])
                    && status.observes == (site == active)
                    && is_true(&status.conditions, SWITCHOVER_READY)
            };
            self.until(site, "is ready for a switchover", is_so).await;
            assert_eq!(self.published(site), NAMES[active]);
        }
    }

    fn commit(&self, active: usize, gives_up: &str) {
        let file = "deploy/examples/two-sites/base/mirror.yaml";
        self.run(&format!(
            "sed -i '/givesUp/d; s/active: .*/active: {}/' {file}; echo '{gives_up}' >> {file}",
            NAMES[active]
        ));
    }

    async fn sync(&self, site: usize) {
        let apply = format!("kubectl --context {0} apply -k deploy/examples/two-sites/{0}", NAMES[site]);
        eventually("the commit is applied", async || {
            self.try_run(&apply).inspect_err(|why| println!("{why}")).ok()
        })
        .await;
    }

    /// A client at the site itself, with the certificate of this Secret.
    async fn client(&self, site: usize, secret: &str) -> Client {
        let Site { service, balancer, .. } = &self.sites[site];
        let address = Address { dial: service.to_string(), name: balancer.address().ip().to_string() };
        eventually("a client connects", async || {
            let data = serde_json::from_str::<Secret>(&self.get(site, &format!("secret {secret} -o json"))?)
                .unwrap()
                .data?;
            let field = |name: &str| data[name].0.clone();
            let identity = ClientIdentity {
                authority: field("ca.crt"),
                certificate: field("tls.crt"),
                key: field("tls.key"),
            };
            connect(&address, Some(&identity)).await.ok()
        })
        .await
    }

    async fn keys(&self, site: usize, prefix: &str) -> BTreeMap<String, Vec<u8>> {
        eventually("the keys are read", async || {
            let mut root = self.client(site, "main-operator").await;
            let read = tokio::time::timeout(WRITE, root.get(prefix, Some(GetOptions::new().with_prefix())))
                .await
                .ok()?
                .ok()?;
            Some(
                read.kvs().iter().map(|kv| (kv.key_str().unwrap().to_owned(), kv.value().to_vec())).collect(),
            )
        })
        .await
    }

    fn tool(&self, site: usize, apiserver: &str, node: &str) {
        let (Site { cluster, nodes, .. }, tool) = (&self.sites[site], variable("QUORATE_CLUSTER_TOOL"));
        let each: Vec<String> =
            (1..=*nodes).map(|number| format!("{tool} {node} {number} --name {cluster}")).collect();
        self.run(&format!("{tool} {apiserver} --name {cluster}\n{}", each.join("\n")));
    }

    /// The link goes first, so that the site is lost at one moment although its processes end one after the other, and so that
    /// it acknowledges writes which are not copied.
    async fn switch_off(&self, lost: usize) {
        self.sites.iter().for_each(|site| site.balancer.hold(true));
        tokio::time::sleep(Duration::from_millis(300)).await;
        self.tool(lost, "stop-apiserver", "kill-node");
        self.sites[1 - lost].balancer.cut();
        self.sites[1 - lost].balancer.distance(DISTANCE);
    }

    fn switch_on(&self, site: usize) {
        self.sites[site].balancer.cut();
        self.sites[site].balancer.distance(DISTANCE);
        self.tool(site, "start-apiserver", "restart-node");
    }

    async fn reach_step(&self, to: usize, step: &str) {
        self.sites.iter().for_each(|site| site.balancer.distance(FAR));
        let agent = self.read(to, "pods -l quorate.dev/mirror=dc -o jsonpath='{.items[0].status.podIP}'");
        let before = probe(&agent).await.unwrap().switch;
        self.commit(to, "");
        self.sync(1 - to).await;
        self.sync(to).await;
        let begun = Instant::now();
        while !probe(&agent).await.unwrap().switch.is_some_and(|switch| {
            Some(&switch) != before.as_ref() && switch.steps.iter().any(|one| one.name == step)
        }) {
            assert!(begun.elapsed() < Duration::from_mins(5), "the switchover does not reach {step}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Loses a site and brings it back. The other one is active afterwards.
    async fn round(&self, active: usize, lost: usize, step: Option<&str>) {
        let (remaining, prefix) = (1 - lost, format!("/app/{:08x}/", rand::random::<u32>()));
        let mut application = self.client(remaining, "app-etcd").await;
        let writer = writer(self.client(active, "app-etcd").await, prefix.clone());
        tokio::time::sleep(Duration::from_secs(2)).await;
        if let Some(step) = step {
            self.reach_step(1 - active, step).await;
        }
        self.switch_off(lost).await;
        let knows = |status: &EtcdMirrorStatus| {
            let is_down = status.sites.iter().any(|site| site.name == NAMES[lost] && !site.reachable);
            is_down && (status.failover.is_some() || status.source.as_deref() == Some(NAMES[remaining]))
        };
        let status = self.until(remaining, "knows of the loss", knows).await;
        let failover = status.failover.as_ref().map(|failover| serde_json::to_string(failover).unwrap());
        self.commit(remaining, &failover.map_or_default(|line| format!("  givesUp: {line}")));
        self.sync(remaining).await;
        let begun = Instant::now();
        while self.published(remaining) != NAMES[remaining]
            || !tokio::time::timeout(WRITE, application.put("/app/after", "1", None))
                .await
                .is_ok_and(|put| put.is_ok())
        {
            assert!(
                begun.elapsed() < Duration::from_mins(5),
                "{}",
                self.get(remaining, "em dc -o yaml").unwrap_or_default()
            );
            tokio::time::sleep(AGAIN).await;
        }
        let took = begun.elapsed().as_secs_f64();
        check_target(took < 120.0, &format!("the first write after the failover came after {took:.0} s"));
        let acknowledged = writer.stop().await;
        let there = self.keys(remaining, &prefix).await;
        let missing: BTreeMap<&String, &i64> =
            acknowledged.iter().filter(|(key, _)| !there.contains_key(*key)).collect();
        assert!(
            missing.values().all(|revision| Some(**revision) > status.checkpoint),
            "{missing:?} {status:?}"
        );
        assert!(
            lost != active || step.is_some() || !missing.is_empty(),
            "no write was cut off, so nothing is shown"
        );
        assert!(lost == active || missing.is_empty(), "{missing:?}");

        self.switch_on(lost);
        self.sync(lost).await;
        let is_back = |status: &EtcdMirrorStatus| {
            status.plan.is_some() || is_true(&status.conditions, SWITCHOVER_READY)
        };
        let mut listed = BTreeSet::new();
        if let Some(plan) = self.until(remaining, "sees the other site again", is_back).await.plan {
            let stored = self.keys(remaining, "/__quorate/mirror/default/lost").await.pop_first().unwrap().1;
            listed.extend(Lost::parse(&stored).unwrap().puts.into_iter().map(|put| put.key));
            self.run(&format!(
                "kubectl quorate mirror resync dc --context {} --approve {}",
                NAMES[remaining], plan.hash
            ));
        }
        assert!(missing.keys().all(|key| listed.contains(*key)), "{missing:?} are not all in {listed:?}");
        self.settled(remaining).await;
        assert_eq!(self.keys(lost, &prefix).await.len(), self.keys(remaining, &prefix).await.len());
        measured(&format!(
            "{}, the {}, lost {}: a write at {} {took:.1} s after the commit; {} of {} writes missing, all listed",
            NAMES[lost],
            if lost == active { "active site" } else { "follower" },
            step.map_or("while copying".to_owned(), |step| format!("in the step {step}")),
            NAMES[remaining],
            missing.len(),
            acknowledged.len()
        ));
    }
}

struct Writer(tokio::sync::oneshot::Sender<()>, JoinHandle<BTreeMap<String, i64>>);

/// Writes new keys, and remembers the revisions of those that are acknowledged.
fn writer(mut client: Client, prefix: String) -> Writer {
    let (stop, mut stopped) = tokio::sync::oneshot::channel();
    let writes = async move {
        let (mut acknowledged, mut number) = (BTreeMap::new(), 0);
        while stopped.try_recv().is_err() {
            let key = format!("{prefix}{number:06}");
            if let Ok(Ok(put)) = tokio::time::timeout(WRITE, client.put(key.as_str(), "1", None)).await {
                acknowledged.insert(key, put.header().unwrap().revision());
            }
            number += 1;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        acknowledged
    };
    Writer(stop, tokio::spawn(writes))
}

impl Writer {
    async fn stop(self) -> BTreeMap<String, i64> {
        self.0.send(()).unwrap();
        self.1.await.unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn either_site_is_switched_off_while_copying_and_in_each_step_of_a_switchover() {
    let (sites, mut active) = (Sites::set_up().await, 0);
    for step in std::iter::once(None).chain(STEPS.map(Some)) {
        for loses_active in [true, false] {
            let lost = if loses_active { active } else { 1 - active };
            sites.round(active, lost, step).await;
            active = 1 - lost;
        }
    }
    // A planned switchover at the end, by a commit alone.
    sites.commit(1 - active, "");
    for site in 0..2 {
        sites.sync(site).await;
    }
    sites.settled(1 - active).await;
}
