//! Applies metadata records to an image.
//!
//! This is the only place where an image changes. Replay is deterministic and succeeds for every record that this crate
//! produces. An inconsistent record, such as a partition of an unknown topic, means that the log does not match the
//! image, and stops the node.

use std::{collections::BTreeMap, sync::Arc};

use bytestring::ByteString;
use goatq_protocol::{Uuid, wire::Versioned};

use crate::{
    decide::subjects::REPLICA_MARKS,
    format::{FORMAT_FEATURE, UnsupportedFormat, check_supported},
    image::{
        Acl, AclOperation, BrokerImage, ConfigKind, ConfigResource, Endpoint, MetadataImage, PartitionImage,
        PatternType, ProducerIdRanges, Removal, ResourceType, SecurityProtocol, TopicImage,
    },
    record::{
        AclRecord, BrokerChangeRecord, ConfigRecord, DelegationTokenRecord, MetadataRecord, MirrorTopicRecord,
        NO_LEADER_CHANGE, PartitionChangeRecord, PartitionRecord, RegisterBrokerRecord, TopicDeletionRecord,
        TopicRecord,
    },
};

/// Why a record is inconsistent with the image.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    /// A topic with that id or name already exists.
    #[error("topic {name} with id {id} already exists")]
    TopicExists {
        /// Its name.
        name: ByteString,
        /// Its id.
        id: Uuid,
    },
    /// The topic does not exist.
    #[error("there is no topic with id {0}")]
    NoTopic(Uuid),
    /// The partition does not exist, or a new partition does not have the next index.
    #[error("invalid partition {partition} for topic {topic}, which has {count} partitions")]
    NoPartition {
        /// Id of the topic.
        topic: Uuid,
        /// The partition index.
        partition: i32,
        /// The topic's partition count.
        count: usize,
    },
    /// The broker is not registered with that epoch.
    #[error("broker {id} is not registered with epoch {epoch}")]
    NoBroker {
        /// Its id.
        id: i32,
        /// The epoch that the record names.
        epoch: i64,
    },
    /// An unknown enum value.
    #[error("unknown {what} {number}")]
    Unknown {
        /// The name of the enum.
        what: &'static str,
        /// The number.
        number: i16,
    },
    /// A counter would decrease or overflow.
    #[error("{what} cannot go from {from} to {to}")]
    Counter {
        /// The counter.
        what: &'static str,
        /// Its value.
        from: i64,
        /// The new value.
        to: i64,
    },
    /// The record type needs a format level that the cluster has not reached.
    #[error(
        "record type {kind} needs format level {required}, but the cluster is at {current}: run `goatq cluster upgrade`"
    )]
    AboveFormatLevel {
        /// The record type.
        kind: u16,
        /// The level that it needs.
        required: i16,
        /// The cluster's level.
        current: i16,
    },
    /// The cluster has moved to a format level that this build does not support.
    #[error(transparent)]
    UnsupportedFormat(#[from] UnsupportedFormat),
}

/// Applies one record to an image. After an error the image is unusable: it may be half changed.
pub fn replay(image: &mut MetadataImage, record: &MetadataRecord) -> Result<(), ReplayError> {
    let required = record.format_level();
    let current = image.features.format_level();
    if required > current {
        return Err(ReplayError::AboveFormatLevel { kind: record.kind(), required, current });
    }
    match record {
        MetadataRecord::Cluster(record) => image.cluster_id = copy_string(&record.cluster_id),
        MetadataRecord::FeatureLevel(record) => image.features.set(&copy_string(&record.name), record.level),
        MetadataRecord::FormatLevel(record) => {
            check_supported(record.level)?;
            image.features.set(&ByteString::from_static(FORMAT_FEATURE), record.level);
        }
        MetadataRecord::RegisterBroker(record) => register_broker(image, record)?,
        MetadataRecord::BrokerChange(record) => change_broker(image, record)?,
        MetadataRecord::UnregisterBroker(record) => {
            registered(image, record.broker_id, record.broker_epoch)?;
            image.brokers.remove(record.broker_id);
        }
        MetadataRecord::Topic(record) => add_topic(image, record)?,
        MetadataRecord::Partition(record) => add_partition(image, record)?,
        MetadataRecord::PartitionChange(record) => change_partition(image, record)?,
        MetadataRecord::RemoveTopic(record) => remove_topic(image, record.topic_id)?,
        MetadataRecord::TopicDeletion(record) => change_deletion(image, record)?,
        MetadataRecord::IncompletePartition(record) => {
            image.topics.deletions.mark_incomplete(record.topic_id, record.partition_id)
        }
        MetadataRecord::Removal(record) => image.topics.add_removal(Removal {
            topic_id: record.topic_id,
            replica: (record.partition_id >= 0).then_some((record.partition_id, record.broker_id)),
            partition_epoch: record.partition_epoch,
        }),
        MetadataRecord::Config(record) => change_config(image, record)?,
        MetadataRecord::DelegationToken(record) => put_token(image, record),
        MetadataRecord::RemoveDelegationToken(record) => drop(image.configs.tokens.remove(&*record.token_id)),
        MetadataRecord::Acl(record) => change_acl(image, record, None)?,
        MetadataRecord::Mirror(record) if record.removed => image.topics.mirrors.remove(record.id),
        MetadataRecord::Mirror(record) => drop(image.topics.mirrors.mirrors.insert(record.id, copy_record(record))),
        MetadataRecord::MirrorTopic(record) => change_mirrored_topic(image, record)?,
        MetadataRecord::MirrorAcl(record) => change_acl(image, &record.acl, Some(record.mirror_id))?,
        MetadataRecord::MirrorProducerIds(record) => {
            image.topics.mirrors.producer_ids = Some(ProducerIdRanges::new(record.allocated));
        }
        MetadataRecord::RemoteLog(record) => image.topics.remote_logs.set(record.clone()),
        MetadataRecord::RemoveRemoteLogs(record) => image.topics.remote_logs.remove(record.topic_id),
        MetadataRecord::ProducerIds(record) => {
            image.next_producer_id =
                check_monotonic("the next producer id", image.next_producer_id, record.next_producer_id)?;
        }
        MetadataRecord::BrokerEpoch(record) => {
            image.next_broker_epoch =
                check_monotonic("the next broker epoch", image.next_broker_epoch, record.next_broker_epoch)?;
        }
    }
    Ok(())
}

