//! Counts the dead letters that stay until someone trims their topic.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use goatq_config::queue::DEAD_LETTERS_ENABLE;
use goatq_config::queue::headers::DLQ_GROUP;
use goatq_config::queue::kept_letters::UNLIMITED;
use tokio::time::{Instant, timeout_at};

use super::{Finding, Severity};
use crate::client::PROBE_TIMEOUT;
use crate::configs::{ConfigEntry, value_of};
use crate::consume::{Cursor, FetchLimits};
use crate::offsets::Offsets;
use crate::redrive::{History, Selection};
use crate::topics::Topic;
use crate::{Admin, Result};

pub(super) const CHECK: &str = "dead-letters";
const RETENTION: &str = "retention.ms";
const LIMITS: FetchLimits = FetchLimits { max_records: 1000, max_bytes: 1 << 20, wait: Duration::from_secs(1) };
/// How much of one topic the doctor reads, so that a flood of letters does not make each run a load.
const MAX_READ_BYTES: usize = 16 << 20;

/// The letters of one topic.
struct Tally<'a> {
    topic: &'a Topic,
    /// At the first letters that are not counted.
    cursor: Cursor,
    ends: BTreeMap<i32, i64>,
    pending: u64,
    /// The letters before the first pending one of their partition.
    trimmable: u64,
    /// The offset after them, by partition.
    trim_offsets: BTreeMap<i32, i64>,
}

impl Tally<'_> {
    fn unread(&self) -> i64 {
        self.cursor.next.iter().filter_map(|(partition, next)| Some((self.ends.get(partition)? - next).max(0))).sum()
    }

    /// Counts from the start of the topic. If it fails or is cancelled, the rest stays unread.
    async fn count(&mut self, admin: &Admin) -> Result<()> {
        let mut histories = BTreeMap::new();
        let mut blocked = Vec::new();
        let mut bytes = 0;
        while self.unread() > 0 && bytes < MAX_READ_BYTES {
            let mut cursor = self.cursor.clone();
            for letter in admin.fetch(&mut cursor, LIMITS).await? {
                let is_pending = match letter.header::<String>(DLQ_GROUP).map(|group| histories.entry(group)) {
                    None => true,
                    Some(Entry::Occupied(entry)) => History::is_pending(entry.get(), &letter),
                    Some(Entry::Vacant(entry)) => {
                        let history =
                            History::open(admin, self.topic, entry.key(), &Selection::default(), true).await?;
                        entry.insert(history).is_pending(&letter)
                    }
                };
                let is_blocked = blocked.contains(&letter.partition);
                let next = letter.offset.saturating_add(1);
                if is_pending {
                    self.pending += 1;
                    blocked.extend((!is_blocked).then_some(letter.partition));
                } else if !is_blocked {
                    self.trimmable += 1;
                    self.trim_offsets.insert(letter.partition, next);
                }
                bytes += letter.size();
                self.cursor.next.insert(letter.partition, next);
            }
            self.cursor.next = cursor.next;
        }
        Ok(())
    }

    fn notes(&self) -> Vec<String> {
        let name = &self.topic.name;
        let mut notes = Vec::new();
        if self.trimmable > 0 {
            let trim = |(partition, offset): (&i32, &i64)| {
                format!("`goatq topic trim {name} --partitions {partition} --before {offset}`")
            };
            let trims: Vec<_> = self.trim_offsets.iter().map(trim).collect();
            notes.push(format!(
                "Topic {name} keeps {} redriven dead letter(s). To free their space, run {}.",
                self.trimmable,
                trims.join(" and ")
            ));
        }
        if self.unread() > 0 {
            notes.push(format!(
                "Topic {name} has up to {} dead letter(s) that the doctor could not read. Count those that were not \
                 redriven with `goatq queue redrive QUEUE --dry-run`.",
                self.unread()
            ));
        }
        notes
    }
}

/// Returns whether a topic takes dead letters, and keeps them without having asked for that.
fn is_kept(entries: &[ConfigEntry]) -> bool {
    value_of(entries, DEAD_LETTERS_ENABLE) == Some(true)
        && entries
            .iter()
            .any(|it| it.name == RETENTION && it.source == "default" && it.value.as_deref() == Some(UNLIMITED))
}

/// Returns a finding for the letters that were not redriven, and notes about the others.
pub(super) async fn check(admin: &Admin, topics: &[Topic]) -> (Option<Finding>, Vec<String>) {
    let deadline = Instant::now() + PROBE_TIMEOUT;
    let mut tallies = Vec::new();
    let mut kept = Vec::new();
    let find_bounds = async {
        // Other checks report the configs that cannot be read, and the partitions without a leader.
        for (name, entries) in
            admin.configs_of_topics(topics, &[DEAD_LETTERS_ENABLE, RETENTION]).await.unwrap_or_default()
        {
            if entries.is_ok_and(|entries| is_kept(&entries)) {
                kept.extend(topics.iter().find(|topic| topic.name == name).cloned());
            }
        }
        admin.log_bounds(&kept, false).await
    };
    let Ok((starts, ends)) = timeout_at(deadline, find_bounds).await else { return (None, Vec::new()) };
    for topic in &kept {
        let offsets = |found: &Offsets| -> BTreeMap<i32, i64> {
            topic.indexes().into_iter().filter_map(|index| Some((index, found.get(&topic.name, index)?))).collect()
        };
        let cursor = Cursor { topic: topic.name.clone(), next: offsets(&starts), ..Cursor::default() };
        let mut tally =
            Tally { topic, cursor, ends: offsets(&ends), pending: 0, trimmable: 0, trim_offsets: BTreeMap::new() };
        // A user who monitors the cluster need not be able to read its records.
        let _ = timeout_at(deadline, Box::pin(tally.count(admin))).await;
        tallies.push(tally);
    }
    let counts = tallies.iter().filter(|tally| tally.pending > 0).map(|tally| {
        let bound = if tally.unread() > 0 { "at least " } else { "" };
        format!("{bound}{} in {}", tally.pending, tally.topic.name)
    });
    let remedy = "List them with `goatq queue dead-letters QUEUE`, and send them again with `goatq queue redrive QUEUE`. \
        If their queue is deleted, read them with `goatq topic consume TOPIC`. To give them up, run \
        `goatq topic trim TOPIC --before end`, or set the topic's retention.ms.";
    let finding = Finding::new(Severity::Warning, CHECK, "queues have dead letters that were not redriven", remedy);
    (finding.affecting(counts), tallies.iter().flat_map(Tally::notes).collect())
}
