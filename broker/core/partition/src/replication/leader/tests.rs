use proptest::prelude::*;

use super::*;

const NOW: Duration = Duration::from_secs(1);

fn leader(isr: &[i32]) -> Leader {
    let start = LeaderStart {
        node: 1,
        epoch: 7,
        log_end: 10,
        durable_end: 10,
        high_watermark: 10,
        min_insync: 1,
        max_lag: Duration::from_secs(30),
    };
    Leader::new(start, Replicas { partition_epoch: 0, replicas: &[1, 2, 3], isr }, NOW).0
}

fn fetch(node: i32, offset: i64) -> FollowerFetch {
    FollowerFetch { node, broker_epoch: 5, offset, log_start: 0 }
}

const KNOWN: Option<BrokerStatus> = Some(BrokerStatus { epoch: 5, may_join: true });

#[test]
fn sole_isr_member_commits_at_its_durable_end() {
    let mut leader = leader(&[1]);
    assert_eq!(leader.on_durable(12), Some(12));
    assert_eq!(leader.on_durable(12), None);
    assert_eq!(leader.on_durable(11), None);
    assert_eq!(leader.on_durable(15), Some(15));
    assert_eq!((leader.epoch(), leader.in_sync()), (7, 1));
}

/// Appends 10 records every `step` seconds, of which followers 2 and 3 have `ends(log_end)`. Returns the second and the
/// size of the first proposed ISR.
fn first_proposal(leader: &mut Leader, step: u64, ends: impl Fn(i64) -> [i64; 2]) -> Option<(u64, usize)> {
    (1..200).find_map(|round| {
        let now = Duration::from_secs(round * step);
        let log_end = 100 + 10 * round as i64;
        leader.on_durable(log_end);
        let mut fetches = [2, 3].into_iter().zip(ends(log_end));
        let joined =
            fetches.find_map(|(id, end)| leader.on_fetch(fetch(id, end), log_end, KNOWN, now).unwrap().proposal);
        let proposal = joined.or_else(|| leader.on_tick(log_end, |_| KNOWN, now).proposal)?;
        Some((now.as_secs(), proposal.isr.len()))
    })
}

#[test]
fn followers_stay_in_sync_behind_a_pipeline_but_not_while_they_fall_back() {
    assert_eq!(first_proposal(&mut leader(&[1, 2, 3]), 1, |end| [end - 60; 2]), None);
    assert_eq!(first_proposal(&mut leader(&[1, 2, 3]), 1, |end| [end, end - 90]), None);
    let mut slow = leader(&[1, 2, 3]);
    assert_eq!(first_proposal(&mut slow, 1, |end| [end, end / 2]), Some((32, 2)));
}

#[test]
fn a_follower_that_fetches_may_wait_for_its_turn_as_long_as_in_kafka() {
    let every_fourth_response = |end| [end, end / 40 * 40];
    assert_eq!(first_proposal(&mut leader(&[1, 2, 3]), 5, every_fourth_response), None);
    assert_eq!(first_proposal(&mut leader(&[1, 2, 3]), 5, |end| [end, 10]), Some((35, 2)));
}

#[test]
fn a_follower_within_one_slow_response_of_the_high_watermark_joins() {
    assert_eq!(first_proposal(&mut leader(&[1, 2]), 2, |end| [end - 10, end - 20]), Some((8, 3)));
    // It stays six seconds behind and never gains, so it has no capacity to spare.
    assert_eq!(first_proposal(&mut leader(&[1, 2]), 3, |end| [end - 10, end - 20]), None);
    let mut behind = leader(&[1, 2]);
    assert_eq!(first_proposal(&mut behind, 1, |end| [end - 10, end - 90]), None);
}

#[test]
fn a_follower_that_gains_joins_under_a_steady_load() {
    // It starts 100 records behind, and copies 12 for every 10 that are written.
    let ends = |end: i64| [end, ((end - 100) / 10 * 12).min(end - 10)];
    assert_eq!(first_proposal(&mut leader(&[1, 2]), 1, ends), Some((46, 3)));
}

#[test]
fn a_slow_follower_that_the_minimum_isr_needs_joins_for_a_whole_lag_time() {
    let mut leader = leader(&[1]);
    drop(leader.on_min_insync(2));
    let ends = |end| [end / 2, 0];
    assert_eq!(first_proposal(&mut leader, 1, ends), Some((1, 2)));
    drop(leader.on_replicas(Replicas { partition_epoch: 1, replicas: &[1, 2, 3], isr: &[1, 2] }, NOW));
    assert_eq!(first_proposal(&mut leader, 1, ends), Some((32, 1)));
    assert_eq!(leader.high_watermark(), 210);
}

#[test]
fn the_high_watermark_stops_waiting_for_a_stuck_follower_outside_the_isr() {
    let mut leader = leader(&[1, 2]);
    drop(leader.on_fetch(fetch(3, 5), 10, KNOWN, NOW));
    leader.on_durable(20);
    drop(leader.on_fetch(fetch(2, 15), 20, KNOWN, NOW));
    drop(leader.on_fetch(fetch(3, 10), 20, KNOWN, NOW));
    let committed_after = (1..60).find(|seconds| {
        let now = NOW + Duration::from_secs(*seconds);
        // It has fetched up to the high watermark, but syncs nothing.
        drop(leader.on_fetch_from(15, fetch(3, 10), 20, KNOWN, now));
        drop(leader.on_fetch(fetch(2, 20), 20, KNOWN, now));
        leader.high_watermark() == 20
    });
    assert_eq!(committed_after, Some(8));
}

