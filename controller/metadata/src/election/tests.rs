use proptest::prelude::*;

use super::*;

fn partition(leader: i32, replicas: &[i32], isr: &[i32], elr: &[i32]) -> PartitionImage {
    PartitionImage {
        leader,
        leader_epoch: 4,
        partition_epoch: 9,
        replicas: replicas.to_vec(),
        isr: isr.to_vec(),
        elr: elr.to_vec(),
        last_known_elr: Vec::new(),
        unclean_epoch: -1,
        directories: vec![Uuid::ZERO; replicas.len()],
        adding_replicas: Vec::new(),
        removing_replicas: Vec::new(),
    }
}

fn change_of(partition: &PartitionImage, min_insync: usize) -> Change<'_> {
    Change::of(partition, CommitPolicy::fixed(crate::durability::Durability::Fsync, min_insync), Marks::default())
}

fn all(_: i32) -> bool {
    true
}

#[test]
fn current_leader_is_kept_if_eligible() {
    let state = partition(2, &[1, 2, 3], &[1, 2], &[]);
    assert_eq!(elect(&state, all, ElectionType::Any).leader, 2);
    assert_eq!(elect(&state, all, ElectionType::Unclean).leader, 2);
    assert_eq!(elect(&state, all, ElectionType::Preferred).leader, 1);
    assert_eq!(elect(&state, |id| id != 1, ElectionType::Preferred).leader, 2);
    assert_eq!(elect(&state, |id| id != 2, ElectionType::Any).leader, 1);
}

#[test]
fn only_replicas_in_sync_lead_without_loss() {
    let state = partition(NO_LEADER, &[1, 2, 3], &[2], &[3]);
    assert_eq!(elect(&state, all, ElectionType::Any).leader, 2);
    assert_eq!(elect(&state, all, ElectionType::Preferred).leader, 2);
    assert_eq!(elect(&state, |id| id != 2, ElectionType::Any).leader, 3);
    assert_eq!(elect(&state, |id| id == 1, ElectionType::Any).leader, NO_LEADER);
    assert_eq!(elect(&state, |id| id == 1, ElectionType::Unclean), Elected { leader: 1, unclean: true });
    // A last ISR member that lost its disk is elected only as a last resort.
    let lost = PartitionImage { last_known_elr: vec![1], ..partition(NO_LEADER, &[1, 2, 3], &[], &[]) };
    assert_eq!(elect(&lost, all, ElectionType::Unclean), Elected { leader: 2, unclean: true });
    assert_eq!(elect(&lost, |id| id == 1, ElectionType::Unclean), Elected { leader: 1, unclean: true });
}

#[test]
fn unclean_election_resets_the_isr() {
    let state = partition(NO_LEADER, &[1, 2, 3], &[2], &[3]);
    let mut change = change_of(&state, 1);
    change.elect(|id| id == 1, ElectionType::Unclean);
    let record = change.record(Uuid::ZERO, 0).unwrap();
    assert_eq!((record.leader, record.isr, record.elr), (1, Some(vec![1]), Some(vec![])));
}

#[test]
fn leader_from_the_elr_is_the_only_isr_member() {
    let state = partition(NO_LEADER, &[1, 2, 3], &[2], &[3]);
    let record = change_of(&state, 2).ready(|id| id == 3).record(Uuid::ZERO, 0).unwrap();
    assert_eq!((record.leader, record.isr, record.elr), (3, Some(vec![3]), Some(vec![2])));
}

#[test]
fn replica_joins_the_elr_when_isr_drops_below_minimum() {
    let state = partition(1, &[1, 2, 3], &[1, 2], &[]);
    let record = change_of(&state, 2).offline(2, |id| id != 2).record(Uuid::ZERO, 0).unwrap();
    assert_eq!((record.leader, record.isr, record.elr), (NO_LEADER_CHANGE, Some(vec![1]), Some(vec![2])));
    let restarted =
        |returning| change_of(&state, 2).restarted(2, returning, |id| id != 2).record(Uuid::ZERO, 0).unwrap();
    let complete = restarted(RestartState::Complete);
    assert_eq!((complete.isr, complete.elr), (Some(vec![1]), Some(vec![2])));
    for lossy in [RestartState::Torn, RestartState::Unknown] {
        assert_eq!((restarted(lossy).isr, restarted(lossy).elr), (Some(vec![1]), None));
    }
    // With min.insync.replicas=1 the ELR stays empty.
    let enough = change_of(&state, 1).offline(2, |id| id != 2).record(Uuid::ZERO, 0).unwrap();
    assert_eq!((enough.isr, enough.elr), (Some(vec![1]), None));
}

#[test]
fn elr_is_cleared_when_isr_reaches_minimum() {
    let state = partition(1, &[1, 2, 3], &[1], &[2]);
    let record = change_of(&state, 2).in_sync(vec![1, 3], all).record(Uuid::ZERO, 0).unwrap();
    assert_eq!((record.isr, record.elr), (Some(vec![1, 3]), Some(vec![])));
    let dead = change_of(&state, 2).offline(1, |id| id == 2).record(Uuid::ZERO, 0).unwrap();
    assert_eq!((dead.leader, dead.isr, dead.elr), (2, Some(vec![2]), Some(vec![1])));
}

