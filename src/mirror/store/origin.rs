//! Where keys of a target come from: the mirrors on their way.

use quorate_etcd::ClusterId;
use serde::{Deserialize, Serialize};

use super::hex;

/// Where some keys of a target come from.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Origin {
    /// The mirrors on the way, beginning with the one that reads the keys from the cluster of their origin.
    pub path: Vec<Hop>,
    /// Prefix of the keys in the cluster of their origin.
    pub from: String,
    /// Prefix of the same keys in the target.
    pub to: String,
}

/// One mirror on the way.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hop {
    /// ID of the mirror.
    pub mirror: String,
    /// Cluster ID of the mirror's source.
    #[serde(with = "hex")]
    pub source: ClusterId,
}

impl std::fmt::Display for Origin {
    /// For example `"one" from a into b and "two" from b into c`.
    fn fmt(&self, to: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for (index, hop) in self.path.iter().enumerate() {
            let between = match index {
                0 => "",
                _ if index + 1 == self.path.len() => " and ",
                _ => ", ",
            };
            // In a loop the last mirror copies into the cluster where the first one reads.
            let next = self.path.get(index + 1).or(self.path.first());
            let into = next.map_or(hop.source, |next| next.source);
            write!(to, "{between}{:?} from {} into {into}", hop.mirror, hop.source)?;
        }
        Ok(())
    }
}
