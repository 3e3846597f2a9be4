//! Share group acknowledgements, sent on their own (ShareAcknowledge) or piggybacked on a fetch (ShareFetch).

use bytestring::ByteString;
use futures_util::future::join_all;
use goatq_config::group::ShareRules;
use goatq_config::queue::{GroupQueue, TopicQueue};
use goatq_coordinator::share::runs::Run;
use goatq_coordinator::share::state::{DeliveryState, ShareKey};
use goatq_metadata::image::AclOperation;
use goatq_protocol::message::share_acknowledge::AcknowledgementBatch;
use goatq_protocol::{ErrorCode, Uuid};
use goatq_queues::loaded::AcknowledgeError;
use goatq_queues::partition::{AcknowledgeType, InvalidAcknowledgement};
use goatq_runtime::telemetry::metrics::shares::ShareMetrics;

use super::partition_error::not_hosted_code;
use super::share_state_error::to_wire_error;
use super::submit::WireError;
use crate::RequestContext;

/// First version in which members can renew acquisition locks.
const RENEW_VERSION: i16 = 2;

/// Acknowledge type that renews the acquisition lock.
const RENEW: i8 = 4;

/// The acknowledging member and its group.
pub(crate) struct Acknowledger<'a> {
    pub(crate) group: &'a ByteString,
    pub(crate) member: &'a ByteString,
    /// Whether the request sets `is_renew_ack`.
    pub(crate) renews: bool,
    pub(crate) rules: ShareRules,
}

/// A topic id, a partition index and that partition's acknowledgement batches.
pub(crate) type PartitionAcks = (Uuid, i32, Vec<AcknowledgementBatch>);

/// The acknowledgement result for one partition.
pub(crate) type PartitionAckResult = (Uuid, i32, Option<WireError>);

/// Returns whether a request whose session is gone may still acknowledge in these topics, because all are queues.
pub(crate) fn needs_no_session(cx: &RequestContext, group: &str, acknowledgements: &[PartitionAcks]) -> bool {
    let image = cx.node.image();
    let is_queue = |topic| image.topics.by_id(topic).is_some_and(|topic| TopicQueue::of(&image, &topic.name).is_some());
    let has_settings = !GroupQueue::of(&image, group).is_plain();
    (has_settings || !acknowledgements.is_empty())
        && acknowledgements.iter().all(|(topic, ..)| has_settings || is_queue(topic))
}

/// Applies and persists all of a member's acknowledgements.
pub(crate) async fn acknowledge(
    cx: &RequestContext,
    acknowledger: &Acknowledger<'_>,
    acknowledgements: Vec<PartitionAcks>,
) -> Vec<PartitionAckResult> {
    let results = acknowledgements.into_iter().map(async |(topic, partition, batches)| {
        let outcome = acknowledge_partition(cx, acknowledger, (topic, partition), &batches).await;
        (topic, partition, outcome.err())
    });
    join_all(results).await
}

async fn acknowledge_partition(
    cx: &RequestContext,
    acknowledger: &Acknowledger<'_>,
    (topic, partition): (Uuid, i32),
    batches: &[AcknowledgementBatch],
) -> Result<(), WireError> {
    let wire = |code: ErrorCode| (code, ByteString::from_static(code.name()));
    let renews = cx.api_version >= RENEW_VERSION && acknowledger.renews;
    let image = cx.node.image();
    let known = image.topics.by_id(&topic).ok_or_else(|| wire(ErrorCode::UnknownTopicId))?;
    let acks = parse_batches(batches, renews).ok_or_else(|| wire(ErrorCode::InvalidRequest))?;
    cx.check_topic(AclOperation::Read, &known.name).map_err(wire)?;
    if batches.is_empty() && known.partition(partition).is_some() {
        return Ok(());
    }
    let key = ShareKey { group: acknowledger.group.clone(), topic, partition };
    let local = cx.node.partitions.get_by_id(topic, partition).filter(|partition| partition.is_leader());
    let loaded = match local {
        // The locks of a queue outlive its leader, so an acknowledgement may be the first request that it gets.
        Some(local) if cx.node.shares.has_queue_settings(&key.group, &local) => {
            Some(cx.node.shares.get_or_load(key, &local, &acknowledger.rules).await.map_err(to_wire_error)?)
        }
        local => local.and_then(|_| cx.node.shares.get(&key)),
    };
    let Some(share_partition) = loaded else {
        let is_leader = known.partition(partition).is_some_and(|known| known.leader == cx.node.id);
        // The share partition is not loaded: no member has fetched it from this broker.
        return Err(wire(if is_leader {
            ErrorCode::UnknownTopicOrPartition
        } else {
            not_hosted_code(&image, &known.name, partition)
        }));
    };
    share_partition.acknowledge(&cx.node.shares, acknowledger.member, &acks, &acknowledger.rules).await.map_err(
        |error| match error {
            AcknowledgeError::Refused(
                error @ (InvalidAcknowledgement::NotHeld | InvalidAcknowledgement::NoRenewal),
            ) => (ErrorCode::InvalidRecordState, error.to_string().into()),
            AcknowledgeError::Refused(error @ InvalidAcknowledgement::Beyond) => {
                (ErrorCode::InvalidRequest, error.to_string().into())
            }
            AcknowledgeError::NotPersisted(error) => to_wire_error(error),
        },
    )?;
    record_metrics(&cx.node.shares.metrics, batches);
    Ok(())
}

