use std::cell::Cell;

use futures_util::FutureExt;
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};

use super::*;
use crate::backup::compare::log::Fetched;
use crate::backup::transient;

/// Each word takes `stride` offsets: `key=value`, `-` for a gap, `x` before the log's start, `!` where fetches fail and
/// `?` from an open transaction on. After each fetch, the log goes on to its next state, which follows ` > `.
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

    async fn fetch(&self, offset: i64) -> Result<Fetched> {
        let start = self.offset(Bound::Start).await?;
        let (base_offset, word) = self.words().find(|(at, _)| *at >= offset).unwrap();
        self.fetches.update(|fetches| fetches + 1);
        let batch = word.split_once('=').map(|(key, value)| {
            let mut batch = BatchBuilder::new(BatchOptions { base_offset, ..Default::default() });
            let [key, value] = [key, value].map(|text| (!text.is_empty()).then_some(text.as_bytes()));
            batch.push(NewRecord { key, value, ..NewRecord::default() }).unwrap();
            batch.build_batch().unwrap()
        });
        Ok(match word {
            "x" => Fetched::Deleted { start },
            "!" => Fetched::Stuck(transient("nothing")),
            _ => Fetched::Batches { batches: Vec::from_iter(batch), next: base_offset + self.stride },
        })
    }
}

const PLAIN: Rules<'static> = Rules {
    is_compacted: false,
    is_registry: false,
    is_following: false,
    may_expire: &|_| false,
    max_keys: MAX_KEYS,
    progress: &|_| (),
};
const COMPACTED: Rules<'static> = Rules { is_compacted: true, ..PLAIN };

fn run(rules: &Rules<'_>, source: &str, copy: &str, stride: i64) -> Outcome {
    let log = |states| Script { states, stride, fetches: Cell::new(0) };
    compare(Pair { source: &log(source), copy: &log(copy) }, rules).now_or_never().unwrap().unwrap()
}

/// The result must depend neither on the room for keys nor on the size of the gaps.
#[track_caller]
fn check(rules: &Rules<'_>, source: &str, copy: &str, expected: &[&str]) {
    for max_keys in [1, 2, MAX_KEYS] {
        let found = run(&Rules { max_keys, ..*rules }, source, copy, 1).differences.into_iter();
        let found = found.map(|it| [it.source, it.copy].map(|text| text.unwrap_or("-".into())).join(" | "));
        assert_eq!(found.collect::<Vec<_>>(), expected, "with room for {max_keys} keys");
    }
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
    check(&following, "a=1 b=1 b=2", "- -", &["1 last value at offset 0 | -"]);
    assert_eq!(run(&following, "- a=2", "a=1", 1).skipped, [REWRITTEN].into());
}

#[test]
fn retention_is_no_loss_but_an_early_deletion_is() {
    let whole = "a=1 b=1 c=1 d=1";
    for rules in [PLAIN, COMPACTED] {
        for shorter in ["x x c=1 d=1", "x x x x", "a=1 b=1 c=1 d=1 > x x x d=1"] {
            check(&rules, shorter, whole, &[]);
            check(&Rules { may_expire: &|_| true, ..rules }, whole, shorter, &[]);
            assert_eq!(run(&rules, shorter, whole, 1).skipped, [RETENTION].into());
        }
        check(&rules, "a=1 b=1 > x b=1", "x b=1", &[]);
    }
    check(&PLAIN, whole, "x b=1 c=1 d=1", &["1 record at offset 0 | the log starts at offset 1"]);
    check(&COMPACTED, whole, "x b=1 c=1 d=1", &["1 last value at offset 0 | -"]);
    check(&Rules { may_expire: &|_| true, ..PLAIN }, whole, "x b=1 - d=1", &["1 record at offset 2 | -"]);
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
    check(&following, "a=1 !", "a=1 !", &[]);
}
