//! Compares a *copy* with its *source*, an Apache Kafka, through the public APIs of both.
//!
//! 1. While a mirror follows the source, the copy may be behind. Otherwise both sides must have the same.
//! 2. A record that the copy lacks is a difference, unless there is evidence that its retention or compaction removed
//!    it. Neither makes a difference, whenever and wherever it runs.
//! 3. The result names all that was left out.
//!
//! | Part | Where |
//! |---|---|
//! | What the mirrors copy | [`scope`] |
//! | Reading topics, configs, ACLs and group offsets | [`snapshot`] |
//! | Comparing them | [`metadata`] |
//! | Topics that the source hides from the user | [`denied`] |
//! | Comparing the records of a partition | [`records`] |
//! | The evidence of retention and compaction | [`cleanup`] |

mod cleanup;
mod denied;
mod findings;
mod markers;
mod metadata;
mod reader;
mod records;
mod scope;
mod snapshot;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use goatq_admin::{Admin, ErrorKind, Result};
use goatq_config::schemas;
use goatq_protocol::Uuid;
use goatq_rpc::inventory::StateKind;
use goatq_runtime::clock::{Clock, SystemClock};
use tokio::time::sleep;

use super::log::{Bound, ClusterLog, Log};
use super::slots::Slots;
use super::{CompareOptions, Comparison, Difference, kind_of};
use crate::calls::Leaders;
use crate::{Meter, transient};
use cleanup::Cleanup;
use records::{MAX_KEYS, Outcome, Rules};
use scope::Scope;
use snapshot::Snapshot;

/// The least pause before the metadata is read again.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// What one partition counts for in the progress.
const PARTITION_STEPS: u64 = 1_000;

#[derive(Clone, Copy, Default)]
struct Pair<T> {
    source: T,
    copy: T,
}

/// One reading of both clusters' metadata.
struct State {
    scope: Scope,
    source: Snapshot,
    copy: Snapshot,
}

impl State {
    /// Returns how many of the source's partitions the copy has.
    fn copied_partitions(&self, topic: &str) -> usize {
        let size = |side: &Snapshot| side.topics.get(topic).map_or(0, |topic| topic.partitions);
        size(&self.source).min(size(&self.copy))
    }

    /// Returns whether a partition is about to follow the source, or has begun to since the mirrors reported.
    fn is_settling(&self) -> bool {
        let is_new = |topic: &String| self.scope.is_adding(topic, self.copied_partitions(topic));
        self.scope.is_recovering || self.source.topics.keys().any(is_new)
    }

    /// Lists the partitions whose records count. That is all of the source's, except those that it has added during the
    /// comparison and a mirror is about to add.
    fn partitions(&self, options: &CompareOptions, differences: &[Difference]) -> Vec<(&str, i32)> {
        let lasting: BTreeSet<_> = differences.iter().map(|difference| &difference.item).collect();
        let mut partitions = Vec::new();
        for (name, topic) in self.source.topics.iter().filter(|(name, _)| options.kinds.contains(&kind_of(name))) {
            let is_lag = self.scope.is_adding(name, topic.partitions) && !lasting.contains(&metadata::topic_item(name));
            let count = if is_lag { self.copied_partitions(name) } else { topic.partitions };
            partitions.extend((0..).take(count).map(|partition| (name.as_str(), partition)));
        }
        partitions
    }
}

/// Compares two clusters, or returns `None` if both are goatQ.
pub async fn compare_with_kafka(
    here: &Admin,
    there: &Admin,
    options: &CompareOptions,
    meter: &Meter,
) -> Result<Option<Comparison>> {
    let here = &here.portable().pipelined_on(options.parallel);
    let there = &there.portable().pipelined_on(options.parallel);
    // The other brokers' addresses help if a bootstrap broker fails.
    tokio::try_join!(here.cluster(), there.cluster())?;
    if !there.is_goatq().await? {
        return Box::pin(compare(Pair { source: there, copy: here }, options, meter)).await.map(Some);
    }
    if here.is_goatq().await? {
        return Ok(None);
    }
    let mut comparison = Box::pin(compare(Pair { source: here, copy: there }, options, meter)).await?;
    for difference in comparison.differences.iter_mut().chain(&mut comparison.expected) {
        std::mem::swap(&mut difference.here, &mut difference.there);
    }
    Ok(Some(comparison))
}

