use std::cell::Cell;

use futures_util::FutureExt;
use goatq_protocol::record::control::EndTxnMarker;
use goatq_protocol::record::{Batch, BatchBuilder, BatchOptions, NewRecord};

use super::*;
use crate::transient;

/// Each word takes `stride` offsets: `key=value`, `-` for a gap, `x` before the log's start, `!` where fetches fail and
/// `?` for the record of an open transaction. Behind that, `+key=value`, `commit` and `abort` are another producer's.
/// A record's timestamp is 0, or follows `@`. After each fetch, the log goes on to its next state, which follows ` > `.
struct Script<'a> {
    states: &'a str,
    stride: i64,
    fetches: Cell<usize>,
}

impl Script<'_> {
    fn words(&self) -> impl Iterator<Item = (i64, &str)> {
        let state = self.states.split(" > ").take(self.fetches.get() + 1).last().unwrap();
        (0..).map(|index| index * self.stride).zip(state.split(' '))
    }
}

impl Log for Script<'_> {
    async fn offset(&self, bound: Bound) -> Result<i64> {
        let before = self.words().take_while(|(_, word)| match bound {
            Bound::Start => *word == "x",
            Bound::LastStable => *word != "?",
            Bound::HighWatermark => true,
        });
        Ok(before.count() as i64 * self.stride)
    }

    async fn fetch(&self, offset: i64, _: Isolation) -> Result<Fetched> {
        let start = self.offset(Bound::Start).await?;
        let (base_offset, word) = self.words().find(|(at, _)| *at >= offset).unwrap_or((offset, "!"));
        self.fetches.update(|fetches| fetches + 1);
        Ok(match word {
            "x" => Fetched::Deleted { start },
            "!" => Fetched::Stuck(transient("nothing")),
            _ => {
                Fetched::Batches { batches: Vec::from_iter(batch(base_offset, word)), next: base_offset + self.stride }
            }
        })
    }
}

fn batch(base_offset: i64, word: &str) -> Option<Batch> {
    if word == "commit" || word == "abort" {
        let mut marker = EndTxnMarker { committed: word == "commit", coordinator_epoch: 0 }.to_batch(7, 0, 0).unwrap();
        marker.assign(base_offset, 0).unwrap();
        return Some(marker);
    }
    let producer_id = if word == "?" { 8 } else { 7 };
    let transactional = word.starts_with(['+', '?']);
    let word = if word == "?" { "open=1" } else { word.trim_start_matches('+') };
    let (record, timestamp) = word.split_once('@').unwrap_or((word, "0"));
    let (key, value) = record.split_once('=')?;
    let [key, value] = [key, value].map(|text| (!text.is_empty()).then_some(text.as_bytes()));
    let producer = BatchOptions { producer_id, producer_epoch: 0, base_sequence: 0, ..Default::default() };
    let mut batch = BatchBuilder::new(BatchOptions { base_offset, transactional, ..producer });
    batch.push(NewRecord { key, value, timestamp: timestamp.parse().unwrap(), ..NewRecord::default() }).unwrap();
    Some(batch.build_batch().unwrap())
}

/// The size of the batch `a=1`.
const BATCH_BYTES: u64 = 70;
const DELETE: Cleanup =
    Cleanup { deletes: true, retention_ms: None, retention_bytes: None, compacts: false, delete_retention_ms: 50 };
const COMPACT: Cleanup = Cleanup { deletes: false, compacts: true, ..DELETE };
const PLAIN: Rules<'static> = Rules {
    source_compacts: false,
    cleanup: DELETE,
    is_registry: false,
    is_following: false,
    awaited_stable: 0,
    now_ms: &|| 100,
    max_keys: MAX_KEYS,
    progress: &|_| (),
};
const COMPACTED: Rules<'static> = Rules { source_compacts: true, cleanup: COMPACT, ..PLAIN };

fn with(cleanup: Cleanup) -> Rules<'static> {
    Rules { source_compacts: cleanup.compacts, cleanup, ..PLAIN }
}

fn script(states: &str, stride: i64) -> Script<'_> {
    Script { states, stride, fetches: Cell::new(0) }
}

fn try_run(rules: &Rules<'_>, source: &str, copy: &str, stride: i64) -> Result<Outcome> {
    compare(Pair { source: &script(source, stride), copy: &script(copy, stride) }, rules).now_or_never().unwrap()
}

fn run(rules: &Rules<'_>, source: &str, copy: &str, stride: i64) -> Outcome {
    try_run(rules, source, copy, stride).unwrap()
}

