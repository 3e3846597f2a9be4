//! Metadata (key 3, versions 0-13): brokers, topics, partitions and their leaders.
//!
//! KIP-4 (from version 1, an empty list means no topics and null means all), KIP-204 and KIP-361 (clients may disable
//! auto-creation, 4), KIP-430 (authorized operations, 8), KIP-516 (topic ids, 10; lookup by id, 12). When Kafka
//! auto-creates a topic it returns LEADER_NOT_AVAILABLE and the client retries; goatQ delays the response until the
//! topic is ready.

use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_cluster::auto_create::AutoCreateError;
use goatq_config::internal_topic::InternalTopic;
use goatq_metadata::decide::topics::CreateTopicError;
use goatq_metadata::image::{AclOperation, BrokerImage, MetadataImage, PartitionImage, TopicImage};
use goatq_metadata::topic_name;
use goatq_protocol::message::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseBroker, MetadataResponsePartition,
    MetadataResponseTopic,
};
use goatq_protocol::{ApiKey, ErrorCode, Uuid};
use goatq_runtime::telemetry::health::Phase;
use goatq_runtime::telemetry::log_limiter::log_limited;
use tokio::time::{Instant, timeout};

use super::RequestContext;
use super::common::authorized;
use super::common::cluster_view::{advertised_controller, offline_replicas};
use super::common::current_metadata::await_new_topics;
use super::common::mutation_quota::MutationQuota;
use super::common::partition_error::is_internal;
use super::common::topic_error::auto_create_code;

/// Total time a request waits for topic auto-creation. Later requests on the connection are blocked meanwhile.
const AUTO_CREATE_TIMEOUT: Duration = Duration::from_secs(2);
/// Other brokers may advertise a starting broker before it knows that it is unfenced. If it is still fenced after this
/// time, it sends the client to the others.
const OWN_UNFENCING_TIMEOUT: Duration = Duration::from_millis(500);

pub(crate) async fn handle(cx: &RequestContext, request: MetadataRequest) -> MetadataResponse {
    if matches!(cx.node.health.phase(), Phase::Starting(_)) {
        cx.node.fetch.stopping.run_until_cancelled(await_unfencing(cx)).await;
    }
    await_new_topics(cx, request.topics.iter().flatten().filter_map(|topic| topic.name.as_deref())).await;
    let requested = match request.topics {
        // Version 0 has no null, so an empty list means all topics.
        Some(topics) if topics.is_empty() && cx.api_version == 0 => None,
        requested => requested,
    };
    let topics = match requested {
        Some(requested) if cx.api_version < 12 && requested.iter().any(is_lookup_by_id) => {
            return MetadataResponse { topics: invalid_topics(requested), ..MetadataResponse::default() };
        }
        None => {
            let image = cx.node.image();
            // librdkafka fails an offset lookup at once if a listed partition has no leader.
            let is_opening = |topic: &TopicImage| {
                cx.node.applied.is_new(&topic.id)
                    && (0..).zip(&topic.partitions).any(|(index, partition)| awaits_log(cx, topic, index, partition))
            };
            let visible = image.topics.iter().filter(|topic| cx.may_list_topic(&topic.name) && !is_opening(topic));
            visible.map(|topic| describe(cx, &image, topic)).collect()
        }
        Some(requested) => describe_requested(cx, requested, request.allow_auto_topic_creation).await,
    };
    let image = cx.node.image();
    let mut response = MetadataResponse {
        brokers: brokers(cx, &image),
        cluster_id: Some(image.cluster_id.clone()),
        controller_id: advertised_controller(cx, &image),
        topics,
        cluster_authorized_operations: authorized::on_cluster(cx, request.include_cluster_authorized_operations),
        ..MetadataResponse::default()
    };
    let include_operations = request.include_topic_authorized_operations;
    for topic in &mut response.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        topic.topic_authorized_operations = authorized::on_topic(cx, include_operations, name);
    }
    response
}

