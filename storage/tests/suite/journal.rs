//! Tests the journal in a directory with several logs. Journaled data must survive any kind of shutdown, and data of
//! truncated, deleted or recreated logs must never reappear. `GOATQ_SEEDS=10000` sets the number of seeds;
//! `GOATQ_SEED=n` replays one.

use std::{
    collections::BTreeMap,
    future::Future,
    path::Path,
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use goatq_protocol::{
    Uuid,
    record::{Batch, BatchBuilder, BatchOptions, NewRecord, split},
};
use goatq_storage::commit::group_commit::NoListener;
use goatq_storage::commit::journal::{JournalLimits, JournalStats};
use goatq_storage::config::{CacheLimits, CleanupPolicy, Durability, LogConfig};
use goatq_storage::health::Reserve;
use goatq_storage::io::sim::SimDisk;
use goatq_storage::log::{AppendOptions, CompactOptions, Log, Origin};
use goatq_storage::log_dir::{LogDir, LogDirConfig, LogRequest};
use rand::{Rng, RngExt, SeedableRng, rngs::StdRng};

use crate::age::{Age, wide_gap};
use crate::seeds;

const DIR: &str = "/data";
const DEFAULT_SEEDS: u64 = 150;
const TOPICS: [&str; 5] = ["a", "b", "c", "d", "e"];

fn wait<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return output;
        }
    }
}

/// One incarnation of a topic.
#[derive(Debug)]
struct Topic {
    id: Uuid,
    /// The values by offset; those below `acked` were acknowledged.
    values: BTreeMap<i64, String>,
    end: i64,
    acked: i64,
    compacts: bool,
    /// The topic uses page-cache durability, so a power loss may drop acknowledged records.
    cached: bool,
}

struct Simulation {
    disk: SimDisk,
    dir: Arc<LogDir>,
    limits: JournalLimits,
    topics: BTreeMap<&'static str, Topic>,
    rng: StdRng,
    age: Age,
    count: u128,
    now_ms: i64,
    total: JournalStats,
    replays: u64,
}

fn open(disk: &SimDisk, journal: JournalLimits) -> Arc<LogDir> {
    let config = LogDirConfig {
        cluster_id: "cluster".to_owned(),
        node_id: 1,
        fresh_directory_id: Uuid([7; 16]),
        reserve: Reserve { bytes: 0, percent: 0 },
        caches: CacheLimits::default(),
        recovery_threads: 1,
        journal,
        journal_options: None,
    };
    LogDir::open(Arc::new(disk.clone()), Path::new(DIR), config).unwrap()
}

fn request(name: &str, topic: &Topic) -> LogRequest {
    let cleanup_policy = if topic.compacts { CleanupPolicy::COMPACT } else { CleanupPolicy::DELETE };
    let durability = if topic.cached { Durability::PageCache } else { Durability::Fsync };
    let config = LogConfig {
        segment_bytes: 15_000,
        file_delete_delay_ms: 500,
        cleanup_policy,
        durability,
        ..LogConfig::default()
    };
    LogRequest {
        topic: name.to_owned(),
        partition: 0,
        topic_id: Some(topic.id),
        config,
        listener: Arc::new(NoListener),
    }
}

fn batch(timestamp: i64, key: &str, value: &str) -> Batch {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    let record = NewRecord { timestamp, key: Some(key.as_bytes()), value: Some(value.as_bytes()), headers: &[] };
    builder.push(record).unwrap();
    builder.build_batch().unwrap()
}

fn values(log: &Arc<Log>) -> BTreeMap<i64, String> {
    let (mut found, mut offset) = (BTreeMap::new(), log.log_start_offset());
    while offset < log.log_end_offset() {
        let chunks = wait(log.read(offset, 700, i64::MAX, true).unwrap().load()).unwrap();
        let batches: Vec<Batch> = split(&Bytes::from(chunks.concat())).map(|batch| batch.unwrap()).collect();
        let Some(last) = batches.last() else { break };
        offset = last.header().next_offset();
        for record in batches.iter().flat_map(|batch| batch.records(Default::default())) {
            let record = record.unwrap();
            found.insert(record.offset, String::from_utf8(record.value.unwrap().to_vec()).unwrap());
        }
    }
    found
}

impl Simulation {
    fn new(seed: u64) -> Simulation {
        let mut rng = StdRng::seed_from_u64(seed);
        let limits = JournalLimits {
            slot_bytes: 4096 * rng.random_range(1..5),
            slots: rng.random_range(2..5),
            small_bytes: rng.random_range(100..2000),
            large_bytes: [2000, 20_000][rng.random_range(0..2)],
            late_bytes: rng.random_range(0..12_000),
            direct_bytes: [0, 4096, 100_000][rng.random_range(0..3)],
            file_bytes: [1000, 8000, 100_000][rng.random_range(0..3)],
            frame_bytes: 16 << 10,
            files: rng.random_range(2..20),
            patience: 0,
        };
        let disk = SimDisk::new(seed);
        disk.set_slowness([0, 3][rng.random_range(0..2)]);
        let dir = open(&disk, limits);
        let topics = BTreeMap::new();
        let total = JournalStats::default();
        Simulation { disk, dir, limits, topics, rng, age: Age::of(seed), count: 0, now_ms: 0, total, replays: 0 }
    }

