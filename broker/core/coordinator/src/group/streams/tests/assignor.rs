//! The assignor's guarantees.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use goatq_protocol::message::streams_group_heartbeat::TaskOffset;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::group::state::streams::Tasks;
use crate::group::streams::assignor::{MemberSpec, assign};
use crate::group::streams::topics::TaskCount;

static NO_TASKS: Tasks = Tasks { active: BTreeSet::new(), standby: BTreeSet::new() };

fn subtopologies(stateful: usize, stateless: usize) -> BTreeMap<ByteString, TaskCount> {
    let tasks = |count: usize, is_stateful| TaskCount { count: count.try_into().unwrap(), is_stateful };
    [("stateful".into(), tasks(stateful, true)), ("stateless".into(), tasks(stateless, false))].into()
}

fn members<'a>(processes: &[&'a str], previous: &'a [Tasks]) -> Vec<MemberSpec<'a>> {
    let pairs = processes.iter().zip(previous.iter().chain(std::iter::repeat(&NO_TASKS)));
    pairs.map(|(process, previous)| MemberSpec { process, tags: Vec::new(), previous, offsets: &[] }).collect()
}

#[test]
fn assignments_are_complete_balanced_and_stable() {
    let (rng, mut previous) = (&mut StdRng::seed_from_u64(0), Vec::new());
    for _ in 0..500 {
        let processes =
            Vec::from_iter((0..rng.random_range(1..9)).map(|_| ["a", "b", "c", "d"][rng.random_range(0..4)]));
        let (stateful, stateless, replicas) =
            (rng.random_range(0..20), rng.random_range(0..20), rng.random_range(0..3));
        let topology = subtopologies(stateful, stateless);
        let result = assign(&members(&processes, &previous), &topology, replicas);
        for (prefix, total) in [("stateful", stateful), ("", stateful + stateless)] {
            let count = |tasks: &Tasks| tasks.active.iter().filter(|(id, _)| id.starts_with(prefix)).count();
            let fair = total / result.len()..=total.div_ceil(result.len());
            assert!(result.iter().all(|tasks| fair.contains(&count(tasks))), "{result:?}");
            assert_eq!(result.iter().map(count).sum::<usize>(), total);
        }
        let mut copies = BTreeSet::new();
        for (process, tasks) in processes.iter().zip(&result) {
            assert!(tasks.active.iter().chain(&tasks.standby).all(|task| copies.insert((process, task))));
        }
        assert_eq!(copies.len(), stateless + stateful * (replicas + 1).min(BTreeSet::from_iter(&processes).len()));
        assert_eq!(assign(&members(&processes, &result), &topology, replicas), result, "{processes:?}");
        previous = result;
    }
}

#[test]
fn a_new_process_takes_only_its_share() {
    let before = assign(&members(&["a"; 4], &[]), &subtopologies(4, 0), 0);
    let after = assign(&members(&[["a"; 4], ["b"; 4]].concat(), &before), &subtopologies(4, 0), 0);
    assert!(before.iter().zip(&after).all(|(before, after)| after.active.is_subset(&before.active)));
    assert_eq!(after[4..].iter().map(|tasks| tasks.active.len()).sum::<usize>(), 2);
}

#[test]
fn the_tasks_of_a_lost_member_go_to_their_standbys() {
    let (all, topology) = (["a", "b", "c", "d"], subtopologies(24, 0));
    for lost in 0..all.len() {
        let (mut processes, mut before) = (all.to_vec(), assign(&members(&all, &[]), &topology, 1));
        processes.remove(lost);
        before.remove(lost);
        let after = assign(&members(&processes, &before), &topology, 1);
        let has_state = |(before, after): (&Tasks, &Tasks)| after.active.iter().all(|task| before.contains(task));
        assert!(before.iter().zip(&after).all(has_state), "{before:?}");
    }
}

#[test]
fn a_task_goes_to_the_most_recent_state_on_disk() {
    let offsets = [5, 9, 7].map(|offset| [TaskOffset { subtopology_id: "stateful".into(), partition: 0, offset }]);
    let mut members = members(&["a", "b", "c"], &[]);
    members.iter_mut().zip(&offsets).for_each(|(member, offsets)| member.offsets = offsets);
    let result = assign(&members, &subtopologies(1, 0), 1);
    assert_eq!((result[1].active.len(), result[2].standby.len()), (1, 1));
}

#[test]
fn standbys_go_to_another_zone() {
    let mut members = members(&["east-1", "east-2", "west-1", "west-2"], &[]);
    members.iter_mut().for_each(|member| member.tags = vec![member.process.get(..4)]);
    for zone in assign(&members, &subtopologies(8, 0), 1).chunks(2) {
        assert_eq!(BTreeSet::from_iter(zone.iter().flat_map(|tasks| tasks.active.union(&tasks.standby))).len(), 8);
    }
}
