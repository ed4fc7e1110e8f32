//! Which of many clusters are listed: the worst first, and on a terminal only a screenful. The rest is counted.

use std::collections::BTreeMap;

use kube::ResourceExt as _;
use quorate_api::EtcdCluster;

use super::summary::{State, summarize};

/// Up to this many clusters are all listed. Of more, a terminal gets at most this many, and none that is healthy.
const MAX_LISTED_CLUSTERS: usize = 20;

pub(crate) struct Fleet<'a> {
    pub(crate) listed: Vec<&'a EtcdCluster>,
    /// A sentence with the number of clusters in each state, if there are more than [`MAX_LISTED_CLUSTERS`].
    pub(crate) count_line: Option<String>,
}

impl<'a> Fleet<'a> {
    /// A pipe gets every cluster, because scripts read it.
    pub(crate) fn of(clusters: &'a [EtcdCluster], is_terminal: bool) -> Self {
        let mut by_state: Vec<_> =
            clusters.iter().map(|cluster| (summarize(cluster).state, cluster)).collect();
        by_state.sort_by_cached_key(|(state, cluster)| (*state, cluster.namespace(), cluster.name_any()));
        let mut states = BTreeMap::<State, usize>::new();
        for (state, _) in &by_state {
            *states.entry(*state).or_default() += 1;
        }
        let count_line = (by_state.len() > MAX_LISTED_CLUSTERS).then(|| {
            let states: Vec<String> =
                states.iter().map(|(state, count)| format!("{count} {}", state.word())).collect();
            let rest = if is_terminal { " To list all, add `| less`." } else { "" };
            format!("{} clusters: {}.{rest}", by_state.len(), states.join(", "))
        });
        if is_terminal && count_line.is_some() {
            by_state.retain(|(state, _)| *state != State::Healthy);
            by_state.truncate(MAX_LISTED_CLUSTERS);
        }
        Self { listed: by_state.into_iter().map(|(_, cluster)| cluster).collect(), count_line }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn clusters(healthy: usize, down: usize) -> Vec<EtcdCluster> {
        let cluster = |number: usize| {
            let (status, reason) =
                if number < healthy { ("True", "Healthy") } else { ("False", "QuorumLost") };
            let ready = json!({"type": "Ready", "status": status, "reason": reason, "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
            let status = json!({"clusterID": "1", "conditions": [ready]});
            serde_json::from_value(
                json!({"metadata": {"name": format!("c{number:04}")}, "spec": {}, "status": status}),
            )
            .unwrap()
        };
        (0..healthy + down).map(cluster).collect()
    }

    #[test]
    fn trouble_comes_first_and_a_terminal_gets_a_screenful() {
        let shown = |healthy, down, is_terminal| {
            let clusters = clusters(healthy, down);
            let Fleet { listed, count_line } = Fleet::of(&clusters, is_terminal);
            (
                listed.len(),
                listed.first().map_or_default(|first| first.name_any()),
                count_line.unwrap_or_default(),
            )
        };
        let count = "1000 clusters: 2 UNAVAILABLE, 998 HEALTHY.";
        assert_eq!(
            shown(998, 2, true),
            (2, "c0998".to_owned(), format!("{count} To list all, add `| less`."))
        );
        assert_eq!(shown(998, 2, false), (1000, "c0998".to_owned(), count.to_owned()));
        assert_eq!(shown(18, 2, true), (20, "c0018".to_owned(), String::new()));
        assert_eq!((shown(0, 1000, true).0, shown(1000, 0, true).0), (20, 0));
    }
}
