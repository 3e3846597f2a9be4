use futures_util::FutureExt;
use proptest::prelude::*;

use super::*;

#[test]
fn woken_when_the_target_is_reached_and_not_before() {
    let (gate, purgatory) = (OffsetGate::new(5), Purgatory::new(10));
    let mut waiting = Box::pin(gate.pass(8, &purgatory));
    assert_eq!((&mut waiting).now_or_never(), None);
    gate.advance(7);
    assert_eq!((&mut waiting).now_or_never(), None);
    gate.advance(8);
    assert_eq!((&mut waiting).now_or_never(), Some(true));
    drop(waiting);
    assert_eq!(purgatory.watchers(), 0);
    assert_eq!(gate.pass(8, &purgatory).now_or_never(), Some(true));
}

#[test]
fn the_offset_never_goes_back() {
    let gate = OffsetGate::new(5);
    gate.advance(3);
    assert_eq!(gate.reached(), 5);
}

#[test]
fn closing_ends_every_wait() {
    let (gate, purgatory) = (OffsetGate::new(0), Purgatory::new(10));
    let mut waiting = Box::pin(gate.pass(1, &purgatory));
    assert_eq!((&mut waiting).now_or_never(), None);
    gate.close();
    assert_eq!((&mut waiting).now_or_never(), Some(false));
    assert_eq!(gate.pass(1, &purgatory).now_or_never(), Some(false));
}

#[test]
fn one_signal_deregisters_from_all_gates() {
    let purgatory = Purgatory::new(10);
    let gates = [OffsetGate::new(0), OffsetGate::new(0), OffsetGate::new(0)];
    let signal = Signal::default();
    let watchers: Vec<_> = gates.iter().filter_map(|gate| gate.wait_for(1, &signal, &purgatory)).collect();
    assert_eq!(purgatory.watchers(), 3);
    gates[1].advance(1);
    gates[2].advance(1);
    assert!(signal.woken().now_or_never().is_some());
    // Two offsets moved, the waiter wakes once.
    assert!(signal.woken().now_or_never().is_none());
    drop(watchers);
    assert_eq!(purgatory.watchers(), 0);
    assert!(gates.iter().all(|gate| gate.waiters.lock().watchers.is_empty()));
}

#[test]
fn waiters_of_two_purgatories_do_not_collide() {
    let gate = OffsetGate::new(0);
    let (fetches, produces) = (Purgatory::new(10), Purgatory::new(10));
    let (fetch, produce) = (Signal::default(), Signal::default());
    let _watchers = (gate.wait_for(1, &fetch, &fetches), gate.wait_for(1, &produce, &produces));
    gate.advance(1);
    assert!(fetch.woken().now_or_never().is_some());
    assert!(produce.woken().now_or_never().is_some());
}

#[test]
fn full_purgatory_rejects_waiters() {
    let (gate, purgatory) = (OffsetGate::new(0), Purgatory::new(1));
    let signal = Signal::default();
    let first = gate.wait_for(1, &signal, &purgatory);
    assert!(first.is_some());
    assert!(gate.wait_for(1, &signal, &purgatory).is_none());
    assert_eq!(gate.pass(1, &purgatory).now_or_never(), Some(false));
    drop(first);
    assert!(gate.wait_for(1, &signal, &purgatory).is_some());
}

#[test]
fn a_nudge_wakes_without_moving() {
    let (gate, purgatory) = (OffsetGate::new(3), Purgatory::new(10));
    let signal = Signal::default();
    let _watcher = gate.wait_for(9, &signal, &purgatory);
    gate.nudge();
    assert!(signal.woken().now_or_never().is_some());
    assert!(gate.reached() == 3 && !gate.is_closed());
    let mut waiting = Box::pin(gate.pass(8, &purgatory));
    assert_eq!((&mut waiting).now_or_never(), None);
    gate.nudge();
    assert_eq!((&mut waiting).now_or_never(), None, "a nudge does not end a wait for an offset");
    gate.advance(8);
    assert_eq!((&mut waiting).now_or_never(), Some(true));
}