#[test]
fn leader_with_slow_disk_leaves_the_isr() {
    let mut leader = leader(&[1, 2, 3]);
    let at = |seconds| NOW + Duration::from_secs(seconds);
    let synced = |leader: &mut Leader, id, offset, now| drop(leader.on_fetch(fetch(id, offset), 20, KNOWN, now));
    synced(&mut leader, 2, 20, at(1));
    synced(&mut leader, 3, 15, at(1));
    assert_eq!(leader.on_tick(20, |_| KNOWN, at(5)).proposal, None);
    // The leader is slow, but reaches the offset that the others had.
    leader.on_durable(15);
    assert_eq!(leader.on_tick(20, |_| KNOWN, at(15)).proposal, None);
    synced(&mut leader, 3, 20, at(16));
    assert_eq!(leader.on_tick(20, |_| KNOWN, at(20)).proposal, None);
    leader.on_durable(16);
    assert_eq!(leader.on_tick(20, |_| KNOWN, at(25)).proposal, None);
    assert_eq!(leader.on_tick(20, |_| KNOWN, at(44)).proposal, None, "it has made progress");
    let sent = leader.on_tick(20, |_| KNOWN, at(45)).proposal.expect("20 seconds have passed since then");
    assert_eq!(sent.isr, [(2, 5), (3, 5)]);
    // The leader still counts toward the high watermark until the controller agrees.
    assert_eq!(leader.high_watermark(), 16);
    assert_eq!(leader.on_tick(20, |_| KNOWN, at(46)).proposal, None);
}

#[test]
fn evenly_slow_disks_change_nothing_within_the_lag_time() {
    let mut leader = leader(&[1, 2, 3]);
    for id in [2, 3] {
        drop(leader.on_fetch(fetch(id, 10), 20, KNOWN, NOW));
    }
    for seconds in 0..=30 {
        assert_eq!(leader.on_tick(20, |_| KNOWN, NOW + Duration::from_secs(seconds)).proposal, None);
    }
}

#[test]
fn a_slow_leader_stays_where_others_are_too_few() {
    let at = |seconds| NOW + Duration::from_secs(seconds);
    let mut leader = leader(&[1, 2, 3]);
    let _ = leader.on_min_insync(3);
    for id in [2, 3] {
        drop(leader.on_fetch(fetch(id, 20), 20, KNOWN, at(1)));
    }
    assert_eq!([5, 30].map(|seconds| leader.on_tick(20, |_| KNOWN, at(seconds)).proposal), [None, None]);
    let _ = leader.on_min_insync(2);
    assert_eq!(leader.on_tick(20, |_| KNOWN, at(35)).proposal, None);
    // The leader also stays if a follower is not eligible to lead.
    let stopping = Some(BrokerStatus { epoch: 5, may_join: false });
    assert_eq!(leader.on_tick(20, |_| stopping, at(55)).proposal, None);
    assert_eq!(leader.on_tick(20, |_| KNOWN, at(55)).proposal, None);
    assert!(leader.on_tick(20, |_| KNOWN, at(75)).proposal.is_some());
}

proptest! {
    /// For any event order, the high watermark never decreases, and every member of the maximal ISR has acknowledged
    /// it.
    #[test]
    fn monotone_and_covered(events in prop::collection::vec((0_u8..6, 10_i64..30, 2_i32..4), 0..60)) {
        let mut leader = leader(&[1, 2, 3]);
        let (mut last, mut now, mut in_flight) = (10, NOW, None::<IsrProposal>);
        for (event, at, node) in events {
            now += Duration::from_secs(7);
            let effects = match event {
                0 => Effects { high_watermark: leader.on_durable(at), proposal: None },
                1 | 2 => leader.on_fetch(fetch(node, at), 30, KNOWN, now).expect("a replica"),
                3 => leader.on_tick(30, |_| KNOWN, now),
                _ => match in_flight.take() {
                    None => Effects::default(),
                    Some(proposal) => {
                        let isr = proposal.isr.iter().map(|(id, _)| *id).collect();
                        let partition_epoch = proposal.partition_epoch + 1;
                        let responses = [IsrResponse::Ineligible, IsrResponse::Altered { partition_epoch, isr }];
                        leader.on_isr_response(&proposal, responses[usize::from(event - 4)].clone())
                    }
                },
            };
            let reached = leader.high_watermark();
            prop_assert!(reached >= last);
            prop_assert_eq!(effects.high_watermark, (reached > last).then_some(reached));
            if effects.high_watermark.is_some() {
                prop_assert!(reached <= leader.durable_end);
                let covered = |(id, follower): (&i32, &Follower)| {
                    !leader.isr.may_contain(*id) || follower.end.is_some_and(|end| end >= reached)
                };
                prop_assert!(leader.followers.iter().all(covered));
            }
            last = reached;
            in_flight = effects.proposal.or(in_flight);
        }
    }
}

#[test]
fn low_watermark_covers_only_live_replicas() {
    let mut leader = leader(&[1, 2, 3]);
    let is_alive = |_| true;
    assert_eq!(leader.low_watermark(8, is_alive), -1, "no follower has reported its log start offset");
    for (node, log_start) in [(2, 8), (3, 5)] {
        let fetch = FollowerFetch { log_start, ..fetch(node, 10) };
        let _ = leader.on_fetch(fetch, 10, KNOWN, NOW).unwrap();
    }
    assert_eq!(leader.low_watermark(8, is_alive), 5);
    assert_eq!(leader.low_watermark(8, |node| node != 3), 8, "dead brokers are ignored");
    assert_eq!((leader.log_start_of(3), leader.log_start_of(9)), (Some(5), None));
}
