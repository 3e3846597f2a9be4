//! Producer churn on a leader, on a follower and across a restart.

use goatq_protocol::record::Batch;
use goatq_runtime::resources::{Holder, Pool, Resource, Shortage};
use goatq_storage::log::{AppendOptions, Origin};

use super::*;

const LIMIT: usize = 1 << 20;

fn sequenced(producer_id: i64, base_sequence: i32, transactional: bool) -> Bytes {
    let options =
        BatchOptions { producer_id, producer_epoch: 0, base_sequence, transactional, ..BatchOptions::default() };
    let mut builder = BatchBuilder::new(options);
    builder.push(NewRecord { timestamp: NOW, ..NewRecord::default() }).unwrap();
    builder.build().unwrap()
}

fn leader(disk: SimDisk, limit: usize) -> Fixture {
    let fixture = fixture_on(disk, Durability::PageCache, limit);
    fixture.lead(0);
    fixture
}

impl Fixture {
    fn pool(&self) -> Pool {
        self.partition.memory.resources().pool(Resource::Producers).clone()
    }

    /// Returns the batch's offset, or `None` if there is no memory for its producer.
    fn write(&self, client: &str, producer: i64, sequence: i32) -> Option<i64> {
        let batch = sequenced(producer, sequence, false);
        let header = *Batch::parse(batch.clone()).unwrap().header();
        self.partition.admit_producer(&header, || Holder::new("user", client)).ok()?;
        Some(self.produce(batch).unwrap().base_offset)
    }

    fn churn(&self, first: i64) -> usize {
        (first..first + 5000).take_while(|id| self.write("churn", *id, 0).is_some()).count()
    }

    fn replicate(&self, batch: Bytes) {
        let mut batch = Batch::parse(batch).unwrap();
        batch.assign(self.partition.log_end_offset(), 0).unwrap();
        let options = AppendOptions { leader_epoch: 0, origin: Origin::Replication, now_ms: NOW };
        self.partition.log().append(vec![batch], options).unwrap();
    }

    fn tick(&self, secs: u64) {
        if self.partition.memory.tick(secs) {
            self.partition.memory.evict();
        }
    }
}

#[test]
fn churn_is_throttled_and_no_retry_is_stored_twice_even_after_a_restart() {
    let node = leader(SimDisk::new(1), LIMIT);
    assert!((1800..2100).contains(&node.churn(100)));
    assert!(node.write("other", 1, 0).is_some());
    assert!(node.write("churn", 2, 9).is_some(), "a producer that returns is not new");
    node.tick(300);
    assert_eq!(node.churn(10_000), 0);
    assert_eq!((node.write("churn", 100, 0), node.pool().shortages(Shortage::Evicted)), (Some(0), 0));
    assert_eq!(node.pool().largest(), Some(Holder::new("user", "churn")));
    let node = leader(node.disk.restart(), LIMIT);
    node.churn(20_000);
    node.tick(300);
    assert_eq!(node.write("churn", 100, 0), Some(0));
}

#[test]
fn endless_churn_levels_off_and_evicts_only_its_own_idle_producers() {
    let node = leader(SimDisk::new(1), LIMIT);
    node.write("quiet", 1, 0).unwrap();
    for round in 1..=5 {
        assert!(node.churn(round * 10_000) > 400);
        assert!(node.pool().used() < LIMIT);
        node.tick(round.unsigned_abs() * 301);
    }
    assert_eq!(node.write("quiet", 1, 0), Some(0));
    assert!(node.partition.log().producer(10_000).is_none());
    assert!(node.write("churn", 10_000, 1).is_some());
    node.partition.log().truncate_to(1).unwrap();
    assert!((1..1000).contains(&node.pool().used()), "one producer is left");
    node.partition.log().abandon();
    assert_eq!(node.pool().used(), 0);
}

#[test]
fn followers_and_recovery_fit_and_keep_transactions_and_lasting_producers() {
    for is_restarted in [false, true] {
        let mut node = leader(SimDisk::new(1), if is_restarted { usize::MAX } else { LIMIT });
        for batch in [sequenced(1, 0, true), sequenced(2, 0, false), sequenced(2, 1, false)] {
            node.replicate(batch);
        }
        (100..7000).for_each(|id| node.replicate(sequenced(id, 0, false)));
        if is_restarted {
            node.partition.log().checkpoint(NOW).unwrap();
            node = leader(node.disk.restart(), LIMIT);
        }
        assert!(node.pool().used() <= LIMIT + LIMIT / 8);
        node.tick(1);
        assert!(node.pool().used() <= LIMIT);
        assert_eq!(node.partition.log().open_transactions().len(), 1);
        assert_eq!((node.write("a", 2, 1), node.write("a", 6999, 0)), (Some(2), Some(6902)));
        assert!(node.write("a", 3, 0).is_some());
    }
}