/// A starting broker serves other brokers while it is fenced, whereas Kafka accepts no connection. librdkafka fails its
/// admin requests if a response names no controller, or omits the broker that has the request.
async fn await_unfencing(cx: &RequestContext) {
    let mut images = cx.node.applied.watch();
    let limit = cx.node.config.current().network.controller_timeout;
    timeout(limit, images.wait_for(|image| image.brokers.unfenced().next().is_some())).await.ok();
    let is_listed = |image: &Arc<MetadataImage>| image.brokers.get(cx.node.id).is_none_or(|broker| !broker.fenced);
    timeout(OWN_UNFENCING_TIMEOUT, images.wait_for(is_listed)).await.ok();
}

/// Returns whether the entry needs lookup by id, which requires version 12. Earlier versions have topic ids only in
/// responses.
fn is_lookup_by_id(topic: &MetadataRequestTopic) -> bool {
    topic.name.is_none() || !topic.topic_id.is_zero()
}

fn invalid_topics(requested: Vec<MetadataRequestTopic>) -> Vec<MetadataResponseTopic> {
    let invalid_topics = requested.into_iter().map(|topic| MetadataResponseTopic {
        error_code: ErrorCode::InvalidRequest.code(),
        name: Some(topic.name.unwrap_or_default()),
        ..MetadataResponseTopic::default()
    });
    invalid_topics.collect()
}

fn brokers(cx: &RequestContext, image: &MetadataImage) -> Vec<MetadataResponseBroker> {
    // A broker that is fenced but gets no metadata sends its clients to the others.
    let hidden = cx.node.is_fenced_unaware().then_some(cx.node.id).filter(|_| image.brokers.iter().count() > 1);
    let all: Vec<&BrokerImage> =
        image.brokers.iter().map(|broker| &**broker).filter(|broker| Some(broker.id) != hidden).collect();
    let is_needed = |id| cx.node.lost_brokers.is_in_grace_period(id);
    let reachable = advertised_brokers(&all, is_needed).into_iter().filter_map(|broker| {
        let endpoint = broker.endpoint(&cx.connection.listener)?;
        Some(MetadataResponseBroker {
            node_id: broker.id,
            host: endpoint.host.clone(),
            port: endpoint.port.into(),
            rack: broker.rack.clone(),
        })
    });
    reachable.collect()
}

/// Returns the brokers to advertise: those that are unfenced or that the client needs. If there are none, returns
/// all of them. librdkafka drops brokers missing from the response, so an empty list would stall it permanently.
fn advertised_brokers<'a>(all: &[&'a BrokerImage], is_needed: impl Fn(i32) -> bool) -> Vec<&'a BrokerImage> {
    let serving: Vec<_> = all.iter().copied().filter(|broker| !broker.fenced || is_needed(broker.id)).collect();
    if serving.is_empty() { all.to_vec() } else { serving }
}

async fn describe_requested(
    cx: &RequestContext,
    requested: Vec<MetadataRequestTopic>,
    client_allows_creation: bool,
) -> Vec<MetadataResponseTopic> {
    let may_create = client_allows_creation && cx.node.config.current().topics.auto_create;
    // As in Kafka, a single topic id makes the whole request a lookup by id.
    let by_id = requested.iter().any(|topic| !topic.topic_id.is_zero());
    let mut topics = Vec::with_capacity(requested.len());
    let mut seen = std::collections::BTreeSet::new();
    let deadline = Instant::now() + AUTO_CREATE_TIMEOUT;
    for topic in requested {
        if by_id {
            if !topic.topic_id.is_zero() && seen.insert((topic.topic_id, None)) {
                topics.push(find_by_id(cx, topic.topic_id));
            }
            continue;
        }
        let name = topic.name.unwrap_or_default();
        if seen.insert((Uuid::ZERO, Some(name.clone()))) {
            topics.push(find_by_name(cx, name, may_create.then_some(deadline)).await);
        }
    }
    topics
}

