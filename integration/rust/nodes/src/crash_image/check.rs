//! Compares a crash image with what was acknowledged before it was taken.

use std::collections::{BTreeMap, HashMap};
use std::fmt;

use anyhow::Context;
use goatq_protocol::Uuid;

use super::contents;
use super::contents::{Log, NodeContents};
use super::history::{AckHistory, Acked, Cleanup, LogicalTime, PartitionHistory, PartitionKey, Topic};
use super::producer::send_once;
use super::record::{self, BatchMeta, Id};
use crate::peer::Peer;

/// Maximum violations reported in detail.
const MAX_MESSAGES: usize = 20;
/// Maximum number of producers' last batches resent to a recovered node.
const MAX_RESENT_BATCHES: usize = 40;

/// The interval during which an image was copied.
#[derive(Debug, Clone, Copy)]
pub struct CopyWindow {
    /// Before the copy began.
    pub before: LogicalTime,
    /// After it was complete.
    pub after: LogicalTime,
}

/// The result of checking an image.
#[derive(Debug, Default)]
pub struct CheckReport {
    /// Records acknowledged before the copy began and not eligible for removal.
    pub required: u64,
    /// Required records that are missing.
    pub lost: u64,
    /// Records read.
    pub read: u64,
    /// Violations other than lost records.
    pub violations: u64,
    /// Descriptions of the first violations.
    pub messages: Vec<String>,
}

impl CheckReport {
    /// Whether there are no lost records or other violations.
    pub fn is_clean(&self) -> bool {
        self.lost + self.violations == 0
    }

    fn add_violation(&mut self, message: impl fmt::Display) {
        self.violations += 1;
        self.add_message(message);
    }

    fn lost(&mut self, message: impl fmt::Display) {
        self.lost += 1;
        self.add_message(message);
    }

    fn add_message(&mut self, message: impl fmt::Display) {
        if self.messages.len() < MAX_MESSAGES {
            self.messages.push(message.to_string());
        }
    }
}

/// Compares a node's contents with the acknowledgement history.
pub fn compare(contents: &NodeContents, history: &mut AckHistory, window: CopyWindow) -> CheckReport {
    let mut report = CheckReport::default();
    for (id, topic) in &contents.topics {
        match history.topics.get(id) {
            None => report.add_violation(format_args!("{} ({id}) was never created", topic.name)),
            Some(known) if known.deleted.is_some_and(|at| at < window.before) => {
                report.add_violation(format_args!("{} ({id}) reappeared after deletion", topic.name));
            }
            Some(_) => {}
        }
    }
    for (id, topic) in &history.topics {
        let Some(found) = contents.topics.get(id) else {
            let may_be_gone = topic.deletion_requested.is_some_and(|at| at < window.after);
            if topic.created < window.before && !may_be_gone {
                report.add_violation(format_args!("{} ({id}) is missing", topic.name));
            }
            continue;
        };
        for (&index, log) in &found.logs {
            let acks = history.logs.entry((*id, index)).or_default();
            let mut checker = PartitionCheck { name: format!("{}-{index}", topic.name), topic, index, window, report };
            checker.check(log, acks);
            report = checker.report;
        }
    }
    let committed = history.commits.iter().filter(|(at, _)| *at < window.before).map(|(_, n)| *n).max().unwrap_or(-1);
    let requested =
        history.commits_sent.iter().filter(|(at, _)| *at < window.after).map(|(_, n)| *n).max().unwrap_or(-1);
    if !(committed..=requested).contains(&contents.committed) {
        report.add_violation(format_args!(
            "the committed offset is {}, expected {committed} to {requested}",
            contents.committed
        ));
    }
    report
}

/// The check of one partition.
struct PartitionCheck<'a> {
    name: String,
    topic: &'a Topic,
    index: i32,
    window: CopyWindow,
    report: CheckReport,
}

