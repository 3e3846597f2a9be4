//! Initializes and deletes a group's share partition state on the share coordinator.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use futures_util::{StreamExt, stream};
use goatq_config::internal_topic::InternalTopic;
use goatq_coordinator::group::consumer::{Partitions, iter_partitions};
use goatq_coordinator::group::error::GroupError;
use goatq_coordinator::group::share::request::{ShareGroupRequest, UninitializedPartitions};
use goatq_coordinator::share::error::ShareStateError;
use goatq_coordinator::share::state::{ADDED_PARTITION_EPOCH, ShareKey, UNINITIALIZED_START_OFFSET};
use goatq_metadata::image::{AclOperation, ResourceType};
use goatq_protocol::Uuid;

use crate::RequestContext;

/// Maximum number of concurrent per-partition requests.
const MAX_CONCURRENT_REQUESTS: usize = 64;

/// A topic id, a partition index and the result for that partition.
pub(crate) type Outcome = (Uuid, i32, Result<(), ShareStateError>);

/// The partitions to initialize for a group.
pub(crate) struct Initialization<'a> {
    pub(crate) group: &'a ByteString,
    /// The group's epoch.
    pub(crate) epoch: i32,
    /// Topic id, partition and start offset. Offset -1 uses the group's offset reset config.
    pub(crate) partitions: Vec<(Uuid, i32, i64)>,
}

/// Whether `__share_group_state` exists. Without it no share partition has state.
pub(crate) fn has_state_topic(cx: &RequestContext) -> bool {
    cx.node.image().topics.by_name(InternalTopic::ShareGroupState.name()).is_some()
}

/// Initializes partitions on the share coordinator, then records the successful ones in the group.
pub(crate) async fn initialize_state(
    cx: &RequestContext,
    initialization: Initialization<'_>,
) -> Result<Vec<Outcome>, GroupError> {
    let Initialization { group, epoch, partitions } = initialization;
    let starts = partitions.into_iter().map(|(topic, partition, offset)| (topic, partition, epoch, offset));
    let outcomes = initialize_partitions(cx, group, starts.collect()).await?;
    record_initialized(cx, group, &outcomes).await?;
    Ok(outcomes)
}

/// Initializes the partitions that a heartbeat found missing, and returns whether the group gained any.
///
/// A new topic starts as `share.auto.offset.reset` says. A partition that is added to a known topic starts at offset 0,
/// because producers may use it before the group notices it (KAFKA-20742). A start offset makes a queue read
/// the partition, so only a member with Read on the topic sets one.
pub(crate) async fn initialize_subscribed(
    cx: &RequestContext,
    group: &ByteString,
    missing: &UninitializedPartitions,
) -> Result<bool, GroupError> {
    let image = cx.node.image();
    let may_read = |id: &Uuid| {
        image.topics.by_id(id).is_some_and(|it| cx.is_authorized(AclOperation::Read, ResourceType::Topic, &it.name))
    };
    let allowed = iter_partitions(&missing.partitions).filter(|(id, _)| !missing.known.contains(id) || may_read(id));
    let starts = allowed.map(|(topic, partition)| match missing.known.contains(&topic) {
        true => (topic, partition, ADDED_PARTITION_EPOCH, 0),
        false => (topic, partition, missing.epoch, UNINITIALIZED_START_OFFSET),
    });
    let mut outcomes = initialize_partitions(cx, group, starts.collect()).await?;
    // A new topic is recorded whole. Otherwise the retry would take its other partitions for added ones.
    let failed: BTreeSet<Uuid> =
        outcomes.iter().filter(|(.., outcome)| outcome.is_err()).map(|(topic, ..)| *topic).collect();
    outcomes.retain(|(topic, ..)| missing.known.contains(topic) || !failed.contains(topic));
    record_initialized(cx, group, &outcomes).await?;
    Ok(outcomes.iter().any(|(.., outcome)| outcome.is_ok()))
}

/// Takes the topic id, partition, state epoch and start offset of each partition.
async fn initialize_partitions(
    cx: &RequestContext,
    group: &ByteString,
    partitions: Vec<(Uuid, i32, i32, i64)>,
) -> Result<Vec<Outcome>, GroupError> {
    let topic = InternalTopic::ShareGroupState;
    if !has_state_topic(cx) && cx.node.auto_create.internal(topic).await.is_err() {
        return Err(GroupError::NotAvailable);
    }
    let initialize_state = async |(topic, partition, epoch, offset)| {
        let key = ShareKey { group: group.clone(), topic, partition };
        (topic, partition, cx.node.share_states.initialize(key, epoch, offset).await)
    };
    Ok(stream::iter(partitions).map(initialize_state).buffer_unordered(MAX_CONCURRENT_REQUESTS).collect().await)
}

async fn record_initialized(cx: &RequestContext, group: &ByteString, outcomes: &[Outcome]) -> Result<(), GroupError> {
    let mut initialized = Partitions::new();
    for (topic, partition, _) in outcomes.iter().filter(|(.., outcome)| outcome.is_ok()) {
        initialized.entry(*topic).or_default().insert(*partition);
    }
    if !initialized.is_empty() {
        let request =
            ShareGroupRequest::Initialized { group: group.clone(), partitions: initialized, image: cx.node.image() };
        cx.node.groups.share(group, request).await?;
    }
    Ok(())
}

/// Deletes the partitions' state from the share coordinator. Returns an error for each topic that was not fully
/// deleted.
pub(crate) async fn delete_state(
    cx: &RequestContext,
    group: &ByteString,
    partitions: &Partitions,
) -> BTreeMap<Uuid, ShareStateError> {
    if !has_state_topic(cx) {
        return BTreeMap::new();
    }
    let delete_state = async |(topic, partition)| {
        let key = ShareKey { group: group.clone(), topic, partition };
        (topic, cx.node.share_states.delete(key).await)
    };
    let outcomes = stream::iter(iter_partitions(partitions).collect::<Vec<_>>())
        .map(delete_state)
        .buffer_unordered(MAX_CONCURRENT_REQUESTS);
    let outcomes: Vec<_> = outcomes.collect().await;
    let failed = outcomes.into_iter().filter_map(|(topic, outcome)| Some((topic, outcome.err()?)));
    // An unknown partition has no state to delete.
    failed.filter(|(_, error)| *error != ShareStateError::UnknownPartition).collect()
}

/// Deletes an empty group's share state for `topics`, or for all topics if `None`. Returns the topics that failed,
/// which can be retried.
///
/// # Errors
/// Fails if the group does not exist, has members, or cannot be updated.
pub(crate) async fn delete_topic_state(
    cx: &RequestContext,
    group: &ByteString,
    topics: Option<Vec<Uuid>>,
) -> Result<BTreeMap<Uuid, ShareStateError>, GroupError> {
    use goatq_coordinator::group::share::request::ShareGroupResponse::PartitionsToDelete;
    let PartitionsToDelete(partitions) =
        cx.node.groups.share(group, ShareGroupRequest::DeleteState { group: group.clone(), topics }).await?
    else {
        return Err(GroupError::Unexpected);
    };
    let failed = delete_state(cx, group, &partitions).await;
    let topics: Vec<Uuid> = partitions.into_keys().filter(|topic| !failed.contains_key(topic)).collect();
    if !topics.is_empty() {
        cx.node.groups.share(group, ShareGroupRequest::StateDeleted { group: group.clone(), topics }).await?;
    }
    Ok(failed)
}
