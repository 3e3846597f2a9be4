//! A random workload that takes a log through several restarts.

mod scripts;

use std::{
    collections::BTreeMap,
    pin::pin,
    task::{Context, Waker},
};

use goatq_protocol::record::{Batch, BatchOptions, add_sequence, control::EndTxnMarker};
use goatq_storage::commit::group_commit::Syncable;
use goatq_storage::commit::journal::JournalLimits;
use goatq_storage::config::{CacheLimits, CleanupPolicy, Durability, LogConfig};
use goatq_storage::error::AppendError;
use goatq_storage::io::sim::Fault;
use goatq_storage::log::{AppendOptions, CompactOptions, Origin};
use rand::{Rng, RngExt, SeedableRng, rngs::StdRng};

use super::{
    bench::{Bench, End, batch, wait},
    check::check,
    model::{Kind, Model},
};
use crate::age::{Age, wide_gap};

/// Counts the scenarios exercised, so that the test fails if it stops covering one.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Coverage {
    restarts: u64,
    appends: u64,
    crashes: u64,
    lost_batches: u64,
    faults: u64,
    rolls: u64,
    retained: u64,
    compacted: u64,
    truncated: u64,
    resent_duplicates: u64,
    resent_lost: u64,
    aborted: u64,
    frames: u64,
    freed: u64,
    replayed: u64,
    rewritten: u64,
    blocks_written: u64,
    route_changes: u64,
    jumps: u64,
    wrapped_sequences: u64,
}

impl Coverage {
    pub(crate) fn add(&mut self, other: &Coverage) {
        let pairs = [
            (&mut self.restarts, other.restarts),
            (&mut self.appends, other.appends),
            (&mut self.crashes, other.crashes),
            (&mut self.lost_batches, other.lost_batches),
            (&mut self.faults, other.faults),
            (&mut self.rolls, other.rolls),
            (&mut self.retained, other.retained),
            (&mut self.compacted, other.compacted),
            (&mut self.truncated, other.truncated),
            (&mut self.resent_duplicates, other.resent_duplicates),
            (&mut self.resent_lost, other.resent_lost),
            (&mut self.aborted, other.aborted),
            (&mut self.frames, other.frames),
            (&mut self.freed, other.freed),
            (&mut self.replayed, other.replayed),
            (&mut self.rewritten, other.rewritten),
            (&mut self.blocks_written, other.blocks_written),
            (&mut self.route_changes, other.route_changes),
            (&mut self.jumps, other.jumps),
            (&mut self.wrapped_sequences, other.wrapped_sequences),
        ];
        pairs.into_iter().for_each(|(sum, more)| *sum += more);
    }

    pub(crate) fn assert_complete(&self) {
        let all = [
            self.restarts,
            self.appends,
            self.crashes,
            self.lost_batches,
            self.faults,
            self.rolls,
            self.retained,
            self.compacted,
            self.truncated,
            self.resent_duplicates,
            self.resent_lost,
            self.aborted,
            self.frames,
            self.freed,
            self.replayed,
            self.rewritten,
            self.blocks_written,
            self.route_changes,
            self.jumps,
            self.wrapped_sequences,
        ];
        assert!(all.iter().all(|count| *count > 0), "a scenario is no longer exercised: {self:?}");
    }
}

/// A producer and its unacknowledged batches.
#[derive(Debug)]
struct Producer {
    next_sequence: i32,
    /// Up to five unacknowledged batches with their offsets, oldest first.
    in_flight: Vec<(Batch, i64)>,
}

struct Simulation {
    bench: Option<Bench>,
    model: Model,
    producers: BTreeMap<i64, Producer>,
    epoch: i32,
    age: Age,
    compacts: bool,
    /// The log is a follower: appends are replicated, offsets have gaps, and the tail may be truncated.
    is_follower: bool,
    /// Retention deletes segments as fast as they are rolled.
    churns: bool,
    rng: StdRng,
    /// A separate RNG for journal decisions, so that they do not affect seeds without a journal.
    journal_rng: Option<StdRng>,
    /// A separate RNG for large batches, if they are enabled.
    big_rng: Option<StdRng>,
    values: u64,
    coverage: Coverage,
    /// Print every event. Set when a single seed is replayed.
    verbose: bool,
}

