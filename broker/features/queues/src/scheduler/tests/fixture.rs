//! A scheduler with a log and an index file in memory, and a real share coordinator shard.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use goatq_config::group::{ShareRules, ShareStart};
use goatq_config::queue::{GroupQueue, TopicQueue, lookahead_records};
use goatq_coordinator::runtime::machine::{CallId, Now, Position, StateMachine};
use goatq_coordinator::share::runs::Run;
use goatq_coordinator::share::shard::{ShareRequest, ShareShard, ShareStateResult};
use goatq_coordinator::share::state::{DeliveryState, ShareKey};
use goatq_protocol::Uuid;
use goatq_protocol::record::{BatchBuilder, BatchOptions, Limits, NewRecord, RecordHeader, RecordView};
use goatq_rpc::queue_state::QueueChange;
use rand::SeedableRng;
use rand::rngs::StdRng;

use crate::partition::{AcknowledgeType, InvalidAcknowledgement};
use crate::scheduler::entry::Entry;
use crate::scheduler::ledger::Ledger;
use crate::scheduler::{Allowance, Grant, Holder, QueueRules, Scheduler};

pub(super) const LOCK_MS: i64 = 30_000;

pub(super) fn key() -> ShareKey {
    ShareKey { group: "g".into(), topic: Uuid::ZERO, partition: 0 }
}

fn pairs(text: &str) -> impl Iterator<Item = (String, String)> {
    text.split_whitespace().map(|pair| pair.split_once('=').unwrap()).map(|(name, value)| (name.into(), value.into()))
}

/// Parses group configs. The group has 3 deliveries and 100 locks.
pub(super) fn rules(configs: &str) -> QueueRules {
    let (overrides, lock) = (pairs(configs).collect(), Duration::from_millis(LOCK_MS as u64));
    QueueRules {
        share: ShareRules {
            start: ShareStart::Earliest,
            read_committed: false,
            lock,
            max_deliveries: 3,
            max_records: 100,
            renews: true,
        },
        group: GroupQueue::build(&overrides),
        topic: Some(TopicQueue::default()),
        lookahead: lookahead_records(Some(&overrides)),
        is_registered: true,
        broker: 1,
    }
}

#[derive(Default)]
pub(super) struct Coordinator {
    shard: ShareShard,
    /// The values that compaction would keep.
    pub(super) compacted: BTreeMap<Bytes, Bytes>,
}

impl Coordinator {
    /// Handles a request, of whose records only the first `kept` reach the log.
    pub(super) fn call(&mut self, request: ShareRequest, kept: usize) -> ShareStateResult {
        let mut effects = self.shard.on_request(
            CallId(0),
            request,
            Now { monotonic: Duration::ZERO, wall_ms: 0, expiry_delay_ms: Some(0) },
        );
        for record in effects.records.iter().take(kept) {
            let encoded = ShareShard::encode(record).unwrap();
            let decoded = ShareShard::decode(&encoded.key, encoded.value.as_ref()).unwrap().unwrap();
            self.shard.replay(Position { offset: 0, timestamp_ms: 0, producer_id: None }, decoded);
            self.compacted.remove(&encoded.key);
            self.compacted.extend(encoded.value.map(|value| (encoded.key, value)));
        }
        effects.replies.remove(0).1
    }

    pub(super) fn write(&mut self, change: QueueChange, kept: usize) -> ShareStateResult {
        self.call(ShareRequest::WriteQueue { key: key(), leader_epoch: 0, change }, kept)
    }

    fn load(&mut self, rules: QueueRules, now: Now) -> Scheduler {
        let stored =
            self.call(ShareRequest::LoadQueue { key: key(), leader_epoch: 0, create: true }, usize::MAX).unwrap();
        let ledger = Ledger::restore(&stored.progress.unwrap(), &stored.queue, 0).unwrap();
        Scheduler::new(ledger, rules, StdRng::seed_from_u64(0), now)
    }
}

pub(super) struct Fixture {
    pub(super) scheduler: Scheduler,
    pub(super) coordinator: Coordinator,
    pub(super) log: BTreeMap<i64, RecordView>,
    pub(super) log_end: i64,
    /// The offsets at which a scan or a probe fails.
    pub(super) broken: Range<i64>,
    pub(super) file: BTreeMap<u64, Bytes>,
    pub(super) now: Now,
}

impl Fixture {
    pub(super) fn new(configs: &str) -> Self {
        let (mut coordinator, now) =
            (Coordinator::default(), Now { monotonic: Duration::ZERO, wall_ms: 1_000_000, expiry_delay_ms: Some(0) });
        coordinator.call(ShareRequest::Initialize { key: key(), state_epoch: 1, start_offset: -1 }, 1).unwrap();
        let scheduler = coordinator.load(rules(configs), now);
        Self { scheduler, coordinator, log: BTreeMap::new(), log_end: 0, broken: 0..0, file: BTreeMap::new(), now }
    }

