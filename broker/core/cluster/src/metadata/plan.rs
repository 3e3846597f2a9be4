//! A pure function from two metadata images to the steps that this node must take.

use std::collections::BTreeSet;

use bytestring::ByteString;
use goatq_config::queue::kept_letters;
use goatq_metadata::balance::takes_consumers;
use goatq_metadata::decide::settings::SETTINGS;
use goatq_metadata::image::{ConfigKind, MetadataDelta, MetadataImage, TopicChange};
use goatq_protocol::Uuid;

/// One partition of one incarnation of a topic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionKey {
    /// Name of the topic.
    pub topic: ByteString,
    /// Id of the topic.
    pub id: Uuid,
    /// Index of the partition.
    pub index: i32,
}

/// The steps to execute, in field order.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Plan {
    /// Whether this broker's dynamic config or the cluster's stored settings changed.
    pub(crate) broker_config: bool,
    /// Whether client quotas changed.
    pub(crate) quotas: bool,
    /// Whether ACLs changed.
    pub(crate) acls: bool,
    /// Whether this broker's followers begin or cease to take consumers.
    pub(crate) consumers: bool,
    /// Partitions that are not this node's any more: to be closed, their logs deleted or quarantined.
    pub(crate) remove: Vec<PartitionKey>,
    /// Partitions that stay on this node while their topic is hidden or undeleted, under their old name.
    pub(crate) rename: Vec<PartitionKey>,
    /// Names that topics have given up.
    pub(crate) deleted_topics: Vec<ByteString>,
    /// Partitions that this node must host. Those already open only get the new assignment.
    pub(crate) keep: Vec<PartitionKey>,
    /// Topics whose configuration changed.
    pub(crate) reconfigure: BTreeSet<String>,
    /// Partitions whose manifest changed, by topic id and index.
    pub(crate) manifests: Vec<(Uuid, i32)>,
}

/// Computes the steps that take node `node_id` from `before` to `after`.
pub(crate) fn plan(before: &MetadataImage, after: &MetadataImage, node_id: i32) -> Plan {
    let delta = MetadataDelta::between(before, after);
    let mut plan = Plan { acls: delta.acls || delta.features, ..Plan::default() };
    plan.broker_config = SETTINGS.iter().any(|setting| setting.stored(before) != setting.stored(after));
    plan.consumers = takes_consumers(before, node_id) != takes_consumers(after, node_id);
    plan.manifests = before.topics.remote_logs().changed(after.topics.remote_logs());
    for change in &delta.topics {
        plan_topic(&mut plan, change, node_id);
        if before.topics.mirrors().is_read_only(change.id) != after.topics.mirrors().is_read_only(change.id) {
            plan.reconfigure.insert(change.name.to_string());
        }
    }
    for resource in delta.configs {
        match resource.kind {
            ConfigKind::Topic => {
                plan.reconfigure.insert(resource.name);
            }
            ConfigKind::Broker => {
                plan.broker_config |= resource.name.is_empty() || resource.name.parse() == Ok(node_id)
            }
            ConfigKind::ClientQuota => plan.quotas = true,
            ConfigKind::Group => plan.reconfigure.extend(kept_letters::affected_topics(before, after, &resource)),
            ConfigKind::ClientMetrics | ConfigKind::ScramUser => {}
        }
    }
    plan.broker_config |= kept_letters::is_on(before) != kept_letters::is_on(after);
    plan
}