fn config(rng: &mut StdRng) -> LogConfig {
    let policies =
        [CleanupPolicy::DELETE, CleanupPolicy::DELETE, CleanupPolicy::COMPACT, CleanupPolicy::COMPACT_DELETE];
    LogConfig {
        segment_bytes: rng.random_range(600..8000),
        index_interval_bytes: [0, 100, 500, 4096][rng.random_range(0..4)],
        segment_index_bytes: rng.random_range(48..4000),
        retention_bytes: if rng.random_bool(0.5) { rng.random_range(1000..20_000) } else { -1 },
        retention_ms: -1,
        delete_retention_ms: rng.random_range(0..2000),
        cleanup_policy: policies[rng.random_range(0..policies.len())],
        file_delete_delay_ms: rng.random_range(0..500),
        preallocate: rng.random_bool(0.1),
        ..LogConfig::default()
    }
}

/// Returns limits so small that journal slots are reused after a few commit rounds.
fn small_journal(rng: &mut StdRng) -> JournalLimits {
    JournalLimits {
        slot_bytes: 4096 * rng.random_range(1..6),
        slots: rng.random_range(1..5),
        small_bytes: rng.random_range(0..2000),
        large_bytes: rng.random_range(0..8000),
        late_bytes: rng.random_range(0..20_000),
        direct_bytes: [0, 4096, 100_000][rng.random_range(0..3)],
        file_bytes: [1000, 8000, 100_000][rng.random_range(0..3)],
        frame_bytes: 8192,
        files: rng.random_range(1..10),
        patience: 0,
    }
}

/// Runs one seed, with or without a journal. With `big`, some batches span several blocks, and page-cache durability
/// may be chosen. The disk acknowledges syncs early for files whose path contains `early_ack`.
pub(crate) fn run_seed(seed: u64, verbose: bool, (journaled, big): (bool, bool), early_ack: Option<&str>) -> Coverage {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut config = config(&mut rng);
    let mut big_rng = StdRng::seed_from_u64(seed ^ 0xB16);
    if big {
        config.segment_bytes *= big_rng.random_range(1..20);
        config.durability = [Durability::Fsync, Durability::Fsync, Durability::PageCache][big_rng.random_range(0..3)];
    }
    let churns = big && seed % 8 >= 6;
    if churns {
        config = LogConfig {
            segment_bytes: big_rng.random_range(15_000..60_000),
            retention_bytes: big_rng.random_range(0..40_000),
            cleanup_policy: CleanupPolicy::DELETE,
            file_delete_delay_ms: 0,
            preallocate: false,
            durability: Durability::PageCache,
            ..config
        };
    }
    let limits = CacheLimits {
        open_files: rng.random_range(4..12),
        index_bytes: rng.random_range(0..20_000),
        tail_bytes: rng.random_range(0..8000),
    };
    let compacts = config.cleanup_policy.compact;
    let mut journal_rng = StdRng::seed_from_u64(!seed);
    let journal = if journaled { small_journal(&mut journal_rng) } else { JournalLimits::NONE };
    let age = super::age(seed);
    let bench = Bench::with_journal(rng.next_u64(), config, limits, journal).starting_at(age.offset);
    let producer = |id| (id, Producer { next_sequence: age.sequence, in_flight: Vec::new() });
    if let Some(path_part) = early_ack {
        bench.disk.set_early_ack(path_part);
    }
    let mut simulation = Simulation {
        bench: Some(bench),
        model: Model { end: age.offset, max_start: age.offset, ..Model::default() },
        producers: (0..rng.random_range(1..4)).map(producer).collect(),
        epoch: age.leader_epoch,
        age,
        compacts,
        is_follower: !compacts && rng.random_bool(0.3),
        churns,
        rng,
        journal_rng: journaled.then_some(journal_rng),
        big_rng: big.then_some(big_rng),
        values: 0,
        coverage: Coverage::default(),
        verbose,
    };
    let slowness = [0, 0, 3][simulation.rng.random_range(0..3)];
    simulation.bench().disk.set_slowness(slowness);
    for _ in 0..simulation.rng.random_range(2..6) {
        let steps = if churns { 50..200 } else { 5..60 };
        for _ in 0..simulation.rng.random_range(steps) {
            if !simulation.step() {
                break;
            }
        }
        simulation.restart();
    }
    simulation.coverage
}

