//! Records that cannot be read.

use std::ops::Range;

use super::fixture::Fixture;
use super::{Holder, NONE, REJECT};

const KEY_ORDER: &str = "queue.ordering=key";
const SINGLE_CONSUMER: &str = "queue.single.active.consumer=true";
/// Outlasts any backoff of a probe.
const RETRY_MS: i64 = 5_000;

impl Fixture {
    /// Fails the read of a fetch at the first of these offsets.
    fn fail_fetch(&mut self, broken: Range<i64>) {
        let grants = self.grant("a", 9);
        assert_eq!(grants[0].offset, broken.start);
        self.broken = broken.clone();
        self.scheduler.on_read_failed(broken, self.now);
        self.scheduler.revoke(Holder::of("a"), &grants, self.now);
    }

    /// Accepts what arrives before and after the next probes.
    fn drain_with_probes(&mut self) -> Vec<i64> {
        let mut order = self.drain();
        self.advance(RETRY_MS);
        order.extend(self.drain());
        order
    }

    fn mend(&mut self) -> Vec<i64> {
        self.broken = 0..0;
        self.drain_with_probes()
    }
}

#[test]
fn an_unreadable_record_holds_back_only_those_that_must_follow_it() {
    let cases: [(_, &[i64], &[i64]); 3] =
        [("", &[1, 2, 3], &[0]), (KEY_ORDER, &[2, 3], &[0, 1]), (SINGLE_CONSUMER, &[], &[0, 1, 2, 3])];
    for (configs, meanwhile, afterwards) in cases {
        let mut queue = Fixture::new(configs);
        queue.produce(&["key=x", "key=x", "key=y", ""]);
        queue.fail_fetch(0..1);
        assert_eq!(queue.drain_with_probes(), meanwhile, "{configs}");
        assert!(queue.scheduler.stats(queue.log_end, queue.now).has_unreadable);
        assert_eq!(queue.scheduler.ledger.deliveries(0), 0);
        assert_eq!(queue.mend(), afterwards, "{configs}");
    }
}

#[test]
fn a_new_leader_skips_unreadable_records_unless_the_queue_is_ordered() {
    let cases: [(_, &[i64], &[i64]); 3] =
        [("", &[0, 2, 3], &[1]), (KEY_ORDER, &[0], &[1, 2, 3]), (SINGLE_CONSUMER, &[0], &[1, 2, 3])];
    for (configs, meanwhile, afterwards) in cases {
        let mut queue = Fixture::new(configs);
        queue.produce(&["key=w", "key=x", "key=x", "key=y"]);
        while queue.step() {}
        queue.broken = 1..2;
        queue.fail_over();
        assert_eq!(queue.drain_with_probes(), meanwhile, "{configs}");
        assert_eq!(queue.mend(), afterwards, "{configs}");
    }
}

#[test]
fn records_that_no_scan_has_seen_stay_unfinished_when_it_skips_them() {
    for has_new_leader in [false, true] {
        let mut queue = Fixture::new("queue.overflow=dead-letter");
        queue.produce(&[""]);
        queue.log_end = 3_000;
        queue.produce(&["", "", ""]);
        queue.broken = 0..3_002;
        assert_eq!(queue.drain_with_probes(), [3_002]);
        assert!(queue.scheduler.limit_depth(Some(5), queue.log_end, queue.now).is_some(), "producers are refused");
        if has_new_leader {
            queue.fail_over();
        }
        assert_eq!(queue.mend(), [0, 3_000, 3_001]);
        assert!(queue.scheduler.is_drained());
    }
}

#[test]
fn unreadable_records_do_not_fill_the_lookahead() {
    let mut queue = Fixture::new("queue.lookahead.records=10");
    queue.produce(&["goatq-delay-ms=10"; 1_000]);
    assert_eq!(queue.drain(), NONE);
    queue.advance(10);
    queue.fail_fetch(0..1_000);
    queue.produce(&[""]);
    assert_eq!(queue.drain(), [1_000]);
    let mut rest = queue.mend();
    // A record in the index may come back just before the probe, and wait once more.
    rest.extend(queue.drain_with_probes());
    rest.sort_unstable();
    assert_eq!(rest, Vec::from_iter(0..1_000));
}

#[test]
fn probes_back_off_and_free_the_records_behind_the_failure() {
    let mut queue = Fixture::new("");
    queue.produce(&[""; 4]);
    queue.fail_fetch(0..4);
    queue.broken = 0..2;
    let mut delays = Vec::new();
    for _ in 0..7 {
        let delay_ms = queue.scheduler.next_probe(queue.now).unwrap().1.as_millis() as i64;
        delays.push(delay_ms);
        queue.advance(delay_ms);
        while queue.step() {}
    }
    assert_eq!(delays, [100, 200, 400, 800, 1_600, 3_200, 5_000]);
    assert_eq!(queue.drain(), [2, 3]);
}

#[test]
fn a_receive_ends_before_an_unreadable_record_of_its_key() {
    let mut queue = Fixture::new(KEY_ORDER);
    queue.produce(&["key=x"; 3]);
    while queue.step() {}
    queue.scheduler.on_read_failed(1..2, queue.now);
    assert_eq!(queue.receive("a", 9), [0]);
}

#[test]
fn a_dead_letter_does_not_wait_for_an_unreadable_one() {
    let mut queue =
        Fixture::new("errors.deadletterqueue.topic.name=dlq.a errors.deadletterqueue.copy.record.enable=true");
    queue.produce(&["", ""]);
    assert_eq!(queue.fetch("a", 9), [0, 1]);
    queue.ack("a", &[0, 1], REJECT).unwrap();
    let letters = |queue: &Fixture| Vec::from_iter(queue.scheduler.dead_letters(9).iter().map(|letter| letter.offset));
    queue.scheduler.on_read_failed(0..1, queue.now);
    assert_eq!(letters(&queue), [1]);
    queue.mend();
    assert_eq!(letters(&queue), [0, 1]);
}
