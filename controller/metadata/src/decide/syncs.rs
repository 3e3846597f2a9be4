//! Changes of the number of syncs that a commit needs; see [`crate::durability`].
//!
//! Leaders apply a higher number at once, but the last records were committed with the former one. Elections therefore
//! go by the former number for each replica, until that replica has confirmed a sync of its log.

use std::collections::BTreeSet;

use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::brokers::{UnknownBroker, registered};
use super::settings::{MIN_ISR, UNCLEAN_ELECTION};
use super::{Command, Context, DURABILITY, Decision, LOG_DURABILITY, MAX_PARTITIONS_PER_REQUEST, TopicDefaults};
use crate::durability::{CommitPolicy, Marks};
use crate::election::Change;
use crate::image::MetadataImage;
use crate::record::MetadataRecord;
use crate::replay::replayed;

/// Returns the records that must follow `changes` in the same entry, for the partitions whose durability or implied
/// minimum ISR they change. The stored settings have the keys of the configs, so they count too.
pub(super) fn on_config_changes(
    before: &MetadataImage,
    defaults: &TopicDefaults,
    changes: &[MetadataRecord],
) -> Vec<MetadataRecord> {
    let sets_policy = |record: &MetadataRecord| match record {
        MetadataRecord::Config(record) => {
            [DURABILITY, LOG_DURABILITY, MIN_ISR.key, UNCLEAN_ELECTION.key].contains(&&*record.key)
        }
        _ => false,
    };
    let mut records = Vec::new();
    if !changes.iter().any(sets_policy) {
        return records;
    }
    let Some(after) = replayed(before, changes) else { return records };
    for topic in after.topics.all() {
        let former = defaults.policy(before, &topic.name);
        let policy = defaults.policy(&after, &topic.name);
        if former == policy {
            continue;
        }
        for (index, partition) in (0..).zip(&topic.partitions) {
            let factor = partition.factor();
            let rule = |policy: CommitPolicy| (policy.durability(factor), policy.implied_min_insync(factor));
            if rule(former) == rule(policy) {
                continue;
            }
            let change = Change::of(partition, policy, Marks::of(&after, (topic.id, index)));
            let change = change.changed_from(former).completed(|replica| after.brokers.may_lead(replica));
            records.extend(change.records(topic, index));
        }
    }
    records
}

/// A replica that has applied a change, and then synced its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncedReplica {
    pub topic_id: Uuid,
    pub partition: i32,
    /// See [`Marks::change_to_confirm`].
    pub changed_in: i32,
}

/// A broker's confirmation of its replicas. It may complete their reassignments.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ConfirmSyncs {
    pub id: i32,
    pub epoch: i64,
    /// Entries past the first 10,000 must be sent again.
    pub replicas: Vec<SyncedReplica>,
}

impl Command for ConfirmSyncs {
    type Response = Result<(), UnknownBroker>;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        if let Err(unknown) = registered(cx.image, self.id, self.epoch) {
            return Decision::unchanged(Err(unknown));
        }
        let mut seen = BTreeSet::new();
        let mut records = Vec::new();
        for synced in self.replicas.into_iter().take(MAX_PARTITIONS_PER_REQUEST) {
            let Some(topic) = cx.image.topics.any_by_id(&synced.topic_id) else { continue };
            let Some(partition) = topic.partition(synced.partition) else { continue };
            if seen.insert((synced.topic_id, synced.partition)) {
                let change = cx.change(topic, synced.partition, partition).confirmed(self.id, synced.changed_in);
                let change = change.completed(|replica| cx.image.brokers.may_lead(replica));
                records.extend(change.records(topic, synced.partition));
            }
        }
        Decision { records, response: Ok(()) }
    }
}
