//! Replicas whose disk has stalled.

use goatq_metadata::decide::mirrors::reversal::Rewind;

use super::*;

#[test]
fn after_a_stall_a_replica_takes_records_only_if_the_partition_needs_it() {
    for (replicas, isr, min_insync_replicas, is_needed) in [
        (&[1][..], &[1][..], 1, true),
        (&[1, 2], &[2], 1, false),
        (&[1, 2], &[2], 2, true),
        (&[1, 2, 3], &[2, 3, 1], 2, true),
        (&[1, 2, 3], &[2, 3], 2, false),
        (&[1, 2, 3], &[2, 3], 3, true),
        (&[1, 2, 3], &[2], 1, true),
    ] {
        let Fixture { dir, partition, .. } = fixture(Durability::Fsync);
        partition.set_config(Arc::new(TopicConfig { min_insync_replicas, ..topic_config(Durability::Fsync) }));
        let assignment = Assignment {
            leader: isr[0],
            leader_epoch: 1,
            partition_epoch: 0,
            replicas,
            isr,
            adding: &[],
            unclean_epoch: -1,
        };
        partition.assign(assignment, Duration::ZERO);
        dir.health().stall().set_suspended(true);
        assert!(!partition.can_store());
        dir.health().stall().set_resumed(true);
        assert_eq!(partition.can_store(), is_needed, "{isr:?} of {replicas:?}, at least {min_insync_replicas}");
    }
}

#[test]
fn a_reversal_waits_for_the_space_that_its_diverged_records_need() {
    let fixture = leading(Durability::Fsync);
    let records = batch(&[&"x".repeat(800)]);
    for _ in 0..1_000 {
        fixture.produce(records.clone()).expect("appended");
        fixture.sync();
    }
    let Fixture { disk, partition, .. } = &fixture;
    partition.log().checkpoint(NOW).expect("written");
    let rewind = || partition.rewind(Rewind { leader_epoch: 6, offset: 100 });
    disk.set_capacity(disk.used() + 100_000);
    let error = rewind().expect_err("no room").to_string();
    assert!(error.contains(&format!("needs {} bytes", 900 * records.len())), "{error}");
    assert!(!partition.is_failed() && !partition.is_leader());
    assert_eq!(partition.log_end_offset(), 1_000);
    disk.set_capacity(1 << 40);
    rewind().expect("room");
    assert_eq!(partition.log_end_offset(), 100);
}

#[test]
fn a_truncation_after_an_unclean_election_lowers_the_high_watermark_on_its_second_attempt() {
    let fixture = leading(Durability::Fsync);
    for _ in 0..4 {
        fixture.produce(batch(&["a"])).expect("appended");
        fixture.sync();
    }
    let Fixture { disk, dir, partition } = &fixture;
    dir.checkpoint(NOW).expect("written");
    let assignment = Assignment {
        leader: 2,
        leader_epoch: 6,
        partition_epoch: 1,
        replicas: &[1, 2],
        isr: &[2],
        adding: &[],
        unclean_epoch: 6,
    };
    partition.assign(assignment, Duration::ZERO);
    let position = partition.next_fetch(Duration::ZERO).expect("a follower");
    let rejection = FetchRejection::Diverging { epoch: 5, end_offset: 2 };
    disk.set_capacity(0);
    partition.on_fetch_rejected(&position, rejection, Duration::ZERO).expect_err("no room");
    disk.set_capacity(1 << 40);
    partition.on_fetch_rejected(&position, rejection, Duration::ZERO).expect("room");
    assert_eq!((partition.log_end_offset(), partition.high_watermark()), (2, 2));
}
