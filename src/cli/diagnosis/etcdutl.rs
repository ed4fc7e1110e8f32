//! Checks that the members' image has `etcdutl`, which only a restore needs.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::AttachParams;
use quorate_plan::installation::ETCD_REPOSITORY;
use tokio::io::AsyncReadExt as _;

use crate::connect::Host;
use crate::problem::Problem;

/// The places where the guard looks for etcdutl: on the PATH, and in the directory of etcd's own images.
const PROGRAMS: [&str; 2] = ["etcdutl", "/usr/local/bin/etcdutl"];
const MAX_ERROR_BYTES: u64 = 1024;

/// The image of a running member, if it lacks etcdutl. etcd's own images are assumed to have it.
pub(super) async fn image_without_etcdutl(host: &Host, members: &[Pod]) -> Result<Option<String>, Problem> {
    let Some((member, image)) = members.iter().find_map(|pod| Some((pod.name_any(), running_image(pod)?)))
    else {
        return Ok(None);
    };
    if image.starts_with(ETCD_REPOSITORY) {
        return Ok(None);
    }
    let pods = host.objects::<Pod>().subresource("exec");
    for program in PROGRAMS {
        let run = async {
            let mut process = pods
                .api
                .exec(&member, [program, "version"], &AttachParams::default().container("etcd"))
                .await?;
            // CRI-O reports the runtime's error only on standard error.
            let mut errors = String::new();
            if let Some(stream) = process.stderr() {
                drop(stream.take(MAX_ERROR_BYTES).read_to_string(&mut errors).await);
            }
            let status = match process.take_status() {
                Some(status) => status.await,
                None => None,
            };
            Ok((status.unwrap_or_default(), errors))
        };
        let (status, errors) = pods.send("create", Some(&member), run).await?;
        if status.status.as_deref() == Some("Success") {
            return Ok(None);
        }
        let message =
            format!("{} {errors}", status.message.as_deref().unwrap_or("the command has given no result"));
        if !is_missing(&message.to_lowercase()) {
            return Err(Problem::Other(message));
        }
    }
    Ok(Some(image))
}

/// Whether the message is runc's or crun's for a missing program.
fn is_missing(message: &str) -> bool {
    message.contains("executable file") && message.contains("not found") || message.contains("no such file")
}

fn running_image(pod: &Pod) -> Option<String> {
    let etcd =
        pod.status.as_ref()?.container_statuses.as_ref()?.iter().find(|status| status.name == "etcd")?;
    etcd.state.as_ref()?.running.as_ref()?;
    pod.spec.as_ref()?.containers.iter().find(|container| container.name == "etcd")?.image.clone()
}