impl PartitionCheck<'_> {
    fn check(&mut self, log: &Log, acks: &mut PartitionHistory) {
        self.report.read += log.records.len() as u64;
        if let Some(why) = &log.unreadable {
            self.report.add_violation(format_args!("{}: {why}", self.name));
        }
        self.check_start(log, acks);
        let found = self.identify(log);
        for (offset, id) in &found {
            let base = acks.base_of(id.producer, id.batch);
            if let Some(base) = base.filter(|base| base + i64::from(id.index) != *offset) {
                let name = &self.name;
                self.report
                    .add_violation(format_args!("{name}: {id:?} was acknowledged at base {base} but is at {offset}"));
            }
        }
        if self.topic.cleanup == Cleanup::Compacted {
            self.check_keys(&found, acks);
        } else {
            self.check_dense(log, &found);
            self.check_streams(&found);
            self.check_offsets(log, &found, acks);
        }
    }

    /// Checks that the log start offset is not past any requested deletion, nor lower than in the previous image.
    fn check_start(&mut self, log: &Log, acks: &mut PartitionHistory) {
        let requested =
            acks.record_deletions.iter().filter(|(at, _)| *at < self.window.after).map(|(_, offset)| *offset).max();
        let max_start = match self.topic.cleanup {
            Cleanup::Never | Cleanup::Compacted => 0,
            Cleanup::DeleteRecords => requested.unwrap_or(0),
            // The campaign compares this with the live node's log start offset.
            Cleanup::Retention => i64::MAX,
        };
        let (name, start) = (&self.name, log.start);
        if start > max_start {
            self.report.add_violation(format_args!(
                "{name}: starts at {start}, but deletion was requested only up to {max_start}"
            ));
        }
        if start < acks.max_start_seen {
            let before = acks.max_start_seen;
            self.report
                .add_violation(format_args!("{name}: starts at {start}, but started at {before} in an earlier image"));
        }
        acks.max_start_seen = acks.max_start_seen.max(start);
    }

    /// Indexes the records by offset, reporting corrupt and misplaced ones.
    fn identify(&mut self, log: &Log) -> BTreeMap<i64, Id> {
        let mut found = BTreeMap::new();
        for record in &log.records {
            let offset = record.offset;
            match Id::of(record, self.topic.cleanup == Cleanup::Compacted) {
                Err(message) => self.report.add_violation(format_args!("{}: offset {offset}: {message}", self.name)),
                Ok(id) if (id.topic, id.partition) != (self.topic.serial, self.index) => {
                    self.report.add_violation(format_args!(
                        "{}: offset {offset}: {id:?} belongs to another partition",
                        self.name
                    ));
                }
                Ok(id) => {
                    if found.insert(offset, id).is_some() {
                        self.report.add_violation(format_args!("{}: offset {offset} appears twice", self.name));
                    }
                }
            }
        }
        found
    }

    /// Checks that no offset is missing.
    fn check_dense(&mut self, log: &Log, found: &BTreeMap<i64, Id>) {
        let missing = (log.start..log.end).find(|offset| !found.contains_key(offset));
        if let Some(offset) = missing {
            let name = &self.name;
            self.report.add_violation(format_args!("{name}: offset {offset} of {}..{} is missing", log.start, log.end));
        }
    }

    /// Checks that each producer's records are contiguous and in send order.
    fn check_streams(&mut self, found: &BTreeMap<i64, Id>) {
        let mut last: HashMap<u32, Id> = HashMap::new();
        for (offset, id) in found {
            if let Some(before) = last.insert(id.producer, *id) {
                let same_batch = (id.batch, id.index) == (before.batch, before.index + 1);
                let next_batch = (id.batch, id.index) == (before.batch + 1, 0);
                if !same_batch && !next_batch {
                    self.report.add_violation(format_args!("{}: offset {offset}: {before:?}, then {id:?}", self.name));
                }
            }
        }
    }

    /// Checks that every acknowledged record is at its offset.
    fn check_offsets(&mut self, log: &Log, found: &BTreeMap<i64, Id>, acks: &PartitionHistory) {
        for (base, acked) in acks.acked.iter().filter(|(_, acked)| acked.at < self.window.before) {
            for (index, offset) in (0..acked.records).zip(*base..) {
                if offset < log.start {
                    continue;
                }
                self.report.required += 1;
                let actual = found.get(&offset);
                if !actual.is_some_and(|id| is_same_record(id, acked, index)) {
                    self.report
                        .lost(format_args!("{}: offset {offset}: expected {acked:?}, found {actual:?}", self.name));
                }
            }
        }
    }

    /// Checks that each key has its last acknowledged record or a later one.
    fn check_keys(&mut self, found: &BTreeMap<i64, Id>, acks: &PartitionHistory) {
        let last: HashMap<u64, i64> = found.iter().map(|(offset, id)| (id.key(), *offset)).collect();
        let mut required: HashMap<u64, (i64, Acked)> = HashMap::new();
        for (base, acked) in acks.acked.iter().filter(|(_, acked)| acked.at < self.window.before) {
            for (index, offset) in (0..acked.records).zip(*base..) {
                let (producer, batch) = (acked.producer, acked.batch);
                let id = Id { topic: self.topic.serial, partition: self.index, producer, batch, index, size: 0 };
                required.insert(id.key(), (offset, *acked));
            }
        }
        for (key, (offset, acked)) in required {
            self.report.required += 1;
            let actual = last.get(&key);
            if actual.is_none_or(|actual| *actual < offset) {
                let name = &self.name;
                self.report.lost(format_args!(
                    "{name}: key {key:x}: expected {acked:?} at offset {offset} or later, last seen at {actual:?}"
                ));
            }
        }
    }
}

