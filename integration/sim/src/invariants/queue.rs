//! Every produced job ends accepted, dead-lettered (expiry included), filtered or
//! pending. It is in the log once, unless retention removes finished jobs. Every dead letter copies its record and has a true cause.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use goatq_protocol::record::{Limits, Record, split};

use super::NodeView;
use crate::clients::queue::{DEAD_LETTERS, DELIVERY_LIMIT, Position, QueueHistory, QueueLoad, sqs};
use goatq_traffic::checks::Replica;
use goatq_traffic::checks::transactions::read_committed;
use goatq_traffic::history::Value;

/// Checks a queue whose producers have finished. It fails until the consumers have caught up. `log` is the
/// queue's whole log, if the leader does not have all of it on disk.
pub(crate) async fn check(load: &QueueLoad, nodes: &[NodeView], log: Option<&Replica>) -> Result<(), String> {
    let leader = |topic, index| {
        let mut replicas = nodes.iter().filter_map(|view| view.node.partitions().get(topic, index));
        replicas.find(|replica| replica.is_leader()).ok_or(format!("{topic}-{index} has no leader"))
    };
    let (whole, mut log, dead) = (log, BTreeMap::new(), leader(DEAD_LETTERS, 0)?);
    for index in 0..load.shape.partitions {
        let committed = read_committed(whole.unwrap_or(&super::read(&*leader(load.topic, index)?).await?)).0;
        log.extend(committed.into_iter().map(|(offset, value)| ((index, offset), value)));
    }
    let mut letters = Vec::new();
    while (letters.len() as i64) < dead.high_watermark() {
        // Past the I/O scheduler, which does not run between steps.
        let slice = dead.log().read(letters.len() as i64, 1 << 20, dead.high_watermark(), true);
        let chunks = slice.map_err(|error| error.to_string())?.load().await.map_err(|error| error.to_string())?;
        for record in split(&Bytes::from(chunks.concat())).flatten().flat_map(|batch| batch.records(Limits::default()))
        {
            letters.push(record.map_err(|error| error.to_string())?);
        }
    }
    // A restore gives the group its offsets in the new topic too, whose jobs then expire.
    letters.retain(|letter| header(letter, "__dlq.errors.topic") == Some(load.topic));
    let history = load.history.borrow();
    let source = |letter| source_of(letter, load, &history).ok_or_else(|| format!("unfounded dead letter: {letter:?}"));
    let dead_lettered: BTreeMap<Position, Value> = letters.iter().map(source).collect::<Result<_, _>>()?;
    let is_wrong = |(at, value): &(&Position, &Value)| log.get(at).map_or(!load.shape.has_retention, |it| it != *value);
    if let Some(seen) = history.delivered.iter().chain(&dead_lettered).find(is_wrong) {
        return Err(format!("{seen:?} was delivered or dead-lettered, but is not committed"));
    }
    let is_finished = |at: &Position| history.accepts_sent.contains(at) || dead_lettered.contains_key(at);
    let mut pending = 0;
    for (position, value) in log.iter().filter(|(position, _)| !is_finished(position)) {
        let job = history.jobs[value];
        if job.stays_pending() {
            pending += 1;
        } else if !job.is_filtered {
            return Err(format!("{position:?} was neither accepted nor dead-lettered: {job:?}"));
        }
    }
    let mut accounted = BTreeSet::new();
    let has_id = |value: &Value| !load.shape.has_retention && value.producer != sqs::SENDER;
    if let Some(copy) = log.iter().find(|(_, value)| !accounted.insert(**value) && has_id(value)) {
        return Err(format!("deduplication missed the copy {copy:?}"));
    }
    let finished = history.delivered.iter().chain(&dead_lettered).filter(|(position, _)| is_finished(position));
    accounted.extend(finished.map(|(_, value)| *value));
    let may_be_gone = |value: &Value| load.shape.has_retention && history.jobs[value].is_filtered;
    if let Some(value) = history.produced.difference(&accounted).find(|value| !may_be_gone(value)) {
        return Err(format!("{value:?} was acknowledged, but is neither finished nor in the log"));
    }
    let lag = load.lag.get();
    if lag == Some(pending) { Ok(()) } else { Err(format!("{pending} records are pending, but the lag is {lag:?}")) }
}

/// Returns the position and the value of a dead letter's record, if the history justifies the letter.
fn source_of(letter: &Record, load: &QueueLoad, history: &QueueHistory) -> Option<(Position, Value)> {
    let header = |name| header(letter, name);
    let position = (header("__dlq.errors.partition")?.parse().ok()?, header("__dlq.errors.offset")?.parse().ok()?);
    let value = Value::from_bytes(letter.value.as_ref()?)?;
    let job = history.jobs.get(&value)?;
    let has_cause = match header("__dlq.errors.message")? {
        "The queue was full." => load.shape.sheds,
        _ if job.stays_pending() => false,
        "Offset rejected by client." => history.rejects_sent.contains(&position),
        "Record expired." => job.expires_ms.is_some(),
        _ => header("__dlq.errors.delivery.count")?.parse() == Ok(DELIVERY_LIMIT),
    };
    let is_accepted = history.accepted.contains(&position) && !history.restored.contains(&position);
    (has_cause && !job.is_filtered && !is_accepted).then_some((position, value))
}

fn header<'a>(letter: &'a Record, name: &str) -> Option<&'a str> {
    str::from_utf8(letter.headers.iter().find(|header| header.key == name)?.value.as_ref()?).ok()
}
