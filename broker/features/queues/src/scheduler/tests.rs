mod backlog;
mod fair_scan;
mod fixture;
mod locks;
mod memory;
mod pause;
mod receipts;
mod unreadable;
mod unsent;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use goatq_coordinator::share::error::ShareStateError;
use goatq_coordinator::share::runs::Run;
use goatq_coordinator::share::shard::ShareRequest;
use goatq_coordinator::share::state::DeliveryState::{
    Acknowledged as ACCEPT, Archived as REJECT, Available as RELEASE,
};
use goatq_coordinator::share::state::{Delivery, StateChange};
use goatq_rpc::queue_state::QueueChange;
use proptest::prelude::*;

use super::{Allowance, Holder, Ledger};
use crate::dead_letters::Cause;
use crate::partition::{AcknowledgeType, HeldLock, InvalidAcknowledgement};
use fixture::{Fixture, LOCK_MS, key, rules};

const NONE: [i64; 0] = [];

#[test]
fn delayed_records_wait_on_disk_and_block_nothing() {
    let mut queue = Fixture::new("queue.lookahead.records=20");
    let delay = |offset: i64| 1 + offset * 7919 % 3_000;
    (0..3_000).for_each(|offset| queue.produce(&[&format!("goatq-delay-ms={}", delay(offset))]));
    queue.produce(&[""]);
    assert_eq!(queue.drain(), [3_000]);
    assert!(queue.file.len() > 500);
    let stats = queue.scheduler.stats(queue.log_end, queue.now);
    assert_eq!((stats.depth, stats.delayed, stats.in_flight, stats.oldest_ms), (3_000, 3_000, 0, None));
    for elapsed in 1..=3_000 {
        queue.advance(1);
        if elapsed % 1_000 == 500 {
            queue.fail_over();
        }
        assert_eq!(queue.drain().into_iter().map(delay).collect::<Vec<_>>(), [elapsed]);
    }
    assert!(queue.scheduler.is_drained() && queue.file.len() <= 600);
}

#[test]
fn one_long_delay_does_not_make_the_state_grow() {
    let mut queue = Fixture::new("");
    queue.produce(&["goatq-delay-ms=2000000000"]);
    for _ in 0..100 {
        queue.produce(&["", ""]);
        queue.log_end += 5_000;
        let offsets = queue.fetch("a", 2);
        queue.write();
        queue.ack("a", &offsets[..1], ACCEPT).unwrap();
        queue.ack("a", &offsets[1..], REJECT).unwrap();
    }
    queue.fail_over();
    assert!(queue.coordinator.compacted.values().map(|value| value.len()).sum::<usize>() < 256);
    queue.advance(2_000_000_000);
    assert_eq!(queue.drain(), [0]);
    queue.coordinator.call(ShareRequest::Delete(key()), usize::MAX).unwrap();
    assert!(queue.coordinator.compacted.is_empty());
}

#[test]
fn backoff_grows_and_survives_a_fail_over() {
    let mut queue = Fixture::new("queue.retry.backoff.ms=1000");
    queue.produce(&[""; 50]);
    let all = queue.fetch("a", 50);
    for backoff in [1_000, 2_000] {
        queue.ack("a", &all, RELEASE).unwrap();
        queue.fail_over();
        queue.advance(backoff - 1);
        assert_eq!(queue.fetch("a", 50), NONE);
        queue.advance(1 + backoff / 10);
        let early = queue.fetch("a", 50).len();
        assert!((10..40).contains(&early), "jitter spreads the retries: {early}");
        queue.advance(backoff / 10);
        assert_eq!(queue.fetch("a", 50).len(), 50 - early);
    }
    queue.ack("a", &all, RELEASE).unwrap();
    assert!(queue.scheduler.is_drained());
}

#[test]
fn a_record_is_unfinished_until_its_dead_letter_is_durable() {
    let mut queue = Fixture::new("errors.deadletterqueue.topic.name=dlq.a");
    queue.produce(&["", "", "goatq-ttl-ms=10", "goatq-ttl-ms=10"]);
    assert_eq!(queue.fetch("a", 3), [0, 1, 2]);
    queue.advance(10);
    queue.ack("a", &[0], REJECT).unwrap();
    for again in [&[1][..], &[1], &[]] {
        queue.ack("a", &[1], RELEASE).unwrap();
        assert_eq!(queue.fetch("a", 9), again);
    }
    queue.ack("a", &[2], ACCEPT).expect("expiry does not end a delivery");
    queue.fail_over();
    assert_eq!(queue.drain(), NONE);
    let letters = queue.scheduler.dead_letters(9);
    let found: Vec<_> = letters.iter().map(|letter| (letter.offset, letter.deliveries, letter.cause)).collect();
    assert_eq!(found, [(0, 1, Cause::Rejected), (1, 3, Cause::DeliveryLimit), (3, 0, Cause::Expired)]);
    queue.scheduler.on_dead_lettered(&letters[..2], queue.now);
    queue.fail_over();
    let stats = queue.scheduler.stats(4, queue.now);
    assert_eq!((stats.depth, stats.dead_lettered), (1, 2));
}

