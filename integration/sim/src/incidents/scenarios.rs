//! Incidents that once found a bug. The usual checks judge them, and each requires the state in which the bug showed.

use std::sync::Arc;
use std::time::Duration;

use goatq_controller::Controller;
use goatq_metadata::image::MetadataImage;

use super::layout::Layout;
use super::plan::Step::*;
use super::{CHECK_INTERVAL, Run, TIMEOUT};
use crate::lasting::log_lines::has_logged;
use crate::lasting::network::{Action, Rule};
use crate::lasting::topology::Topology;
use crate::machine::CrashKind::{Kill, PowerCut};
use crate::machine::METADATA;
use crate::scenario::require;
use crate::simulation::{Options, Report};

/// The voters stop before the brokers, and the broker that stopped last stays down. A handover to it must not commit
/// when the quorum returns.
pub(crate) fn shutdown_without_quorum(seed: u64, options: Options) -> (Report, String) {
    let mut layout = layout(&[1, 2, 3], &[4, 5], [2, 2, 2]);
    layout.topology.round_trip = Duration::from_millis(60);
    play(seed, layout, options, |run| {
        let leader = run.cluster.controller();
        let second = leader % 3 + 1;
        let third = second % 3 + 1;
        run.go_through(vec![Stop(third), Stop(second)])?;
        let status = controller(run, leader)?.status();
        require(status.leader == Some(leader), "the controller still leads without a majority")?;
        require(run.cluster.partitions().any(|it| it.leader == 4), "the broker has leaderships to hand over")?;
        run.go_through(vec![Stop(4)])?;
        require(has_logged("controlled shutdown timed out"), "the broker asks for a handover in vain")?;
        // Of these two voters, the former leader has the longer log if it has appended the handover.
        run.go_through(vec![Stop(5), Stop(leader), Start(4), Start(leader), Hold(1), Start(second), Hold(1)])?;
        run.go_through(vec![Start(5), Start(third), Hold(2), Settle])
    })
}

/// The only voter replays a log with two addresses of a broker. A refusal at the first must not get the broker fenced.
pub(crate) fn moved_broker(seed: u64, options: Options) -> (Report, String) {
    let layout = Layout { min_insync: 2, ..layout(&[1], &[1, 2, 3, 4], [1, 1, 3]) };
    play(seed, layout, options, |run| {
        let before = controller(run, 1)?.status();
        run.go_through(vec![Crash(1, Kill), Crash(3, Kill), Hold(1), Relocate(3), Start(3), Hold(1), Start(1)])?;
        run.go_through(vec![Hold(2), Settle])?;
        let after = controller(run, 1)?.status();
        let addresses = before.learners.get(&3).zip(after.learners.get(&3));
        require(addresses.is_some_and(|(old, new)| old.endpoints != new.endpoints), "the broker has a new address")?;
        require(after.snapshot_index <= before.last_index, "no snapshot has replaced the former address")?;
        run.go_through(vec![Crash(4, PowerCut), Crash(1, PowerCut), Hold(14), Start(1), Hold(1)])?;
        run.go_through(vec![Start(4), Hold(2), Settle])
    })
}

/// A distant broker gets its leaderships back. At that moment the only voter stops, and their link loses packets.
pub(crate) fn last_election(seed: u64, options: Options) -> (Report, String) {
    play(seed, layout(&[1], &[2, 3], [2, 2, 2]), options, |run| {
        let is_elected = |image: Arc<MetadataImage>| {
            image.topics.iter().flat_map(|topic| &topic.partitions).any(|partition| partition.leader == 3)
        };
        run.go_through(vec![Stop(3), Start(3)])?;
        run.cluster.network.lock().set_round_trip(3, Duration::from_millis(300));
        let voter = controller(run, 1)?;
        require(!is_elected(voter.image()), "the broker has handed over its leaderships")?;
        tick_until(run, "the broker is elected", || is_elected(voter.image()))?;
        drop(voter);
        // The loss outlasts a shutdown that does not wait for the brokers.
        run.cluster.network.lock().add_rule(Rule {
            caller: Some(3),
            callee: Some(1),
            port: None,
            action: Action::Drop,
        });
        run.begin_stop(1);
        run.run_for(Duration::from_millis(400))?;
        require(!is_elected(controller(run, 3)?.image()), "the voter stops before the broker knows of its election")?;
        run.cluster.network.lock().set_round_trip(3, Duration::ZERO);
        run.cluster.network.lock().clear_rules();
        run.await_exit(1)?;
        run.take(Hold(1))?;
        for id in [2, 3] {
            if !is_elected(controller(run, id)?.image()) {
                return Err(format!("broker {id} has not learned of the last election; {}", run.cluster));
            }
        }
        run.go_through(vec![Start(1), Hold(2), Settle])
    })
}

/// A filled replica arrives on a disk that has no room for a second. The balancer must not send another.
pub(crate) fn small_new_disk(seed: u64, options: Options) -> (Report, String) {
    const DISK_BYTES: u64 = 390_000;
    play(seed, layout(&[1, 2, 3], &[1, 2, 3], [1, 2, 3]), options, |run| {
        run.go_through(vec![Throttle(true), Add(4, Some(DISK_BYTES)), Start(4), Hold(10), Throttle(false), Settle])?;
        require(run.cluster.members[&4].log_bytes() > DISK_BYTES / 2, "a replica takes over half of the new disk")?;
        run.go_through(vec![Hold(10), Settle])?;
        require(has_logged("balancer holds back moves"), "the balancer has more replicas for the new broker")
    })
}

/// Producers with `acks=1` still reach a leader that the other nodes have replaced.
pub(crate) fn short_cuts(seed: u64, options: Options) -> (Report, String) {
    play(seed, layout(&[1, 2, 3], &[1, 2, 3], [2, 3, 3]), options, |run| {
        run.take(Guard(true))?;
        for id in 1..=3 {
            run.go_through(vec![Isolate(id), Wait(4), Mend, Hold(2), Settle, Wait(4)])?;
            run.go_through(vec![Pause(id), Wait(3), Resume(id), Hold(2), Settle, Wait(4)])?;
        }
        require(has_logged("it was silent"), "a leader is replaced before its session ends")
    })
}

fn layout(voters: &[i32], brokers: &[i32], factors: [i16; 3]) -> Layout {
    let topology = Topology { metadata_dir: METADATA, ..Topology::new(voters, brokers) };
    Layout { topology, factors, min_insync: 1, has_racks: false, free_bytes: None }
}

fn play(
    seed: u64,
    layout: Layout,
    options: Options,
    script: impl FnOnce(&mut Run) -> Result<(), String>,
) -> (Report, String) {
    Run::new(seed, |_| layout, options).play(seed, script)
}

fn controller(run: &Run, id: i32) -> Result<Controller, String> {
    let (_, node) = run.cluster.members[&id].machine.node().ok_or_else(|| format!("node {id} does not run"))?;
    Ok(node.controller().clone())
}

/// Like [`Run::run_until`], but returns in the very step that reaches the goal.
fn tick_until(run: &mut Run, goal: &str, is_reached: impl Fn() -> bool) -> Result<(), String> {
    let end = run.now() + TIMEOUT;
    while !is_reached() {
        require(run.now() < end, goal)?;
        run.tick()?;
        if run.now().as_millis().is_multiple_of(CHECK_INTERVAL.as_millis()) {
            run.check()?;
        }
    }
    run.note(goal);
    Ok(())
}