fn texts(outcome: Outcome) -> Vec<String> {
    let found = outcome.differences.into_iter();
    found.map(|it| [it.source, it.copy].map(|text| text.unwrap_or("-".into())).join(" | ")).collect()
}

/// The result must not depend on the room for keys.
#[track_caller]
fn check_dense(rules: &Rules<'_>, source: &str, copy: &str, expected: &[&str]) {
    for max_keys in [1, 2, MAX_KEYS] {
        let found = texts(run(&Rules { max_keys, ..*rules }, source, copy, 1));
        assert_eq!(found, expected, "with room for {max_keys} keys");
    }
}

/// Nor must it depend on the size of the gaps.
#[track_caller]
fn check(rules: &Rules<'_>, source: &str, copy: &str, expected: &[&str]) {
    check_dense(rules, source, copy, expected);
    assert_eq!(run(rules, source, copy, 3 << 31).differences.len(), expected.len());
}

#[test]
fn each_record_of_a_plain_log_counts() {
    check(&PLAIN, "a=1 - =2", "a=1 - =2 -", &[]);
    check(&PLAIN, "a=1 a=2 a=3", "- - a=3", &["2 records at offsets 0 to 1 | -"]);
    check(&PLAIN, "a=1 - a=3", "a=1 a=2 a=3", &["- | 1 record at offset 1"]);
    check(&PLAIN, "a=1", "a=2", &["1 record at offset 0 | 1 different record at offset 0"]);
}

#[test]
fn only_the_last_value_of_a_key_counts_in_a_compacted_log() {
    for (one, other) in [
        ("a=1 b=1 c=1 d=1 a=2 b=2 c=2 d=2", "- - - - a=2 b=2 c=2 d=2"),
        ("a=1 b=1 a= b= =1", "- - - b= -"),
        ("a=1 a=", "a=1 a= > - -"),
        ("a=1 a= > a=1 a= > a=1 a= > - -", "- -"),
    ] {
        check(&COMPACTED, one, other, &[]);
        check(&COMPACTED, other, one, &[]);
    }
    check(&COMPACTED, "a=1 b=1 c=1 d=1 e=1", "- - c=1 - -", &["4 last values at offsets 0 to 4 | -"]);
    check(&COMPACTED, "a=1 a=", "a=1 -", &["- | 1 last value at offset 0"]);
    check(&COMPACTED, "- -", "a=1 -", &["- | 1 last value at offset 0"]);
    check(&COMPACTED, "a=1 a=2", "a=1 -", &["1 last value at offset 1 | 1 different last value at offset 0"]);
    for copy in ["a=2 b=1", "c=1 b=1"] {
        check(&COMPACTED, "a=1 b=1", copy, &["1 last value at offset 0 | 1 different last value at offset 0"]);
    }
}

#[test]
fn a_cleaner_may_use_records_beyond_the_compared_offsets() {
    let following = Rules { is_following: true, ..COMPACTED };
    check(&following, "- b=1 a=2", "a=1 b=1", &[]);
    check(&following, "a=1 b=1", "a=1 b=1 > a=1 - b=2", &[]);
    check(&following, "- b=1 a=2 > - b=1 a=2 > - b=1 - a=3 > - b=1 - - a=4", "a=1 b=1", &[]);
    check(&following, "a=1 b=1 b=2", "- -", &["2 last values at offsets 0 to 1 | -"]);
    // The copy has got the tombstone meanwhile, and removed that too.
    check(&following, "a=1 b=1 b=", "a=1 b=1 > a=1 - -", &[]);
    assert_eq!(run(&following, "- a=2", "a=1", 1).skipped, [REWRITTEN].into());
}

#[test]
fn retention_is_no_loss_but_an_early_deletion_is() {
    let whole = "a=1 b=1 c=1 d=1";
    for rules in [PLAIN, COMPACTED] {
        for shorter in ["x x c=1 d=1", "x x x x", "a=1 b=1 c=1 d=1 > x x x d=1"] {
            check(&rules, shorter, whole, &[]);
            check(&with(Cleanup { deletes: true, retention_ms: Some(100), ..rules.cleanup }), whole, shorter, &[]);
            assert_eq!(run(&rules, shorter, whole, 1).skipped, [RETENTION].into());
        }
        check(&rules, "a=1 b=1 > x b=1", "x b=1", &[]);
    }
    check(&PLAIN, whole, "x b=1 c=1 d=1", &[FIRST_IS_DELETED]);
    check(&COMPACTED, whole, "x b=1 c=1 d=1", &[FIRST_IS_DELETED]);
}

const FIRST_IS_DELETED: &str = "1 record at offset 0 | the log starts at offset 1";

