//! `cargo demo`: from an empty machine to a running etcd cluster. Prints every step and its time.

use std::fmt::Display;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

use crate::lifecycle::Blueprint;
use crate::process::{finish, finish_aloud, wait};
use crate::programs::{Extent, cache, checkout};
use crate::root::{Root, User};
use crate::session::{self, Job};
use crate::state::{Cluster, Kind};
use crate::{images, kind, programs, setup, workspace};

/// Options of `cargo demo`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Use kind and Docker instead of the built-in test cluster.
    #[arg(long, conflicts_with = "here")]
    kind: bool,
    /// With --kind: the image for its nodes, if kind's own image cannot be pulled.
    #[arg(long, value_name = "IMAGE", requires = "kind")]
    kind_image: Option<String>,
    /// Use the cluster in KUBECONFIG; the images must be there already.
    #[arg(long)]
    here: bool,
}

const NAME: &str = "demo";
/// The name of the kind cluster.
pub(crate) const KIND_NAME: &str = "quorate-demo";
/// The time from `kubectl apply` to Ready.
const DEADLINE: Duration = Duration::from_mins(3);

/// The cluster of the demo, and the programs that it uses.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Place {
    /// Quorate's command line.
    quorate: PathBuf,
    kubectl: PathBuf,
    /// `None`: KUBECONFIG or kubectl's default.
    kubeconfig: Option<PathBuf>,
    /// The folder with etcdctl.
    etcdctl: Option<PathBuf>,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    if !options.here {
        Root::check_system()?;
    }
    let total = Instant::now();
    println!(
        "This will show Quorate: a Kubernetes, the operator in it, and a three-member etcd cluster from five lines of YAML."
    );
    let place = if options.here {
        println!(
            "It uses the cluster that KUBECONFIG names and makes the namespace quorate-system and the EtcdCluster main in it."
        );
        let place = Place::elsewhere(timed("Quorate's command line", workspace::build)?.quorate);
        place.show()?;
        place
    } else if options.kind {
        println!(
            "It uses kind and Docker: the kind cluster {KIND_NAME} is made if it does not exist. etcd and Quorate are built from source (once; some minutes)."
        );
        on_kind(options.kind_image.as_deref())?
    } else {
        println!(
            "It installs missing Debian packages, downloads Kubernetes 1.34, builds Quorate and what else a cluster of three nodes needs (once), starts it under /var/lib/quorate/{NAME} and leaves it running. Ctrl-C at any time; `cargo cluster down --name {NAME}` removes it."
        );
        built_in()?
    };
    println!("\nTotal: {:.0} s", total.elapsed().as_secs_f64());
    place.how_to_go_on(options)
}

fn built_in() -> Result<Place> {
    let root = timed("packages", setup::for_a_cluster)?;
    // Both builds wait for downloads, and at times use one processor only.
    let (blueprint, built) = std::thread::scope(|scope| {
        let blueprint = scope.spawn(|| {
            timed("programs of the Kubernetes", || {
                let kubernetes = programs::sooner();
                let kind = Kind { nodes: 3, default_back_off: true, kubernetes, ..Kind::default() };
                Blueprint::build(NAME, kind, Extent::Demo)
            })
        });
        let built = timed("Quorate", workspace::build);
        (blueprint.join(), built)
    });
    let (blueprint, built) = (blueprint.map_err(|_| anyhow::anyhow!("building programs panicked"))??, built?);
    let load = Job::Load { name: NAME.to_owned(), image: images::quorate(&built)? };
    timed("a Kubernetes of three nodes", || session::run(&root, &Job::Up(blueprint)))?;
    timed("Quorate's image, loaded", || session::run(&root, &load))?;
    let place = Place::built_in(&Cluster::existing(NAME)?, built.quorate);
    place.show()?;
    Ok(place)
}

/// The machine's own Docker needs no root. That of `cargo cluster kind-image` is in a network that only root can enter.
fn on_kind(image: Option<&str>) -> Result<Place> {
    let root = kind::outside()?.map(|_| Root::obtain()).transpose()?;
    if root.is_none() {
        check_kind()?;
    }
    let demo = OnKind::build(image)?;
    match root {
        Some(root) => session::run(&root, &Job::KindDemo(demo.clone()))?,
        None => demo.show()?,
    }
    Ok(demo.place)
}