/// Returns the image after `changes`. If there is none, the writer meets the same error, and refuses the command.
pub(crate) fn replayed(before: &MetadataImage, changes: &[MetadataRecord]) -> Option<MetadataImage> {
    let mut after = before.clone();
    changes.iter().all(|record| replay(&mut after, record).is_ok()).then_some(after)
}

fn put_token(image: &mut MetadataImage, record: &DelegationTokenRecord) {
    let token = DelegationTokenRecord {
        token_id: copy_string(&record.token_id),
        fingerprint: copy_string(&record.fingerprint),
        owner: copy_string(&record.owner),
        requester: copy_string(&record.requester),
        renewers: record.renewers.iter().map(copy_string).collect(),
        groups: record.groups.iter().map(copy_string).collect(),
        ..*record
    };
    image.configs.tokens.insert(record.token_id.to_string(), token.into());
}

fn change_acl(image: &mut MetadataImage, record: &AclRecord, mirror: Option<Uuid>) -> Result<(), ReplayError> {
    let unknown = |what, number: i8| ReplayError::Unknown { what, number: number.into() };
    let acl = Acl {
        resource_type: ResourceType::from_id(record.resource_type)
            .ok_or(unknown("resource type", record.resource_type))?,
        resource_name: copy_string(&record.resource_name),
        pattern_type: PatternType::from_id(record.pattern_type).ok_or(unknown("pattern type", record.pattern_type))?,
        principal: copy_string(&record.principal),
        host: copy_string(&record.host),
        operation: AclOperation::from_id(record.operation).ok_or(unknown("operation", record.operation))?,
        allows: record.allows,
    };
    match mirror.filter(|_| !record.removed) {
        Some(mirror) => image.topics.mirrors.acls.insert(acl.clone(), mirror),
        None => image.topics.mirrors.acls.remove(&acl),
    };
    match record.removed {
        true => image.acls.remove(&acl),
        false => image.acls.add(acl),
    }
    Ok(())
}

fn change_mirrored_topic(image: &mut MetadataImage, record: &MirrorTopicRecord) -> Result<(), ReplayError> {
    for (index, epoch) in record.leader_epochs.iter().enumerate() {
        let partition = image.topics.partition_mut(&record.topic_id, index);
        let partition = partition.ok_or(ReplayError::NoTopic(record.topic_id))?;
        check_monotonic("a leader epoch", partition.leader_epoch.into(), (*epoch).into())?;
        partition.leader_epoch = *epoch;
        partition.partition_epoch = increment("a partition epoch", partition.partition_epoch)?;
    }
    let state = MirrorTopicRecord { leader_epochs: Vec::new(), ..record.clone() };
    image.topics.mirrors.topics.insert(record.topic_id, copy_record(&state));
    Ok(())
}

/// Copies a record so that it does not keep its source buffer alive.
fn copy_record<R: Versioned + Clone>(record: &R) -> Arc<R> {
    let bytes = record.to_bytes(R::VERSIONS.max).ok();
    let copy = bytes.and_then(|bytes| R::from_bytes(bytes.to_vec().into(), R::VERSIONS.max).ok());
    Arc::new(copy.unwrap_or_else(|| record.clone()))
}

