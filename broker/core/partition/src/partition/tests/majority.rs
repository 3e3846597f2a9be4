//! A leader whose followers commit records before its own disk has them.

use super::*;
use crate::CommitRule;
use crate::replication::leader::FollowerFetch;

fn assign(partition: &Partition, partition_epoch: i32, isr: &[i32]) {
    let replicas = &[1, 2, 3];
    let assignment =
        Assignment { leader: NODE, leader_epoch: 5, partition_epoch, replicas, isr, adding: &[], unclean_epoch: -1 };
    partition.assign_with(assignment, CommitRule { needed_syncs: 2, min_in_sync: 2, has_elr: false }, Duration::ZERO);
}

/// Returns a leader that has synced one of three committed records.
fn slow_leader() -> Fixture {
    let fixture = fixture(Durability::Fsync);
    assign(&fixture.partition, 0, &[1, 2, 3]);
    fixture.produce(batch(&["a"])).unwrap();
    fixture.sync();
    fixture.produce(batch(&["b", "c"])).unwrap();
    for node in [2, 3] {
        let fetch = FollowerFetch { node, broker_epoch: 1, offset: 3, log_start: 0 };
        fixture.partition.on_follower_fetch(fetch, None, Duration::ZERO).unwrap();
    }
    fixture
}

#[test]
fn consumers_read_what_the_leader_has_not_synced_but_checkpoints_stop_before_it() {
    let fixture = slow_leader();
    let partition = &fixture.partition;
    assert!(partition.is_committed(2, 5) && !partition.is_durable(2, 5));
    assert!(fixture.read(2, Isolation::LastStableOffset).unwrap() > 0);
    assert_eq!(partition.context.counts.majority_commits.get(), 1);
    partition.advance_start_offset(3).unwrap();
    for durable_end in [1, 3] {
        fixture.dir.save_start_offset(partition.log().name()).unwrap();
        assert_eq!(partition.log().saved_start_offset(), durable_end);
        assert_eq!(partition.durable_high_watermark(), durable_end);
        fixture.sync();
    }
}

#[test]
fn a_lower_min_insync_replicas_does_not_let_a_minority_commit() {
    let fixture = slow_leader();
    fixture.produce(batch(&["d"])).unwrap();
    assign(&fixture.partition, 1, &[1]);
    fixture.partition.set_config(Arc::new(topic_config(Durability::Fsync)));
    fixture.sync();
    assert_eq!(fixture.partition.high_watermark(), 3);
    assert!(matches!(fixture.produce(batch(&["e"])), Err(AppendError::NotEnoughReplicas { in_sync: 1, wanted: 2 })));
}
