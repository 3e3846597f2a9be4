//! Changes to the whole backlog.

use goatq_coordinator::share::state::DeliveryState::{Acknowledged as ACCEPT, Available as RELEASE};

use super::NONE;
use super::fixture::{Fixture, rules};
use crate::dead_letters::Cause;
use crate::scheduler::ledger::Ledger;

#[test]
fn a_purge_spares_running_jobs_and_later_ones() {
    let mut queue = Fixture::new("queue.lookahead.records=10");
    queue.produce(&["", "goatq-delay-ms=5"]);
    queue.produce(&[""; 98]);
    assert_eq!(queue.fetch("b", 1), [0]);
    assert_eq!(queue.scheduler.purge(100), 99);
    queue.produce(&[""]);
    queue.advance(5);
    assert_eq!(queue.drain(), [100]);
    queue.fail_over();
    queue.ack("b", &[0], RELEASE).unwrap();
    assert_eq!(queue.drain(), [0]);
}

#[test]
fn a_full_queue_rejects_or_dead_letters_its_oldest_waiting_jobs() {
    let mut queue = Fixture::new("");
    queue.produce(&[""; 5]);
    assert_eq!(queue.fetch("b", 1), [0]);
    assert_eq!(queue.scheduler.limit_depth(Some(7), 5, queue.now), Some(7));
    queue.scheduler.set_rules(rules("queue.overflow=dead-letter errors.deadletterqueue.topic.name=dlq.a"));
    assert_eq!(queue.scheduler.limit_depth(Some(3), 5, queue.now), None);
    let letters = queue.scheduler.dead_letters(9).into_iter().map(|letter| (letter.offset, letter.cause));
    assert_eq!(Vec::from_iter(letters), [(1, Cause::Overflow), (2, Cause::Overflow)]);
    assert_eq!(queue.drain(), [3, 4]);
}

#[test]
fn delayed_keys_do_not_fill_the_lookahead() {
    let mut queue = Fixture::new("queue.ordering=key queue.lookahead.records=10");
    (0..500).for_each(|key| queue.produce(&[&format!("key={key} goatq-delay-ms=10")]));
    queue.produce(&["key=7", "key=other"]);
    assert_eq!(queue.drain(), [501]);
    queue.advance(10);
    let order = queue.drain();
    assert!(order.len() == 501 && order.iter().position(|it| *it == 7) < order.iter().position(|it| *it == 500));
}

#[test]
fn a_shorter_backoff_reaches_waiting_jobs() {
    let mut queue = Fixture::new("queue.retry.backoff.ms=3600000");
    queue.produce(&[""]);
    assert_eq!(queue.fetch("a", 1), [0]);
    queue.ack("a", &[0], RELEASE).unwrap();
    queue.scheduler.set_rules(rules("queue.retry.backoff.ms=100"));
    assert_eq!(queue.drain(), NONE);
    queue.advance(120);
    assert_eq!(queue.drain(), [0]);
}

#[test]
fn a_snapshot_keeps_what_is_finished_and_frees_what_is_locked() {
    let mut queue = Fixture::new("");
    queue.produce(&[""; 4]);
    assert_eq!(queue.fetch("a", 3), [0, 1, 2]);
    queue.ack("a", &[1], ACCEPT).unwrap();
    queue.ack("a", &[2], RELEASE).unwrap();
    let copy = Ledger::from_snapshot(queue.scheduler.ledger.into_snapshot()).unwrap();
    let state = [0, 1, 2, 3].map(|offset| (copy.is_needed(offset), copy.deliveries(offset)));
    assert_eq!(state, [(true, 0), (false, 0), (true, 1), (true, 0)]);
}
