//! A log on a simulated disk, paired with its reference model.

use std::{path::Path, sync::Arc};

use goatq_protocol::record::{
    Batch, BatchBuilder, BatchOptions, Compression, NewRecord, add_sequence, control::EndTxnMarker,
};
use goatq_storage::commit::group_commit::{GroupCommit, NoListener};
use goatq_storage::config::{CacheLimits, LogConfig};
use goatq_storage::error::LogError;
use goatq_storage::health::{DirHealth, Reserve};
use goatq_storage::io::Disk;
use goatq_storage::io::sim::SimDisk;
use goatq_storage::log::{AppendOptions, CompactOptions, Compacted, Log, LogResources, OpenOptions, Origin};

use super::{
    super::bench::{End, MemoryCheckpoints, dir, wait},
    model::{Appended, Change, ExpectedProducer, Model},
    trip_disk::CrashImageDisk,
};
use crate::age::Age;

/// A key and a value, each identified by a number.
pub(super) type Pair = (Option<u8>, Option<u8>);

#[derive(Clone, Debug)]
pub(super) enum Step {
    Append { records: Vec<Pair>, codec: u8, skew: i64 },
    Copy { records: Vec<Pair>, gap: i64 },
    Produce { id: i64, records: Vec<Pair>, txn: bool, skew: i64 },
    End { id: i64, commit: bool, bump: bool },
    Sync,
    Checkpoint,
    Wait(i64),
    Compact { map_bytes: usize, stop_after: Option<u32> },
    AdvanceStart(u8),
    Retain,
    Reopen { end: End, lose_snapshots: bool },
}

pub(super) struct Simulation {
    disk: CrashImageDisk,
    checkpoints: Arc<MemoryCheckpoints>,
    commit: GroupCommit,
    log: Arc<Log>,
    config: LogConfig,
    age: Age,
    start: i64,
    first_dirty: i64,
    pub(super) now_ms: i64,
    pub(super) model: Model,
}

fn open(
    disk: &CrashImageDisk,
    checkpoints: &Arc<MemoryCheckpoints>,
    config: &LogConfig,
    (start, first_dirty): (i64, i64),
    clean: bool,
    now_ms: i64,
) -> (GroupCommit, Arc<Log>) {
    let shared = disk.disk();
    let limits = CacheLimits { open_files: 8, index_bytes: 64 << 10, tail_bytes: 600 };
    let resources = LogResources::new(shared.clone(), limits);
    let commit = GroupCommit::new(DirHealth::new(shared, Path::new("/logs"), Reserve::default()));
    let options = OpenOptions {
        dir: dir(),
        topic_id: None,
        config: config.clone(),
        clean,
        recovery_point: checkpoints.recovery_points.lock().get("t-0").copied().or(Some(0)),
        log_start_offset: start,
        first_dirty_offset: first_dirty,
    };
    let log = Log::open(&resources, &commit, checkpoints.clone(), Arc::new(NoListener), options, now_ms).unwrap();
    (commit, log)
}

impl Simulation {
    pub(super) fn new(seed: u64, config: LogConfig) -> Simulation {
        Simulation::aged(seed, config, Age::default())
    }

    pub(super) fn aged(seed: u64, config: LogConfig, age: Age) -> Simulation {
        let sim = SimDisk::new(seed);
        sim.create_dir_all(Path::new("/logs")).unwrap();
        sim.sync_dir(Path::new("/")).unwrap();
        let (disk, checkpoints) = (CrashImageDisk::new(sim), Arc::new(MemoryCheckpoints::default()));
        let (commit, log) = open(&disk, &checkpoints, &config, (age.offset, 0), true, 1_000);
        Simulation {
            disk,
            checkpoints,
            commit,
            log,
            config,
            age,
            start: age.offset,
            first_dirty: 0,
            now_ms: 1_000,
            model: Model::default(),
        }
    }

    pub(super) fn log(&self) -> &Arc<Log> {
        &self.log
    }