fn check_kind() -> Result<()> {
    // Without `--client` kubectl would also ask the server of the current context.
    for (program, words) in
        [("docker", &["version"][..]), ("kind", &["version"]), ("kubectl", &["version", "--client"])]
    {
        finish(Command::new(program).args(words)).with_context(|| {
            format!("`cargo demo --kind` needs a working {program}; without it use `cargo demo`")
        })?;
    }
    Ok(())
}

/// Everything that the demo on kind needs. The user builds it.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct OnKind {
    pub(crate) place: Place,
    /// The image for the nodes; `None`: kind's own.
    node_image: Option<String>,
    images: Vec<PathBuf>,
    kubeconfig: PathBuf,
    owner: User,
}

impl OnKind {
    pub(crate) fn build(node_image: Option<&str>) -> Result<Self> {
        setup::for_building()?;
        let programs = timed("etcd", || programs::ensure(None, Extent::Members))?;
        let built = timed("Quorate", workspace::build)?;
        let images = [images::etcds(&programs)?, vec![images::quorate(&built)?]].concat();
        // A separate file, because the user's current context may be any other cluster.
        let kubeconfig = cache()?.join(format!("{KIND_NAME}.kubeconfig"));
        let place = Place {
            kubeconfig: Some(kubeconfig.clone()),
            etcdctl: Some(programs.join("etcd-3.6")),
            ..Place::elsewhere(built.quorate)
        };
        Ok(Self {
            place,
            node_image: node_image.map(str::to_owned),
            images,
            kubeconfig,
            owner: User::current()?,
        })
    }

    /// Creates the kind cluster unless it exists, and loads the images.
    pub(crate) fn up(&self) -> Result<()> {
        check_kind()?;
        let clusters = finish(Command::new("kind").args(["get", "clusters"]))?;
        let mut create = Command::new("kind");
        if clusters.lines().any(|name| name == KIND_NAME) {
            create.args(["export", "kubeconfig"]);
        } else {
            create.args(["create", "cluster"]);
            if let Some(image) = &self.node_image {
                create
                    .args(["--image", image, "--config"])
                    .arg(checkout()?.join("tests/cluster/kind/cluster.yaml"));
            }
        }
        create.args(["--name", KIND_NAME, "--kubeconfig"]).arg(&self.kubeconfig);
        let created = timed("a cluster of kind", || finish_aloud("asking kind for it", &mut create));
        created.and(self.owner.give(&self.kubeconfig))?;
        timed("images, loaded", || kind::load(KIND_NAME, &self.images))
    }

    pub(crate) fn show(&self) -> Result<()> {
        self.up()?;
        self.place.show()
    }
}

impl Place {
    pub(crate) fn built_in(cluster: &Cluster, quorate: PathBuf) -> Self {
        Self {
            quorate,
            kubectl: cluster.program("kubectl"),
            kubeconfig: Some(cluster.kubeconfig()),
            etcdctl: Some(cluster.program("etcd-3.6")),
        }
    }

    fn elsewhere(quorate: PathBuf) -> Self {
        Self { quorate, kubectl: "kubectl".into(), kubeconfig: None, etcdctl: None }
    }

    pub(crate) fn show(&self) -> Result<()> {
        let file = |path: &str| -> Result<String> { Ok(checkout()?.join(path).display().to_string()) };
        timed("operator installed", || {
            self.kubectl(&[
                "apply",
                "--server-side",
                "--force-conflicts",
                "-f",
                &file("deploy/install.yaml")?,
            ])?;
            self.kubectl(&[
                "wait",
                "--for=condition=Established",
                "crd/etcdclusters.quorate.dev",
                "--timeout=60s",
            ])?;
            self.kubectl(&[
                "-n",
                "quorate-system",
                "rollout",
                "status",
                "deployment/quorate-operator",
                "--timeout=150s",
            ])
        })?;
        println!("\n$ kubectl apply -f deploy/examples/cluster.yaml");
        timed("kubectl apply → Ready", || {
            self.kubectl(&["apply", "-f", &file("deploy/examples/cluster.yaml")?])?;
            self.ready()
        })?;
        println!("\n$ quorate status main\n{}", self.status()?);
        Ok(())
    }

