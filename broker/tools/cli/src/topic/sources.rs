//! What `goatq topic consume` reads: its topics and partitions, where it is in each, and the group that keeps that.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::ensure;
use goatq_admin::consume::{ConsumedRecord, Cursor, FetchLimits};
use goatq_admin::groups::GroupType;
use goatq_admin::membership::{Assignment, Membership};
use goatq_admin::offsets::Position;
use goatq_admin::reset::{ResetPlan, TopicSelection};
use goatq_admin::topics::Topic;
use goatq_admin::{Admin, AdminError, ErrorKind};
use regex::RegexSet;
use tokio::time::{Instant, sleep_until};

use super::open_transactions::OpenTransactions;
use crate::exit::usage;

/// How often a command that waits for records looks for new topics and partitions.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Selection<'a> {
    pub(super) topics: &'a [String],
    pub(super) is_regex: bool,
    /// Empty selects all.
    pub(super) partitions: &'a [i32],
    pub(super) from: Position,
    pub(super) until: Option<Position>,
    pub(super) stops_at_end: bool,
    pub(super) read_committed: bool,
    /// How long a command that stops at the end waits for an open transaction.
    pub(super) transaction_wait: Duration,
    pub(super) group: Option<&'a str>,
    pub(super) joins: bool,
}

/// One topic.
struct Source {
    cursor: Cursor,
    /// Where each partition ends, for a command that stops at the end.
    ends: BTreeMap<i32, i64>,
    /// The commit of a group that the command has not joined.
    plan: Option<ResetPlan>,
    /// What the command has committed as a member.
    committed: BTreeMap<i32, i64>,
    transactions: OpenTransactions,
}

pub(super) struct Sources<'a> {
    admin: &'a Admin,
    selection: Selection<'a>,
    patterns: Option<RegexSet>,
    /// The topics that match, as of the last look.
    topics: Vec<Topic>,
    /// The partition counts by topic id when the command began. Later partitions are read from their start.
    first_partitions: BTreeMap<String, usize>,
    next_discovery: Instant,
    open: BTreeMap<String, Source>,
    membership: Option<Membership>,
    /// The assignment that `open` reflects.
    assignment: Assignment,
    /// Whether a member that stops at the end had read its whole share when the round began.
    has_read_share: bool,
}

impl<'a> Sources<'a> {
    pub(super) async fn open(admin: &'a Admin, selection: Selection<'a>) -> anyhow::Result<Self> {
        let anchored = selection.topics.iter().map(|pattern| format!("^(?:{pattern})$"));
        let patterns = selection.is_regex.then(|| RegexSet::new(anchored)).transpose();
        let patterns = patterns.map_err(|error| usage(format!("invalid regular expression: {error}")))?;
        let group = selection.group.filter(|_| selection.joins);
        let membership = group.map(|group| Membership::new(group, GroupType::Consumer, BTreeSet::new())).transpose()?;
        let (topics, first_partitions, open, assignment) = Default::default();
        let mut sources = Self {
            admin,
            selection,
            patterns,
            topics,
            first_partitions,
            next_discovery: Instant::now(),
            open,
            membership,
            assignment,
            has_read_share: false,
        };
        sources.discover(sources.selection.from).await?;
        sources.first_partitions = sources.topics.iter().map(|it| (it.id.clone(), it.partitions.len())).collect();
        if sources.topics.is_empty() {
            let message = "no topic matches; a pattern must match the whole name, as 'orders.*' does";
            if sources.stops_at_end() {
                return Err(AdminError::new(ErrorKind::NotFound, message).into());
            }
            eprintln!("warning: {message}");
        }
        Ok(sources)
    }

    pub(super) fn stops_at_end(&self) -> bool {
        self.selection.stops_at_end
    }

    pub(super) fn is_finished(&self) -> bool {
        if self.membership.is_some() { self.has_read_share } else { self.is_at_end() }
    }

    /// Whether the last fetches have reached the end of each partition.
    pub(super) fn is_caught_up(&self) -> bool {
        self.open.values().all(|source| source.cursor.at_end())
    }

    pub(super) fn is_held_back(&self) -> bool {
        self.open.values().any(|source| !source.transactions.is_empty())
    }

    /// Fails if an open transaction has held the command back for too long.
    pub(super) fn check_transactions(&self) -> anyhow::Result<()> {
        let limit = self.selection.transaction_wait;
        self.open.iter().try_for_each(|(topic, source)| source.transactions.check(topic, limit))
    }

    fn is_at_end(&self) -> bool {
        self.stops_at_end() && self.open.values().all(|source| source.cursor.next.is_empty())
    }