    pub(super) fn step(&mut self, step: Step) {
        match step {
            Step::Append { records, codec, skew } => {
                let compression = Compression::ALL[usize::from(codec) * 2];
                let options = BatchOptions { compression, ..BatchOptions::default() };
                self.append(options, &records, skew);
            }
            Step::Copy { records, gap } => {
                let base_offset = self.log.log_end_offset() + if self.age.is_old() { gap } else { 0 };
                let partition_leader_epoch = self.age.leader_epoch;
                self.append(
                    BatchOptions { base_offset, partition_leader_epoch, ..BatchOptions::default() },
                    &records,
                    0,
                );
            }
            Step::Produce { id, records, txn, skew } => self.produce(id, &records, txn, skew),
            Step::End { id, commit, bump } => self.end(id, commit, bump),
            Step::Sync => drop(wait(self.commit.commit_round())),
            Step::Checkpoint => {
                let point = self.log.checkpoint(self.now_ms).unwrap();
                self.checkpoints.recovery_points.lock().insert("t-0".to_owned(), point);
            }
            Step::Wait(ms) => {
                self.now_ms += ms;
                self.log.purge(self.now_ms).unwrap();
            }
            Step::Compact { map_bytes, stop_after } => {
                let mut left = stop_after;
                let done = self.compact_raw(map_bytes, &mut |_| match &mut left {
                    Some(0) => false,
                    Some(left) => {
                        *left -= 1;
                        true
                    }
                    None => true,
                });
                self.first_dirty = done.unwrap().first_dirty_offset;
                self.check();
            }
            Step::AdvanceStart(percent) => {
                let (start, end) = (self.log.log_start_offset(), self.log.durable_end());
                let to = start + (end - start) * i64::from(percent) / 300;
                self.start = self.log.advance_start_offset(to, end).unwrap();
            }
            Step::Retain => {
                self.log.retain(self.now_ms, self.log.durable_end()).unwrap();
                self.check();
            }
            Step::Reopen { end, lose_snapshots } => self.reopen(end, lose_snapshots),
        }
    }

    fn options(&self, origin: Origin) -> AppendOptions {
        AppendOptions { leader_epoch: self.age.leader_epoch, origin, now_ms: self.now_ms }
    }

    fn append(&mut self, options: BatchOptions, records: &[Pair], skew: i64) {
        let txn = options.transactional.then_some(options.producer_id);
        let origin = if options.base_offset > 0 { Origin::Replication } else { Origin::Client };
        let mut builder = BatchBuilder::new(options);
        let mut appended = Vec::new();
        for (index, (key, value)) in (0_i64..).zip(records) {
            let key = key.map(|key| format!("key-{key}").into_bytes());
            let value = value.map(|value| format!("value-{value}").into_bytes());
            let timestamp = self.now_ms + skew + index;
            let new = NewRecord { timestamp, key: key.as_deref(), value: value.as_deref(), headers: &[] };
            builder.push(new).unwrap();
            appended.push(Appended { offset: index, timestamp, key, value, txn, marker: None, seen_ms: None });
        }
        let done = self.log.append(vec![builder.build_batch().unwrap()], self.options(origin)).unwrap();
        assert!(!done.duplicate);
        appended.iter_mut().for_each(|record| record.offset += done.base_offset);
        self.model.records.extend(appended);
    }

    fn produce(&mut self, id: i64, records: &[Pair], txn: bool, skew: i64) {
        let producer = self.model.producers().get(&id).copied();
        let mut producer = producer.unwrap_or(ExpectedProducer {
            epoch: self.age.producer_epoch,
            last_sequence: self.age.sequence - 1,
            txn_start: -1,
        });
        if producer.txn_start >= 0 && !txn {
            return;
        }
        let options = BatchOptions {
            producer_id: id,
            producer_epoch: producer.epoch,
            base_sequence: add_sequence(producer.last_sequence, 1),
            transactional: txn,
            ..BatchOptions::default()
        };
        let base_offset = self.log.log_end_offset();
        self.append(options, records, skew);
        producer.last_sequence = add_sequence(producer.last_sequence, records.len() as i32);
        if txn && producer.txn_start < 0 {
            producer.txn_start = base_offset;
        }
        self.model.changes.push(Change { last_offset: self.log.log_end_offset() - 1, id, state: producer });
    }