#[test]
fn a_time_limit_excuses_only_expired_records_before_the_start() {
    let limit = Cleanup { retention_ms: Some(50), ..DELETE };
    for rules in [with(limit), with(Cleanup { compacts: true, ..limit })] {
        check(&rules, "a=1@50 b=1", "x b=1", &[]);
        check(&rules, "a=1@51 b=1", "x b=1", &[FIRST_IS_DELETED]);
        check(&rules, "a=1@-1 b=1", "x b=1", &[FIRST_IS_DELETED]);
    }
    check(&with(limit), "a=1 b=1 c=1 d=1", "x b=1 - d=1", &["1 record at offset 2 | -"]);
    check(&with(Cleanup { retention_ms: Some(50), ..COMPACT }), "a=1 b=1", "x b=1", &[FIRST_IS_DELETED]);
}

#[test]
fn a_size_limit_excuses_only_records_that_so_many_bytes_follow() {
    assert_eq!(batch(0, "a=1").unwrap().size() as u64, BATCH_BYTES);
    for compacts in [false, true] {
        let limit = |bytes| Cleanup { retention_bytes: Some(bytes), retention_ms: Some(50), compacts, ..DELETE };
        let two = &with(limit(2 * BATCH_BYTES));
        check_dense(two, "a=1@99 b=1 c=1", "x b=1 c=1", &[]);
        assert_eq!(run(two, "a=1@99 b=1 c=1", "x b=1 c=1", 1).skipped, [RETENTION].into());
        let doubt = if compacts { format!(": {UNDECIDED}") } else { String::new() };
        let first = format!("{FIRST_IS_DELETED}{doubt}");
        check_dense(&with(limit(2 * BATCH_BYTES + 1)), "a=1@99 b=1 c=1", "x b=1 c=1", &[&first]);
        let all = format!("3 records at offsets 0 to 2 | the log starts at offset 3{doubt}");
        check_dense(two, "a=1@99 b=1@99 c=1@99", "x x x", &[&all]);
        // The time limit has deleted the record after it.
        check_dense(two, "a=1@99 b=1 c=1", "x x c=1", &[]);
        // Retention goes on while the tail is counted.
        let moving = "x b=1 c=1 > x b=1 c=1 > x x x d=1 e=1";
        check_dense(&Rules { is_following: true, ..*two }, "a=1@99 b=1 c=1", moving, &[]);
        // The source deletes the record while the tail is counted.
        let deleting = "a=1@99 b=1 c=1 > ".repeat(4) + "x x c=1";
        check_dense(&with(limit(3 * BATCH_BYTES)), &deleting, "x x c=1", &[]);
    }
    let two = Cleanup { retention_bytes: Some(2 * BATCH_BYTES), ..DELETE };
    check_dense(&with(two), "a=1 b=1 c=1 d=1 e=1", "x b=1 - d=1 e=1", &["1 record at offset 2 | -"]);
    // Only a cleaner can have shrunk the tail since.
    let both = &with(Cleanup { compacts: true, ..two });
    check_dense(both, "a=1 b=1 b=2", "x - b=2", &[]);
    assert_eq!(run(both, "a=1 b=1 b=2", "x - b=2", 1).skipped, [RETENTION].into());
    // A compacted log below the limit is no evidence.
    let undecided = format!("{FIRST_IS_DELETED}: {UNDECIDED}");
    let larger = &with(Cleanup { retention_bytes: Some(2 * BATCH_BYTES + 2), ..both.cleanup });
    check_dense(larger, "a=1 - - - - - b=2", "x - - - - - b=2", &[&undecided]);
    check_dense(both, "a=1 - b=2", "x - b=2", &[&undecided]);
    check_dense(both, "a=1 b=2", "x b=2", &[&undecided]);
    check_dense(&with(two), "a=1 - b=2", "x - b=2", &[FIRST_IS_DELETED]);
    check_dense(
        &with(Cleanup { deletes: false, compacts: true, ..two }),
        "a=1 b=1 c=1",
        "x b=1 c=1",
        &[FIRST_IS_DELETED],
    );
}

#[test]
fn compaction_excuses_only_what_the_copys_cleaner_can_have_removed() {
    let first = "1 record at offset 0 | -";
    check(&Rules { source_compacts: true, ..PLAIN }, "a=1 a=2", "- a=2", &[first]);
    check(&Rules { source_compacts: true, ..PLAIN }, "- a=2", "a=1 a=2", &[]);
    check(&Rules { source_compacts: false, ..COMPACTED }, "a=1 a=2", "- a=2", &[]);
    check(&COMPACTED, "a=1 a=2", "x a=2", &[FIRST_IS_DELETED]);
    check(&with(Cleanup { deletes: true, ..COMPACT }), "a=1 a=2", "x a=2", &[]);
}