    /// Returns the topics that have partitions to read.
    pub(super) async fn next_round(&mut self) -> anyhow::Result<Vec<String>> {
        if !self.stops_at_end() && Instant::now() >= self.next_discovery {
            self.discover(Position::Start).await?;
        }
        self.keep_membership().await?;
        if let Some(membership) = self.membership.as_ref().filter(|_| self.is_at_end()) {
            self.has_read_share = membership.is_settled(self.admin).await?;
        }
        Ok(self
            .open
            .iter()
            .filter(|(_, source)| !source.cursor.next.is_empty())
            .map(|(name, _)| name.clone())
            .collect())
    }

    /// Finds the topics, and opens the new ones at `from`.
    async fn discover(&mut self, from: Position) -> anyhow::Result<()> {
        let names = Vec::from_iter(BTreeSet::from_iter(self.selection.topics.iter().cloned()));
        let topics = self.admin.topics(self.patterns.is_none().then_some(&names)).await;
        self.topics = topics.map_err(|error| error.also_needing("Read"))?;
        if let Some(patterns) = &self.patterns {
            self.topics.retain(|topic| !topic.internal && patterns.is_match(&topic.name));
        }
        self.next_discovery = Instant::now() + DISCOVERY_INTERVAL;
        for topic in &self.topics {
            if self.open.get(&topic.name).is_some_and(|source| source.cursor.topic_id.as_ref() != Some(&topic.id)) {
                eprintln!("warning: topic {} was deleted and created again", topic.name);
                self.open.remove(&topic.name);
            }
        }
        if let Some(membership) = &mut self.membership {
            let names = self.topics.iter().map(|topic| topic.name.clone()).collect();
            if std::mem::replace(&mut membership.topics, names) != membership.topics {
                membership.next_heartbeat = Instant::now();
            }
            return Ok(());
        }
        for topic in &self.topics {
            let known = self.open.get(&topic.name).map(|source| source.cursor.next.clone());
            let has_grown = |next: &BTreeMap<i32, i64>| next.len() < topic.partitions.len();
            if known.as_ref().is_none_or(|next| self.selection.partitions.is_empty() && has_grown(next)) {
                let mut source = self.open_topic(topic, from).await?;
                source.cursor.next.extend(known.unwrap_or_default());
                self.open.insert(topic.name.clone(), source);
            }
        }
        Ok(())
    }

    /// Positions a cursor, and finds where it ends. Only a start that counts from the end heeds open transactions:
    /// any other position may lie behind one.
    async fn seek(&self, topic: &Topic, partitions: &[i32], from: Position) -> anyhow::Result<Source> {
        let Selection { read_committed, until, .. } = self.selection;
        let starts_stable = read_committed && matches!(from, Position::End | Position::Shift(_));
        let mut cursor = self.admin.seek(&topic.name, partitions, from, starts_stable).await?;
        cursor.topic_id = Some(topic.id.clone());
        cursor.read_committed = read_committed;
        let ends = match until.or(starts_stable.then_some(Position::End)) {
            Some(end) => self.admin.seek(&topic.name, partitions, end, false).await?.next,
            None => cursor.end.clone(),
        };
        Ok(Source { cursor, ends, plan: None, committed: BTreeMap::new(), transactions: OpenTransactions::default() })
    }

    async fn open_topic(&self, topic: &Topic, from: Position) -> anyhow::Result<Source> {
        let mut source = self.seek(topic, self.selection.partitions, from).await?;
        if let Some(group) = self.selection.group {
            let next = &mut source.cursor.next;
            let selection = TopicSelection { topic: topic.name.clone(), partitions: next.keys().copied().collect() };
            let plan = source.plan.insert(self.admin.plan_reset(group, &[selection], Position::Start).await?);
            ensure!(plan.group_type != GroupType::Share, "{group} is a share group; consume without --group");
            ensure!(
                plan.members == 0,
                "group {group} has active members; stop them, pass --join, or consume without --group"
            );
            next.extend(plan.changes.iter().filter_map(|change| Some((change.partition, change.from?))));
        }
        Ok(source)
    }

    /// Ends when a heartbeat is due, which is never for a command that has not joined.
    pub(super) async fn heartbeat_due(&self) {
        match &self.membership {
            Some(membership) => sleep_until(membership.next_heartbeat).await,
            None => std::future::pending().await,
        }
    }

    /// Sends a heartbeat while records wait to be printed. Returns whether the assignment has changed. The next
    /// heartbeat confirms that, so the caller must first stop printing and commit.
    pub(super) async fn heartbeat(&mut self) -> anyhow::Result<bool> {
        let Some(membership) = &mut self.membership else { return Ok(false) };
        let before = membership.assignment.clone();
        membership.heartbeat(self.admin).await?;
        Ok(membership.was_fenced() || membership.assignment != before)
    }