/// In the result, `here` is the copy.
async fn compare(admins: Pair<&Admin>, options: &CompareOptions, meter: &Meter) -> Result<Comparison> {
    let (state, mut comparison) = compare_metadata(admins, options).await?;
    let partitions = state.partitions(options, &comparison.differences);
    if !options.kinds.contains(&StateKind::Topics) {
        comparison.differences.retain(|difference| difference.kind != StateKind::Topics.name());
    }
    compare_records(admins, &state, partitions, options, meter, &mut comparison).await?;
    Box::pin(denied::add(admins.source, &state, options, &mut comparison)).await;
    comparison.differences.sort_by(|a, b| (a.kind, &a.item).cmp(&(b.kind, &b.item)));
    let kinds = StateKind::ALL.into_iter().map(StateKind::name);
    comparison.not_compared = kinds.filter(|kind| !comparison.compared.contains_key(kind)).collect();
    comparison.warnings.extend(state.scope.problems);
    Ok(comparison)
}

/// A mirror copies metadata every few seconds. While one runs, only an item that differs throughout the retry period
/// counts.
async fn compare_metadata(admins: Pair<&Admin>, options: &CompareOptions) -> Result<(State, Comparison)> {
    let source_id = admins.source.cluster().await?.id;
    let mut backoff = admins.copy.backoff();
    let mut first_offsets = None;
    let mut lasting: Option<BTreeSet<String>> = None;
    loop {
        let scope = Scope::read(admins.copy, &source_id).await.map_err(|error| error.about("cannot list mirrors"))?;
        // In this order, the copy has nothing that is newer than the source's.
        let copy = Box::pin(Snapshot::read(admins.copy, &scope, options)).await.map_err(|it| it.about("the copy"))?;
        let source = Box::pin(Snapshot::read(admins.source, &scope, options)).await.map_err(|it| it.about("Kafka"))?;
        let state = State { scope, source, copy };
        let first_offsets = first_offsets.get_or_insert_with(|| metadata::copyable_offsets(&state));
        let mut comparison = metadata::compare(&state, first_offsets, options)?;
        // The configs and offsets of a topic that has just arrived are compared for the first time.
        let has_arrived = |item: String| {
            lasting.as_ref().is_some_and(|items| items.contains(&item))
                && comparison.differences.iter().all(|it| it.item != item)
        };
        if state.copy.topics.keys().map(|name| metadata::topic_item(name)).any(has_arrived) {
            lasting = None;
        }
        let is_new = |it: &mut Difference| lasting.as_ref().is_some_and(|items| !items.contains(&it.item));
        for changed in comparison.differences.extract_if(.., is_new).collect::<Vec<_>>() {
            comparison.skip("changes during the comparison", changed.item);
        }
        lasting = Some(comparison.differences.iter().map(|it| it.item.clone()).collect());
        let may_change = state.is_settling() || (state.scope.is_running() && !comparison.differences.is_empty());
        if !may_change || backoff.after(transient("the mirror is behind")).await.is_err() {
            return Ok((state, comparison));
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn compare_records(
    admins: Pair<&Admin>,
    state: &State,
    partitions: Vec<(&str, i32)>,
    options: &CompareOptions,
    meter: &Meter,
    comparison: &mut Comparison,
) -> Result<()> {
    for kind in [StateKind::Records, StateKind::Schemas].iter().filter(|kind| options.kinds.contains(kind)) {
        comparison.compared.insert(kind.name(), 0);
    }
    meter.total.set(partitions.len() as u64 * PARTITION_STEPS);
    let leaders = Pair { source: &Leaders::new(admins.source), copy: &Leaders::new(admins.copy) };
    let (slots, _) =
        tokio::try_join!(Slots::of_cluster(options.parallel, admins.source, leaders.source), leaders.copy.preload())?;
    let outcomes = stream::iter(partitions).map(async |(topic, partition)| {
        let taken = slots.take(topic, partition).await?;
        let fetch_bytes = taken.fetch_bytes;
        let topic_id = Uuid::ZERO;
        let log = |admin, leaders| ClusterLog { admin, leaders, topic, topic_id, partition, fetch_bytes, meter };
        let logs = Pair { source: &log(admins.source, leaders.source), copy: &log(admins.copy, leaders.copy) };
        let name = format!("{topic}-{partition}");
        match Box::pin(compare_partition(logs, state)).await {
            Ok(outcome) => Ok((kind_of(topic).name(), name, outcome)),
            Err(error) => Err(error.about(format_args!("cannot read {name}"))),
        }
    });
    let mut outcomes = outcomes.buffer_unordered(slots.count);
    while let Some((kind, name, outcome)) = outcomes.try_next().await? {
        *comparison.compared.entry(kind).or_default() += 1;
        comparison.lag = comparison.lag.saturating_add(outcome.lag);
        for Pair { source, copy } in outcome.differences {
            comparison.differences.push(Difference { kind, item: name.clone(), here: copy, there: source });
        }
        outcome.skipped.into_iter().for_each(|reason| comparison.skip(reason, name.clone()));
    }
    Ok(())
}

/// Waits until the copy has what the source has now. Otherwise a copy that has barely begun would agree. Returns
/// the source's last stable offset.
async fn await_mirror(logs: Pair<&ClusterLog<'_>>) -> Result<i64> {
    let stable = logs.source.offset(Bound::LastStable).await?;
    let end = logs.source.offset(Bound::HighWatermark).await?;
    let mut backoff = logs.copy.admin.backoff();
    while logs.copy.offset(Bound::HighWatermark).await? < end {
        backoff.after(transient("the mirror has not caught up; repeat this later, or raise --wait")).await?;
    }
    Ok(stable)
}

async fn compare_partition(logs: Pair<&ClusterLog<'_>>, state: &State) -> Result<Outcome> {
    let ClusterLog { topic, partition, meter, .. } = *logs.source;
    let clock = SystemClock::new();
    let steps = Cell::new(0);
    let progress = |share: f64| {
        let done = ((share * PARTITION_STEPS as f64) as u64).clamp(steps.get(), PARTITION_STEPS);
        meter.advance(done - steps.replace(done), 0);
    };
    let mut rules = Rules {
        source_compacts: state.source.topics[topic].has_policy("compact"),
        cleanup: state.copy.topics.get(topic).map(Cleanup::of).unwrap_or_default(),
        is_registry: topic == schemas::TOPIC,
        is_following: state.scope.mirrored_end(topic, partition).is_some(),
        awaited_stable: 0,
        now_ms: &|| clock.wall_ms(),
        max_keys: MAX_KEYS,
        progress: &progress,
    };
    let outcome = async {
        if partition as usize >= state.copied_partitions(topic) {
            return records::without_copy(logs.source, &rules).await;
        }
        if rules.is_following {
            rules.awaited_stable = await_mirror(logs).await?;
        }
        records::compare(logs, &rules).await
    };
    let outcome = outcome.await;
    progress(1.0);
    if outcome.is_err() && logs.source.admin.topic(topic).await.is_err_and(|it| it.kind == ErrorKind::NotFound) {
        return Ok(Outcome { skipped: ["topics that Kafka deleted meanwhile"].into(), ..Outcome::default() });
    }
    outcome
}