#[test]
fn priorities_come_first_then_tenants_in_turn() {
    let mut queue = Fixture::new("queue.fairness.header=t queue.filter=!skip");
    queue.produce(&["t=a", "t=a", "t=a", "t=b", "t=b", "skip=1", "t=a goatq-priority=1", "t=a goatq-priority=9"]);
    let order = queue.drain();
    assert!(order == [7, 6, 0, 3, 1, 4, 2] || order == [7, 6, 3, 0, 4, 1, 2], "{order:?}");
    assert_eq!(queue.scheduler.events.filtered, 1);
}

#[test]
fn the_lookahead_bounds_priorities() {
    let mut queue = Fixture::new("queue.lookahead.records=10");
    queue.produce(&[""; 30]);
    queue.produce(&["goatq-priority=1"]);
    assert_eq!(queue.drain()[21], 30);
}

#[test]
fn a_key_stays_locked_across_a_lost_connection_and_a_fail_over() {
    let mut queue = Fixture::new("queue.ordering=key queue.retry.backoff.ms=100");
    queue.produce(&["key=x", "key=x goatq-priority=9", "key=y", "key=y", "", ""]);
    assert_eq!(queue.fetch("b", 9), [0, 2, 4, 5]);
    queue.ack("b", &[2, 4, 5], ACCEPT).unwrap();
    queue.scheduler.deactivate(Holder::of("b"));
    queue.fail_over();
    queue.advance(LOCK_MS - 1);
    assert_eq!(queue.drain(), [3]);
    queue.advance(1);
    assert_eq!(queue.drain(), NONE, "the backoff holds up the key");
    queue.advance(120);
    assert_eq!(queue.drain(), [0, 1]);
}

#[test]
fn a_standby_takes_over_once_the_active_consumer_holds_nothing() {
    let mut queue = Fixture::new("queue.single.active.consumer=true");
    queue.produce(&[""; 4]);
    assert_eq!(queue.fetch("a", 1), [0]);
    queue.ack("a", &[0], ACCEPT).unwrap();
    assert_eq!(queue.fetch("b", 1), NONE);
    assert_eq!(queue.fetch("a", 1), [1]);
    queue.scheduler.deactivate(Holder::of("a"));
    assert_eq!(queue.fetch("b", 1), NONE);
    queue.ack("a", &[1], ACCEPT).unwrap();
    assert_eq!(queue.fetch("b", 1), [2]);
    queue.scheduler.on_close(Holder::of("b"), queue.now);
    assert_eq!(queue.fetch("c", 1), [2]);
    queue.ack("c", &[2], ACCEPT).unwrap();
    queue.advance(LOCK_MS);
    assert_eq!(queue.fetch("a", 1), [3]);
}

#[test]
fn locks_are_bounded_checked_and_renewed() {
    let mut queue = Fixture::new("");
    queue.produce(&[""; 101]);
    assert_eq!(queue.fetch("a", 500).len(), 100);
    assert_eq!(queue.ack("b", &[0], ACCEPT), Err(InvalidAcknowledgement::NotHeld));
    queue.advance(LOCK_MS - 1);
    let renew = |last| [Run { first: 0, last, value: AcknowledgeType::Renew }];
    assert_eq!(queue.scheduler.acknowledge(Holder::of("a"), &renew(97), 0, queue.now), Ok(()));
    let refused = queue.scheduler.acknowledge(Holder::of("b"), &renew(i64::MAX), 0, queue.now);
    assert_eq!(refused, Err(InvalidAcknowledgement::NotHeld));
    queue.advance(1);
    assert_eq!([queue.fetch("b", 9), queue.fetch("c", 9)], [[98], [99]], "a suspect goes alone");
}

