//! Reads the mirror's own keys at a site. Each site is read separately, so that a lost one hides nothing about the other.

use std::time::Duration;

use quorate_etcd::ClusterId;
use tokio::time::Instant;

use super::duty::{Records, Sight};
use super::next_action::SiteKeys;
use crate::client::error::{ErrorKind, RequestError};
use crate::run::Trouble;
use crate::store::checkpoint::{Checkpoint, Opening, Position, Refusals, SiteRecord};
use crate::switchover::loss::Unsent;
use crate::switchover::site::{Keys, Site};
use crate::switchover::steps::Attempt;

/// How long a site must be silent, or answer as an empty etcd, to count as lost: longer than an election of its leader.
pub(super) const LOST_AFTER_SILENCE: Duration = Duration::from_secs(4);
const KEYS: [&str; 7] = ["site", "fence", "switch", "unsent", "opening", "refused", "checkpoint"];

/// The last reading of a site. The cluster, revision and checkpoint stay while it does not answer.
#[derive(Clone, Debug, Default)]
pub struct Reading {
    /// When the read began; `None` if the site has not been read yet.
    pub at: Option<Instant>,
    pub sight: Sight,
    /// Why the site is silent or unreadable.
    pub trouble: Option<Trouble>,
    pub cluster: Option<ClusterId>,
    /// The site's own revision.
    pub revision: i64,
    pub checkpoint: Option<Checkpoint>,
    /// Since when another, empty cluster has answered in the site's place.
    pub replaced_since: Option<Instant>,
    /// When the agent learnt that the site has records.
    pub recorded: Option<Instant>,
    /// Number of mirrored keys, at the site at which they were last counted.
    pub mirrored_keys: Option<u64>,
}

impl Reading {
    /// Merges a newer reading into this one. A reading that began earlier is ignored.
    pub(super) fn update(&mut self, next: Self) {
        if next.at < self.at {
            return;
        }
        // An empty cluster with another ID may be one stray member behind a load balancer, or the only member that answers
        // during an election.
        let is_other_empty_cluster =
            next.sight == Sight::Empty && self.cluster.is_some_and(|known| Some(known) != next.cluster);
        if is_other_empty_cluster
            && let Some(at) = next.at
            && at.duration_since(*self.replaced_since.get_or_insert(at)) < LOST_AFTER_SILENCE
        {
            self.at = next.at;
            self.sight = Sight::Silent;
            return;
        }
        let Some(trouble) = next.trouble else {
            let recorded = next.recorded.map(|now| self.recorded.unwrap_or(now));
            *self = Self { recorded, mirrored_keys: self.mirrored_keys, ..next };
            return;
        };
        let since = self.trouble.as_ref().map_or(trouble.since, |earlier| earlier.since);
        self.at = next.at;
        self.sight = next.sight;
        self.trouble = Some(Trouble { since, ..trouble });
    }

    /// Whether this reading found the site empty before the other site was seen with records. A new pair may have written both
    /// records in between, so the empty site has not necessarily lost its data.
    pub(super) fn is_outdated_by(&self, other: &Self) -> bool {
        self.sight == Sight::Empty && self.at < other.recorded
    }
}

/// Reads a site once. `attempt` is this agent's last attempt at a switchover.
pub(super) async fn read_site(site: &dyn Site, attempt: Option<&Attempt>) -> Reading {
    let at = Instant::now();
    let keys = site.poll(KEYS.iter().map(|name| site.id().key(name)).collect()).await;
    let failed = |sight, error| Reading {
        sight,
        trouble: Some(Trouble::new(error, at.into_std())),
        ..Reading::default()
    };
    let reading = match keys.map(|keys| parse_reading(&keys, attempt)) {
        Ok(Ok(reading)) => reading,
        Ok(Err(damage)) => failed(Sight::Unreadable, RequestError::new(ErrorKind::Other, damage)),
        Err(error) if error.is_rejected_by_auth() => failed(Sight::Unreadable, error),
        Err(error) => failed(Sight::Silent, error),
    };
    // An endpoint without records may be a stray one, so the next reading asks all again.
    if reading.sight.records().is_none() {
        site.disconnect();
    }
    Reading { at: Some(at), ..reading }
}

fn parse_reading(keys: &Keys, attempt: Option<&Attempt>) -> Result<Reading, String> {
    let [site, fence, switch, unsent, opening, refusal, checkpoint] = keys.values.as_slice() else {
        return Err("etcd has not returned all keys".to_owned());
    };
    let checkpoint = checkpoint.as_ref().and_then(|stored| Checkpoint::parse(&stored.value).ok());
    let site = site.as_ref().map(|stored| SiteRecord::parse(&stored.value)).transpose();
    let records = |site: SiteRecord| Records {
        fenced_at: fence.as_ref().map_or(0, |stored| stored.modified),
        unsent: unsent.as_ref().map(|stored| Unsent::of(&stored.value)),
        opening: opening
            .as_ref()
            .and_then(|stored| Opening::parse(&stored.value).ok())
            .filter(|opening| opening.term == site.term),
        refusals: refusal.as_ref().and_then(|stored| Refusals::parse(&stored.value).ok()).unwrap_or_default(),
        is_exact: checkpoint
            .as_ref()
            .is_some_and(|stored| matches!(stored.position, Position::Stream { .. })),
        keys: SiteKeys {
            site,
            fenced: fence.is_some(),
            begun: switch.is_some(),
            unsent: unsent.as_ref().zip(attempt).is_some_and(|(stored, attempt)| attempt.is(&stored.value)),
        },
    };
    let site = site.map_err(|problem| format!("the key `site`: {problem}"))?;
    let sight = site.map(records).map_or(Sight::Empty, Sight::Recorded);
    let cluster = Some(ClusterId(keys.cluster));
    Ok(Reading {
        at: None,
        recorded: sight.records().map(|_| Instant::now()),
        sight,
        trouble: None,
        cluster,
        revision: keys.revision,
        checkpoint,
        replaced_since: None,
        mirrored_keys: None,
    })
}

/// Reads the records of one site; `None` if it is silent, unreadable or empty.
pub(super) async fn read_records(site: &dyn Site) -> Option<Records> {
    read_site(site, None).await.sight.records().cloned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_cluster_speaks_for_a_site_only_after_a_while() {
        let begun = Instant::now();
        let empty = |cluster, after| Reading {
            at: Some(begun + after),
            sight: Sight::Empty,
            cluster: Some(ClusterId(cluster)),
            ..Reading::default()
        };
        let mut reading = empty(1, Duration::ZERO);
        reading.update(empty(2, Duration::ZERO));
        assert_eq!((&reading.sight, reading.cluster), (&Sight::Silent, Some(ClusterId(1))));
        reading.update(empty(1, LOST_AFTER_SILENCE / 2));
        reading.update(empty(2, LOST_AFTER_SILENCE));
        assert_eq!(reading.sight, Sight::Silent, "its own answer in between starts the time again");
        reading.update(empty(2, LOST_AFTER_SILENCE * 2));
        assert_eq!((reading.sight, reading.cluster), (Sight::Empty, Some(ClusterId(2))));
    }
}
