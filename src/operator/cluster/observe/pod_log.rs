//! The log of a member's Pod, in which a learner shows the hashes of its compactions.

use std::time::Duration;

use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::LogParams;
use quorate_etcd::hash::MemberLog;

/// The log comes from the kubelet, which may not answer.
const DEADLINE: Duration = Duration::from_secs(5);
const LINES: i64 = 500;
const MAX_BYTES: i64 = 1 << 20;

#[derive(Debug)]
pub(super) struct PodLog {
    pub(super) pods: Api<Pod>,
    pub(super) name: String,
}

impl MemberLog for PodLog {
    fn last_lines(&self) -> BoxFuture<'_, Option<String>> {
        let parameters = LogParams {
            container: Some("etcd".to_owned()),
            tail_lines: Some(LINES),
            limit_bytes: Some(MAX_BYTES),
            ..LogParams::default()
        };
        Box::pin(async move {
            tokio::time::timeout(DEADLINE, self.pods.logs(&self.name, &parameters)).await.ok()?.ok()
        })
    }
}
