//! Bounds the metadata that clients create, because nodes hold all of it in memory.
//!
//! Only growth is refused. Deletions, reassignments, broker configs and the internal topics always pass, and so does
//! the replay of the log.

use std::collections::BTreeMap;

use crate::image::{Acl, ConfigKind, ConfigResource, MetadataImage, TopicImage};
use crate::record::{DelegationTokenRecord, MetadataRecord};

/// The topics without which groups, transactions, the schema registry and the audit trail do not work.
pub(crate) const INTERNAL_TOPICS: [&str; 5] =
    ["__consumer_offsets", "__transaction_state", "__share_group_state", "_schemas", crate::topic_name::AUDIT_TOPIC];
/// The memory of a topic, partition, ACL, configured resource or token, with its index entries but without its strings.
const ITEM_BYTES: usize = 512;
/// The memory of a string beyond its text.
const STRING_BYTES: usize = 64;

/// How much metadata clients may create.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    /// `max.metadata.bytes`.
    pub bytes: usize,
    /// `max.replicas.per.broker`.
    pub replicas_per_broker: usize,
}

impl Capacity {
    pub(crate) const UNLIMITED: Self = Self { bytes: usize::MAX, replicas_per_broker: usize::MAX };
}

/// What an image uses of the capacity. Moving to another image costs as much as the two differ.
#[derive(Default)]
pub struct Footprint {
    image: MetadataImage,
    bytes: usize,
    replicas: BTreeMap<i32, usize>,
    /// The metadata index at the last logged refusal, so that retries add no lines.
    logged_at: Option<i64>,
}

impl Footprint {
    /// Checks the records that lead from `before` to `after`. An error has the cause and the remedy.
    pub fn admit(
        &mut self,
        before: &MetadataImage,
        records: &[MetadataRecord],
        after: &MetadataImage,
        capacity: impl FnOnce() -> Capacity,
    ) -> Result<(), String> {
        if !records.iter().any(|record| is_limited(record, after)) {
            return Ok(());
        }
        self.move_to(before);
        let bytes = self.bytes;
        let replicas = self.replicas.clone();
        self.move_to(after);
        let Capacity { bytes: max_bytes, replicas_per_broker: max_replicas } = capacity();
        let held = |broker: &i32| replicas.get(broker).copied().unwrap_or(0);
        let reason = match self.replicas.iter().find(|(broker, count)| **count > max_replicas.max(held(broker))) {
            Some((broker, _)) => format!(
                "broker {broker} has {} replicas, and would exceed max.replicas.per.broker={max_replicas}. Delete and \
                 purge topics, add brokers, or raise that limit",
                held(broker)
            ),
            None if self.bytes > max_bytes.max(bytes) => format!(
                "topics, ACLs, configs and tokens take {bytes} bytes of each node's memory, and would exceed \
                 max.metadata.bytes={max_bytes}. Delete some, or raise that limit"
            ),
            None => return Ok(()),
        };
        if self.logged_at.replace(before.changed_index) != Some(before.changed_index) {
            tracing::warn!("refused a metadata change: {reason}");
        }
        Err(reason)
    }

    fn move_to(&mut self, after: &MetadataImage) {
        let before = std::mem::replace(&mut self.image, after.clone());
        let mut resize = |old: Option<usize>, new: Option<usize>| {
            self.bytes = (self.bytes + new.unwrap_or(0)).saturating_sub(old.unwrap_or(0));
        };
        before.topics.ids().diff(after.topics.ids(), |_, old, new| {
            if old == new {
                return;
            }
            resize(old.map(|topic| topic_bytes(topic)), new.map(|topic| topic_bytes(topic)));
            for (topic, step) in [(old, -1), (new, 1)] {
                for broker in topic.iter().flat_map(|topic| &topic.partitions).flat_map(|it| &it.replicas) {
                    let count = self.replicas.entry(*broker).or_default();
                    *count = count.saturating_add_signed(step);
                }
            }
        });
        before.acls.changes(&after.acls, |acl, is_new| {
            resize((!is_new).then(|| acl_bytes(acl)), is_new.then(|| acl_bytes(acl)))
        });
        before.configs.map().diff(after.configs.map(), |resource, old, new| {
            resize(old.map(|values| config_bytes(resource, values)), new.map(|values| config_bytes(resource, values)));
        });
        before.delegation_tokens().diff(after.delegation_tokens(), |_, old, new| {
            resize(old.map(|token| token_bytes(token)), new.map(|token| token_bytes(token)));
        });
    }
}

/// Whether a record may add something that the capacity limits.
fn is_limited(record: &MetadataRecord, after: &MetadataImage) -> bool {
    match record {
        MetadataRecord::Partition(partition) => {
            after.topics.any_by_id(&partition.topic_id).is_some_and(|topic| !INTERNAL_TOPICS.contains(&&*topic.name))
        }
        MetadataRecord::Config(config) if config.value.is_some() => match ConfigKind::from_id(config.resource_type) {
            None | Some(ConfigKind::Broker) => false,
            Some(ConfigKind::Topic) => !INTERNAL_TOPICS.contains(&&*config.resource_name),
            Some(_) => true,
        },
        MetadataRecord::Acl(acl) => !acl.removed,
        MetadataRecord::DelegationToken(_) => true,
        _ => false,
    }
}

fn item_bytes<'a>(strings: impl IntoIterator<Item = &'a str>) -> usize {
    ITEM_BYTES + strings.into_iter().map(|text| STRING_BYTES + text.len()).sum::<usize>()
}

fn topic_bytes(topic: &TopicImage) -> usize {
    item_bytes([&*topic.name]) + topic.partitions.len() * ITEM_BYTES
}

fn acl_bytes(acl: &Acl) -> usize {
    item_bytes([&*acl.resource_name, &*acl.principal, &*acl.host])
}

fn config_bytes(resource: &ConfigResource, values: &BTreeMap<String, String>) -> usize {
    item_bytes(values.keys().chain(values.values()).chain([&resource.name]).map(String::as_str))
}

fn token_bytes(token: &DelegationTokenRecord) -> usize {
    item_bytes(token.renewers.iter().chain([&token.owner, &token.requester]).map(|principal| &**principal))
}