#[test]
fn leader_that_leaves_the_isr_is_replaced() {
    let state = partition(1, &[1, 2, 3], &[1, 2, 3], &[]);
    let record = change_of(&state, 2).in_sync(vec![2, 3], |id| id != 2).record(Uuid::ZERO, 0).unwrap();
    assert_eq!((record.leader, record.isr, record.unclean), (3, Some(vec![2, 3]), false));
}

#[test]
fn restart_of_the_only_replica_bumps_the_leader_epoch() {
    let state = partition(1, &[1], &[1], &[]);
    let record = change_of(&state, 1).offline(1, |_| false).ready(all).record(Uuid::ZERO, 7).unwrap();
    assert_eq!((record.partition_id, record.leader, record.isr), (7, 1, None));
    let fenced = change_of(&state, 1).offline(1, |_| false).record(Uuid::ZERO, 7).unwrap();
    assert_eq!((fenced.leader, fenced.isr), (NO_LEADER, None));
}

#[test]
fn fencing_an_out_of_sync_follower_changes_nothing() {
    let state = partition(1, &[1, 2], &[1], &[]);
    assert_eq!(change_of(&state, 1).offline(2, |id| id == 1).ready(all).record(Uuid::ZERO, 0), None);
}

proptest! {
    /// After any failure or return, the leader is alive and in sync, and the ISR never becomes empty or gains an
    /// out-of-sync replica.
    #[test]
    fn leaders_are_alive_and_in_sync(
        isr in proptest::sample::subsequence(vec![1, 2, 3, 4], 1..=4),
        leader in 0..5i32,
        alive in proptest::collection::vec(any::<bool>(), 5),
        gone in 1..5i32,
        back: bool,
    ) {
        let leader = if isr.contains(&leader) { leader } else { NO_LEADER };
        let of = partition(leader, &[1, 2, 3, 4], &isr, &[]);
        let others = |id: i32| id != gone && alive[id as usize];
        let now = |id: i32| if id == gone { back } else { alive[id as usize] };
        let mut change = change_of(&of, 1).offline(gone, others);
        if back {
            change = change.ready(now);
        }
        let after = change.after.clone();
        prop_assert!(!after.isr.is_empty());
        prop_assert!(after.isr.iter().all(|replica| isr.contains(replica)));
        if after.has_leader() && (leader == gone || leader == NO_LEADER) {
            prop_assert!(now(after.leader) && after.isr.contains(&after.leader));
        }
        if leader == gone {
            prop_assert!(change.record(Uuid::ZERO, 0).unwrap().leader != NO_LEADER_CHANGE);
        }
    }
}

#[test]
fn last_isr_member_restarts() {
    let restart = |state: &PartitionImage, returning| {
        let change = change_of(state, 2).restarted(1, returning, |id| id == 3).ready(|id| id != 2);
        let record = change.record(Uuid::ZERO, 0).unwrap();
        (record.leader, record.isr, record.elr, record.last_known_elr)
    };
    // It is re-elected if its log is complete or no replica is known to have more.
    let eligible = partition(NO_LEADER, &[1, 2, 3], &[1], &[2]);
    let alone = partition(NO_LEADER, &[1, 2, 3], &[1], &[]);
    assert_eq!(restart(&eligible, RestartState::Complete), (1, None, None, None));
    assert_eq!(restart(&alone, RestartState::Complete), (1, None, None, None));
    assert_eq!(restart(&alone, RestartState::Torn), (1, None, None, None));
    assert_eq!(restart(&partition(NO_LEADER, &[1], &[1], &[]), RestartState::Unknown), (1, None, None, None));
    // An ELR member replaces it, and the partition has no leader until that member returns.
    for lossy in [RestartState::Torn, RestartState::Unknown] {
        assert_eq!(restart(&eligible, lossy), (NO_LEADER_CHANGE, Some(vec![2]), Some(vec![]), None));
    }
    // An empty disk must not make the other replicas truncate their logs.
    assert_eq!(restart(&alone, RestartState::Unknown), (NO_LEADER_CHANGE, Some(vec![]), None, Some(vec![1])));
}

#[test]
fn a_move_waits_for_a_replica_that_stays_only_if_the_isr_would_suffer() {
    for (target, isr, min_insync, completes) in [
        (&[1, 2, 4][..], &[3, 4][..], 1, true),
        (&[1, 2, 4], &[2, 3, 4], 2, true),
        (&[4, 2, 3], &[3, 4], 3, true),
        (&[1, 2, 4], &[3, 4], 2, false),
        (&[1, 4, 5], &[1, 2, 3, 4], 1, false),
        (&[1, 4], &[2, 3, 4], 1, false),
    ] {
        let state = partition(3, &[1, 2, 3], &[3], &[]);
        let change = change_of(&state, min_insync).reassigned(Reassigned::to(&state, target), |_| Uuid::ZERO);
        let change = change.in_sync(isr.to_vec(), all).completed(all);
        assert_eq!(change.after.replicas == target, completes, "{target:?} {isr:?} {min_insync}");
        assert!(change.isr().contains(&change.leader()));
    }
}
