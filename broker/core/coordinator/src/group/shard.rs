//! The state machine for one `__consumer_offsets` partition: its groups, their offsets and the rules that span
//! protocols.
//!
//! This file holds the data. `dispatch` receives every event. `classic`, `consumer`, `share` and `streams` find or
//! create the group for a request, and `migration` converts a group between protocols. `offsets`, `reset`, `renames`,
//! `expiry`, `assignments`, `memory` and `describe` serve groups of every type.

mod assignments;
mod classic;
mod consumer;
mod describe;
mod dispatch;
mod expiry;
mod memory;
mod migration;
mod offsets;
mod renames;
mod reset;
mod share;
mod streams;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_metadata::image::{MetadataDelta, MetadataImage, TopicImage};
use goatq_runtime::resources::{Holder, Pool};
use goatq_runtime::telemetry::metrics::coordinator::GroupMetrics;

use super::classic::Group;
use super::consumer::ConsumerGroup;
use super::offsets::OffsetStore;
use super::records::StoredGroup;
use super::rules::GroupRules;
use super::schedule::Schedule;
use super::share::ShareGroup;
use super::streams::{StreamsGroup, VolatileStates};
use super::table::Table;
use super::uncommitted::UncommittedOffsets;

/// The state determined solely by the log: the groups of each type, offsets and holds.
pub type Durable = (
    BTreeMap<ByteString, Option<Arc<StoredGroup>>>,
    BTreeMap<ByteString, ConsumerGroup>,
    BTreeMap<ByteString, ShareGroup>,
    BTreeMap<ByteString, StreamsGroup>,
    OffsetStore,
    Vec<(ByteString, ByteString, Duration)>,
);

/// The groups of one partition. The offsets, the holds, the set of groups and each group's `stored` record are
/// durable. Other classic group state is volatile and is rebuilt from `stored` on load.
pub struct GroupShard {
    pub(crate) rules: Arc<GroupRules>,
    metrics: Arc<GroupMetrics>,
    /// Classic groups. A group id appears in the map of only one group type.
    pub(crate) groups: BTreeMap<ByteString, Group>,
    pub(crate) consumers: BTreeMap<ByteString, ConsumerGroup>,
    pub(crate) shares: BTreeMap<ByteString, ShareGroup>,
    pub(super) streams: BTreeMap<ByteString, StreamsGroup>,
    pub(super) streams_volatile: VolatileStates,
    pub(crate) offsets: OffsetStore,
    /// By group: the member ids whose commits are refused after a reset, and for how long.
    holds: BTreeMap<ByteString, Table<Duration>>,
    pub(super) uncommitted: UncommittedOffsets,
    /// The newest metadata image attached to any request so far.
    pub(super) metadata: Arc<MetadataImage>,
    /// The last group examined by the current expiry scan.
    pub(super) expiry_cursor: Option<ByteString>,
    /// The first image with the topic names and partition counts of `metadata`. Subscriptions are resolved against it,
    /// so that other changes of the metadata cost a group nothing.
    topics: Arc<MetadataImage>,
    schedules: BTreeMap<ByteString, Schedule>,
    pool: Pool,
    accounts: BTreeMap<ByteString, memory::Account>,
    /// The groups that have neither members nor offsets.
    evictable: BTreeSet<ByteString>,
    /// The client of the current event, until the event's records are replayed.
    requester: Holder,
}

impl GroupShard {
    /// Creates an empty shard.
    pub fn new(rules: Arc<GroupRules>, metrics: Arc<GroupMetrics>, pool: Pool) -> Self {
        Self {
            rules,
            metrics,
            groups: BTreeMap::new(),
            consumers: BTreeMap::new(),
            shares: BTreeMap::new(),
            streams: BTreeMap::new(),
            streams_volatile: BTreeMap::new(),
            offsets: OffsetStore::default(),
            holds: BTreeMap::new(),
            uncommitted: UncommittedOffsets::default(),
            metadata: Arc::default(),
            expiry_cursor: None,
            topics: Arc::default(),
            schedules: BTreeMap::new(),
            pool,
            accounts: BTreeMap::new(),
            evictable: BTreeSet::new(),
            requester: Holder::default(),
        }
    }

    /// Adopts `image` if it is newer than the current one. Requests can arrive out of order.
    pub(super) fn update_metadata(&mut self, image: &Arc<MetadataImage>) {
        if image.changed_index > self.metadata.changed_index {
            if self.schedules.is_empty() || have_other_topics(&self.metadata, image) {
                self.topics = image.clone();
            }
            self.metadata = image.clone();
        }
    }

    /// Returns only the durable state, for comparison with a replay of the log.
    pub(crate) fn durable(&self) -> Durable {
        let groups = self.groups.iter().map(|(id, group)| (id.clone(), group.stored.clone())).collect();
        let consumers = self.consumers.iter().map(|(id, group)| (id.clone(), group.durable())).collect();
        let shares = self.shares.iter().map(|(id, group)| (id.clone(), group.durable())).collect();
        let holds = self.all_holds().map(|(id, member, timeout)| (id.clone(), member.clone(), timeout)).collect();
        (groups, consumers, shares, self.streams.clone(), self.offsets.clone(), holds)
    }

    /// Like [`Self::durable`], without simple groups whose offsets are deleted. Compaction removes those from the log,
    /// while they stay in memory until they expire.
    pub fn durable_after_compaction(&self) -> Durable {
        let mut durable = self.durable();
        durable.0.retain(|id, stored| stored.is_some() || self.offsets.for_group(id).is_some());
        durable
    }

    pub(super) fn has_group(&self, id: &ByteString) -> bool {
        self.groups.contains_key(id)
            || self.consumers.contains_key(id)
            || self.shares.contains_key(id)
            || self.streams.contains_key(id)
    }
}

fn have_other_topics(before: &MetadataImage, after: &MetadataImage) -> bool {
    let shape = |topic: &Arc<TopicImage>| (topic.name.clone(), topic.partition_count());
    let differs = |id| before.topics.by_id(&id).map(shape) != after.topics.by_id(&id).map(shape);
    before.topics.len() != after.topics.len()
        || MetadataDelta::between(before, after).topics.iter().any(|change| differs(change.id))
}
