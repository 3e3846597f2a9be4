//! Every produced job is in the queue's log once, and ends accepted, dead-lettered (expiry included), filtered or
//! pending. Every dead letter copies its record and has a true cause.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use goatq_protocol::record::{Limits, Record, split};

use super::NodeView;
use crate::clients::queue::{DEAD_LETTERS, DELIVERY_LIMIT, QueueHistory, QueueLoad};
use goatq_traffic::checks::Replica;
use goatq_traffic::checks::transactions::read_committed;
use goatq_traffic::history::Value;

/// Checks a queue whose producers have finished. It fails until the consumers have caught up. `log` is the
/// queue's whole log, if the leader does not have all of it on disk.
pub(crate) async fn check(load: &QueueLoad, nodes: &[NodeView], log: Option<&Replica>) -> Result<(), String> {
    let leader = |topic| {
        let mut replicas = nodes.iter().filter_map(|view| view.node.partitions().get(topic, 0));
        replicas.find(|replica| replica.is_leader()).ok_or(format!("{topic} has no leader"))
    };
    let (queue, dead) = (leader(load.topic)?, leader(DEAD_LETTERS)?);
    let log = BTreeMap::from_iter(read_committed(log.unwrap_or(&super::read(&queue).await?)).0);
    let mut letters = Vec::new();
    while (letters.len() as i64) < dead.high_watermark() {
        let chunks =
            dead.read_committed_batches(letters.len() as i64, 1 << 20).await.map_err(|error| error.to_string())?;
        for record in split(&Bytes::from(chunks.concat())).flatten().flat_map(|batch| batch.records(Limits::default()))
        {
            letters.push(record.map_err(|error| error.to_string())?);
        }
    }
    // A restore gives the group its offsets in the new topic too, whose jobs then expire.
    letters.retain(|letter| header(letter, "__dlq.errors.topic") == Some(load.topic));
    let history = load.history.borrow();
    check_deduplication(&history, &log)?;
    let source = |letter| source_of(letter, &history, &log).ok_or_else(|| format!("unfounded dead letter: {letter:?}"));
    let dead_lettered: BTreeSet<i64> = letters.iter().map(source).collect::<Result<_, _>>()?;
    if let Some(delivered) = history.delivered.iter().find(|(offset, value)| log.get(offset) != Some(value)) {
        return Err(format!("{delivered:?} was delivered, but is not committed"));
    }
    let mut pending = 0;
    for (offset, value) in &log {
        let job = history.jobs[value];
        if job.stays_pending() {
            pending += 1;
        } else if !(job.is_filtered || history.accepts_sent.contains(offset) || dead_lettered.contains(offset)) {
            return Err(format!("offset {offset} was neither accepted nor dead-lettered: {job:?}"));
        }
    }
    let lag = load.lag.get();
    if lag == Some(pending) { Ok(()) } else { Err(format!("{pending} records are pending, but the lag is {lag:?}")) }
}

fn check_deduplication(history: &QueueHistory, log: &BTreeMap<i64, Value>) -> Result<(), String> {
    let mut stored = BTreeSet::new();
    if let Some((offset, value)) = log.iter().find(|(_, value)| !stored.insert(**value)) {
        return Err(format!("deduplication missed the copy of {value:?} at offset {offset}"));
    }
    history
        .produced
        .difference(&stored)
        .next()
        .map_or(Ok(()), |value| Err(format!("{value:?} was acknowledged, but no copy is committed")))
}

/// Returns the offset of a dead letter's record, if the history justifies the letter.
fn source_of(letter: &Record, history: &QueueHistory, log: &BTreeMap<i64, Value>) -> Option<i64> {
    let header = |name| header(letter, name);
    let offset = header("__dlq.errors.offset")?.parse().ok()?;
    let value = Value::from_bytes(letter.value.as_ref()?).filter(|value| log.get(&offset) == Some(value))?;
    let job = history.jobs[&value];
    let has_cause = match header("__dlq.errors.message")? {
        "Offset rejected by client." => history.rejects_sent.contains(&offset),
        "Record expired." => job.expires_ms.is_some(),
        _ => header("__dlq.errors.delivery.count")?.parse() == Ok(DELIVERY_LIMIT),
    };
    (has_cause && !job.is_filtered && !job.stays_pending() && !history.accepted.contains(&offset)).then_some(offset)
}

fn header<'a>(letter: &'a Record, name: &str) -> Option<&'a str> {
    str::from_utf8(letter.headers.iter().find(|header| header.key == name)?.value.as_ref()?).ok()
}