    fn end(&mut self, id: i64, commit: bool, bump: bool) {
        let Some(mut producer) = self.model.producers().get(&id).copied() else { return };
        if bump {
            producer = ExpectedProducer { epoch: producer.epoch + 1, last_sequence: -1, txn_start: producer.txn_start };
        }
        let marker = EndTxnMarker { committed: commit, coordinator_epoch: 0 };
        let batch: Batch = marker.to_batch(id, producer.epoch, self.now_ms).unwrap();
        let done = self.log.append(vec![batch], self.options(Origin::Coordinator)).unwrap();
        producer.txn_start = -1;
        self.model.records.push(Appended {
            offset: done.base_offset,
            timestamp: self.now_ms,
            key: None,
            value: None,
            txn: Some(id),
            marker: Some(commit),
            seen_ms: None,
        });
        self.model.changes.push(Change { last_offset: done.last_offset, id, state: producer });
    }

    /// Marks the records that compaction can now see, then compacts.
    pub(super) fn compact_raw(
        &mut self,
        map_bytes: usize,
        throttle: &mut dyn FnMut(u64) -> bool,
    ) -> Result<Compacted, LogError> {
        let durable = self.log.durable_end();
        let visible = self.model.records.iter_mut().filter(|record| record.offset < durable);
        for record in visible {
            record.seen_ms.get_or_insert(self.now_ms);
        }
        self.log.compact(CompactOptions { now_ms: self.now_ms, high_watermark: durable, map_bytes, seed: 11, throttle })
    }

    /// Compacts, and returns the crash images taken before each disk operation.
    pub(super) fn compact_with_crashes(&mut self) -> Vec<SimDisk> {
        self.disk.arm();
        self.compact_raw(1 << 16, &mut |_| true).unwrap();
        let images = self.disk.disarm();
        self.check();
        images
    }

    fn reopen(&mut self, end: End, lose_snapshots: bool) {
        let durable = self.log.durable_end();
        if end == End::Clean {
            let point = self.log.close(self.now_ms).unwrap();
            self.checkpoints.recovery_points.lock().insert("t-0".to_owned(), point);
        }
        let sim = match end {
            End::Crash => self.disk.sim.crash(),
            End::Clean | End::Kill => self.disk.sim.restart(),
        };
        // Without snapshots, the state of producers whose batches were deleted cannot be recovered.
        if lose_snapshots && self.log.log_start_offset() == self.age.offset {
            for entry in sim.list(&dir()).unwrap().iter().filter(|entry| entry.name.ends_with(".snapshot")) {
                sim.remove_file(&dir().join(&entry.name)).unwrap();
            }
        }
        self.restart_on(sim, end == End::Clean, durable);
        self.check();
    }

    fn restart_on(&mut self, sim: SimDisk, clean: bool, durable: i64) {
        self.disk = CrashImageDisk::new(sim);
        let points = (self.start, self.first_dirty);
        (self.commit, self.log) = open(&self.disk, &self.checkpoints, &self.config, points, clean, self.now_ms);
        let end = self.log.log_end_offset();
        assert!(end >= durable, "the log ends at {end}, {durable} was durable");
        self.model.truncate(end);
    }

    /// Returns a copy of the simulation, restarted on the given crash image.
    pub(super) fn fork(&self, sim: SimDisk) -> Simulation {
        let checkpoints = MemoryCheckpoints::default();
        checkpoints.recovery_points.lock().clone_from(&self.checkpoints.recovery_points.lock());
        let mut fork = Simulation {
            disk: self.disk.clone(),
            checkpoints: Arc::new(checkpoints),
            commit: self.commit.clone(),
            log: self.log.clone(),
            config: self.config.clone(),
            model: self.model.clone(),
            ..*self
        };
        fork.restart_on(sim, false, self.log.durable_end());
        fork
    }
}
