//! The log start offsets that DeleteRecords has set, kept as annotations.
//!
//! Followers learn the offset from their leader. A replica that was down meanwhile, or has lost its checkpoint file,
//! may be the next to lead. It finds the offset here.

use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::subjects::LOG_STARTS;
use super::{Command, Context, Decision};
use crate::image::MetadataImage;

/// The most entries of deleted topics that one command removes.
const MAX_REMOVALS: usize = 1000;

/// The latest deletion in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogStart {
    /// The records below this offset were committed, and are deleted.
    pub offset: i64,
    /// The epoch of the leader that deleted them. Records of later epochs are not meant.
    pub leader_epoch: i32,
}

impl LogStart {
    /// Returns a partition's entry, unless an unclean election may have given its offsets to other records.
    pub fn of(image: &MetadataImage, topic_id: Uuid, partition: i32) -> Option<Self> {
        // An unreadable entry deletes no records, and the next deletion replaces it.
        let start = LOG_STARTS.read(image, &(topic_id, partition)).unwrap_or(None)?;
        let assigned = image.topics.any_by_id(&topic_id)?.partition(partition)?;
        (assigned.unclean_epoch <= start.leader_epoch).then_some(start)
    }

    /// Returns whether the metadata lacks this deletion.
    pub fn is_unrecorded(self, image: &MetadataImage, topic_id: Uuid, partition: i32) -> bool {
        self.offset > Self::of(image, topic_id, partition).map_or(0, |known| known.offset)
    }
}

/// Records deletions by topic id and partition. Skips those of deposed leaders, whose successors would miss them.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RecordLogStarts(pub Vec<(Uuid, i32, LogStart)>);

impl Command for RecordLogStarts {
    type Response = ();

    fn decide(mut self, cx: &mut Context<'_>) -> Decision<()> {
        let image = cx.image;
        self.0.retain(|(topic_id, partition, start)| {
            let assigned = image.topics.by_id(topic_id).and_then(|topic| topic.partition(*partition));
            assigned.is_some_and(|assigned| assigned.leader_epoch == start.leader_epoch)
                && start.is_unrecorded(image, *topic_id, *partition)
        });
        // A request may name a partition twice.
        self.0.sort_by_key(|(_, _, start)| start.offset);
        let mut records = Vec::new();
        if self.0.iter().any(|(topic_id, partition, _)| LogStart::of(image, *topic_id, *partition).is_none()) {
            records = LOG_STARTS.remove_if(image, |(topic_id, _)| image.topics.any_by_id(&topic_id).is_none());
            records.truncate(MAX_REMOVALS);
        }
        records.extend(self.0.iter().map(|(id, partition, start)| LOG_STARTS.set(&(*id, *partition), Some(start))));
        Decision { records, response: () }
    }
}
