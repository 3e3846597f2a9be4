//! Share group acknowledgements, sent on their own (ShareAcknowledge) or piggybacked on a fetch (ShareFetch).

use bytestring::ByteString;
use futures_util::future::join_all;
use goatq_controller::image::AclOperation;
use goatq_protocol::message::share_acknowledge::AcknowledgementBatch;
use goatq_protocol::{ErrorCode, Uuid};

use super::RequestContext;
use super::partition_error::missing;
use super::share_state_error::told;
use super::submit::WireError;
use crate::config::group::ShareRules;
use crate::coordinator::share::state::{Fate, ShareKey};
use crate::metrics::shares::ShareMetrics;
use crate::share::led::SettleError;
use crate::share::partition::{Verdict, VerdictError};
use crate::share::runs::Run;

/// First version in which members can renew acquisition locks.
const RENEWALS: i16 = 2;

/// Acknowledge type that renews the acquisition lock.
const RENEW: i8 = 4;

/// The acknowledging member and its group.
pub(super) struct Speaker<'a> {
    pub(super) group: &'a ByteString,
    pub(super) member: &'a ByteString,
    /// Whether the request sets `is_renew_ack`.
    pub(super) renews: bool,
    pub(super) rules: ShareRules,
}

/// A topic id, a partition index and that partition's acknowledgement batches.
pub(super) type Said = (Uuid, i32, Vec<AcknowledgementBatch>);

/// The acknowledgement result for one partition.
pub(super) type Heard = (Uuid, i32, Option<WireError>);

/// Applies and persists all of a member's acknowledgements.
pub(super) async fn hear(cx: &RequestContext, speaker: &Speaker<'_>, said: Vec<Said>) -> Vec<Heard> {
    let heard = said.into_iter().map(async |(topic, partition, batches)| {
        let outcome = hear_one(cx, speaker, (topic, partition), &batches).await;
        (topic, partition, outcome.err())
    });
    join_all(heard).await
}

async fn hear_one(
    cx: &RequestContext,
    speaker: &Speaker<'_>,
    (topic, partition): (Uuid, i32),
    batches: &[AcknowledgementBatch],
) -> Result<(), WireError> {
    let wire = |code: ErrorCode| (code, ByteString::from_static(code.name()));
    let renews = cx.api_version >= RENEWALS && speaker.renews;
    let image = cx.node.image();
    let known = image.topics.by_id(&topic).ok_or_else(|| wire(ErrorCode::UnknownTopicId))?;
    let verdicts = read(batches, renews).ok_or_else(|| wire(ErrorCode::InvalidRequest))?;
    cx.check_topic(AclOperation::Read, &known.name).map_err(wire)?;
    if batches.is_empty() && known.partition(partition).is_some() {
        return Ok(());
    }
    let key = ShareKey { group: speaker.group.clone(), topic, partition };
    let here = cx.node.partitions.get_by_id(topic, partition).filter(|partition| partition.is_leader());
    let Some(led) = here.and_then(|_| cx.node.shares.get(&key)) else {
        let leads = known.partition(partition).is_some_and(|known| known.leader == cx.node.id);
        // The share partition is not loaded: no member has fetched it from this broker.
        return Err(wire(if leads {
            ErrorCode::UnknownTopicOrPartition
        } else {
            missing(&image, &known.name, partition)
        }));
    };
    led.settle(&cx.node.shares, speaker.member, &verdicts, &speaker.rules).await.map_err(|error| match error {
        SettleError::Refused(error @ (VerdictError::NotHeld | VerdictError::NoRenewal)) => {
            (ErrorCode::InvalidRecordState, error.to_string().into())
        }
        SettleError::Refused(error @ VerdictError::Beyond) => (ErrorCode::InvalidRequest, error.to_string().into()),
        SettleError::Forgotten(error) => told(error),
    })?;
    count(&cx.node.shares.metrics, batches);
    Ok(())
}

fn verdict(id: i8) -> Option<Verdict> {
    Some(match id {
        0 | 3 => Verdict::Settle(Fate::Archived),
        1 => Verdict::Settle(Fate::Acknowledged),
        2 => Verdict::Settle(Fate::Available),
        RENEW => Verdict::Renew,
        _ => return None,
    })
}

/// Parses acknowledgement batches into offset ranges. Returns `None` if they are malformed, overlapping or out of
/// order, or use an invalid acknowledge type.
fn read(batches: &[AcknowledgementBatch], renews: bool) -> Option<Vec<Run<Verdict>>> {
    let mut verdicts: Vec<Run<Verdict>> = Vec::new();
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
            verdicts.push(Run { first: batch.first_offset, last, value: verdict(one)? });
            continue;
        }
        for (offset, id) in (batch.first_offset..=last).zip(types) {
            let value = verdict(*id)?;
            match verdicts.last_mut().filter(|run| run.last + 1 == offset && run.value == value) {
                Some(run) => run.last = offset,
                None => verdicts.push(Run { first: offset, last: offset, value }),
            }
        }
    }
    Some(verdicts)
}

fn count(metrics: &ShareMetrics, batches: &[AcknowledgementBatch]) {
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
    fn one_type_holds_for_all_and_several_for_one_each() {
        let run = |first, last, fate| Run { first, last, value: Verdict::Settle(fate) };
        assert_eq!(read(&[batch(5, 9, &[1])], false), Some(vec![run(5, 9, Fate::Acknowledged)]));
        let mixed = [batch(5, 8, &[1, 1, 2, 0]), batch(9, 9, &[3])];
        let wanted = [
            run(5, 6, Fate::Acknowledged),
            run(7, 7, Fate::Available),
            run(8, 8, Fate::Archived),
            run(9, 9, Fate::Archived),
        ];
        assert_eq!(read(&mixed, false), Some(wanted.to_vec()));
        let highest = run(i64::MAX - 1, i64::MAX, Fate::Acknowledged);
        assert_eq!(read(&[batch(highest.first, highest.last, &[1, 1])], false), Some(vec![highest]));
        assert_eq!(read(&[batch(1, 1, &[4])], true), Some(vec![Run { first: 1, last: 1, value: Verdict::Renew }]));
    }

    #[test]
    fn what_makes_no_sense_is_refused_whole() {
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
            assert_eq!(read(case, false), None, "{case:?}");
        }
    }
}
