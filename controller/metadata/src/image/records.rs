//! Converts an image to records, for snapshots.

use bytestring::ByteString;

use super::{BrokerImage, ConfigResource, MetadataImage, Removal, TopicImage};
use crate::decide::{acls::acl_record, features::level_record};
use crate::record::{
    BrokerEpochRecord, ClusterRecord, ConfigRecord, EndpointPart, FeaturePart, MetadataRecord, PartitionRecord,
    ProducerIdsRecord, RegisterBrokerRecord, RemovalRecord, TopicRecord, annotation,
};

/// Returns the records that rebuild this image from an empty one, except for its indexes. Omits record types above its
/// format level.
pub fn records(image: &MetadataImage) -> impl Iterator<Item = MetadataRecord> + '_ {
    let cluster = (!image.cluster_id.is_empty())
        .then(|| MetadataRecord::from(ClusterRecord { cluster_id: image.cluster_id.clone() }));
    let features = image.features.iter().map(|(name, level)| level_record(name, level));
    let counters = [
        BrokerEpochRecord { next_broker_epoch: image.next_broker_epoch }.into(),
        ProducerIdsRecord { next_producer_id: image.next_producer_id, ..ProducerIdsRecord::default() }.into(),
    ];
    let brokers = image.brokers.iter().map(|broker| broker_record(broker).into());
    let topics = image.topics.all().flat_map(|topic| topic_records(topic));
    let configs = image.configs.iter().flat_map(|(resource, values)| {
        values.iter().map(move |(key, value)| config_record(resource, key, Some(value)).into())
    });
    let acls = image.acls.iter().map(|acl| acl_record(acl, false));
    // Removing a key that is not set is valid at every format level: a release that keeps no deleted users ignores it.
    let deleted_users = image.configs.deleted_users().map(|(user, key)| config_record(user, key, None).into());
    let removals = image.topics.removals().iter().map(|removal| removal_record(removal).into());
    let state =
        cluster.into_iter().chain(features).chain(counters).chain(brokers).chain(topics).chain(configs).chain(acls);
    let state = state.chain(image.topics.deletions().iter().map(|deletion| deletion.clone().into()));
    let state = state.chain(image.delegation_tokens().values().map(|token| (**token).clone().into()));
    let state = state.chain(image.topics.mirrors().records());
    let state = state.chain(image.topics.remote_logs().iter().map(|manifest| (**manifest).clone().into()));
    let state =
        state.chain(image.annotations().iter().map(|(subject, key, value)| annotation(subject, key, Some(value))));
    let level = image.features.format_level();
    state.chain(deleted_users).chain(removals).filter(move |record| record.format_level() <= level)
}

fn removal_record(removal: &Removal) -> RemovalRecord {
    let (partition_id, broker_id) = removal.replica.unwrap_or((-1, -1));
    RemovalRecord { topic_id: removal.topic_id, partition_id, broker_id, partition_epoch: removal.partition_epoch }
}

fn broker_record(broker: &BrokerImage) -> RegisterBrokerRecord {
    let endpoints = broker.endpoints.iter().map(|endpoint| EndpointPart {
        listener: endpoint.listener.clone(),
        host: endpoint.host.clone(),
        port: endpoint.port,
        security_protocol: endpoint.security.id(),
    });
    let features =
        broker.features.iter().map(|(name, (min, max))| FeaturePart { name: name.clone(), min: *min, max: *max });
    RegisterBrokerRecord {
        broker_id: broker.id,
        incarnation_id: broker.incarnation,
        broker_epoch: broker.epoch,
        endpoints: endpoints.collect(),
        features: features.collect(),
        rack: broker.rack.clone(),
        fenced: broker.fenced,
        in_controlled_shutdown: broker.in_controlled_shutdown,
        log_dirs: broker.log_dirs.clone(),
        cordoned_dirs: broker.cordoned_dirs.clone(),
    }
}

fn topic_records(topic: &TopicImage) -> impl Iterator<Item = MetadataRecord> + '_ {
    let head = MetadataRecord::from(TopicRecord { name: topic.name.clone(), topic_id: topic.id });
    let partitions = (0..).zip(&topic.partitions).map(|(partition_id, partition)| {
        PartitionRecord {
            topic_id: topic.id,
            partition_id,
            replicas: partition.replicas.clone(),
            isr: partition.isr.clone(),
            leader: partition.leader,
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            directories: partition.directories.clone(),
            adding_replicas: partition.adding_replicas.clone(),
            removing_replicas: partition.removing_replicas.clone(),
            elr: partition.elr.clone(),
            last_known_elr: partition.last_known_elr.clone(),
            unclean_epoch: partition.unclean_epoch,
        }
        .into()
    });
    std::iter::once(head).chain(partitions)
}

fn config_record(resource: &ConfigResource, key: &str, value: Option<&str>) -> ConfigRecord {
    ConfigRecord {
        resource_type: resource.kind.id(),
        resource_name: resource.name.as_str().into(),
        key: key.into(),
        value: value.map(ByteString::from),
    }
}