impl Simulation {
    fn syncs(&self) -> bool {
        self.bench.as_ref().is_some_and(|bench| bench.config.durability == Durability::Fsync)
    }

    fn bench(&self) -> &Bench {
        self.bench.as_ref().expect("the log is open except during a restart")
    }

    /// Runs one random event. Returns false if the directory is poisoned and needs a restart.
    fn step(&mut self) -> bool {
        // Occasionally a busy log goes idle.
        let pause = if self.churns && self.rng.random_bool(0.02) { 700_000 } else { 0 };
        let advance = pause + self.rng.random_range(0..50);
        self.bench.as_mut().expect("the log is open except during a restart").now_ms += advance;
        let (action, event): (&str, fn(&mut Simulation)) = match self.rng.random_range(0..100) {
            0..45 => ("append", Simulation::append),
            45..60 => ("commit", Simulation::commit_round),
            60..65 => ("commit with appends", Simulation::commit_with_concurrent_appends),
            65..72 => ("checkpoint", Simulation::checkpoint),
            72..77 => ("retain", Simulation::retain),
            77..80 => ("delete records", Simulation::delete_records),
            80..87 => ("compact", Simulation::compact),
            87..90 => ("end transaction", Simulation::end_txn),
            90..93 => ("truncate", Simulation::truncate),
            93..95 => ("inject", Simulation::inject),
            95..97 => ("epoch", |simulation| simulation.epoch += 1),
            _ => ("verify", Simulation::verify),
        };
        event(self);
        self.trace(action);
        !self.bench().commit.health().is_poisoned()
    }

    fn trace(&self, action: &str) {
        if self.verbose {
            let bench = self.bench();
            println!(
                "{action}: {:?} recovery {} of {:?}, poisoned {}, model {}..{} acked {}",
                bench.log,
                bench.log.recovery_point(),
                bench.checkpoints.recovery_points.lock().get("t-0"),
                bench.commit.health().is_poisoned(),
                self.model.max_start,
                self.model.end,
                self.model.acked
            );
            println!("  {:?}", bench.files());
        }
    }

    fn key(&mut self) -> Option<String> {
        (self.compacts || self.rng.random_bool(0.5)).then(|| format!("k{}", self.rng.random_range(0..8)))
    }

    fn new_batch(&mut self, options: BatchOptions) -> Batch {
        let count = self.rng.random_range(1..5);
        let mut size = [10, 10, 100, 700][self.rng.random_range(0..4)];
        if let Some(rng) = &mut self.big_rng
            && rng.random_bool(0.3)
        {
            size = rng.random_range(1000..12_000);
        }
        let mut records = Vec::new();
        for _ in 0..count {
            self.values += 1;
            let tombstone = self.compacts && self.rng.random_bool(0.2);
            let value = format!("{:0size$}", self.values);
            records.push((self.key(), (!tombstone).then_some(value)));
        }
        let timestamp = self.bench().now_ms + self.rng.random_range(-30..30);
        let records: Vec<_> = records.iter().map(|(key, value)| (key.as_deref(), value.as_deref())).collect();
        let compression = goatq_protocol::record::Compression::None;
        batch(BatchOptions { compression, ..options }, timestamp, &records)
    }

    fn append(&mut self) {
        if self.is_follower {
            return self.append_replicated();
        }
        if self.rng.random_bool(0.4) {
            let batch = self.new_batch(BatchOptions::default());
            self.produce(batch, None, false);
            return;
        }
        let ids: Vec<i64> = self.producers.keys().copied().collect();
        let id = ids[self.rng.random_range(0..ids.len())];
        if self.producers[&id].in_flight.len() == 5 {
            return;
        }
        let transactional = self.model.open_txns().contains_key(&id) || self.rng.random_bool(0.2);
        let options = BatchOptions {
            producer_id: id,
            producer_epoch: self.age.producer_epoch,
            base_sequence: self.producers[&id].next_sequence,
            transactional,
            ..BatchOptions::default()
        };
        let batch = self.new_batch(options);
        self.produce(batch, Some(id), transactional);
    }