#[test]
fn a_revoked_delivery_does_not_count_and_one_record_always_fits() {
    let mut queue = Fixture::new("queue.retry.backoff.ms=100");
    queue.produce(&["", ""]);
    queue.step();
    for _ in 0..5 {
        let mut allowance = Allowance { records: 9, max_bytes: 1, used_bytes: 0 };
        let grants = queue.scheduler.acquire(Holder::of("a"), 1, &mut allowance, queue.now);
        assert_eq!(grants.iter().map(|grant| (grant.offset, grant.deliveries)).collect::<Vec<_>>(), [(0, 1)]);
        queue.scheduler.revoke(Holder::of("a"), &grants, queue.now);
    }
}

#[test]
fn new_rules_apply_to_the_backlog_and_keep_locks() {
    let mut queue = Fixture::new("");
    queue.produce(&["key=x", "key=x", "skip=1", ""]);
    assert_eq!(queue.fetch("b", 1), [0]);
    queue.scheduler.set_rules(rules("queue.ordering=key queue.filter=!skip"));
    assert_eq!(queue.drain(), [3]);
    queue.ack("b", &[0], ACCEPT).unwrap();
    assert_eq!(queue.drain(), [1]);
}

#[test]
fn deleted_records_count_as_lost() {
    let mut queue = Fixture::new("queue.ordering=key");
    queue.produce(&["goatq-delay-ms=5", "key=x", "key=x"]);
    assert_eq!(queue.fetch("b", 9), [1]);
    queue.scheduler.on_log_start(2, queue.now);
    assert_eq!((queue.scheduler.events.lost, queue.scheduler.stats(3, queue.now).delayed), (2, 0));
    queue.advance(5);
    assert_eq!(queue.drain(), [2]);
}

#[test]
fn a_queue_continues_from_a_plain_share_partition() {
    let mut queue = Fixture::new("");
    queue.produce(&[""; 6]);
    let run = |offset, state| Run { first: offset, last: offset, value: Delivery { count: 2, state } };
    let records = vec![run(2, ACCEPT), run(3, RELEASE), run(4, REJECT)];
    let change = StateChange { state_epoch: 1, leader_epoch: 0, start_offset: 1, delivery_complete_count: 2, records };
    queue.coordinator.call(ShareRequest::Write { key: key(), change }, 1).unwrap();
    queue.reload();
    queue.fail_over();
    assert_eq!(queue.scheduler.ledger.deliveries(3), 2);
    assert_eq!(queue.drain(), [1, 3, 5]);
}

#[test]
fn a_queue_continues_the_locks_of_a_plain_share_partition() {
    let mut queue = Fixture::new("");
    queue.produce(&[""; 4]);
    let value = HeldLock { member: "b".into(), deliveries: 1, until: Duration::from_secs(7) };
    queue.scheduler.adopt(&[Run { first: 1, last: 2, value }], queue.now);
    assert_eq!(queue.drain(), [0, 3]);
    queue.fail_over();
    queue.ack("b", &[1], ACCEPT).unwrap();
    queue.advance(7_000);
    assert_eq!(queue.drain(), [2]);
}

#[test]
fn stale_writes_are_fenced() {
    let reset = |queue: &mut Fixture| {
        queue.coordinator.call(ShareRequest::Initialize { key: key(), state_epoch: 1, start_offset: 0 }, 9).unwrap();
    };
    for overtake in [Fixture::write, Fixture::reload, reset] {
        let mut queue = Fixture::new("");
        let stale = queue.scheduler.next_write();
        overtake(&mut queue);
        assert_eq!(queue.coordinator.write(stale, 9).err(), Some(ShareStateError::FencedState));
    }
}

#[test]
fn malformed_state_is_refused() {
    let mut queue = Fixture::new("");
    queue.produce(&[""]);
    queue.step();
    let mut change = queue.scheduler.next_write();
    let beyond_end = QueueChange { start_offset: 2, ..change.clone() };
    assert_eq!(queue.coordinator.write(beyond_end, 9).err(), Some(ShareStateError::InvalidBatch));
    change.pages[0].data.truncate(100);
    queue.coordinator.write(change, 9).unwrap();
    let stored =
        queue.coordinator.call(ShareRequest::LoadQueue { key: key(), leader_epoch: 0, create: true }, 9).unwrap();
    assert!(Ledger::restore(&stored.progress.unwrap(), &stored.queue, 0).is_none());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn no_record_is_lost_early_or_out_of_order(steps in prop::collection::vec((0..14, 0_i64..60), 1..300)) {
        run_steps("queue.ordering=key", &steps);
        run_steps("queue.fairness.header=key", &steps);
    }
}