    /// Prints each change of the status until the cluster is ready.
    fn ready(&self) -> Result<()> {
        let mut last = String::new();
        let outcome = wait("the EtcdCluster main is Ready", DEADLINE, || {
            let path = "jsonpath={.status.ready} {.status.summary}|{.status.conditions[?(@.type==\"Ready\")].status}";
            let said = self.kubectl(&["get", "etcdclusters.quorate.dev", "main", "-o", path])?;
            let (line, ready) = said.split_once('|').unwrap_or((&said, ""));
            if line.trim() != last.trim() && !line.trim().is_empty() {
                println!("  main: {}", line.trim());
                line.clone_into(&mut last);
            }
            Ok((ready == "True" && line.ends_with("Healthy")).then_some(()))
        });
        outcome.with_context(|| {
            let logs = self.kubectl(&[
                "-n",
                "quorate-system",
                "logs",
                "-l",
                "app.kubernetes.io/component=operator",
                "--tail=10",
            ]);
            let events = self.kubectl(&["get", "events"]);
            format!(
                "look at the operator's log and at events:\n{}\n{}",
                logs.unwrap_or_default(),
                events.unwrap_or_default()
            )
        })
    }

    fn status(&self) -> Result<String> {
        let mut command = Command::new(&self.quorate);
        let output = self.tell(command.args(["status", "main"])).output()?;
        // Exit code 1 means that the status has advice, for example if all members are on one node.
        if !matches!(output.status.code(), Some(0 | 1)) {
            bail!("{command:?} failed: {}", String::from_utf8_lossy(&output.stderr));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    fn kubectl(&self, words: &[&str]) -> Result<String> {
        let mut command = Command::new(&self.kubectl);
        command.args(words);
        let said = finish(self.tell(&mut command))?;
        if said.contains("error:") {
            bail!("kubectl {words:?}: {said}")
        }
        Ok(said)
    }

    /// Sets the environment for a program, so that it uses this cluster and finds etcdctl.
    pub(crate) fn tell<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        if let Some(kubeconfig) = &self.kubeconfig {
            command.env("KUBECONFIG", kubeconfig);
        }
        if let Some(etcdctl) = &self.etcdctl {
            command.env("PATH", kind::path(etcdctl));
        }
        command
    }

    fn how_to_go_on(&self, options: &Options) -> Result<()> {
        println!("\nGo on:");
        let way_in = if options.kind { kind::way_in()? } else { None };
        if let Some(way_in) = &way_in {
            println!("  {way_in}      # only from there is this cluster reached");
        }
        if let Some(kubeconfig) = &self.kubeconfig {
            println!("  export KUBECONFIG={}", kubeconfig.display());
        }
        let programs = self.etcdctl.iter().flat_map(|etcdctl| [etcdctl.parent().unwrap_or(etcdctl), etcdctl]);
        let folders: Vec<_> = programs.map(|folder| folder.display().to_string()).collect();
        println!(
            "  export PATH={}:$PATH",
            [&[self.plugin()?.display().to_string()], folders.as_slice()].concat().join(":")
        );
        println!("  kubectl get ec");
        println!(
            "  kubectl quorate status main --watch      # and, in another terminal: kubectl delete pod main-1"
        );
        if self.etcdctl.is_some() {
            println!("  kubectl quorate ctl main -- put hello world");
            println!("  kubectl quorate ctl main -- get hello");
        }
        println!("Clean up:");
        match (options.kind, options.here) {
            (true, _) if way_in.is_some() => println!("  cargo cluster down --name {}", kind::NAME),
            (true, _) => println!("  kind delete cluster --name {KIND_NAME}"),
            (_, true) => println!(
                "  kubectl delete etcdclusters.quorate.dev main; kubectl delete -f deploy/install.yaml"
            ),
            _ => println!("  cargo cluster down --name {NAME}"),
        }
        Ok(())
    }

    /// A folder that contains the program under the name that kubectl expects of a plugin.
    fn plugin(&self) -> Result<PathBuf> {
        let folder = cache()?.join("plugin");
        fs::create_dir_all(&folder)?;
        let link = folder.join("kubectl-quorate");
        if link.is_symlink() {
            fs::remove_file(&link)?;
        }
        symlink(&self.quorate, &link)?;
        Ok(folder)
    }
}

/// Runs one step and prints its time.
fn timed<T>(step: impl Display, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let begun = Instant::now();
    let outcome = work()?;
    println!("  {step}: {:.1} s", begun.elapsed().as_secs_f64());
    Ok(outcome)
}