fn find_by_id(cx: &RequestContext, id: Uuid) -> MetadataResponseTopic {
    let image = cx.node.image();
    match image.topics.by_id(&id) {
        Some(topic) if cx.check_topic(AclOperation::Describe, &topic.name).is_ok() => describe(cx, &image, topic),
        Some(_) => MetadataResponseTopic {
            error_code: ErrorCode::TopicAuthorizationFailed.code(),
            name: (cx.api_version < 12).then(ByteString::new),
            topic_id: id,
            ..MetadataResponseTopic::default()
        },
        None => MetadataResponseTopic {
            error_code: ErrorCode::UnknownTopicId.code(),
            // Before version 12 the name cannot be null.
            name: (cx.api_version < 12).then(ByteString::new),
            topic_id: id,
            ..MetadataResponseTopic::default()
        },
    }
}

async fn find_by_name(cx: &RequestContext, name: ByteString, create_by: Option<Instant>) -> MetadataResponseTopic {
    let image = cx.node.image();
    let allowed = cx.check_topic(AclOperation::Describe, &name);
    if let Some(topic) = image.topics.by_name(&name).filter(|_| allowed.is_ok()) {
        return describe(cx, &image, topic);
    }
    let error = if let Err(error) = allowed.and_then(|()| create_by.map_or(Ok(()), |_| cx.check_topic_creation(&name)))
    {
        // Do not reveal whether the topic exists.
        error
    } else if topic_name::check(&name).is_err() {
        ErrorCode::InvalidTopicException
    } else if let Some(deadline) = create_by
        && name != InternalTopic::Audit.name()
    {
        let mut quota = MutationQuota::new(cx, ApiKey::Metadata, true);
        let defaults = cx.node.config.current();
        if InternalTopic::from_name(&name).is_none()
            && quota.charge(&name, usize::try_from(defaults.topics.num_partitions).unwrap_or(0)).is_err()
        {
            let error_code = ErrorCode::UnknownTopicOrPartition.code();
            return MetadataResponseTopic { error_code, name: Some(name), ..MetadataResponseTopic::default() };
        }
        let create = async {
            match InternalTopic::from_name(&name) {
                Some(topic) => cx.node.auto_create.internal(topic).await,
                None => cx.node.auto_create.topic(&name, cx.is_bound_by_guardrails()).await,
            }
        };
        match tokio::time::timeout_at(deadline, create).await {
            // Creation may still complete.
            Err(_) => ErrorCode::UnknownTopicOrPartition,
            Ok(Ok(id)) => {
                cx.log_change("auto-created topic", &name, format_args!("id={id}"));
                let image = cx.node.image();
                if let Some(topic) = image.topics.by_id(&id) {
                    return describe(cx, &image, topic);
                }
                ErrorCode::LeaderNotAvailable
            }
            Ok(Err(error)) => {
                // The response has no room for the message.
                if let AutoCreateError::Refused(CreateTopicError::Guardrail(violation)) = &error {
                    log_limited!(cx.node.log_limiter, warn, %violation, "refused to auto-create a topic");
                }
                auto_create_code(&error)
            }
        }
    } else {
        ErrorCode::UnknownTopicOrPartition
    };
    MetadataResponseTopic {
        error_code: error.code(),
        is_internal: is_internal(&name),
        name: Some(name),
        ..MetadataResponseTopic::default()
    }
}