    fn random_topic(&mut self) -> Option<(&'static str, Arc<Log>)> {
        let name = TOPICS[self.rng.random_range(0..TOPICS.len())];
        self.dir.log(name, 0).map(|log| (name, log))
    }

    fn create(&mut self) {
        let name = TOPICS[self.rng.random_range(0..TOPICS.len())];
        let (compacts, cached) = (self.rng.random_bool(0.3), self.rng.random_bool(0.3));
        if !self.topics.contains_key(name) {
            self.create_topic(name, compacts, cached);
        }
    }

    fn create_topic(&mut self, name: &'static str, compacts: bool, cached: bool) {
        self.count += 1;
        let id = Uuid::from_u128(self.count);
        let topic = Topic { id, values: BTreeMap::new(), end: 0, acked: 0, compacts, cached };
        self.dir.open_log(request(name, &topic), self.now_ms).unwrap();
        self.topics.insert(name, topic);
    }

    fn append(&mut self) {
        if let Some((name, log)) = self.random_topic() {
            self.append_to(name, &log);
        }
    }

    fn append_to(&mut self, name: &'static str, log: &Log) {
        self.count += 1;
        let padding = [0, 20, 300, 300, 9000][self.rng.random_range(0..5)];
        let value = format!("{name} {:0padding$}", self.count);
        let key = format!("k{}", self.rng.random_range(0..3));
        let leader_epoch = self.age.leader_epoch;
        let mut options = AppendOptions { leader_epoch, origin: Origin::Client, now_ms: self.now_ms };
        let mut batch = batch(self.now_ms, &key, &value);
        if self.age.is_old() && self.rng.random_bool(0.1) {
            batch.assign(log.log_end_offset() + wide_gap(self.rng.next_u64()), leader_epoch).unwrap();
            options.origin = Origin::Replication;
        }
        let done = log.append(vec![batch], options).unwrap();
        let topic = self.topics.get_mut(name).unwrap();
        topic.values.insert(done.base_offset, value);
        topic.end = done.last_offset + 1;
    }

    fn acknowledge(&mut self) {
        for (name, topic) in &mut self.topics {
            topic.acked = self.dir.log(name, 0).unwrap().durable_end();
        }
    }

    fn commit_round(&mut self) {
        wait(self.dir.commit().commit_round());
        self.acknowledge();
        if self.rng.random_bool(0.3) {
            wait(self.dir.commit().write_deferred());
        }
        if self.rng.random_bool(0.5) {
            wait(self.dir.commit().free_journal());
        }
    }

    /// Starts a commit round or a background write, modifies the logs meanwhile, and cancels it if it is unfinished.
    fn cancelled_round(&mut self) {
        let commit = self.dir.commit().clone();
        let action = self.rng.random_range(0..4);
        let mut operation = pin!(async move {
            match action {
                0 => commit.free_journal().await,
                1 => commit.write_deferred().await,
                _ => commit.commit_round().await,
            }
        });
        let mut context = Context::from_waker(Waker::noop());
        for _ in 0..self.rng.random_range(1..4) {
            if operation.as_mut().poll(&mut context).is_ready() {
                break;
            }
            match self.rng.random_range(0..4) {
                0 => self.truncate(),
                1 => self.delete(),
                2 => self.create(),
                _ => self.append(),
            }
        }
        self.acknowledge();
    }

    fn truncate(&mut self) {
        let Some((name, log)) = self.random_topic() else { return };
        let topic = self.topics.get_mut(name).unwrap();
        if topic.compacts {
            return;
        }
        let offset = self.rng.random_range(log.log_start_offset()..=topic.end);
        if log.has_write_in_flight() {
            // This would deadlock: truncation waits for the write that this thread has to poll.
            return;
        }
        log.truncate_to(offset).unwrap();
        topic.end = log.log_end_offset();
        topic.values.retain(|at, _| *at < topic.end);
        // Truncating at the log end is a no-op, so it makes nothing durable.
        topic.acked = log.durable_end();
    }

    fn compact(&mut self) {
        let Some((name, log)) = self.random_topic() else { return };
        let appends = self.rng.random_bool(0.5);
        if self.topics[name].compacts {
            self.compact_log(name, &log, appends);
        }
    }

    /// Compacts a log, with concurrent appends if `appends` is set.
    fn compact_log(&mut self, name: &'static str, log: &Arc<Log>, appends: bool) {
        let (now_ms, high_watermark) = (self.now_ms, log.durable_end());
        let mut throttle = |_| {
            if appends {
                self.append_to(name, log);
                self.commit_round();
            }
            true
        };
        let options = CompactOptions { now_ms, high_watermark, map_bytes: 1 << 20, seed: 1, throttle: &mut throttle };
        log.compact(options).unwrap();
    }