    fn append_replicated(&mut self) {
        let mut batches = Vec::new();
        let mut next = self.model.end;
        for _ in 0..self.rng.random_range(1..4) {
            let mut gap = if self.rng.random_bool(0.1) { self.rng.random_range(1..20) } else { 0 };
            if self.age.is_old() && self.rng.random_bool(0.15) {
                gap = wide_gap(self.rng.next_u64());
                self.coverage.jumps += u64::from(gap > 1 << 31);
            }
            let mut batch = self.new_batch(BatchOptions::default());
            batch.assign(next + gap, self.epoch).unwrap();
            next = batch.header().next_offset();
            batches.push(batch);
        }
        let options = AppendOptions { leader_epoch: 0, origin: Origin::Replication, now_ms: self.bench().now_ms };
        let done = self.bench().log.append(batches.clone(), options);
        self.coverage.appends += u64::from(done.is_ok());
        if self.bench().commit.health().is_poisoned() {
            return self.record_maybe_appended(&batches);
        }
        // If a roll failed, only the leading batches were appended.
        let end = self.bench().log.log_end_offset();
        for batch in batches.iter().filter(|batch| batch.header().last_offset() < end) {
            self.model.append(batch, batch.header().base_offset, self.epoch, Kind::Data { transactional: false });
        }
    }

    /// Records failed appends, which may still appear after the next restart.
    fn record_maybe_appended(&mut self, batches: &[Batch]) {
        let mut next = self.model.end;
        for batch in batches {
            let base = if self.is_follower { batch.header().base_offset } else { next };
            self.model.append(batch, base, self.epoch, Kind::Data { transactional: batch.header().is_transactional() });
            next = self.model.end;
        }
    }

    fn produce(&mut self, batch: Batch, producer: Option<i64>, transactional: bool) {
        if batch.size() > self.bench().config.segment_bytes as usize {
            return;
        }
        let segments = self.bench().log.segment_count();
        let options = AppendOptions { leader_epoch: self.epoch, origin: Origin::Client, now_ms: self.bench().now_ms };
        match self.bench().log.append(vec![batch.clone()], options) {
            Ok(done) => {
                assert!(!done.duplicate, "a new batch was treated as a duplicate");
                assert_eq!(done.base_offset, self.model.end, "offsets are contiguous");
                self.model.append(&batch, done.base_offset, self.epoch, Kind::Data { transactional });
                self.coverage.appends += 1;
                self.coverage.rolls += u64::from(self.bench().log.segment_count() > segments);
                self.sent(batch, producer, done.base_offset);
            }
            // The roll failed, so the log is unchanged.
            Err(AppendError::Io(_)) if !self.bench().commit.health().is_poisoned() => {}
            Err(error) => {
                assert!(self.bench().commit.health().is_poisoned(), "{error}");
                let base = self.model.end;
                self.record_maybe_appended(std::slice::from_ref(&batch));
                self.sent(batch, producer, base);
            }
        }
    }

    fn sent(&mut self, batch: Batch, producer: Option<i64>, base_offset: i64) {
        let Some(state) = producer.and_then(|id| self.producers.get_mut(&id)) else { return };
        state.next_sequence = add_sequence(state.next_sequence, batch.header().record_count);
        self.coverage.wrapped_sequences += u64::from(state.next_sequence < batch.header().base_sequence);
        state.in_flight.push((batch, base_offset));
    }

    /// Acknowledges everything below the durable end, as a partition would.
    fn acknowledge(&mut self) {
        let durable = self.bench().log.durable_end();
        assert!(durable >= self.model.acked, "the durable end went back to {durable}");
        self.model.acked = durable;
        for producer in self.producers.values_mut() {
            producer.in_flight.retain(|(batch, base)| base + i64::from(batch.header().last_offset_delta) >= durable);
        }
    }

