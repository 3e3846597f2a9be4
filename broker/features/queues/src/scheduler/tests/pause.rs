//! A paused queue.

use super::fixture::{Fixture, LOCK_MS};
use super::{Holder, NONE};

#[test]
fn a_pause_uses_up_no_delivery() {
    let mut queue = Fixture::new("");
    queue.produce(&["", "", "", ""]);
    assert_eq!(queue.fetch("a", 1), [0]);
    let fetched = queue.grant("b", 1);
    let received = queue.begin_receive("c", 1);
    assert_eq!([fetched.len(), received.len()], [1, 1]);
    queue.scheduler.set_paused(true, queue.now);
    assert_eq!([queue.send("b", fetched), queue.send("c", received)], [NONE; 2]);
    for _ in 0..10 {
        queue.advance(LOCK_MS);
        assert_eq!([queue.fetch("b", 9), queue.receive("c", 9)], [NONE; 2]);
    }
    assert_eq!([0, 1, 2, 3].map(|offset| queue.scheduler.ledger.deliveries(offset)), [1, 0, 0, 0]);
    queue.scheduler.events.available = false;
    queue.scheduler.set_paused(false, queue.now);
    assert!(queue.scheduler.events.available, "waiting workers wake");
    assert_eq!(queue.receive("c", 9), [0, 1, 2, 3]);
}

#[test]
fn a_worker_gets_the_records_that_it_holds_again() {
    let mut queue = Fixture::new("");
    queue.produce(&["", "", ""]);
    assert_eq!([queue.fetch("a", 1), queue.receive("b", 1)], [[0], [1]]);
    queue.scheduler.set_paused(true, queue.now);
    queue.scheduler.on_new_session(Holder::of("a"));
    assert_eq!([queue.fetch("a", 9), queue.receive("b", 9)], [[0], [1]]);
    assert_eq!([0, 1, 2].map(|offset| queue.scheduler.ledger.deliveries(offset)), [1, 1, 0]);
}