/// Copies a string so that it does not keep its source buffer alive.
fn copy_string(text: &ByteString) -> ByteString {
    ByteString::from(&**text)
}

fn check_monotonic(what: &'static str, from: i64, to: i64) -> Result<i64, ReplayError> {
    if to < from { Err(ReplayError::Counter { what, from, to }) } else { Ok(to) }
}

fn increment(what: &'static str, from: i32) -> Result<i32, ReplayError> {
    from.checked_add(1).ok_or(ReplayError::Counter { what, from: i64::from(from), to: i64::from(from) + 1 })
}

fn registered(image: &mut MetadataImage, id: i32, epoch: i64) -> Result<&mut BrokerImage, ReplayError> {
    image.brokers.get_mut(id).filter(|broker| broker.epoch == epoch).ok_or(ReplayError::NoBroker { id, epoch })
}

fn register_broker(image: &mut MetadataImage, record: &RegisterBrokerRecord) -> Result<(), ReplayError> {
    let mut endpoints = Vec::with_capacity(record.endpoints.len());
    for part in &record.endpoints {
        let security = SecurityProtocol::from_id(part.security_protocol)
            .ok_or(ReplayError::Unknown { what: "security protocol", number: part.security_protocol })?;
        endpoints.push(Endpoint {
            listener: copy_string(&part.listener),
            host: copy_string(&part.host),
            port: part.port,
            security,
        });
    }
    let features: BTreeMap<_, _> =
        record.features.iter().map(|part| (copy_string(&part.name), (part.min, part.max))).collect();
    let next_epoch = record.broker_epoch.saturating_add(1).max(image.next_broker_epoch);
    image.next_broker_epoch = next_epoch;
    image.brokers.set(BrokerImage {
        id: record.broker_id,
        epoch: record.broker_epoch,
        incarnation: record.incarnation_id,
        endpoints,
        rack: record.rack.as_ref().map(copy_string),
        fenced: record.fenced,
        in_controlled_shutdown: record.in_controlled_shutdown,
        features,
        log_dirs: record.log_dirs.clone(),
        cordoned_dirs: record.cordoned_dirs.clone(),
    });
    Ok(())
}

fn change_broker(image: &mut MetadataImage, record: &BrokerChangeRecord) -> Result<(), ReplayError> {
    let broker = registered(image, record.broker_id, record.broker_epoch)?;
    match record.fenced {
        -1 => broker.fenced = false,
        0 => {}
        1 => broker.fenced = true,
        other => return Err(ReplayError::Unknown { what: "fencing change", number: i16::from(other) }),
    }
    match record.in_controlled_shutdown {
        0 => {}
        1 => broker.in_controlled_shutdown = true,
        other => return Err(ReplayError::Unknown { what: "shutdown change", number: i16::from(other) }),
    }
    if let Some(log_dirs) = &record.log_dirs {
        broker.log_dirs.clone_from(log_dirs);
    }
    if let Some(cordoned) = &record.cordoned_dirs {
        broker.cordoned_dirs.clone_from(cordoned);
    }
    Ok(())
}

fn add_topic(image: &mut MetadataImage, record: &TopicRecord) -> Result<(), ReplayError> {
    let name = copy_string(&record.name);
    let id = record.topic_id;
    if image.topics.any_by_id(&id).is_some() || image.topics.by_name(&name).is_some() {
        return Err(ReplayError::TopicExists { name, id });
    }
    image.topics.add(TopicImage { id, name, partitions: Vec::new() });
    Ok(())
}

fn remove_topic(image: &mut MetadataImage, id: Uuid) -> Result<(), ReplayError> {
    let topic = image.topics.remove(&id).ok_or(ReplayError::NoTopic(id))?;
    image.configs.remove(&ConfigResource::topic(&*topic.name));
    image.topics.add_removal(Removal::topic(id));
    image.topics.remote_logs.on_topic_removed(id);
    if REPLICA_MARKS.is_empty(image) {
        return Ok(());
    }
    (0..topic.partition_count()).try_for_each(|index| replay(image, &REPLICA_MARKS.set(&(id, index), None)))
}

fn change_deletion(image: &mut MetadataImage, record: &TopicDeletionRecord) -> Result<(), ReplayError> {
    let name = copy_string(&record.current_name);
    let id = record.topic_id;
    match image.topics.any_by_name(&name) {
        Some(named) if named.id == id => {}
        Some(_) => return Err(ReplayError::TopicExists { name, id }),
        None => rename_topic(image, id, name)?,
    }
    image.topics.deletions.set(copy_record(record));
    Ok(())
}