    fn commit_round(&mut self) {
        self.bench().sync();
        self.acknowledge();
        if self.churns {
            self.retain();
            if self.rng.random_bool(0.1) {
                Syncable::upkeep(&*self.bench().log);
            }
        }
        let Some(rng) = &mut self.journal_rng else { return };
        let (prepare, write, free) = (rng.random_bool(0.3), rng.random_bool(0.3), rng.random_bool(0.5));
        let bypasses = rng.random_bool(0.4);
        self.bench().commit.configure_bypass(Some(bypasses));
        if prepare {
            // An injected fault only delays the creation of the journal.
            let _ = self.bench().commit.journal().expect("the harness always has a journal").prepare();
        }
        if write {
            wait(self.bench().commit.write_deferred());
        }
        if free {
            wait(self.bench().commit.free_journal());
        }
    }

    /// Appends while a commit round or a background write is in flight, and may cancel it.
    fn commit_with_concurrent_appends(&mut self) {
        let commit = self.bench().commit.clone();
        let action = self.journal_rng.as_mut().map_or(9, |rng| rng.random_range(0..4));
        let mut operation = pin!(async move {
            match action {
                0 => commit.free_journal().await,
                1 => commit.write_deferred().await,
                _ => commit.commit_round().await,
            }
        });
        let mut context = Context::from_waker(Waker::noop());
        for _ in 0..self.rng.random_range(1..6) {
            let done = operation.as_mut().poll(&mut context).is_ready();
            self.append();
            if done {
                break;
            }
        }
        self.acknowledge();
    }

    fn checkpoint(&mut self) {
        let bench = self.bench();
        if bench.log.checkpoint(bench.now_ms).is_err() {
            return;
        }
        if self.rng.random_bool(0.8) {
            self.bench().save_recovery_point();
        }
        let (start, first_dirty) = (self.bench().log.log_start_offset(), self.bench().log.first_dirty_offset());
        let bench = self.bench.as_mut().expect("the log is open except during a restart");
        (bench.start, bench.first_dirty) = (start, first_dirty);
        self.acknowledge();
    }

    fn retain(&mut self) {
        let bench = self.bench();
        let retained = bench.log.retain(bench.now_ms, bench.log.durable_end());
        let _ = bench.log.purge(bench.now_ms);
        self.coverage.retained += retained.map_or(0, |retained| retained.segments as u64);
        self.model.max_start = self.model.max_start.max(self.bench().log.log_start_offset());
        if self.bench().commit.health().is_poisoned() {
            // A segment may be deleted even though the log start offset does not show it.
            self.model.max_start = self.model.end;
        }
    }

    fn delete_records(&mut self) {
        let log = self.bench().log.clone();
        let (start, durable) = (log.log_start_offset(), log.durable_end());
        if start < durable && self.rng.random_bool(0.5) {
            let offset = start + (durable - start) / self.rng.random_range(2..6);
            log.advance_start_offset(offset, durable).unwrap();
            self.model.max_start = self.model.max_start.max(offset);
        }
    }

    fn compact(&mut self) {
        if !self.compacts {
            return;
        }
        let durable = self.bench().log.durable_end();
        self.model.compacted_to = self.model.compacted_to.max(durable);
        let options = CompactOptions {
            now_ms: self.bench().now_ms,
            high_watermark: durable,
            map_bytes: [400, 1 << 20][self.rng.random_range(0..2)],
            seed: self.rng.next_u64(),
            throttle: &mut |_| true,
        };
        let compacted = self.bench().log.compact(options);
        self.coverage.compacted += u64::from(compacted.is_ok_and(|done| done.records_after < done.records_before));
    }

    fn end_txn(&mut self) {
        if let Some((producer, _)) = self.model.open_txns().pop_first() {
            self.end_txn_of(producer);
        }
    }

    fn end_txn_of(&mut self, producer: i64) {
        let commit = self.rng.random_bool(0.5);
        let marker = EndTxnMarker { committed: commit, coordinator_epoch: 0 };
        let batch = marker.to_batch(producer, self.age.producer_epoch, self.bench().now_ms).unwrap();
        let options =
            AppendOptions { leader_epoch: self.epoch, origin: Origin::Coordinator, now_ms: self.bench().now_ms };
        let done = self.bench().log.append(vec![batch.clone()], options);
        if done.is_ok() || self.bench().commit.health().is_poisoned() {
            let base = self.model.end;
            self.model.append(&batch, base, self.epoch, Kind::Marker { commit });
            self.coverage.aborted += u64::from(!commit);
        }
    }

