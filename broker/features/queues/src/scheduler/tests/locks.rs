//! A lock has its own deadline.

use goatq_coordinator::share::state::DeliveryState::{Acknowledged as ACCEPT, Available as RELEASE};

use super::NONE;
use super::fixture::{Fixture, LOCK_MS, rules};
use crate::partition::InvalidAcknowledgement;
use crate::scheduler::{Allowance, Holder, QueueRules};

#[test]
fn a_lock_outlives_its_connection_its_leader_and_a_shorter_setting() {
    let mut queue = Fixture::new("");
    queue.produce(&["", ""]);
    assert_eq!(queue.fetch("a", 2), [0, 1]);
    queue.scheduler.deactivate(Holder::of("a"));
    let mut shorter = rules("queue.filter=!skip");
    shorter.share.lock /= 10;
    queue.scheduler.set_rules(shorter);
    queue.advance(LOCK_MS / 2);
    queue.fail_over();
    queue.advance(LOCK_MS / 2 - 1);
    assert_eq!(queue.fetch("b", 2), NONE);
    assert_eq!(queue.ack("a", &[0], ACCEPT), Ok(()));
    queue.advance(5_001);
    assert_eq!(queue.fetch("b", 2), [1]);
}

#[test]
fn another_broker_returns_a_job_to_its_holder_as_the_same_delivery() {
    let mut queue = Fixture::new("");
    queue.produce(&[""]);
    assert_eq!(queue.fetch("a", 1), [0]);
    queue.scheduler.set_rules(QueueRules { broker: 2, ..rules("") });
    queue.fail_over();
    assert_eq!([queue.fetch("b", 1), queue.fetch("a", 1), queue.fetch("a", 1)], [vec![], vec![0], vec![]]);
    assert_eq!(queue.scheduler.ledger.deliveries(0), 1);
}

#[test]
fn a_late_acknowledgement_counts_until_another_worker_has_the_job() {
    let mut queue = Fixture::new("");
    queue.produce(&[""; 3]);
    assert_eq!(queue.fetch("a", 3), [0, 1, 2]);
    queue.advance(LOCK_MS);
    assert_eq!(queue.fetch("b", 1), [0]);
    assert_eq!(queue.ack("a", &[0, 1, 2], ACCEPT), Err(InvalidAcknowledgement::NotHeld));
    assert_eq!((queue.scheduler.depth(3), queue.ack("b", &[0], ACCEPT)), (1, Ok(())));
}

#[test]
fn only_the_first_close_counts_no_delivery() {
    let mut queue = Fixture::new("");
    queue.produce(&[""; 2]);
    for (fetched, deliveries) in [(&[0, 1][..], 0), (&[0], 1), (&[0], 2)] {
        assert_eq!(queue.fetch("a", 9), fetched);
        queue.scheduler.on_close(Holder::of("a"), queue.now);
        queue.fail_over();
        assert_eq!(queue.scheduler.ledger.deliveries(0), deliveries);
    }
}

#[test]
fn idle_workers_share_the_ready_jobs() {
    let mut queue = Fixture::new("");
    queue.produce(&[""; 9]);
    queue.step();
    queue.step();
    let mut allowance = Allowance { records: 500, max_bytes: 1 << 20, used_bytes: 0 };
    assert_eq!(queue.scheduler.acquire(Holder::of("a"), 3, &mut allowance, queue.now).len(), 3);
}

#[test]
fn a_single_active_consumer_waits_for_a_backoff_to_keep_the_order() {
    let mut queue = Fixture::new("queue.single.active.consumer=true queue.retry.backoff.ms=100");
    queue.produce(&[""; 2]);
    assert_eq!(queue.fetch("a", 1), [0]);
    queue.ack("a", &[0], RELEASE).unwrap();
    assert_eq!(queue.drain(), NONE);
    queue.advance(120);
    assert_eq!(queue.drain(), [0, 1]);
}
