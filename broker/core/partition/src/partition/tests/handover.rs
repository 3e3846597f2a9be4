//! What producers, lookups and coordinators learn when the leader changes.

use goatq_metadata::decide::successors::HandoverCause;

use super::*;
use crate::replication::leader::FollowerFetch;
use crate::{PlannedHandover, Writer, begin_handover, begin_handover_to};

const PRODUCER: Writer = Writer::Producer { bytes: 1 };

/// Has uncommitted records at offsets 0 and 1, from epoch 5.
fn with_uncommitted_records() -> Fixture {
    let fixture = fixture(Durability::Fsync);
    fixture.assign_to(NODE, 5, &[NODE, 2]);
    for value in ["a", "b"] {
        fixture.produce(batch(&[value])).expect("appended");
    }
    fixture.sync();
    fixture
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_acknowledges_exactly_what_its_successor_commits() {
    let fixture = with_uncommitted_records();
    let partition = &fixture.partition;
    fixture.assign_to(2, 6, &[NODE, 2]);
    let outcome = |offset| partition.is_committed_by_successor(offset, 5, Duration::ZERO).boxed();
    let [mut kept, mut truncated] = [0, 1].map(outcome);
    assert_eq!((&mut truncated).now_or_never(), None);
    let position = || partition.next_fetch(Duration::ZERO).expect("ready to fetch");
    let diverged = FetchRejection::Diverging { epoch: 5, end_offset: 1 };
    partition.on_fetch_rejected(&position(), diverged, Duration::ZERO).expect("truncated");
    assert_eq!(truncated.now_or_never(), Some(false));
    assert_eq!((&mut kept).now_or_never(), None, "it is not committed yet");
    let response = LeaderRecords { high_watermark: 2, ..from_leader(1, &[6]) };
    partition.on_leader_records(&position(), response, Duration::ZERO, NOW).expect("appended");
    assert_eq!(kept.now_or_never(), Some(true));
    assert_eq!(outcome(1).now_or_never(), Some(false), "another record is committed at that offset");
}

#[tokio::test(start_paused = true)]
async fn producers_do_not_wait_long_for_a_silent_or_absent_successor() {
    let fixture = with_uncommitted_records();
    let outcome = || fixture.partition.is_committed_by_successor(0, 5, Duration::ZERO);
    fixture.assign_to(2, 6, &[NODE, 2]);
    assert!(!outcome().await);
    fixture.assign_to(-1, 7, &[NODE, 2]);
    assert_eq!(outcome().now_or_never(), Some(false));
}

#[tokio::test(start_paused = true)]
async fn a_handover_holds_producers_until_it_ends_either_way() {
    let fixture = with_uncommitted_records();
    let partition = &fixture.partition;
    let started = tokio::time::Instant::now();
    begin_handover(vec![partition.clone()]).await;
    let writers = [PRODUCER, Writer::Copier, Writer::ProducerWithoutAcks { bytes: 1 }, Writer::Internal];
    assert_eq!(writers.map(|writer| partition.try_permit(writer).unwrap().is_some()), [false, false, true, true]);
    partition.permit(PRODUCER).await.unwrap();
    assert_eq!(started.elapsed().as_secs(), 4, "neither the follower nor the controller responds");

    begin_handover(vec![partition.clone()]).await;
    let mut held = partition.permit(PRODUCER).boxed();
    assert!((&mut held).now_or_never().is_none());
    fixture.assign_to(2, 6, &[NODE, 2]);
    tokio::time::timeout(Duration::from_millis(10), held).await.expect("woken").unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_queue_grants_locks_after_a_handover_only_if_the_leader_stays() {
    let fixture = with_uncommitted_records();
    let partition = &fixture.partition;
    begin_handover(vec![partition.clone()]).await;
    assert!(!partition.may_grant_locks(5));
    partition.permit(PRODUCER).await.unwrap();
    assert!(partition.may_grant_locks(5));

    begin_handover(vec![partition.clone()]).await;
    fixture.assign_to(2, 6, &[NODE, 2]);
    assert!(!partition.may_grant_locks(5));
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert!(!partition.may_grant_locks(5), "the queue may still run after its handover has ended");
}

#[tokio::test(start_paused = true)]
async fn a_handover_drains_the_appends_in_progress_and_they_succeed_without_the_replica() {
    let fixture = with_uncommitted_records();
    let partition = &fixture.partition;
    partition.publish(Some(2));
    let permit = partition.try_permit(PRODUCER).unwrap();
    let mut handover = begin_handover(vec![partition.clone()]).boxed();
    let mut is_drained = async || tokio::time::timeout(Duration::from_millis(10), &mut handover).await.is_ok();
    assert!(!is_drained().await);
    fixture.produce(batch(&["c"])).expect("appended");
    drop(permit);
    assert!(!is_drained().await);
    fixture.sync();
    partition.publish(Some(3));
    assert!(is_drained().await);
    partition.close();
    assert!(partition.is_committed_by_successor(2, 5, Duration::ZERO).await);
    assert!(!partition.is_committed_by_successor(3, 5, Duration::ZERO).await);
}

#[tokio::test(start_paused = true)]
async fn a_new_epoch_of_the_same_leader_fails_no_append() {
    let fixture = with_uncommitted_records();
    fixture.assign_to(NODE, 6, &[NODE, 3]);
    let mut outcome = fixture.partition.is_committed_by_successor(1, 5, Duration::ZERO).boxed();
    assert!(tokio::time::timeout(Duration::from_secs(20), &mut outcome).await.is_err());
    fixture.lead(7);
    assert!(outcome.await);
}

#[tokio::test]
async fn a_lookup_that_spans_a_leader_change_fails() {
    for (client_epoch, error) in [(-1, LeaderError::NotLeader), (5, LeaderError::Fenced)] {
        for leaders in [&[2][..], &[2, NODE]] {
            let fixture = with_uncommitted_records();
            let partition = &fixture.partition;
            assert_eq!(partition.while_leading(client_epoch, async { partition.log_end_offset() }).await, Ok(2));
            let elections = async {
                for (leader, epoch) in leaders.iter().zip(6..) {
                    fixture.assign_to(*leader, epoch, &[NODE, 2]);
                }
            };
            assert_eq!(partition.while_leading(client_epoch, elections).await, Err(error));
        }
    }
}

#[test]
fn a_new_leader_knows_what_is_committed_only_once_readers_see_it() {
    let fixture = with_uncommitted_records();
    let partition = &fixture.partition;
    fixture.assign_to(NODE, 6, &[NODE, 2]);
    let fetch = FollowerFetch { node: 2, broker_epoch: 1, offset: 2, log_start: 0 };
    let effects = partition.leader.lock().as_mut().expect("the leader").on_fetch(fetch, 2, None, Duration::ZERO);
    assert!(!partition.knows_what_is_committed(), "ListOffsets would return offset 0");
    partition.publish(effects.expect("a replica").high_watermark);
    assert!(partition.knows_what_is_committed());
}

#[test]
fn the_commits_of_a_successor_do_not_count_for_an_earlier_epoch() {
    let fixture = with_uncommitted_records();
    let partition = &fixture.partition;
    assert_eq!(partition.high_watermark_in(5), Some(0));
    fixture.assign_to(2, 6, &[NODE, 2]);
    partition.publish(Some(2));
    assert_eq!(partition.high_watermark_in(5), None);
    fixture.lead(7);
    assert_eq!([5, 7].map(|epoch| partition.high_watermark_in(epoch)), [None, Some(2)]);
}

/// Leads with followers 2 and 3, which have fetched nothing yet.
fn with_two_followers(all_in_sync: bool) -> Fixture {
    let fixture = fixture(Durability::Fsync);
    fixture.assign_to(NODE, 5, &[NODE, 2, 3]);
    for value in ["a", "b"] {
        produce_with(&fixture, value, all_in_sync);
    }
    fixture.sync();
    fixture
}

fn produce_with(fixture: &Fixture, value: &str, all_in_sync: bool) {
    let records = Some(batch(&[value]).into());
    fixture
        .partition
        .append(records, append_options(all_in_sync), AppendTime::at(NOW), None, |_| true)
        .expect("appended");
}

fn fetch_at(fixture: &Fixture, node: i32, offset: i64) {
    let fetch = FollowerFetch { node, broker_epoch: 1, offset, log_start: 0 };
    fixture.partition.on_follower_fetch(fetch, None, Duration::ZERO).unwrap();
}

fn plan(fixture: &Fixture, successor: i32, cause: HandoverCause) -> Vec<PlannedHandover> {
    vec![PlannedHandover { partition: fixture.partition.clone(), successor: Some(successor), cause }]
}

const LIMIT: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn a_handover_waits_for_a_slow_follower_only_if_that_is_the_successor() {
    let fixture = with_two_followers(false);
    fetch_at(&fixture, 2, 2);
    for (successor, seconds) in [(2, 0), (3, 1)] {
        let started = tokio::time::Instant::now();
        let reports = begin_handover_to(plan(&fixture, successor, HandoverCause::Departure), LIMIT).await;
        assert_eq!(started.elapsed().as_secs(), seconds);
        assert_eq!(reports.len() as u64, seconds);
    }
}

#[tokio::test(start_paused = true)]
async fn a_drain_reports_what_each_follower_has_of_the_earlier_records() {
    let fixture = with_two_followers(false);
    fetch_at(&fixture, 2, 1);
    let later_write = async {
        tokio::time::sleep(LIMIT).await;
        produce_with(&fixture, "c", false);
        fetch_at(&fixture, 3, 3);
    };
    let (reports, ()) = tokio::join!(begin_handover(vec![fixture.partition.clone()]), later_write);
    assert_eq!(reports[0].ends, [(2, 1), (3, 2)]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_stays_only_if_its_preferred_successor_would_lose_acknowledged_records() {
    use HandoverCause::{AutomaticElection, Departure, OperatorElection};
    // The cause, whether the producer waits for commits, the end of the other follower, and whether the leader stays.
    let cases = [
        (Departure, false, 2, false),
        (OperatorElection, false, 2, true),
        (OperatorElection, false, 1, false),
        (OperatorElection, true, 2, false),
        (AutomaticElection, false, 1, true),
        (AutomaticElection, true, 2, false),
    ];
    for case @ (cause, all_in_sync, other_end, stays) in cases {
        let fixture = with_two_followers(all_in_sync);
        fetch_at(&fixture, 3, other_end);
        let reports = begin_handover_to(plan(&fixture, 2, cause), LIMIT).await;
        assert_eq!(reports[0].keeps_leader, stays, "{case:?}");
        assert_eq!(fixture.partition.try_permit(PRODUCER).unwrap().is_some(), stays, "{case:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_election_is_put_off_for_the_uncommitted_records_of_an_earlier_epoch() {
    let fixture = with_two_followers(true);
    fixture.assign_to(NODE, 6, &[NODE, 2, 3]);
    assert!(begin_handover_to(plan(&fixture, 2, HandoverCause::AutomaticElection), LIMIT).await[0].keeps_leader);
}

#[tokio::test(start_paused = true)]
async fn an_election_that_is_put_off_does_not_end_the_drain_of_a_stop() {
    let fixture = with_two_followers(false);
    let election = begin_handover_to(plan(&fixture, 2, HandoverCause::AutomaticElection), LIMIT);
    tokio::join!(begin_handover(vec![fixture.partition.clone()]), election);
    assert!(fixture.partition.try_permit(PRODUCER).unwrap().is_none());
}
