//! Locks whose records are not in a response.

use super::fixture::{Fixture, LOCK_MS};
use super::{Holder, NONE};

#[test]
fn a_handover_gives_back_only_the_records_that_were_not_sent() {
    let mut queue = Fixture::new("queue.ordering=key queue.retry.backoff.ms=100");
    queue.produce(&["key=x", "key=y", "key=z", "key=z"]);
    assert_eq!(queue.fetch("a", 1), [0]);
    let fetched = queue.grant("b", 1);
    let received = queue.begin_receive("c", 2);
    assert_eq!([fetched.len(), received.len()], [1, 2]);
    queue.write();
    queue.scheduler.recall_all(queue.now);
    assert_eq!([queue.send("b", fetched), queue.send("c", received)], [NONE; 2]);
    queue.fail_over();
    assert_eq!([0, 1, 2, 3].map(|offset| queue.scheduler.ledger.deliveries(offset)), [1, 0, 0, 0]);
    assert_eq!(queue.receive("d", 9), [1, 2, 3]);
}

#[test]
fn a_repeated_receive_keeps_its_lock() {
    let mut queue = Fixture::new("");
    queue.produce(&[""]);
    let first = queue.begin_receive("a", 1);
    assert_eq!(queue.receive("a", 1), [0]);
    queue.scheduler.revoke(Holder::of("a"), &first, queue.now);
    let third = queue.begin_receive("a", 1);
    queue.scheduler.recall_all(queue.now);
    queue.scheduler.revoke(Holder::of("a"), &third, queue.now);
    queue.fail_over();
    assert_eq!(queue.receive("b", 1), NONE);
    assert_eq!(queue.receive("a", 1), [0]);
    assert_eq!(queue.scheduler.ledger.deliveries(0), 1);
}

#[test]
fn a_lock_that_ends_before_its_response_is_no_delivery() {
    let mut queue = Fixture::new("");
    queue.produce(&["", ""]);
    for _ in 0..5 {
        assert_eq!(queue.grant("a", 9).len(), 2);
        queue.advance(LOCK_MS);
        assert_eq!(queue.grant("b", 9).len(), 2);
        queue.scheduler.on_close(Holder::of("b"), queue.now);
    }
    assert_eq!(queue.fetch("a", 9), [0, 1]);
    assert_eq!(queue.scheduler.ledger.deliveries(0), 1);
}