fn describe(cx: &RequestContext, image: &MetadataImage, topic: &TopicImage) -> MetadataResponseTopic {
    let awaits_disks = cx.node.applied.awaits_disks();
    let partitions = (0..).zip(&topic.partitions).map(|(index, partition)| {
        let described = describe_partition(cx, image, index, partition);
        if awaits_disks && awaits_log(cx, topic, index, partition) {
            // Producers hold their records until the log is open. With `acks=0`, a refusal would lose them.
            let error_code = ErrorCode::LeaderNotAvailable.code();
            return MetadataResponsePartition { error_code, leader_id: -1, ..described };
        }
        described
    });
    MetadataResponseTopic {
        error_code: ErrorCode::None.code(),
        name: Some(topic.name.clone()),
        topic_id: topic.id,
        is_internal: is_internal(&topic.name),
        partitions: partitions.collect(),
        ..MetadataResponseTopic::default()
    }
}

/// Returns whether this node is to lead a partition whose log is not open.
fn awaits_log(cx: &RequestContext, topic: &TopicImage, index: i32, partition: &PartitionImage) -> bool {
    partition.leader == cx.node.id && cx.node.partitions.get_by_id(topic.id, index).is_none()
}

fn describe_partition(
    cx: &RequestContext,
    image: &MetadataImage,
    index: i32,
    partition: &PartitionImage,
) -> MetadataResponsePartition {
    let listener = &cx.connection.listener;
    let leader = image.brokers.get(partition.leader).filter(|broker| !broker.fenced);
    let (error, leader_id) = match leader {
        None => (ErrorCode::LeaderNotAvailable, -1),
        // The controller is about to fence this broker.
        Some(broker) if cx.node.lost_brokers.is_lost(broker.id) => (ErrorCode::LeaderNotAvailable, -1),
        Some(broker) if broker.id == cx.node.id && cx.node.is_fenced_unaware() => (ErrorCode::LeaderNotAvailable, -1),
        Some(broker) if broker.endpoint(listener).is_some() => (ErrorCode::None, broker.id),
        Some(_) if cx.api_version >= 6 => (ErrorCode::ListenerNotFound, -1),
        Some(_) => (ErrorCode::LeaderNotAvailable, -1),
    };
    let mut described = MetadataResponsePartition {
        error_code: error.code(),
        partition_index: index,
        leader_id,
        leader_epoch: partition.leader_epoch,
        replica_nodes: partition.replicas.clone(),
        isr_nodes: partition.isr.clone(),
        offline_replicas: offline_replicas(image, listener, partition),
    };
    // Clients of version 0 look up every replica among the listed brokers.
    if cx.api_version == 0 {
        let is_listed = |id: &i32| {
            image.brokers.get(*id).is_some_and(|broker| !broker.fenced && broker.endpoint(listener).is_some())
        };
        described.replica_nodes.retain(is_listed);
        described.isr_nodes.retain(is_listed);
        if error == ErrorCode::None && described.replica_nodes.len() < partition.replicas.len() {
            described.error_code = ErrorCode::ReplicaNotAvailable.code();
        }
    }
    described
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn broker(id: i32, fenced: bool) -> BrokerImage {
        BrokerImage {
            id,
            epoch: 0,
            incarnation: Uuid::ZERO,
            endpoints: Vec::new(),
            rack: None,
            fenced,
            in_controlled_shutdown: false,
            features: BTreeMap::new(),
            log_dirs: Vec::new(),
            cordoned_dirs: Vec::new(),
        }
    }

    #[test]
    fn advertised_broker_list_is_never_empty() {
        let ids = |fenced: [bool; 3], left: &[i32]| {
            let all: Vec<_> = (1..).zip(fenced).map(|(id, fenced)| broker(id, fenced)).collect();
            let all: Vec<_> = all.iter().collect();
            advertised_brokers(&all, |id| left.contains(&id)).iter().map(|broker| broker.id).collect::<Vec<_>>()
        };
        assert_eq!(ids([false, true, false], &[]), [1, 3]);
        assert_eq!(ids([false, true, false], &[2]), [1, 2, 3]);
        assert_eq!(ids([true, true, true], &[2]), [2]);
        // The whole cluster is starting.
        assert_eq!(ids([true, true, true], &[]), [1, 2, 3]);
    }
}
