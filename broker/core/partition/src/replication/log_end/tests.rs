use std::cell::RefCell;
use std::collections::BTreeSet;

use super::*;

thread_local! {
    pub(super) static APPLIED: RefCell<BTreeSet<&'static str>> = RefCell::default();
}

/// Returns the rows that have decided nothing on this thread.
pub(in crate::replication) fn unused_rows() -> Vec<&'static str> {
    let rows = RESTARTED.iter().map(|row| row.0).chain(DIVERGED.iter().map(|row| row.0));
    APPLIED.with_borrow(|applied| rows.filter(|row| !applied.contains(row)).collect())
}

fn render<F, S: Copy + Default>(when: &str, rows: &[Row<F, S>], describe: fn(S) -> &'static str) -> String {
    let rows = rows.iter().map(|row| (row.0, row.2)).chain([("Otherwise", S::default())]);
    rows.map(|(condition, step)| format!("| {when} | {condition} | {} |\n", describe(step)))
        .collect::<Vec<_>>()
        .concat()
}

#[test]
fn the_manual_shows_the_table() {
    let restarted = render("Restarted", &RESTARTED, |step| match step {
        RestoreStep::Done => "Continues with the log that it has",
        RestoreStep::Copy => "Copies those records, and decides again",
        RestoreStep::Lead => "Proposes an ISR of itself, and leads",
        RestoreStep::StayOffline => "Logs an error; the partition needs an unclean election",
        RestoreStep::Wait => "Asks again after a backoff",
    });
    let diverged = render("Diverged", &DIVERGED, |step| match step {
        DivergedStep::Truncate => "Saves a copy, and truncates",
        DivergedStep::Compare => "Reads the leader's batches, and decides again",
        DivergedStep::Replace => "Takes the leader's batches",
        DivergedStep::Halt => "Keeps its records, and stops the partition on this broker",
        DivergedStep::FetchAgain => "Fetches again",
    });
    let table = format!("|---|---|---|\n{restarted}{diverged}\n");
    let manual = include_str!("../../../../../../docs/internals/controller.md");
    assert!(manual.contains(&table), "docs/internals/controller.md must have these rows:\n{table}");
}

#[test]
fn a_log_with_a_gap_needs_a_second_that_ends_the_same_way() {
    let peer = |node, end, has_gap| PeerEnd { node, end, last_epoch: 1, previous_epoch: 1, has_records: true, has_gap };
    let nodes = |peers: &[PeerEnd]| credible(peers).iter().map(|peer| peer.node).collect::<Vec<_>>();
    assert_eq!(nodes(&[peer(1, 6, false), peer(2, 8, true)]), [1]);
    assert_eq!(nodes(&[peer(1, 8, true), peer(2, 8, true)]), [1, 2]);
}

#[test]
fn committed_records_are_never_truncated() {
    let step = |comparison| Divergence { opened: OpenedEnd::default(), is_committed: true, comparison }.next_step();
    assert_eq!(step(None), DivergedStep::Compare);
    assert_eq!(step(Some(Comparison::Equal)), DivergedStep::FetchAgain);
    assert_eq!(step(Some(Comparison::SameRecords)), DivergedStep::Replace);
    assert_eq!(step(Some(Comparison::OtherRecords)), DivergedStep::Halt);
}