    /// Appends records, each given as its headers. The header `key` is also the key.
    pub(super) fn produce(&mut self, records: &[&str]) {
        for text in records {
            let key = pairs(text).find(|(name, _)| name == "key").map(|(_, value)| value.into_bytes());
            let headers: Vec<_> =
                pairs(text).map(|(name, value)| RecordHeader { key: name.into(), value: Some(value.into()) }).collect();
            let mut builder = BatchBuilder::new(BatchOptions { base_offset: self.log_end, ..BatchOptions::default() });
            builder
                .push(NewRecord { timestamp: self.now.wall_ms, key: key.as_deref(), value: None, headers: &headers })
                .unwrap();
            let record = builder.build_batch().unwrap().views(Limits::default(), usize::MAX).next().unwrap().unwrap();
            self.log.insert(self.log_end, record);
            self.log_end += 1;
        }
    }

    /// Does one step of the intake, and returns whether there was one.
    pub(super) fn step(&mut self) -> bool {
        self.scheduler.on_log_start(0, self.now);
        self.scheduler.skip_unreadable();
        self.scheduler.tick(self.now);
        if let Some((start, Duration::ZERO)) = self.scheduler.next_probe(self.now) {
            match self.scheduler.needed_in_range(start).filter(|offset| self.broken.contains(offset)) {
                Some(offset) => self.scheduler.on_probe_failed(offset..self.broken.end, self.now),
                None => self.scheduler.on_readable(start, self.now),
            }
            return true;
        }
        self.file.extend(self.scheduler.index.spill().into_iter().map(|(block, data)| (block.position, data)));
        if let Some(block) = self.scheduler.index.next_read() {
            assert!(!self.scheduler.index.restore(block, &self.file[&block.position][1..]));
            assert!(self.scheduler.index.restore(block, &self.file[&block.position]));
            return true;
        }
        let Some(from) = self.scheduler.next_scan().filter(|from| *from < self.log_end) else { return false };
        if self.broken.contains(&from) {
            self.scheduler.on_read_failed(from..self.broken.end, self.now);
            return true;
        }
        let mut to = self.log.range(from..).nth(5).map_or(self.log_end, |(offset, _)| *offset);
        if from < self.broken.start {
            to = to.min(self.broken.start);
        }
        let entries: Vec<_> = self
            .log
            .range(from..to)
            .map(|(_, record)| Entry::of(record, |group| group != b"g", self.scheduler.rules()))
            .collect();
        self.scheduler.on_scanned(from..to, &entries, self.now);
        true
    }

    pub(super) fn advance(&mut self, ms: i64) {
        self.now = Now {
            monotonic: self.now.monotonic + Duration::from_millis(ms as u64),
            wall_ms: self.now.wall_ms + ms,
            ..self.now
        };
    }

    /// Acquires records without running the intake first.
    pub(super) fn acquire(&mut self, member: &str, records: i64) -> Vec<i64> {
        let mut allowance = Allowance { records, max_bytes: 1 << 20, used_bytes: 0 };
        let grants = self.scheduler.acquire(Holder::of(member), 1, &mut allowance, self.now);
        self.send(member, grants)
    }

    /// Locks records that are not in a response yet.
    pub(super) fn grant(&mut self, member: &str, records: i64) -> Vec<Grant> {
        while self.step() {}
        let mut allowance = Allowance { records, max_bytes: 1 << 20, used_bytes: 0 };
        self.scheduler.acquire(Holder::of(member), 1, &mut allowance, self.now)
    }

    /// Returns the offsets that the response has.
    pub(super) fn send(&mut self, member: &str, mut grants: Vec<Grant>) -> Vec<i64> {
        self.scheduler.confirm(Holder::of(member), &mut grants);
        grants.iter().map(|grant| grant.offset).collect()
    }

    pub(super) fn fetch(&mut self, member: &str, records: i64) -> Vec<i64> {
        while self.step() {}
        self.acquire(member, records)
    }

    pub(super) fn ack(
        &mut self,
        member: &str,
        offsets: &[i64],
        state: DeliveryState,
    ) -> Result<(), InvalidAcknowledgement> {
        let value = AcknowledgeType::Resolve(state);
        let acks: Vec<_> = offsets.iter().map(|&offset| Run { first: offset, last: offset, value }).collect();
        self.scheduler.acknowledge(Holder::of(member), &acks, 0, self.now)
    }

    /// Accepts records one by one, and returns their order.
    pub(super) fn drain(&mut self) -> Vec<i64> {
        let mut order = Vec::new();
        while let [offset] = self.fetch("a", 1)[..] {
            self.ack("a", &[offset], DeliveryState::Acknowledged).unwrap();
            order.push(offset);
        }
        order
    }

    pub(super) fn write(&mut self) {
        self.coordinator.write(self.scheduler.next_write(), usize::MAX).unwrap();
    }

    /// Replaces the scheduler with one that knows only what was written.
    pub(super) fn reload(&mut self) {
        self.scheduler = self.coordinator.load(QueueRules::clone(self.scheduler.rules()), self.now);
    }

    pub(super) fn fail_over(&mut self) {
        self.write();
        self.reload();
    }
}
