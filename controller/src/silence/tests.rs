use goatq_metadata::record::{PartitionRecord, RegisterBrokerRecord, TopicRecord};
use goatq_metadata::replay::replay;
use goatq_protocol::Uuid;

use super::*;

const TIMEOUT: Duration = Duration::from_millis(1250);
const TERM: u64 = 7;
const EPOCH: i64 = 3;

fn beacon(node_id: i32, missed: &[i32]) -> Beacon {
    let missed = missed.iter().copied().collect();
    Beacon {
        node_id,
        timeout: TIMEOUT,
        broker_epoch: Some(EPOCH),
        term: Some(TERM),
        last_index: Some(10),
        missed,
        report: None,
    }
}

/// Returns voter 1 of `voters`, `ticks` after the last beacon of a node.
fn after(last: Beacon, ticks: u32, voters: i32) -> SilenceDetector {
    let mut detector = SilenceDetector::new(1, TIMEOUT);
    detector.record_beacon(last);
    (0..ticks).for_each(|_| detector.tick((1..=voters).collect()));
    detector
}

fn is_any_silent(detector: &SilenceDetector) -> bool {
    detector.silent().next().is_some()
}

/// Returns brokers 1 to 3 with one partition.
fn image(broker_epoch: i64, isr: &[i32]) -> MetadataImage {
    let (mut image, topic_id) = (MetadataImage::default(), Uuid::from_u128(500));
    for broker_id in 1..=3 {
        let broker = RegisterBrokerRecord { broker_id, broker_epoch, fenced: false, ..Default::default() };
        replay(&mut image, &broker.into()).unwrap();
    }
    let (replicas, directories) = (vec![1, 2, 3], vec![Uuid::ZERO; 3]);
    let partition =
        PartitionRecord { topic_id, replicas, directories, isr: isr.to_vec(), leader: isr[0], ..Default::default() };
    replay(&mut image, &TopicRecord { name: "t".into(), topic_id }.into()).unwrap();
    replay(&mut image, &partition.into()).unwrap();
    image
}

#[test]
fn the_longer_timeout_applies() {
    for (timeout, ticks) in [(TIMEOUT / 5, 6), (TIMEOUT, 6), (TIMEOUT * 2, 11)] {
        let last = Beacon { timeout, ..beacon(3, &[]) };
        assert!(!is_any_silent(&after(last.clone(), ticks - 1, 1)));
        assert!(is_any_silent(&after(last, ticks, 1)));
    }
    let forgotten = after(beacon(3, &[]), 60, 1);
    assert_eq!((forgotten.nodes.len(), forgotten.late_count, forgotten.missed_count), (0, 1, 1));
}

#[test]
fn a_node_that_left_the_quorum_is_not_silent() {
    let mut detector = after(beacon(3, &[]), 6, 1);
    detector.retain_members(|id| id != 2);
    assert!(is_any_silent(&detector));
    detector.retain_members(|id| id != 3);
    assert!(!is_any_silent(&detector));
}

#[test]
fn silence_needs_current_beacons_from_a_majority_of_the_voters() {
    let mut detector = after(beacon(3, &[]), 6, 5);
    for other in [beacon(2, &[3]), beacon(4, &[]), beacon(6, &[3])] {
        detector.record_beacon(other);
        assert!(!is_any_silent(&detector));
    }
    detector.record_beacon(beacon(5, &[3]));
    assert!(is_any_silent(&detector));
    (0..3).for_each(|_| detector.tick((1..=5).collect()));
    assert!(!is_any_silent(&detector));
}

#[test]
fn a_broker_with_heartbeats_but_no_beacons_is_silent_only_once() {
    let mut detector = after(beacon(3, &[]), 6, 1);
    detector.record_contact(3);
    (0..6).for_each(|_| detector.tick([1].into()));
    assert!(!is_any_silent(&detector));
}

#[test]
fn the_voter_with_the_longest_log_replaces_the_leader() {
    let mut detector = after(beacon(3, &[]), 6, 3);
    detector.record_beacon(beacon(2, &[3]));
    assert!(detector.should_replace(3, TERM, Some(10)));
    assert!(!detector.should_replace(3, TERM, Some(9)));
    detector.record_beacon(Beacon { term: Some(TERM + 1), ..beacon(2, &[3]) });
    assert!(!detector.should_replace(3, TERM + 1, Some(10)), "the leader was rolled back and sends no beacons");
}

#[test]
fn a_broker_is_fenced_only_where_that_restores_a_partition() {
    let mut detector = after(beacon(3, &[]), 3, 1);
    detector.record_beacon(beacon(2, &[]));
    (0..3).for_each(|_| detector.tick([1].into()));
    let to_fence = |epoch, isr: &[i32]| detector.silent_brokers().unwrap().to_fence(&image(epoch, isr));
    assert_eq!(to_fence(EPOCH, &[3, 1]), [(3, EPOCH)]);
    assert_eq!(to_fence(EPOCH, &[1, 3]), [(3, EPOCH)]);
    assert!(to_fence(EPOCH, &[3]).is_empty(), "the only in-sync replica");
    assert!(to_fence(EPOCH, &[1]).is_empty(), "in no ISR");
    assert!(to_fence(EPOCH, &[3, 2]).is_empty(), "the other replica is late too");
    assert!(to_fence(EPOCH + 1, &[3, 1]).is_empty(), "another process has registered");
    assert!(after(Beacon { broker_epoch: None, ..beacon(3, &[]) }, 6, 1).silent_brokers().is_none());
}

#[test]
fn the_first_node_that_reconnects_does_not_get_the_others_fenced() {
    let mut detector = SilenceDetector::new(1, TIMEOUT);
    (2..=4).for_each(|id| detector.record_beacon(beacon(id, &[])));
    (0..6).for_each(|_| detector.tick([1].into()));
    assert_eq!(detector.silent().count(), 3);
    detector.record_beacon(beacon(2, &[]));
    assert!(!is_any_silent(&detector));
}
