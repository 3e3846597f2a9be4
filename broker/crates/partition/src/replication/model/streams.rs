//! The model's checks of streams, mixed with plain fetches.

use goatq_controller::durability::Durability;

use super::durabilities::{NOTHING, THREE, scope, walk_with};
use super::search::{SearchResult, search, walk_in_phases};
use super::simulation::{Budget, Case, Fault, Majority, Scope, Simulation, StreamStep, Streams, assert_reaches};
use super::{BASE, MAX_STATES, ONCE, search_from};

const DURABILITIES: [Durability; 3] = [Durability::Fsync, Durability::FsyncMajority, Durability::PageCache];
const ANY_REQUESTS: Streams = Streams { requests: None, drops: 0, reconnects: 0 };
const ONE_REQUEST: Streams = Streams { requests: Some(1), ..ANY_REQUESTS };

fn two_nodes(streams: Streams, budget: Budget) -> Scope {
    Scope { fetch_ahead: true, streams: Some(streams), budget, ..BASE }
}

/// Searches all that can follow. The fault must lose a record, and the rules must reach the cases and lose none.
fn check(fault: Fault, sound: Scope, cases: &[Case], start: impl Fn(Simulation) -> Simulation) {
    match search(start(Simulation::new(Scope { fault: Some(fault), ..sound })), MAX_STATES) {
        SearchResult::Violation { what, trace } => assert!(what.contains("lacks committed records"), "{what}\n{trace}"),
        missed => panic!("{fault:?} was not detected: {missed:?}"),
    }
    let start = start(Simulation::new(sound));
    assert_reaches(cases, || search_from(start, sound, 20));
}

#[test]
fn a_cursor_acknowledges_nothing() {
    let sound = two_nodes(ANY_REQUESTS, ONCE);
    let cases = [Case::PlainFetch, Case::HighWatermarkFromCursor, Case::CommitByReport];
    check(Fault::CursorAcknowledged, sound, &cases, Simulation::with_slow_disks);
}

#[test]
fn parts_after_a_dropped_one_are_ignored() {
    let sound = two_nodes(Streams { drops: 1, ..ANY_REQUESTS }, Budget { appends: 2, ..ONCE });
    let cases = [Case::RecordsFromCursor, Case::DroppedRecords, Case::RecordsAfterGap, Case::CommitByReport];
    check(Fault::PartAppliedAfterGap, sound, &cases, |start| start);
}

/// Node 0 still leads, and lacks only node 1's acknowledgement. Node 1 has led without the record, so node 3 has
/// truncated it. Node 1 has then copied it from node 2, the next leader, with its first stream still open.
///
/// The case needs two elections, because a report that names records of a later epoch fails the check for divergence.
#[test]
fn a_report_does_not_pass_the_fence() {
    let script = "stream 1, receive 1, append 0, fetch 2 3, sync 0 2 3, fetch 2 3, fence 0, learn 1 3, fetch 3, \
                  fence 1, learn 1 2 3, fetch 1, sync 1";
    for durability in DURABILITIES {
        let sound = Scope { streams: Some(ONE_REQUEST), ..scope(Majority { durability, factor: 4, ..THREE }, NOTHING) };
        let start = |start: Simulation| start.after(script).without_returns();
        check(Fault::ReportPassesFence, sound, &[Case::RecordsOfEarlierEpoch], start);
    }
}

/// A part is on its way to node 1, and node 0 has node 2's acknowledgement from before the crash.
#[test]
fn the_fence_of_a_comparison_stops_a_stream() {
    let script = "stream 1, receive 1, append 0, end 1, fetch 2 2, sync 0, crash 2, fence 1, learn 1, fence 0, \
                  restart 2, learn 2";
    let sound = Scope { streams: Some(ONE_REQUEST), ..scope(THREE, NOTHING) };
    let start = |start: Simulation| start.after(script).without_returns();
    check(Fault::NoFence, sound, &[Case::CommitByReport, Case::RecordsOfEarlierEpoch], start);
}

#[test]
fn messages_of_a_former_connection() {
    let scope = two_nodes(Streams { requests: Some(2), drops: 0, reconnects: 1 }, NOTHING);
    let start = Simulation::new(scope).after("append 0, stream 1, receive 1, send 1");
    assert_reaches(&[Case::RecordsOnFormerConnection, Case::RequestOnFormerConnection], || {
        search_from(start, scope, 100)
    });
}

#[test]
fn crashes_and_fencing_during_a_stream() {
    for budget in [Budget { crashes: 1, ..ONCE }, Budget { fences: 1, ..ONCE }] {
        let cases = [Case::CommitByReport, Case::RejectedReport];
        let scope = two_nodes(ONE_REQUEST, budget);
        let start = Simulation::new(scope).after("stream 1").without_returns();
        assert_reaches(&cases, || search_from(start, scope, 100));
    }
}

/// Reports do not move the cursor, so the leader has to end a stream even if it has nothing to send.
#[test]
fn a_dropped_part_stops_commits_until_the_stream_ends() {
    let streams = Streams { drops: 1, ..ANY_REQUESTS };
    let script = "stream 1, receive 1, append 0, send 1, drop 1, append 0";
    let mut state = Simulation::new(two_nodes(streams, NOTHING)).after(script);
    let mut run = |is_wanted: fn(StreamStep) -> bool| {
        (0..5).try_for_each(|_| state.exchange(is_wanted)).unwrap();
        state.committed_records()
    };
    assert_eq!(run(|step| step != StreamStep::End), 0);
    assert_eq!(run(|_| true), 2);
}

const EVERY_CASE: [Case; 12] = [
    Case::PlainFetch,
    Case::RecordsFromCursor,
    Case::HighWatermarkFromCursor,
    Case::ErrorAtCursor,
    Case::DroppedRecords,
    Case::RecordsAfterGap,
    Case::RecordsOfEarlierEpoch,
    Case::RecordsOnFormerConnection,
    Case::RequestOnFormerConnection,
    Case::CommitByReport,
    Case::RejectedReport,
    Case::Truncation,
];
const MANY: Option<Streams> = Some(Streams { requests: None, drops: 4, reconnects: 4 });

/// The histories reach the states in which the rules matter.
#[test]
fn histories_detect_faults_too() {
    for fault in [Fault::CursorAcknowledged, Fault::PartAppliedAfterGap] {
        let scope = Scope { fault: Some(fault), streams: MANY, ..scope(THREE, Budget { appends: 8, ..NOTHING }) };
        let fails = |seed: &u64| walk_in_phases(Simulation::new(scope), *seed, 180, |_| Ok(())).is_err();
        let seed = (0..100).find(fails).unwrap_or_else(|| panic!("{fault:?} was not detected"));
        println!("seed {seed} detects {fault:?}");
    }
}

#[test]
fn histories_of_each_durability() {
    for durability in DURABILITIES {
        let crashes = if durability == Durability::PageCache { 1 } else { 6 };
        let majority = Majority { durability, stops: 1, ..THREE };
        assert_reaches(&EVERY_CASE, || walk_with(majority, MANY, crashes, 80));
    }
}

#[test]
fn histories_with_changes() {
    assert_reaches(&EVERY_CASE, || {
        walk_with(Majority { wipes: 1, changes: 3, ..THREE }, MANY, 6, 10);
        walk_with(Majority { moves: 3, changes: 2, ..THREE }, MANY, 6, 10);
        walk_with(Majority { factor: 5, ..THREE }, MANY, 8, 5);
    });
}
