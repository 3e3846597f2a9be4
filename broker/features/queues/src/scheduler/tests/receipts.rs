//! Workers without a session.

use std::time::Duration;

use goatq_coordinator::share::state::DeliveryState;

use super::NONE;
use super::fixture::Fixture;
use crate::scheduler::receipts::Change::{Delete, Relock, Revoke};
use crate::scheduler::receipts::ChangeError::{HeldByOther, NotLocked};
use crate::scheduler::receipts::{Change, ChangeError, Receive};
use crate::scheduler::{Allowance, Grant, Holder};

const RELEASE: Change = Relock(Duration::ZERO);

impl Fixture {
    /// Locks records for ten seconds.
    pub(super) fn receive(&mut self, holder: &str, records: i64) -> Vec<i64> {
        let grants = self.begin_receive(holder, records);
        self.send(holder, grants)
    }

    pub(super) fn begin_receive(&mut self, holder: &str, records: i64) -> Vec<Grant> {
        while self.step() {}
        let request = Receive {
            holder: Holder::of(holder),
            lock: Duration::from_secs(10),
            is_repeatable: true,
            keeps_order: true,
        };
        let mut allowance = Allowance { records, max_bytes: 1 << 20, used_bytes: 0 };
        self.scheduler.receive(request, &mut allowance, self.now)
    }

    fn change(&mut self, holder: &str, offset: i64, change: Change) -> Result<(), ChangeError> {
        self.scheduler.change(offset, Holder::of(holder), change, self.now)
    }
}

#[test]
fn a_changed_lock_outlives_its_leader() {
    let mut queue = Fixture::new("");
    queue.produce(&["", ""]);
    assert_eq!(queue.receive("a", 2), [0, 1]);
    assert_eq!(queue.change("a", 1, Relock(Duration::from_secs(60))), Ok(()));
    queue.fail_over();
    queue.advance(59_999);
    assert_eq!(queue.fetch("kafka", 2), [0]);
    assert_eq!(queue.change("a", 1, Delete), Ok(()));
    assert_eq!(queue.change("a", 1, RELEASE), Err(NotLocked));
    assert_eq!(queue.scheduler.depth(2), 1);
}

#[test]
fn a_former_holder_deletes_and_extends_but_does_not_release() {
    let mut queue = Fixture::new("");
    queue.produce(&["", ""]);
    assert_eq!(queue.receive("a", 1), [0]);
    queue.advance(10_000);
    assert_eq!(queue.receive("b", 1), [0]);
    for change in [Relock(Duration::from_secs(20)), Relock(Duration::from_secs(1)), RELEASE, Revoke] {
        assert_eq!(queue.change("a", 0, change), Ok(()));
    }
    // Nobody has received this one.
    assert_eq!(queue.change("a", 1, Delete), Ok(()));
    queue.advance(19_999);
    assert_eq!(queue.receive("c", 2), [1]);
    assert_eq!(queue.change("a", 0, Delete), Ok(()));
    assert_eq!(queue.scheduler.depth(2), 1);
}

#[test]
fn a_released_record_returns_at_once_and_none_overtakes_a_held_one() {
    let mut queue = Fixture::new("queue.ordering=key");
    queue.produce(&["key=x", "key=y", "key=x", "key=x"]);
    assert_eq!(queue.receive("a", 2), [0, 2]);
    assert_eq!(queue.change("a", 0, RELEASE), Ok(()));
    assert_eq!(queue.receive("b", 4), [0, 1]);
    assert_eq!(queue.change("a", 0, Delete), Err(HeldByOther));
    assert_eq!(queue.change("b", 0, Delete), Ok(()));
    queue.fail_over();
    assert_eq!(queue.fetch("kafka", 4), NONE);
    assert_eq!(queue.change("a", 2, RELEASE), Ok(()));
    // A record that has failed comes alone.
    assert_eq!(queue.receive("c", 4), [2]);
}

#[test]
fn a_late_change_does_not_pass_the_worker_that_holds_the_key() {
    let mut queue = Fixture::new("queue.ordering=key");
    queue.produce(&["key=x", "key=x"]);
    assert_eq!(queue.receive("a", 2), [0, 1]);
    queue.advance(10_000);
    assert_eq!(queue.receive("b", 1), [0]);
    assert_eq!(queue.change("a", 1, Relock(Duration::from_secs(5))), Err(HeldByOther));
    assert_eq!(queue.change("b", 0, Delete), Ok(()));
    assert_eq!(queue.receive("b", 1), [1]);
}

#[test]
fn a_late_change_locks_the_record_again_without_a_delivery() {
    for configs in ["", "queue.retry.backoff.ms=100", "queue.retry.backoff.ms=100 queue.ordering=key"] {
        let mut queue = Fixture::new(configs);
        queue.produce(&["key=x"]);
        assert_eq!(queue.receive("a", 1), [0]);
        queue.advance(10_000);
        assert_eq!(queue.change("a", 0, RELEASE), Ok(()));
        assert_eq!(queue.change("a", 0, Relock(Duration::from_secs(5))), Ok(()));
        queue.advance(4_999);
        assert_eq!(queue.receive("b", 1), NONE);
        assert_eq!(queue.change("a", 0, RELEASE), Ok(()));
        queue.advance(120);
        assert_eq!(queue.receive("b", 2), [0]);
        assert_eq!(queue.scheduler.ledger.deliveries(0), 2);
    }
}

#[test]
fn a_repeated_attempt_and_a_revoked_one_count_no_delivery() {
    let mut queue = Fixture::new("");
    queue.produce(&["", ""]);
    assert_eq!([queue.receive("a", 1), queue.receive("a", 2)], [[0], [0]]);
    assert_eq!(queue.change("a", 0, Revoke), Ok(()));
    assert_eq!(queue.receive("b", 1), [0]);
    assert_eq!(queue.scheduler.ledger.deliveries(0), 1);
}

#[test]
fn a_purge_takes_the_records_in_flight() {
    let mut queue = Fixture::new("queue.ordering=key");
    queue.produce(&["key=x", "key=x"]);
    assert_eq!(queue.receive("a", 1), [0]);
    assert_eq!(queue.scheduler.purge_all(2), 2);
    queue.produce(&["key=x"]);
    assert_eq!(queue.receive("b", 2), [2]);
}

#[test]
fn unwritten_dead_letters_return_when_the_redrive_policy_is_removed() {
    let mut queue = Fixture::new("errors.deadletterqueue.topic.name=gone");
    queue.produce(&["", ""]);
    for _ in 0..3 {
        assert_eq!(queue.receive("a", 1), [0]);
        assert_eq!(queue.change("a", 0, RELEASE), Ok(()));
    }
    assert_eq!(queue.fetch("kafka", 2), [1]);
    queue.ack("kafka", &[1], DeliveryState::Archived).unwrap();
    queue.scheduler.on_dead_letter_topic_removed(i16::MAX, queue.now);
    assert_eq!(queue.scheduler.events.discarded, 1);
    assert_eq!(queue.receive("b", 2), [0]);
}

#[test]
fn a_request_that_changes_nothing_still_has_to_commit() {
    let mut queue = Fixture::new("");
    queue.write();
    assert_eq!(queue.change("a", 7, Delete), Ok(()));
    assert_eq!(queue.scheduler.next_write().pages.len(), 1);
    assert_eq!(queue.scheduler.purge(0), 0);
    assert_eq!(queue.scheduler.next_write().pages.len(), 1);
}