/// Renames a topic. Brokers close and reopen its logs, which like a restart needs a new leader epoch.
fn rename_topic(image: &mut MetadataImage, id: Uuid, name: ByteString) -> Result<(), ReplayError> {
    let mut topic = Arc::unwrap_or_clone(image.topics.remove(&id).ok_or(ReplayError::NoTopic(id))?);
    let old = ConfigResource::topic(&*topic.name);
    let new = ConfigResource::topic(&*name);
    for (key, value) in image.configs.get(&old).cloned().unwrap_or_default() {
        image.configs.set(&new, &key, Some(&value));
    }
    image.configs.remove(&old);
    for partition in topic.partitions.iter_mut().map(Arc::make_mut) {
        partition.leader_epoch = increment("a leader epoch", partition.leader_epoch)?;
        partition.partition_epoch = increment("a partition epoch", partition.partition_epoch)?;
    }
    image.topics.add(TopicImage { name, ..topic });
    Ok(())
}

fn add_partition(image: &mut MetadataImage, record: &PartitionRecord) -> Result<(), ReplayError> {
    let topic = image.topics.any_by_id(&record.topic_id).ok_or(ReplayError::NoTopic(record.topic_id))?;
    let partition = record.partition_id;
    let count = topic.partitions.len();
    if usize::try_from(partition) != Ok(count) {
        return Err(ReplayError::NoPartition { topic: record.topic_id, partition, count });
    }
    let partition = PartitionImage {
        leader: record.leader,
        leader_epoch: record.leader_epoch,
        partition_epoch: record.partition_epoch,
        replicas: record.replicas.clone(),
        isr: record.isr.clone(),
        elr: record.elr.clone(),
        last_known_elr: record.last_known_elr.clone(),
        unclean_epoch: record.unclean_epoch,
        directories: record.directories.clone(),
        adding_replicas: record.adding_replicas.clone(),
        removing_replicas: record.removing_replicas.clone(),
    };
    image.topics.push_partition(&record.topic_id, partition);
    Ok(())
}

fn change_partition(image: &mut MetadataImage, record: &PartitionChangeRecord) -> Result<(), ReplayError> {
    let topic = image.topics.any_by_id(&record.topic_id).ok_or(ReplayError::NoTopic(record.topic_id))?;
    let missing = ReplayError::NoPartition {
        topic: record.topic_id,
        partition: record.partition_id,
        count: topic.partitions.len(),
    };
    let partition = usize::try_from(record.partition_id)
        .ok()
        .and_then(|number| image.topics.partition_mut(&record.topic_id, number))
        .ok_or(missing)?;
    partition.partition_epoch = increment("a partition epoch", partition.partition_epoch)?;
    if record.leader != NO_LEADER_CHANGE {
        partition.leader = record.leader;
        partition.leader_epoch = increment("a leader epoch", partition.leader_epoch)?;
        if record.unclean {
            partition.unclean_epoch = partition.leader_epoch;
        }
    }
    let is_removed = |broker: &i32| record.replicas.as_ref().is_some_and(|replicas| !replicas.contains(broker));
    let removed: Vec<i32> = partition.replicas.iter().copied().filter(is_removed).collect();
    let was_reassigning = partition.is_reassigning();
    set(&mut partition.isr, record.isr.as_ref());
    set(&mut partition.replicas, record.replicas.as_ref());
    set(&mut partition.directories, record.directories.as_ref());
    set(&mut partition.adding_replicas, record.adding_replicas.as_ref());
    set(&mut partition.removing_replicas, record.removing_replicas.as_ref());
    set(&mut partition.elr, record.elr.as_ref());
    set(&mut partition.last_known_elr, record.last_known_elr.as_ref());
    let topic_id = record.topic_id;
    let partition_epoch = partition.partition_epoch;
    let is_reassigning = partition.is_reassigning();
    image.topics.reassigning += usize::from(is_reassigning);
    image.topics.reassigning -= usize::from(was_reassigning);
    if record.unclean {
        image.topics.deletions.mark_incomplete(topic_id, record.partition_id);
    }
    for broker in removed {
        image.topics.add_removal(Removal { topic_id, replica: Some((record.partition_id, broker)), partition_epoch });
    }
    Ok(())
}

fn set<T: Clone>(field: &mut Vec<T>, value: Option<&Vec<T>>) {
    if let Some(value) = value {
        field.clone_from(value);
    }
}

fn change_config(image: &mut MetadataImage, record: &ConfigRecord) -> Result<(), ReplayError> {
    if record.is_annotation() {
        image.configs.annotations.set(&record.resource_name, &record.key, record.value.as_deref());
        return Ok(());
    }
    let kind = ConfigKind::from_id(record.resource_type)
        .ok_or(ReplayError::Unknown { what: "config resource type", number: i16::from(record.resource_type) })?;
    let resource = ConfigResource { kind, name: record.resource_name.to_string() };
    image.configs.set(&resource, &record.key, record.value.as_deref());
    Ok(())
}
