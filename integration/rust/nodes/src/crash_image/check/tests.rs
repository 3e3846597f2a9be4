//! Tests each check with passing and failing input.

use bytes::Bytes;
use goatq_protocol::record::{Batch, Compression, Limits, Record};

use super::*;
use crate::crash_image::contents;

const ID: Uuid = Uuid([1; 16]);

fn stamp() -> BatchMeta {
    BatchMeta { id: 1, epoch: 0, sequence: 0, now_ms: 1, codec: Compression::None }
}

fn batch_of(number: u32, records: usize, keyed: bool) -> Bytes {
    let first = Id { topic: 0, partition: 0, producer: 0, batch: number, index: 0, size: 0 };
    record::batch(first, &vec![9; records], keyed, stamp()).unwrap()
}

fn records_of(number: u32, records: usize, base: i64, keyed: bool) -> Vec<Record> {
    let mut batch = Batch::parse(batch_of(number, records, keyed)).unwrap();
    batch.assign(base, 0).unwrap();
    batch.records(Limits::default()).map(Result::unwrap).collect()
}

/// A topic with batches of 2, 3 and 1 records at 0, 2 and 5, all acknowledged, and a commit of 4.
fn history(cleanup: Cleanup) -> AckHistory {
    let mut history = AckHistory::default();
    history.created(ID, 0, "topic", cleanup);
    for (batch, records, base) in [(0, 2, 0), (1, 3, 2), (2, 1, 5)] {
        let at = history.now();
        let acked = Acked { producer: 0, batch, records, at };
        let bytes = batch_of(batch, records as usize, cleanup == Cleanup::Compacted);
        history.acked((ID, 0), base, acked, &bytes).unwrap();
    }
    let at = history.now();
    history.commits_sent.push((at, 4));
    history.commits.push((at, 4));
    history
}

fn all_records(keyed: bool) -> Vec<Record> {
    [(0, 2, 0), (1, 3, 2), (2, 1, 5)]
        .into_iter()
        .flat_map(|(n, count, base)| records_of(n, count, base, keyed))
        .collect()
}

fn contents(start: i64, records: Vec<Record>) -> NodeContents {
    let end = records.last().map_or(start, |record| record.offset + 1);
    let log = contents::Log { start, end, records, unreadable: None };
    let topic = contents::Topic { name: "topic".to_owned(), logs: [(0, log)].into() };
    NodeContents { topics: [(ID, topic)].into(), committed: 4 }
}

fn verify(mut history: AckHistory, contents: &NodeContents) -> CheckReport {
    let (before, after) = (history.now(), history.now());
    compare(contents, &mut history, CopyWindow { before, after })
}

fn messages(history: AckHistory, contents: &NodeContents) -> String {
    verify(history, contents).messages.join("\n")
}

#[test]
fn complete_image_passes() {
    for cleanup in [Cleanup::Never, Cleanup::DeleteRecords, Cleanup::Retention, Cleanup::Compacted] {
        let report = verify(history(cleanup), &contents(0, all_records(cleanup == Cleanup::Compacted)));
        assert!(report.is_clean() && report.required > 0, "{cleanup:?}: {report:?}");
    }
}

#[test]
fn a_lost_tail_is_counted() {
    let mut records = all_records(false);
    records.truncate(4);
    let report = verify(history(Cleanup::Never), &contents(0, records));
    assert_eq!((report.required, report.lost, report.violations), (6, 2, 0));
}

#[test]
fn unacknowledged_records_may_be_missing() {
    let mut history = history(Cleanup::Never);
    let (before, after) = (history.now(), history.now());
    let at = history.now();
    history.acked((ID, 0), 6, Acked { producer: 0, batch: 3, records: 1, at }, &Bytes::new()).unwrap();
    assert!(compare(&contents(0, all_records(false)), &mut history, CopyWindow { before, after }).is_clean());
}

#[test]
fn gaps_duplicates_and_foreign_records_are_detected() {
    let mut hole = all_records(false);
    hole.remove(3);
    assert!(messages(history(Cleanup::Never), &contents(0, hole)).contains("offset 3 of 0..6 is missing"));
    let mut again = all_records(false);
    again.extend(records_of(2, 1, 6, false));
    assert!(messages(history(Cleanup::Never), &contents(0, again)).contains("is at 6"));
    let mut skipped = all_records(false);
    skipped.extend(records_of(4, 1, 6, false));
    assert!(messages(history(Cleanup::Never), &contents(0, skipped)).contains("then"));
    let mut corrupt = all_records(false);
    corrupt[0].value = None;
    assert!(messages(history(Cleanup::Never), &contents(0, corrupt)).contains("wrong value"));
    let mut other = history(Cleanup::Never);
    other.topics.get_mut(&ID).unwrap().serial = 7;
    assert!(messages(other, &contents(0, all_records(false))).contains("belongs to another partition"));
}

#[test]
fn log_start_must_match_requested_deletions() {
    let deleted_to = |offset| {
        let mut history = history(Cleanup::DeleteRecords);
        history.record_delete_records_request((ID, 0), offset);
        history
    };
    let from_2 = || contents(2, all_records(false).split_off(2));
    assert!(verify(deleted_to(2), &from_2()).is_clean());
    assert!(messages(deleted_to(1), &from_2()).contains("starts at 2, but deletion was requested only up to 1"));
    let mut later = deleted_to(2);
    later.logs.get_mut(&(ID, 0)).unwrap().max_start_seen = 2;
    assert!(messages(later, &contents(0, all_records(false))).contains("started at 2 in an earlier image"));
}

#[test]
fn topics_must_match_creations_and_deletions() {
    let mut gone = history(Cleanup::Never);
    gone.record_topic_deletion_request(ID);
    assert!(verify(gone, &NodeContents { committed: 4, ..NodeContents::default() }).is_clean());
    let lost = messages(history(Cleanup::Never), &NodeContents { committed: 4, ..NodeContents::default() });
    assert!(lost.contains("is missing"), "{lost}");
    let mut back = history(Cleanup::Never);
    back.deleted(ID);
    assert!(messages(back, &contents(0, all_records(false))).contains("reappeared after deletion"));
    let mut never = history(Cleanup::Never);
    never.topics.clear();
    assert!(messages(never, &contents(0, all_records(false))).contains("never created"));
}

#[test]
fn a_compacted_log_keeps_the_last_of_each_key() {
    let keys = |records: &[Record]| -> Vec<u64> { records.iter().map(|r| Id::of(r, true).unwrap().key()).collect() };
    let all = all_records(true);
    let last = *keys(&all).last().unwrap();
    let without_last: Vec<Record> = all.iter().take(5).cloned().collect();
    let report = verify(history(Cleanup::Compacted), &contents(0, without_last.clone()));
    assert_eq!(report.lost, 1, "key {last:x} of {:x?}: {report:?}", keys(&without_last));
}

#[test]
fn commits_neither_vanish_nor_appear() {
    for committed in [-1, 3, 5] {
        let contents = NodeContents { committed, ..contents(0, all_records(false)) };
        assert!(messages(history(Cleanup::Never), &contents).contains("expected 4 to 4"), "{committed}");
    }
}
