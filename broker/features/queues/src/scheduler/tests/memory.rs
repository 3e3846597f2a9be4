//! Queues on a node that is short of memory.

use super::fixture::Fixture;

#[test]
fn a_shortage_pauses_the_scan_and_every_record_is_delivered() {
    for headers in ["", "goatq-delay-ms=10"] {
        let mut queue = Fixture::new("");
        queue.scheduler.set_short_of_memory(true);
        queue.produce(&vec![headers; 3_000]);
        for _ in 0..2 {
            while queue.step() {}
            assert!(queue.scheduler.bytes() < 150_000, "{}", queue.scheduler.bytes());
            queue.advance(10);
        }
        assert_eq!(queue.drain(), Vec::from_iter(0..3_000));
    }
}

#[test]
fn a_full_window_still_gets_the_record_that_it_waits_for() {
    let mut queue = Fixture::new("queue.ordering=key");
    queue.produce(&["key=a goatq-delay-ms=10"]);
    queue.produce(&vec!["key=a"; 3_000]);
    assert!(queue.drain().is_empty());
    queue.scheduler.set_short_of_memory(true);
    assert!(queue.scheduler.stats(queue.log_end, queue.now).is_blocked);
    queue.advance(10);
    assert_eq!(queue.drain().len(), 3_001);
}