/// Interleaves single steps of the intake with deliveries, torn writes, failed reads and reloads.
fn run_steps(order: &str, steps: &[(i32, i64)]) {
    let mut queue = Fixture::new(&format!(
        "{order} queue.lookahead.records=10 queue.retry.backoff.ms=9 errors.deadletterqueue.topic.name=dlq.a"
    ));
    let (mut due, mut held, mut accepted, mut durable) =
        (BTreeMap::new(), Vec::new(), BTreeSet::new(), BTreeSet::new());
    for &(step, number) in steps {
        match step {
            0..=2 => {
                queue.log_end += number * 9;
                due.insert(queue.log_end, queue.now.wall_ms + number * number);
                let key = ["key=x", "key=y", "", "", ""][number as usize % 5];
                queue.produce(&[&format!("{key} goatq-delay-ms={} goatq-priority={number}", number * number)]);
            }
            3 | 4 => _ = queue.step(),
            5 => queue.advance(if number < 5 { LOCK_MS } else { number }),
            6 => {
                for offset in queue.acquire("a", 3) {
                    assert!(due[&offset] <= queue.now.wall_ms && !durable.contains(&offset));
                    let key = &queue.log[&offset].key.clone().filter(|_| queue.scheduler.rules().group.key_order);
                    for (earlier, _) in
                        queue.log.range(..offset).filter(|(_, other)| key.is_some() && other.key == *key)
                    {
                        assert!(accepted.contains(earlier) || queue.scheduler.archiving.contains(earlier));
                    }
                    held.push(offset);
                }
            }
            7 | 8 => {
                let state = if number < 20 { RELEASE } else { ACCEPT };
                accepted
                    .extend(held.pop().filter(|offset| queue.ack("a", &[*offset], state).is_ok() && state == ACCEPT));
            }
            9 => {
                queue.write();
                durable.extend(accepted.iter().copied().filter(|offset| {
                    *offset < queue.scheduler.ledger.end() && !queue.scheduler.ledger.is_unfinished(*offset)
                }));
            }
            10 => {
                let change = queue.scheduler.next_write();
                queue.scheduler.ledger.on_write_failed(&change);
                queue.coordinator.write(change, number as usize % 5).unwrap();
            }
            11 if number < 30 => queue.reload(),
            12 => queue.broken = queue.log_end * (number % 4) / 4..queue.log_end * number / 60,
            13 if !queue.broken.is_empty() => {
                queue.scheduler.on_read_failed(queue.broken.start..queue.log_end, queue.now);
                queue.advance(number * 3);
            }
            _ => {}
        }
    }
    queue.broken = 0..0;
    for _ in 0..2 {
        queue.advance(LOCK_MS);
        accepted.extend(queue.drain());
    }
    accepted.extend(queue.scheduler.archiving.iter().copied());
    assert_eq!(accepted, due.into_keys().collect::<BTreeSet<_>>());
}

#[test]
fn an_unconfirmed_clock_expires_nothing() {
    let mut queue = Fixture::new("");
    queue.produce(&["goatq-ttl-ms=10", "goatq-ttl-ms=10"]);
    queue.now.expiry_delay_ms = None;
    assert!(!queue.scheduler.has_doubtful_expiry(queue.now));
    queue.advance(20);
    assert_eq!(queue.fetch("a", 1), [0]);
    assert!(queue.scheduler.has_doubtful_expiry(queue.now));
    queue.now.expiry_delay_ms = Some(0);
    assert_eq!(queue.fetch("a", 1), NONE);
    assert_eq!(queue.ack("a", &[0], ACCEPT), Ok(()));
}

#[test]
fn a_clock_that_is_behind_delays_expiry_by_as_much() {
    let mut queue = Fixture::new("");
    queue.produce(&["goatq-ttl-ms=10", "goatq-ttl-ms=10"]);
    queue.now.expiry_delay_ms = Some(100);
    queue.advance(109);
    assert_eq!(queue.fetch("a", 1), [0]);
    queue.advance(1);
    assert_eq!(queue.fetch("a", 1), NONE);
}

#[test]
fn a_ttl_counts_from_the_due_time_under_a_new_leader() {
    let mut queue = Fixture::new("");
    queue.produce(&["goatq-delay-ms=500 goatq-ttl-ms=100"; 2]);
    queue.advance(499);
    assert_eq!(queue.fetch("a", 1), NONE);
    queue.fail_over();
    queue.advance(100);
    assert_eq!(queue.fetch("a", 1), [0]);
    queue.advance(1);
    assert_eq!(queue.fetch("a", 1), NONE);
}