    /// Returns the last records of a fetch, which were not printed. They are neither committed nor skipped.
    pub(super) fn put_back(&mut self, topic: &str, records: &[ConsumedRecord]) {
        if let Some(source) = self.open.get_mut(topic) {
            source.cursor.next.extend(records.iter().rev().map(|record| (record.partition, record.offset)));
        }
    }

    /// Sends a heartbeat if one is due, and follows the assignment. All that was printed must be committed.
    async fn keep_membership(&mut self) -> anyhow::Result<()> {
        let Some(membership) = &mut self.membership else { return Ok(()) };
        if Instant::now() >= membership.next_heartbeat && !membership.topics.is_empty() {
            membership.heartbeat(self.admin).await?;
        }
        if membership.take_fenced() {
            eprintln!("warning: the group had removed this member, so records may be printed twice");
            (self.open, self.assignment) = Default::default();
        }
        if self.assignment == membership.assignment {
            return Ok(());
        }
        let committed = membership.committed(self.admin).await?;
        let assignment = membership.assignment.clone();
        let mut earlier = std::mem::take(&mut self.open);
        self.assignment.clear();
        for topic in &self.topics {
            let Some((id, assigned)) = topic.id.parse().ok().and_then(|id| assignment.get_key_value(&id)) else {
                continue;
            };
            let mut source = self.seek(topic, &Vec::from_iter(assigned.clone()), self.selection.from).await?;
            let own = earlier.remove(&topic.name).map(|source| source.cursor.next).unwrap_or_default();
            let first_count = self.first_partitions.get(&topic.id).copied().unwrap_or(0);
            for (partition, next) in &mut source.cursor.next {
                let start = if (*partition as usize) < first_count { *next } else { 0 };
                *next = *own.get(partition).or(committed.get(&(topic.name.clone(), *partition))).unwrap_or(&start);
            }
            self.open.insert(topic.name.clone(), source);
            self.assignment.insert(*id, assigned.clone());
        }
        Ok(())
    }

    pub(super) async fn fetch(&mut self, topic: &str, limits: FetchLimits) -> anyhow::Result<Vec<ConsumedRecord>> {
        self.keep_membership().await?;
        let Some(Source { cursor, ends, .. }) = self.open.get_mut(topic) else { return Ok(Vec::new()) };
        let before = cursor.next.clone();
        let mut records = match self.admin.fetch(cursor, limits).await {
            Err(error) if error.kind == ErrorKind::NotFound && self.patterns.is_some() => {
                eprintln!("warning: topic {topic} was deleted");
                self.open.remove(topic);
                return Ok(Vec::new());
            }
            records => records?,
        };
        if self.selection.until.is_some() {
            records.retain(|record| Some(&record.offset) < ends.get(&record.partition));
            for (partition, next) in &mut cursor.next {
                *next = *ends.get(partition).max(before.get(partition)).min(Some(next)).unwrap_or(next);
            }
        }
        Ok(records)
    }

    /// Commits what was fetched from a topic, and drops its finished partitions.
    pub(super) async fn commit(&mut self, topic: &str) -> anyhow::Result<()> {
        let Some(Source { cursor, ends, plan, committed, transactions }) = self.open.get_mut(topic) else {
            return Ok(());
        };
        if let Some(plan) = plan {
            let mut has_advanced = false;
            for change in &mut plan.changes {
                change.to = cursor.next.get(&change.partition).copied().unwrap_or(change.to);
                has_advanced |= change.from.replace(change.to) != Some(change.to);
            }
            if has_advanced {
                self.admin.write_offsets(&plan.group, plan.group_type, &plan.changes).await?;
            }
        }
        // A member that was removed would overwrite the offsets of its successor.
        if let Some(membership) = self.membership.as_mut().filter(|it| !it.was_fenced() && *committed != cursor.next)
            && membership.commit(self.admin, topic, &cursor.next).await?
        {
            committed.clone_from(&cursor.next);
        }
        if self.selection.stops_at_end {
            cursor.next.retain(|partition, next| {
                // An unclean election can shorten a log.
                let is_in_log = cursor.high_watermarks.get(partition).is_none_or(|end| *next < *end);
                is_in_log && ends.get(partition).is_some_and(|end| *next < *end)
            });
        }
        transactions.update(cursor);
        Ok(())
    }

    pub(super) async fn close(&self) {
        if let Some(membership) = &self.membership {
            membership.leave(self.admin).await;
        }
    }
}
