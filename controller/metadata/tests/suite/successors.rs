//! Which follower takes over after an incomplete drain.

use goatq_metadata::decide::brokers::{BrokerChange, ChangeBroker};
use goatq_metadata::decide::successors::{AfterDrain, IncompleteDrain};

use super::script::Harness;

/// Stops broker 1, which leads a partition on four brokers in epoch 0, and returns its successor.
fn successor(ends: [i64; 3], leader_epoch: i32, step: Option<(&str, &str)>) -> i32 {
    let mut harness = Harness::default();
    harness.execute("cluster", &[("brokers".to_owned(), vec!["4".to_owned()])].into(), "");
    harness.execute("create", &[].into(), "t assign=0:1,2,3,4");
    if let Some((directive, input)) = step {
        harness.execute(directive, &[].into(), input);
    }
    let topic_id = harness.image.topics.id_of("t").unwrap();
    let ends = (2..).zip(ends).collect();
    let drains = vec![IncompleteDrain { topic_id, partition: 0, leader_epoch, ends, keeps_leader: false }];
    let epoch = harness.image.brokers.get(1).unwrap().epoch;
    let request = ChangeBroker { id: 1, epoch, change: BrokerChange::ControlledShutdown };
    harness.submit(AfterDrain { request, drains }).unwrap();
    harness.image.topics.by_id(&topic_id).unwrap().partitions[0].leader
}

#[test]
fn the_first_in_sync_follower_with_the_most_records_takes_over() {
    assert_eq!(successor([9, 9, 9], 0, None), 2);
    assert_eq!(successor([5, 9, 9], 0, None), 3);
    assert_eq!(successor([5, 6, 7], 0, None), 4);
    assert_eq!(successor([5, 6, 9], 0, Some(("change", "4 fence"))), 3);
}

#[test]
fn a_report_from_another_leader_epoch_does_not_count() {
    assert_eq!(successor([5, 9, 9], 1, None), 2);
}
