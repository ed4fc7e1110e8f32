//! Runs a program of this machine as the Pod of an example in `deploy/examples/users` would: in a Pod's network, with its DNS, as another
//! user than root, and with the variables and files of its Secret.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::PostParams;
use serde_json::{Value, json};

use super::{Fields, apply, secret, until};
use crate::support::{Story, processes};

pub(super) fn example(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy/examples/users").join(file)
}

pub(super) struct Application<'a> {
    story: &'a Story,
    name: String,
    /// Has the Secret's files in `etcd`.
    pub(super) directory: tempfile::TempDir,
    pub(super) ip: String,
    /// The Pod's process in `/proc`.
    process: PathBuf,
    running: Option<Child>,
}

impl<'a> Application<'a> {
    /// Applies an EtcdUser in the namespace of `story`, and starts the Pod.
    pub(super) async fn new(story: &'a Story, home: &Story, name: &str, user: Value) -> Self {
        apply(story, home, name, user).await;
        let pod = json!({"metadata": {"name": name}, "spec": {
            "terminationGracePeriodSeconds": 0,
            "securityContext": {"runAsNonRoot": true, "runAsUser": 1001, "seccompProfile": {"type": "RuntimeDefault"}},
            "containers": [{
                "name": "app", "image": "local/guest:3.6", "command": ["sh", "-c", "while :; do sleep 9999; done"],
                "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
            }],
        }});
        story
            .api::<Pod>()
            .create(&PostParams::default(), &serde_json::from_value(pod).unwrap())
            .await
            .unwrap();
        story.pod_ready(name).await;
        until(story, name, "Healthy").await;
        let (pod, directory) = (story.pod(name).await.unwrap(), tempfile::tempdir().unwrap());
        fs::set_permissions(&directory, fs::Permissions::from_mode(0o777)).unwrap();
        let process = processes(&pod.uid().unwrap(), "9999").remove(0);
        fs::write(
            directory.path().join("resolv.conf"),
            fs::read(process.join("root/etc/resolv.conf")).unwrap(),
        )
        .unwrap();
        let application = Self {
            story,
            name: name.to_owned(),
            directory,
            ip: pod.status.unwrap().pod_ip.unwrap(),
            process,
            running: None,
        };
        application.mount().await;
        application
    }

    /// Updates the Secret's files all at once, as a kubelet does.
    pub(super) async fn mount(&self) -> Fields {
        let fields = secret(self.story, &format!("{}-etcd", self.name)).await.unwrap();
        let (new, link) = (
            self.directory.path().join(format!("etcd-{}", rand::random::<u64>())),
            self.directory.path().join("link"),
        );
        fs::create_dir(&new).unwrap();
        for (name, value) in &fields {
            fs::write(new.join(name), value).unwrap();
        }
        std::os::unix::fs::symlink(new, &link).unwrap();
        fs::rename(link, self.directory.path().join("etcd")).unwrap();
        fields
    }

    /// The variables and arguments of an example's container.
    pub(super) async fn settings(&self, container: &Value) -> (BTreeMap<String, String>, Vec<String>) {
        let fields = self.mount().await;
        let text = |value: &Value| {
            value
                .as_str()
                .unwrap()
                .replace("/etc/etcd", &self.directory.path().join("etcd").display().to_string())
        };
        let variable = |variable: &Value| {
            let key = variable["valueFrom"]["secretKeyRef"]["key"].as_str();
            (text(&variable["name"]), key.map_or_else(|| text(&variable["value"]), |key| fields[key].clone()))
        };
        let variables: BTreeMap<_, _> = container["env"].as_array().unwrap().iter().map(variable).collect();
        let expand = |argument: &Value| {
            variables
                .iter()
                .fold(text(argument), |text, (name, value)| text.replace(&format!("$({name})"), value))
        };
        let arguments = container["args"].as_array().into_iter().flatten().map(expand).collect();
        (variables, arguments)
    }

    /// The program is copied, since only root may be able to read it. Its output goes to [`Self::log`].
    pub(super) fn start(
        &mut self,
        program: &Path,
        arguments: &[String],
        variables: &BTreeMap<String, String>,
    ) {
        let copy = self.directory.path().join("program");
        let program = if program.starts_with("/usr") {
            program
        } else {
            fs::copy(program, &copy).map(|_| copy.as_path()).unwrap()
        };
        let log = fs::File::create(self.directory.path().join("log")).unwrap();
        let script = r#"mount --bind resolv.conf /etc/resolv.conf; exec setpriv --reuid=65534 --regid=65534 --clear-groups "$@""#;
        let mut command = Command::new("nsenter");
        command
            .arg(format!("--net={}", self.process.join("ns/net").display()))
            .args(["unshare", "--mount", "sh", "-ec", script, "sh"]);
        command
            .arg(program)
            .args(arguments)
            .current_dir(&self.directory)
            .env_clear()
            .env("PATH", "/usr/bin:/usr/sbin:/bin:/sbin")
            .envs(variables);
        self.running =
            Some(command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
    }

    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Application<'_> {
    /// With SIGTERM, so that Patroni stops its PostgreSQL.
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.log().lines().rev().take(40).for_each(|line| println!("{}: {line}", self.name));
        }
        let Some(mut child) = self.running.take() else { return };
        drop(
            Command::new("timeout")
                .args([
                    "20",
                    "sh",
                    "-c",
                    &format!("kill {0}; while grep -qv ' Z ' /proc/{0}/stat; do sleep 0.2; done", child.id()),
                ])
                .status(),
        );
        drop(child.kill().and_then(|()| child.wait()));
    }
}