    fn delete(&mut self) {
        let Some((name, _)) = self.random_topic() else { return };
        self.count += 1;
        let id = Uuid::from_u128(self.count);
        self.dir.delete_logs(&[(name, 0)], self.now_ms, || id).unwrap();
        self.topics.remove(name);
    }

    fn step(&mut self) {
        self.now_ms += self.rng.random_range(0..400);
        match self.rng.random_range(0..100) {
            0..50 => self.append(),
            50..75 => self.commit_round(),
            75..80 => {
                self.dir.commit().journal().unwrap().allow_files(self.rng.random_range(0..20));
                self.dir.maintain(self.now_ms).unwrap();
            }
            80..82 => self.dir.checkpoint(self.now_ms).unwrap(),
            82..89 => self.create(),
            89..91 => self.delete(),
            91..93 => self.truncate(),
            93..96 => self.compact(),
            96..98 => self.cancelled_round(),
            _ => self.restart(),
        }
    }

    fn restart(&mut self) {
        let end = self.rng.random_range(0..4);
        self.restart_after(end);
    }

    /// Restarts after a clean shutdown (`end` is 0), a kill (1) or a power loss (higher).
    fn restart_after(&mut self, end: u32) {
        let JournalStats { frames, checkpoints, .. } = self.dir.commit().stats().journal;
        self.total.frames += frames;
        self.total.checkpoints += checkpoints;
        self.disk = match end {
            0 => {
                self.dir.close_clean(-1, self.now_ms).unwrap();
                self.topics.values_mut().for_each(|topic| topic.acked = topic.end);
                self.disk.restart()
            }
            1 => self.disk.restart(),
            _ => self.disk.crash(),
        };
        self.replays += u64::from(end > 1 && frames > 0);
        self.dir = open(&self.disk, self.limits);
        let found: Vec<&str> = self.dir.found().iter().map(|found| found.topic.as_str()).collect();
        assert_eq!(
            found,
            self.topics.keys().copied().collect::<Vec<_>>(),
            "created logs exist and deleted logs do not"
        );
        for (name, topic) in &mut self.topics {
            let log = self.dir.open_log(request(name, topic), self.now_ms).unwrap();
            let log_end = log.log_end_offset();
            let min_end = if topic.cached && end > 1 { 0 } else { topic.acked };
            assert!((min_end..=topic.end).contains(&log_end), "{name} ends at {log_end}: {topic:?}");
            assert!(end > 0 || log_end == topic.end, "a clean shutdown loses nothing");
            topic.values.retain(|at, _| *at < log_end);
            (topic.end, topic.acked) = (log_end, log_end);
            let found = values(&log);
            let same = |(at, value): (&i64, &String)| topic.values.get(at) == Some(value);
            assert!(found.iter().all(same), "{name}: {found:?} instead of {:?}", topic.values);
            assert!(topic.compacts || found.len() == topic.values.len(), "{name}: {found:?} of {:?}", topic.values);
            let newest = topic.values.last_key_value();
            assert!(newest.is_none_or(|(at, _)| found.contains_key(at)), "{name} is missing its last record");
        }
        // A commit round without a journal creates one.
        self.append();
        self.commit_round();
        self.dir.maintain(self.now_ms).unwrap();
    }
}

fn run_seed(seed: u64) -> (JournalStats, u64) {
    let mut simulation = Simulation::new(seed);
    for _ in 0..150 {
        simulation.step();
    }
    simulation.restart();
    (simulation.total, simulation.replays)
}

#[test]
fn acknowledged_data_survives_and_removed_data_stays_removed() {
    let seeds = seeds::chosen(DEFAULT_SEEDS);
    let (mut frames, mut freed, mut replays) = (0, 0, 0);
    for seed in seeds.clone() {
        let result = std::panic::catch_unwind(|| run_seed(seed));
        let Ok((stats, replayed)) = result else { panic!("seed {seed}: replay with GOATQ_SEED={seed}") };
        (frames, freed, replays) = (frames + stats.frames, freed + stats.checkpoints, replays + replayed);
    }
    println!("{frames} frames, {freed} times freed, {replays} playbacks");
    let seed_count = seeds.end - seeds.start;
    assert!(
        seed_count < DEFAULT_SEEDS || (frames > seed_count * 5 && freed > seed_count / 2 && replays > seed_count / 2)
    );
}

#[test]
fn appends_during_compaction_survive() {
    for seed in 0..20 {
        let mut simulation = Simulation::new(seed);
        simulation.create_topic("a", true, false);
        let log = simulation.dir.log("a", 0).unwrap();
        for _ in 0..30 {
            simulation.append_to("a", &log);
            simulation.commit_round();
            simulation.dir.maintain(simulation.now_ms).unwrap();
        }
        simulation.compact_log("a", &log, true);
        simulation.restart_after(1 + seed as u32 % 2);
    }
}