fn plan_topic(plan: &mut Plan, change: &TopicChange, node_id: i32) {
    let old_name = change.before.as_ref().map_or(&change.name, |topic| &topic.name);
    let is_renamed = *old_name != change.name;
    if change.after.is_none() || is_renamed {
        plan.deleted_topics.push(old_name.clone());
    }
    for &index in &change.partitions {
        let has_replica = |topic: &Option<std::sync::Arc<goatq_metadata::image::TopicImage>>| {
            let partition = topic.as_ref().and_then(|topic| topic.partition(index));
            partition.is_some_and(|partition| partition.replicas.contains(&node_id))
        };
        let key = PartitionKey { topic: change.name.clone(), id: change.id, index };
        match (has_replica(&change.before), has_replica(&change.after)) {
            (true, true) if is_renamed => {
                plan.rename.push(PartitionKey { topic: old_name.clone(), ..key });
                plan.keep.push(key);
            }
            (_, true) => plan.keep.push(key),
            (true, false) => plan.remove.push(PartitionKey { topic: old_name.clone(), ..key }),
            (false, false) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use goatq_metadata::image::ConfigResource;
    use goatq_metadata::record::{
        ConfigRecord, MetadataRecord, PartitionChangeRecord, PartitionRecord, RemoveTopicRecord, TopicRecord,
    };
    use goatq_metadata::replay::replay;

    use super::*;

    fn image(records: &[MetadataRecord]) -> MetadataImage {
        let mut image = MetadataImage::default();
        for record in records {
            replay(&mut image, record).unwrap();
        }
        image
    }

    fn id(n: u128) -> Uuid {
        Uuid::from_u128(n)
    }

    fn topic(name: &str, n: u128, replicas: &[&[i32]]) -> Vec<MetadataRecord> {
        let mut records = vec![TopicRecord { name: name.to_owned().into(), topic_id: id(n) }.into()];
        for (index, replicas) in (0..).zip(replicas) {
            let record = PartitionRecord {
                topic_id: id(n),
                partition_id: index,
                replicas: replicas.to_vec(),
                isr: replicas.to_vec(),
                leader: replicas[0],
                directories: vec![Uuid::ZERO; replicas.len()],
                ..Default::default()
            };
            records.push(record.into());
        }
        records
    }

    fn key(topic: &str, n: u128, index: i32) -> PartitionKey {
        PartitionKey { topic: topic.to_owned().into(), id: id(n), index }
    }

    #[test]
    fn topic_creation_and_deletion() {
        let empty = MetadataImage::default();
        let one = image(&topic("a", 11, &[&[1, 2], &[2, 3], &[3, 1]]));
        let created = plan(&empty, &one, 1);
        assert_eq!(created.keep, [key("a", 11, 0), key("a", 11, 2)]);
        assert_eq!((created.remove, created.deleted_topics.len()), (vec![], 0));
        let deleted = plan(&one, &empty, 1);
        assert_eq!(deleted.remove, [key("a", 11, 0), key("a", 11, 2)]);
        assert_eq!(deleted.deleted_topics, ["a"]);
        assert_eq!(plan(&one, &one, 1), Plan::default());
    }

    #[test]
    fn recreated_topic_is_a_new_topic() {
        let old = topic("a", 11, &[&[1]]);
        let mut new = old.clone();
        new.push(RemoveTopicRecord { topic_id: id(11) }.into());
        new.extend(topic("a", 12, &[&[1]]));
        let found = plan(&image(&old), &image(&new), 1);
        assert_eq!((found.remove, found.keep), (vec![key("a", 11, 0)], vec![key("a", 12, 0)]));
    }

    #[test]
    fn replicas_move() {
        let before = topic("a", 11, &[&[1], &[1]]);
        let mut after = before.clone();
        let moved = PartitionChangeRecord {
            topic_id: id(11),
            partition_id: 1,
            replicas: Some(vec![2]),
            isr: Some(vec![2]),
            leader: 2,
            directories: Some(vec![Uuid::ZERO]),
            ..Default::default()
        };
        after.push(moved.into());
        let (before, after) = (image(&before), image(&after));
        assert_eq!(plan(&before, &after, 1).remove, [key("a", 11, 1)]);
        assert_eq!(plan(&before, &after, 2).keep, [key("a", 11, 1)]);
    }

    #[test]
    fn configurations_that_concern_this_node() {
        let set = |resource: ConfigResource| {
            let record = ConfigRecord {
                resource_type: resource.kind.id(),
                resource_name: resource.name.into(),
                key: "k".into(),
                value: Some("v".into()),
            };
            plan(&MetadataImage::default(), &image(&[record.into()]), 1)
        };
        assert!(set(ConfigResource::broker(1)).broker_config);
        assert!(set(ConfigResource::all_brokers()).broker_config);
        assert!(!set(ConfigResource::broker(2)).broker_config);
        assert_eq!(set(ConfigResource::topic("a")).reconfigure, BTreeSet::from(["a".to_owned()]));
        assert_eq!(set(ConfigResource::group("a")), Plan::default());
    }
}