    fn truncate(&mut self) {
        if !self.is_follower || self.model.end <= self.bench().log.log_start_offset() {
            return;
        }
        let log = self.bench().log.clone();
        let offset = self.rng.random_range(log.log_start_offset()..=self.model.end);
        if offset % 2 == 0
            && let Ok(slice) = log.read(offset, 1 << 20, i64::MAX, true)
        {
            // Where a consumer has been given a file range, truncation replaces the file. Injected faults may fail the
            // read.
            let _range = wait(slice.locate_batches(false));
        }
        self.truncate_to(offset);
    }

    /// Returns whether the truncation succeeded.
    fn truncate_to(&mut self, offset: i64) -> bool {
        let log = self.bench().log.clone();
        match log.truncate_to(offset) {
            Ok(()) => {
                let end = log.log_end_offset();
                assert!(end <= offset.max(log.log_start_offset()));
                self.model.truncate(end);
                self.model.max_start = self.model.max_start.min(end).max(log.log_start_offset());
                self.coverage.truncated += 1;
                true
            }
            // The truncation may be partly done. It removes the whole batch that contains the offset, and any gap
            // before it.
            Err(_) => {
                let kept = self.model.batches.values().filter(|entry| entry.last_offset < offset);
                let surviving_end = kept.map(|entry| entry.last_offset + 1).max().unwrap_or(0);
                // Truncating below the log start removes everything, and the start offset may be lost too.
                let surviving_end = if surviving_end < log.log_start_offset() { 0 } else { surviving_end };
                self.model.acked = self.model.acked.min(surviving_end);
                false
            }
        }
    }

    fn inject(&mut self) {
        if !self.syncs() {
            return;
        }
        let parts = [".log", "index", ".swap", ".deleted", ".cleaned", ".snapshot", "epoch", "t-0"];
        let mut part = parts[self.rng.random_range(0..parts.len())].to_owned();
        if let Some(rng) = &mut self.journal_rng
            && rng.random_bool(0.3)
        {
            part = ["goatq-journal", "goatq-journal-"][rng.random_range(0..2)].to_owned();
        }
        let fault = match self.rng.random_range(0..3) {
            0 => Fault::FailSync(part),
            1 => Fault::FailWrite(part),
            _ => Fault::FailNames(part),
        };
        self.bench().disk.inject(fault);
        self.coverage.faults += 1;
    }

    fn verify(&mut self) {
        // Clear the faults: reads could hit them too, and that is not under test here.
        self.bench().disk.clear_faults();
        if self.rng.random_bool(0.5) {
            // A timestamp lookup writes out the staged data.
            drop(wait(self.bench().log.offset_for_timestamp(0)));
        }
        check(
            self.bench.as_ref().expect("the log is open except during a restart"),
            &self.model,
            self.compacts,
            &mut self.rng,
        );
    }

    fn restart(&mut self) {
        let syncs = self.syncs();
        let bench = self.bench.as_ref().expect("the log is open except during a restart");
        let poisoned = bench.commit.health().is_poisoned();
        let end = match self.rng.random_range(0..4) {
            0 if !poisoned => End::Clean,
            // Data lost by a failed sync is still in the page cache. Only a power loss reveals the loss.
            1 if !poisoned => End::Kill,
            // A power loss may drop records acknowledged without a sync, but no checkpointed ones.
            2 if self.churns => {
                let recovery_point = bench.checkpoints.recovery_points.lock().get("t-0").copied().unwrap_or(0);
                self.model.acked = self.model.acked.min(recovery_point);
                End::Crash
            }
            _ if !syncs => End::Kill,
            _ => End::Crash,
        };
        self.restart_after(end);
    }

