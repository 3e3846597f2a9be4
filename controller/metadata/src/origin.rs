//! Pure rules for two clusters that were formed with one cluster id.
//!
//! The entry that forms a cluster records its [`Origin`]. A quorum recovery and a restored disk keep it, so only voters
//! that start empty can produce another. Nodes send a [`HistoryClaim`] with each connection that they open.

use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use crate::{decide::subjects::HISTORY, image::MetadataImage, record::MetadataRecord};

const KEY: &str = "origin";

/// When and where a cluster was formed. A cluster that release 0.3 or an earlier one has formed has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// When the first leader created its metadata log.
    pub time_ms: i64,
    /// That leader's log directory.
    pub directory_id: Uuid,
}

impl Origin {
    /// A cluster whose origin is unreadable counts as one of an earlier release, which no other cluster stops.
    pub fn of(image: &MetadataImage) -> Option<Self> {
        HISTORY.read(image, &KEY.into()).unwrap_or(None)
    }

    pub fn record(&self) -> MetadataRecord {
        HISTORY.set(&KEY.into(), Some(self))
    }
}

/// What a member of a formed cluster tells the node that it connects to.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HistoryClaim {
    pub origin: Option<Origin>,
    pub is_voter: bool,
    /// The log directories of the voters and of the receiver, by node id.
    pub disks: Vec<(u64, Uuid)>,
}

impl HistoryClaim {
    /// Whether the sender knows node `id` with another disk than this.
    pub fn lists_other_disk(&self, id: u64, disk: Uuid) -> bool {
        self.disks.iter().any(|(node, listed)| *node == id && !listed.is_zero() && *listed != disk)
    }

    /// Whether a cluster must stop, given that the sender knows one of its nodes with another disk.
    ///
    /// A broker that was left over when all voters were emptied does not stop a cluster that is in use, as after the
    /// restore of a backup. It is refused instead.
    pub fn supersedes(&self, own: Origin, has_topics: bool) -> bool {
        let is_older = self.origin.is_none_or(|theirs| theirs != own && theirs.time_ms <= own.time_ms);
        is_older && (self.is_voter || !has_topics)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_older_cluster_stops_another() {
        let origin = |time_ms| Origin { time_ms, directory_id: Uuid::from_u128(1_000) };
        for (case, theirs, is_voter, has_topics, expected) in [
            ("the same cluster, also after a recovery", Some(5), true, false, false),
            ("an older voter", Some(4), true, true, true),
            ("a voter of a cluster without an origin", None, true, true, true),
            ("a younger voter", Some(6), true, false, false),
            ("an older broker", Some(4), false, false, true),
            ("an older broker after a restore", Some(4), false, true, false),
        ] {
            let claim = HistoryClaim { origin: theirs.map(origin), is_voter, disks: Vec::new() };
            assert_eq!(claim.supersedes(origin(5), has_topics), expected, "{case}");
        }
    }
}