#[test]
fn a_lost_tombstone_differs_only_if_the_key_keeps_a_value() {
    // Timestamps and today's configs do not tell when a cleaner has run.
    check(&COMPACTED, "a=1@999 a=@999", "- -", &[]);
    check(&COMPACTED, "a=1 a=", "a=1 -", &["- | 1 last value at offset 0"]);
}

#[test]
fn a_tombstone_before_the_start_counts_for_its_retention() {
    let rules = with(Cleanup { deletes: true, ..COMPACT });
    check(&rules, "a=@50 b=1", "x b=1", &[]);
    check(&rules, "a=@51 b=1", "x b=1", &[FIRST_IS_DELETED]);
}

#[test]
fn only_a_cleaner_excuses_a_record_without_a_key() {
    assert_eq!(run(&COMPACTED, "=1 a=1", "- a=1", 1).skipped, [KEYLESS].into());
    check(&COMPACTED, "=1 a=1", "- a=1", &[]);
    check(&with(Cleanup { deletes: true, ..COMPACT }), "=1 a=1", "x a=1", &[FIRST_IS_DELETED]);
    check(&Rules { source_compacts: true, ..PLAIN }, "=1 a=1", "- a=1", &["1 record at offset 0 | -"]);
    check(&COMPACTED, "=1", "=2", &["1 record at offset 0 | 1 different record at offset 0"]);
}

#[test]
fn an_open_transaction_excuses_only_its_own_records() {
    let source = "? +a=1 commit +b=1 abort +c=1 abort +d=1 commit e=1 +f=1";
    for rules in [PLAIN, COMPACTED] {
        check(&rules, source, "- a=1 - - - - - d=1 - e=1 - - -", &[]);
        check(&rules, source, source, &[]);
        check(&rules, source, "x x x x x x x x x x x", &["3 records at offsets 1 to 9 | the log starts at offset 11"]);
        check(&rules, source, "- a=1 -", &["2 later records at offsets 7 to 9 | -"]);
        check(&rules, source, "?", &["3 later records at offsets 1 to 9 | -"]);
    }
}

#[test]
fn a_missing_partition_is_empty() {
    let found = |source| texts(without_copy(&script(source, 1), &PLAIN).now_or_never().unwrap().unwrap());
    assert_eq!(found("x a=1 ? b=1"), ["2 records at offsets 1 to 3 | -"]);
    assert!(found("x x ?").is_empty());
}

#[test]
fn a_source_that_withholds_records_fails_the_comparison() {
    assert_eq!(run(&COMPACTED, "a=1 ! !", "a=1 - -", 1).skipped, [UNSERVED].into());
    assert!(try_run(&COMPACTED, "a=1 ! b=1", "a=1 - -", 1).is_err());
    assert!(try_run(&PLAIN, "a=1 ! !", "a=1 - -", 1).is_err());
    assert!(without_copy(&script("! a=1", 1), &PLAIN).now_or_never().unwrap().is_err());
}

#[test]
fn a_copy_may_be_behind_only_while_a_mirror_follows() {
    let outcome = run(&Rules { is_following: true, ..PLAIN }, "a=1 b=1 c=1", "a=1", 1);
    assert!(outcome.differences.is_empty() && outcome.lag == 2);
    check(&PLAIN, "a=1 b=1", "a=1", &["1 later record at offset 1 | -"]);
    check(&COMPACTED, "a=1", "- a=2", &["- | 1 later record at offset 1"]);
    let promoted = run(&PLAIN, "a=1 ? b=1", "a=1 - b=1 -", 1);
    assert!(promoted.differences.is_empty() && promoted.skipped == [OPEN_TRANSACTION].into());
}

#[test]
fn a_copy_on_which_consumers_stick_differs() {
    let following = Rules { is_following: true, ..COMPACTED };
    check(&following, "a=1 - b=1", "a=1 ! b=1", &["- | consumers stick at offset 1: nothing"]);
    check(&following, "a=1 - b=1", "a=1 ? b=1", &["- | consumers stick at offset 1: a transaction is open"]);
    check(&following, "a=1 b=1 -", "a=1 ?", &[]);
    // The source has gone on since the mirror caught up.
    let awaited = Rules { awaited_stable: 3, ..following };
    check_dense(&awaited, "a=1 - b=1 c=1", "a=1 ? b=1", &["- | consumers stick at offset 1: a transaction is open"]);
    check(&following, "a=1 !", "a=1 !", &[]);
}
