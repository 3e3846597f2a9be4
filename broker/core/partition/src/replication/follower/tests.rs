use proptest::prelude::*;

use super::super::model::{ModelLog, Record, spans};
use super::*;

fn log(epochs: &[i32]) -> ModelLog {
    let records = epochs.iter().map(|epoch| Record { epoch: *epoch, value: 0 }).collect::<Vec<_>>();
    ModelLog { start: 0, durable: records.len(), records }
}

proptest! {
    /// However two logs have diverged, repeated fetches make them identical without truncating their common prefix.
    #[test]
    fn follower_log_converges_to_the_leaders(
        common in 0_usize..5,
        left in prop::collection::vec(1_i32..5, 0..6),
        right in prop::collection::vec(1_i32..5, 0..6),
    ) {
        // Each epoch has one leader, so only one of the logs can have extra records from a given epoch.
        let (mut mine, mut theirs) = (vec![1; common], vec![1; common]);
        let mut own: Vec<i32> = left.iter().map(|epoch| epoch * 2).collect();
        let mut others: Vec<i32> = right.iter().map(|epoch| epoch * 2 + 1).collect();
        own.sort_unstable();
        others.sort_unstable();
        mine.extend(own);
        theirs.extend(others);
        let (mut mine, theirs) = (log(&mine), log(&theirs));
        let mut follower = Follower::new(20, 0, Duration::ZERO);
        for _ in 0..20 {
            let request = follower.next_fetch(&mine, Duration::ZERO).expect("nothing to wait for");
            let diverging = (request.last_epoch >= 0).then(|| {
                let found = theirs.end_of_epoch(request.last_epoch);
                let above = (theirs.last_epoch().unwrap_or(request.last_epoch), theirs.end());
                found.unwrap_or(above)
            });
            let diverging = diverging.filter(|(epoch, end)| *epoch < request.last_epoch || *end < request.offset);
            match diverging {
                Some((epoch, end_offset)) => {
                    let objection = FetchRejection::Diverging { epoch, end_offset };
                    match follower.on_rejection(&request, objection, &mine, Duration::ZERO) {
                        Step::Truncate(end) => {
                            prop_assert!(end < mine.end());
                            prop_assert!(end >= i64::try_from(common).unwrap_or(0).min(theirs.end()));
                            mine.truncate(end);
                        }
                        other => prop_assert!(false, "{other:?}"),
                    }
                }
                None => {
                    let at = usize::try_from(request.offset).expect("not negative");
                    let records = theirs.records[at..].to_vec();
                    let Step::Append(taken) = follower.on_records(&request, &spans(request.offset, &records), &mine) else {
                        return Err(TestCaseError::fail("expected an append step"));
                    };
                    mine.records.extend_from_slice(&records[taken]);
                    mine.durable = mine.records.len();
                    break;
                }
            }
        }
        prop_assert_eq!(mine.records, theirs.records);
    }
}

#[test]
fn backoff_doubles_while_the_leaders_records_cannot_be_stored() {
    let (log, mut now) = (log(&[1]), Duration::ZERO);
    let mut follower = Follower::new(1, 0, Duration::from_millis(30));
    let mut delay_after_fetch = |is_stored: bool| {
        let request = follower.next_fetch(&log, now).expect("the backoff is over");
        assert_eq!(follower.on_records(&request, &[], &log), Step::Append(0..0));
        if !is_stored {
            follower.on_failure(now);
        }
        follower.on_appended(0, 0, &log);
        let delay = follower.paused_until().map_or(Duration::ZERO, |until| until - now);
        now += delay;
        delay.as_millis()
    };
    assert_eq!([false, false, false, false, true, false].map(&mut delay_after_fetch), [5, 10, 20, 30, 0, 5]);
}

#[test]
fn an_empty_log_with_an_epoch_that_the_leader_lacks_starts_over() {
    /// All records were deleted, and the last one had epoch 9.
    struct Emptied;
    impl ReplicaLog for Emptied {
        fn start(&self) -> i64 {
            40
        }
        fn end(&self) -> i64 {
            40
        }
        fn durable_end(&self) -> i64 {
            40
        }
        fn last_epoch(&self) -> Option<i32> {
            Some(9)
        }
        fn end_of_epoch(&self, epoch: i32) -> Option<(i32, i64)> {
            (epoch <= 9).then_some((epoch, 40))
        }
    }
    for (end_offset, expected) in [(40, Step::StartOver(40)), (-1, Step::Nothing)] {
        let mut follower = Follower::new(12, 40, Duration::ZERO);
        let request = follower.next_fetch(&Emptied, Duration::ZERO).expect("nothing to wait for");
        let rejection = FetchRejection::Diverging { epoch: 1, end_offset };
        assert_eq!(follower.on_rejection(&request, rejection, &Emptied, Duration::ZERO), expected);
    }
}