#[test]
fn watch_reports_fired_tags_and_keeps_other_watchers() {
    let purgatory = Purgatory::new(1_000);
    let gates: Vec<_> = (0..1_000).map(|_| OffsetGate::new(0)).collect();
    let mut watch = Watch::default();
    for (tag, gate) in (0..).zip(&gates) {
        assert_eq!(watch.register(tag, gate, 1, &purgatory), Watched::Placed);
    }
    assert_eq!(purgatory.total_registered(), 1_000);
    for round in 1..=10 {
        gates[7].advance(round);
        gates[700].advance(round);
        assert!(watch.signal().woken().now_or_never().is_some());
        assert_eq!(watch.take_woken(), [7, 700]);
        assert_eq!(watch.register(7, &gates[7], round, &purgatory), Watched::Reached);
        for tag in [7_u16, 700] {
            let gate = &gates[usize::from(tag)];
            assert_eq!(watch.register(tag.into(), gate, round + 1, &purgatory), Watched::Placed);
            assert_eq!(
                watch.register(tag.into(), gate, round + 1, &purgatory),
                Watched::Placed,
                "registering twice is a no-op"
            );
        }
    }
    assert_eq!(purgatory.total_registered(), 1_020, "two registrations per round, regardless of the other watchers");
    assert_eq!(watch.register(1_000, &OffsetGate::new(0), 1, &purgatory), Watched::Refused, "full");
    watch.leave(3);
    gates[3].advance(1);
    assert!(watch.take_woken().is_empty());
    gates[4].close();
    assert_eq!(watch.take_woken(), [4]);
    assert_eq!(watch.register(4, &gates[4], 1, &purgatory), Watched::Refused, "closed");
    assert_eq!((watch.watchers(), purgatory.watchers()), (998, 998));
    drop(watch);
    assert_eq!(purgatory.watchers(), 0);
    assert!(gates.iter().all(|gate| gate.waiters.lock().watchers.is_empty()));
}

/// A producer is acknowledged as soon as the high watermark is visible. The next fetch must not skip that partition.
#[test]
fn a_visible_offset_is_already_reported_to_its_watchers() {
    let (gate, purgatory) = (OffsetGate::new(0), Purgatory::new(1_000));
    let mut watch = Watch::default();
    for offset in 1..=200 {
        for tag in 0..1_000 {
            assert_eq!(watch.register(tag, &gate, offset, &purgatory), Watched::Placed);
        }
        std::thread::scope(|scope| {
            scope.spawn(|| gate.advance(offset));
            while gate.reached() < offset {
                std::thread::yield_now();
            }
            assert_eq!(watch.take_woken().len(), 1_000);
        });
    }
}

proptest! {
    /// Against the obvious model: a waiter is woken exactly when the maximum published so far reaches its target.
    #[test]
    fn wakes_exactly_the_waiters_that_are_due(
        targets in prop::collection::vec(1_i64..50, 1..20),
        offsets in prop::collection::vec(0_i64..60, 1..30),
    ) {
        let (gate, purgatory) = (OffsetGate::new(0), Purgatory::new(100));
        let signals: Vec<_> = targets.iter().map(|_| Signal::default()).collect();
        let places: Vec<_> =
            targets.iter().zip(&signals).map(|(target, signal)| gate.wait_for(*target, signal, &purgatory)).collect();
        let mut woken = vec![0; targets.len()];
        let mut max = 0;
        for offset in offsets {
            gate.advance(offset);
            max = max.max(offset);
            for (at, signal) in signals.iter().enumerate() {
                woken[at] += u32::from(signal.woken().now_or_never().is_some());
                prop_assert_eq!(woken[at], u32::from(targets[at] <= max));
            }
        }
        drop(places);
        prop_assert_eq!(purgatory.watchers(), 0);
    }
}