fn is_same_record(id: &Id, acked: &Acked, index: u32) -> bool {
    (id.producer, id.batch, id.index) == (acked.producer, acked.batch, index)
}

/// Checks that a recovered node deduplicates resent batches and accepts new ones.
///
/// # Errors
/// Fails if the node does not respond.
pub fn check_produce(
    peer: &mut Peer,
    contents: &NodeContents,
    history: &AckHistory,
    report: &mut CheckReport,
) -> anyhow::Result<()> {
    let present = |partition: &PartitionKey, base: i64| {
        let log = contents.topics.get(&partition.0).and_then(|topic| topic.logs.get(&partition.1));
        log.is_some_and(|log| base < log.end)
    };
    let known = history.logs.iter().flat_map(|(partition, log)| log.last.values().map(move |last| (*partition, last)));
    let known: Vec<_> = known.filter(|(partition, (_, base))| present(partition, *base)).collect();
    for (partition, (bytes, base)) in known.iter().step_by(known.len() / MAX_RESENT_BATCHES + 1) {
        let response = send_once(peer, *partition, bytes.clone())?;
        if response != (0, *base) {
            report.add_violation(format_args!("{partition:?}: resending the batch at {base} returned {response:?}"));
        }
    }
    let ends = contents::topics(peer)?;
    for (&id, topic) in &contents.topics {
        let now = ends.get(&id).context("a topic disappeared")?;
        for (index, log) in topic.logs.iter().step_by(16) {
            let end = now.logs.get(index).map(|log| log.end);
            if end != Some(log.end) {
                report.add_violation(format_args!("{}-{index}: ended at {}, now at {end:?}", topic.name, log.end));
            }
            let response = send_once(peer, (id, *index), plain_batch(history, id, *index)?)?;
            if response != (0, log.end) {
                report.add_violation(format_args!(
                    "{}-{index}: producing at offset {} returned {response:?}",
                    topic.name, log.end
                ));
            }
        }
    }
    Ok(())
}

/// Builds a one-record batch without a producer id.
fn plain_batch(history: &AckHistory, topic: Uuid, partition: i32) -> anyhow::Result<bytes::Bytes> {
    let keyed = history.topics.get(&topic).is_some_and(|topic| topic.cleanup == Cleanup::Compacted);
    let no_producer =
        BatchMeta { id: -1, epoch: -1, sequence: -1, now_ms: 1, codec: goatq_protocol::record::Compression::None };
    let id = Id { topic: 0, partition, producer: u32::MAX, batch: 0, index: 0, size: 0 };
    record::batch(id, &[10], keyed, no_producer)
}

#[cfg(test)]
mod tests;
