//! The line about a cluster's backups.

use kube::api::{Api, ApiResource, DynamicObject, ListParams};
use kube::{Resource as _, ResourceExt as _};
use quorate_api::EtcdBackupSchedule;
use quorate_api::condition::{STALLED, is_true};

use crate::connect::Host;
use crate::problem::{Problem, Request};
use crate::style::{Ink, Style, grouped};

/// The schedules of a cluster.
pub(crate) async fn schedules(host: &Host, cluster: &str) -> Result<Vec<EtcdBackupSchedule>, Problem> {
    let resource = ApiResource::erase::<EtcdBackupSchedule>(&());
    let api: Api<DynamicObject> = Api::namespaced_with(host.client.clone(), &host.namespace, &resource);
    let plural = EtcdBackupSchedule::plural(&());
    let request = Request { verb: "list", resource: &plural, name: None, namespace: Some(&host.namespace) };
    let found = host.call(request, api.list(&ListParams::default())).await?;
    let schedules = found.items.into_iter().filter_map(|found| found.try_parse::<EtcdBackupSchedule>().ok());
    Ok(schedules.filter(|schedule| schedule.spec.cluster_ref.name == cluster).collect())
}

/// What they say; `None` if there are none, or if this user may not read them.
pub(super) async fn line(host: &Host, cluster: &str, style: &Style) -> Option<String> {
    let told: Vec<String> =
        schedules(host, cluster).await.ok()?.iter().map(|one| about(one, style)).collect();
    (!told.is_empty()).then(|| told.join("; "))
}

fn about(schedule: &EtcdBackupSchedule, style: &Style) -> String {
    let status = schedule.status.clone().unwrap_or_default();
    let last = status.last.as_ref().map(|last| {
        let age = last.time.parse().map(|time| style.since(time)).unwrap_or_default();
        format!("{age} ago, revision {}, {}", grouped(last.revision), last.size)
    });
    let last = last.unwrap_or_else(|| "none yet".to_owned());
    let reason = status.reason.filter(|_| is_true(&status.conditions, STALLED));
    let trouble = reason.map(|reason| format!(" - {}", style.paint(&reason, Ink::Warning)));
    format!("{last} ({}){}", schedule.name_any(), trouble.unwrap_or_default())
}