fn acknowledge_type(id: i8) -> Option<AcknowledgeType> {
    Some(match id {
        0 | 3 => AcknowledgeType::Resolve(DeliveryState::Archived),
        1 => AcknowledgeType::Resolve(DeliveryState::Acknowledged),
        2 => AcknowledgeType::Resolve(DeliveryState::Available),
        RENEW => AcknowledgeType::Renew,
        _ => return None,
    })
}

/// Parses acknowledgement batches into offset ranges. Returns `None` if they are malformed, overlapping or out of
/// order, or use an invalid acknowledge type.
fn parse_batches(batches: &[AcknowledgementBatch], renews: bool) -> Option<Vec<Run<AcknowledgeType>>> {
    let mut acks: Vec<Run<AcknowledgeType>> = Vec::new();
    let mut last = -1;
    for batch in batches {
        let length = batch.last_offset.checked_sub(batch.first_offset)?.saturating_add(1);
        let types = &batch.acknowledge_types;
        let fits = types.len() == 1 || i64::try_from(types.len()).ok()? == length;
        let is_allowed = |id: &i8| *id != RENEW || renews;
        if length < 1 || batch.first_offset <= last || !fits || !types.iter().all(is_allowed) {
            return None;
        }
        last = batch.last_offset;
        if let [one] = types[..] {
            acks.push(Run { first: batch.first_offset, last, value: acknowledge_type(one)? });
            continue;
        }
        for (offset, id) in (batch.first_offset..=last).zip(types) {
            let value = acknowledge_type(*id)?;
            match acks.last_mut().filter(|run| run.last + 1 == offset && run.value == value) {
                Some(run) => run.last = offset,
                None => acks.push(Run { first: offset, last: offset, value }),
            }
        }
    }
    Some(acks)
}

fn record_metrics(metrics: &ShareMetrics, batches: &[AcknowledgementBatch]) {
    for batch in batches {
        let each = match batch.acknowledge_types.len() {
            1 => u64::try_from(batch.last_offset - batch.first_offset + 1).unwrap_or(0),
            _ => 1,
        };
        for id in &batch.acknowledge_types {
            match *id {
                1 => metrics.accepted.add(each),
                2 => metrics.released.add(each),
                3 => metrics.rejected.add(each),
                RENEW => metrics.renewed.add(each),
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(first_offset: i64, last_offset: i64, types: &[i8]) -> AcknowledgementBatch {
        AcknowledgementBatch { first_offset, last_offset, acknowledge_types: types.to_vec() }
    }

    #[test]
    fn acknowledge_types_apply_per_batch_or_per_offset() {
        let run = |first, last, state| Run { first, last, value: AcknowledgeType::Resolve(state) };
        assert_eq!(parse_batches(&[batch(5, 9, &[1])], false), Some(vec![run(5, 9, DeliveryState::Acknowledged)]));
        let mixed = [batch(5, 8, &[1, 1, 2, 0]), batch(9, 9, &[3])];
        let expected = [
            run(5, 6, DeliveryState::Acknowledged),
            run(7, 7, DeliveryState::Available),
            run(8, 8, DeliveryState::Archived),
            run(9, 9, DeliveryState::Archived),
        ];
        assert_eq!(parse_batches(&mixed, false), Some(expected.to_vec()));
        let highest = run(i64::MAX - 1, i64::MAX, DeliveryState::Acknowledged);
        assert_eq!(parse_batches(&[batch(highest.first, highest.last, &[1, 1])], false), Some(vec![highest]));
        assert_eq!(
            parse_batches(&[batch(1, 1, &[4])], true),
            Some(vec![Run { first: 1, last: 1, value: AcknowledgeType::Renew }])
        );
    }

    #[test]
    fn malformed_batches_are_rejected() {
        let cases: [&[AcknowledgementBatch]; 8] = [
            &[batch(5, 4, &[1])],
            &[batch(5, 6, &[])],
            &[batch(5, 7, &[1, 1])],
            &[batch(5, 5, &[5])],
            &[batch(5, 5, &[-1])],
            &[batch(5, 5, &[4])],
            &[batch(5, 6, &[1]), batch(6, 7, &[1])],
            &[batch(i64::MIN, i64::MAX, &[1])],
        ];
        for case in cases {
            assert_eq!(parse_batches(case, false), None, "{case:?}");
        }
    }
}
