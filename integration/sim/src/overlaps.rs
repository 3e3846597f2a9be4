//! Counts the disk reads during which their log changed, by the kind of change and the kind of topic.
//!
//! It compares a replica between steps, so a read counts only if it began before the change and ended after it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use goatq_partition::Partition;
use goatq_protocol::Uuid;
use goatq_traffic::TXN_TOPIC;

use crate::clients::churn;
use crate::delays::{self, DelayedRead};
use crate::machine::Machine;

/// The kinds of change.
pub const CHANGES: [&str; 6] = ["retention", "compaction", "trim", "move", "deletion", "re-creation"];
const LABEL: &str = "reads overlapped:";

/// Numbers of reads, by change and kind of topic.
#[derive(Debug, Clone, Default)]
pub struct Overlaps(BTreeMap<String, BTreeMap<String, u64>>);

impl Overlaps {
    /// Adds the counts in a line that this type has printed. Ignores other lines.
    pub fn add_line(&mut self, line: &str) {
        let Some((_, changes)) = line.split_once(LABEL) else { return };
        for counts in changes.split(',') {
            let mut words = counts.trim().split([' ', '(', ')']);
            let change = words.next().unwrap_or_default();
            for (kind, count) in words.filter_map(|word| word.split_once('=')) {
                self.add(change, kind, count.parse().unwrap_or(0));
            }
        }
    }

    /// Returns the number of reads that overlapped a kind of change.
    pub fn total(&self, change: &str) -> u64 {
        self.0.get(change).map_or(0, |kinds| kinds.values().sum())
    }

    fn add(&mut self, change: &str, kind: &str, count: u64) {
        *self.0.entry(change.to_owned()).or_default().entry(kind.to_owned()).or_default() += count;
    }
}

impl fmt::Display for Overlaps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |change: &str| {
            let Some(kinds) = self.0.get(change) else { return format!("{change} 0") };
            let kinds: Vec<_> = kinds.iter().map(|(kind, count)| format!("{kind}={count}")).collect();
            format!("{change} {} ({})", self.total(change), kinds.join(" "))
        };
        write!(f, "{LABEL} {}", CHANGES.map(describe).join(", "))
    }
}

/// Follows the reads in flight.
#[derive(Default)]
pub(crate) struct ReadWatch {
    reads: Vec<WatchedRead>,
    pub(crate) overlaps: Overlaps,
}

struct WatchedRead {
    read: Weak<DelayedRead>,
    /// The replica when it was last seen.
    before: Option<LogState>,
    counted: BTreeSet<&'static str>,
}

impl ReadWatch {
    pub(crate) fn step(&mut self, machines: &[Arc<Machine>], now: Duration) {
        let watch = |read| WatchedRead { read, before: None, counted: BTreeSet::new() };
        self.reads.extend(delays::take_reads().into_iter().map(watch));
        self.reads.retain_mut(|read| read.step(machines, now, &mut self.overlaps).is_some());
    }
}

impl WatchedRead {
    /// Returns `None` once the read is over.
    fn step(&mut self, machines: &[Arc<Machine>], now: Duration, overlaps: &mut Overlaps) -> Option<()> {
        let read = self.read.upgrade().filter(|read| now < read.due)?;
        let (_, node) = machines.iter().find(|machine| machine.disk().is_same(&read.disk))?.node()?;
        let (topic, index) = &read.partition;
        let after = node.partitions().get(topic, *index).map(|replica| LogState::of(&replica));
        if let Some(before) = &self.before {
            let change = match &after {
                Some(after) => before.change_to(after),
                None => node.image().topics.by_name(topic).is_none().then_some("deletion"),
            };
            if let Some(change) = change
                && self.counted.insert(change)
            {
                overlaps.add(change, before.kind, 1);
            }
        }
        self.before = Some(after.or(self.before.take())?);
        Some(())
    }
}

struct LogState {
    kind: &'static str,
    topic_id: Uuid,
    log_dir: Option<std::path::PathBuf>,
    is_leader: bool,
    offsets: Range<i64>,
    /// The offsets and the size of each segment.
    segments: Vec<(Range<i64>, u64)>,
}

impl LogState {
    fn of(replica: &Partition) -> Self {
        let log = replica.log();
        let kind = match replica.topic() {
            topic if topic.starts_with("__") => "coordinator",
            _ if replica.queue_config().is_some() => "queue",
            _ if log.config().cleanup_policy.compact => "compacted",
            _ if replica.is_tiered() => "tiered",
            TXN_TOPIC | churn::STREAM => "transactional",
            _ => "plain",
        };
        Self {
            kind,
            topic_id: replica.topic_id(),
            log_dir: log.dir().parent().map(Into::into),
            is_leader: replica.is_leader(),
            offsets: log.log_start_offset()..log.log_end_offset(),
            segments: log.segment_spans(),
        }
    }

    fn change_to(&self, after: &Self) -> Option<&'static str> {
        let sealed_end = self.segments.last()?.0.start;
        if after.topic_id != self.topic_id {
            Some("re-creation")
        } else if after.log_dir != self.log_dir {
            Some("move")
        } else if after.offsets.end < self.offsets.end || after.offsets.start > self.offsets.end {
            // A follower has truncated or restarted its log.
            None
        } else if after.segments.first()?.0.start > self.segments.first()?.0.start {
            Some("retention")
        } else if after.offsets.start > self.offsets.start {
            // A follower's start also follows its leader's retention.
            after.is_leader.then_some("trim")
        } else {
            (after.bytes_below(sealed_end) < self.bytes_below(sealed_end)).then_some("compaction")
        }
    }

    fn bytes_below(&self, offset: i64) -> u64 {
        self.segments.iter().filter(|(offsets, _)| offsets.start < offset).map(|(_, bytes)| bytes).sum()
    }
}