    fn restart_after(&mut self, end: End) {
        let bench = self.bench.take().expect("the log is open except during a restart");
        bench.disk.clear_faults();
        self.coverage.restarts += 1;
        self.coverage.crashes += u64::from(end == End::Crash);
        if end == End::Clean {
            self.model.acked = self.model.end;
        }
        let stats = bench.commit.stats();
        self.coverage.frames += stats.journal.frames;
        self.coverage.freed += stats.journal.checkpoints;
        self.coverage.blocks_written += stats.blocks_written;
        self.coverage.route_changes += bench.commit.route_changes();
        let staged = bench.log.staged_bytes();
        // A jump replaces an empty first segment, and the log then reopens at its first batch.
        let start = bench.log.log_start_offset();
        let first = self.model.batches.iter().find(|(_, entry)| entry.last_offset >= start).map(|(base, _)| *base);
        let first_segment = bench.log.segment_spans()[0].0.start;
        if first.is_none_or(|first| first_segment <= first) {
            self.model.max_start = self.model.max_start.max(first_segment);
        }
        let bench = bench.reopen(end).unwrap();
        self.coverage.replayed += bench.replayed.frames;
        self.coverage.rewritten += bench.replayed.bytes;
        assert!(
            end != End::Clean || bench.replayed.bytes == 0,
            "a clean shutdown needs no replay: {:?}",
            bench.replayed
        );
        let (log_start, log_end) = (bench.log.log_start_offset(), bench.log.log_end_offset());
        assert!(log_end >= self.model.acked, "acknowledged below {}, but the log ends at {log_end}", self.model.acked);
        // An empty log ends at its start offset, which may be inside a batch.
        let empty = log_end == log_start;
        let ends = log_end <= self.model.end && (empty || self.model.is_boundary(log_end));
        assert!(ends, "the log ends at {log_end}");
        let nothing_lost = log_end == self.model.end;
        assert!(
            nothing_lost || end == End::Crash || (end == End::Kill && staged > 0),
            "only a power loss may drop written data"
        );
        assert!(log_start <= self.model.max_start, "the log begins at {log_start}, not {}", self.model.max_start);
        assert_eq!(bench.log.durable_end(), log_end, "recovered data is durable");
        self.coverage.lost_batches += self.model.batches.range(log_end..).count() as u64;
        self.model.truncate(log_end);
        self.model.acked = log_end;
        if self.churns && end == End::Crash {
            // Acknowledged batches were lost, so the producers resume after their last surviving batch.
            let last: BTreeMap<i64, i32> = self.model.last_sequences().into_iter().collect();
            for (id, producer) in &mut self.producers {
                let next_sequence = last.get(id).map_or(0, |last| add_sequence(*last, 1));
                *producer = Producer { next_sequence, in_flight: Vec::new() };
            }
        }
        self.bench = Some(bench);
        self.trace(&format!("{end:?}"));
        self.verify();
        self.resend();
        self.verify();
    }

    /// Resends each producer's unacknowledged batches, in order.
    fn resend(&mut self) {
        for id in self.producers.keys().copied().collect::<Vec<_>>() {
            let in_flight = std::mem::take(&mut self.producers.get_mut(&id).expect("the producer exists").in_flight);
            for (batch, base_offset) in in_flight {
                let survived = base_offset + i64::from(batch.header().last_offset_delta) < self.model.acked;
                if !survived && !batch.header().is_transactional() && self.model.open_txns().contains_key(&id) {
                    // The preceding marker was lost, so the coordinator writes it again.
                    self.end_txn_of(id);
                }
                let options =
                    AppendOptions { leader_epoch: self.epoch, origin: Origin::Client, now_ms: self.bench().now_ms };
                let done = self.bench().log.append(vec![batch.clone()], options).unwrap();
                assert_eq!(done.duplicate, survived, "batch {} of producer {id}", batch.header().base_sequence);
                if survived {
                    assert_eq!(done.base_offset, base_offset);
                    self.coverage.resent_duplicates += 1;
                } else {
                    let transactional = batch.header().is_transactional();
                    self.model.append(&batch, done.base_offset, self.epoch, Kind::Data { transactional });
                    self.coverage.resent_lost += 1;
                }
                self.producers.get_mut(&id).expect("the producer exists").in_flight.push((batch, done.base_offset));
            }
        }
    }
}
