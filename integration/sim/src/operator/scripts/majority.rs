//! Scripts for the commit and election rules of `fsync-majority`.
//!
//! A fourth node is the only voter and has no replica, so that any replica can return alone or miss the metadata.

use std::time::Duration;

use goatq_protocol::record::BatchOptions;
use goatq_traffic::LOAD;
use goatq_traffic::history::Value;
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::{NO_CHECKPOINTS, ensure, finish};
use crate::clients::durabilities;
use crate::invariants::in_sync::IsrHasCommitted;
use crate::invariants::majority::MajorityHasSynced;
use crate::machine::{CrashKind, DiskMode, host};
use crate::operator::Run;
use crate::operator::copies::Copies;
use crate::operator::steps::{batch, topic};
use crate::simulation::{Options, Report, running_nodes};

const VOTER: i32 = 1;
/// The replica that loses the record.
const SLOW: i32 = 2;
const SECOND: i32 = 3;
const THIRD: i32 = 4;
/// The record at stake, which follows two others.
const RECORD: Value = Value { producer: 7, number: 7 };
const OFFSET: i64 = 2;
/// A replica that would lead too early does so within this time, even if a request of its own times out first.
const ELECTION_TIME: Duration = Duration::from_secs(3);
const MAX_LAG: Duration = Duration::from_secs(30);
/// A crash loses an unsynced write about every second time.
const MAX_CRASH_DRAWS: usize = 100;

/// A name, the first leader and the steps.
type Script = (&'static str, i32, fn(&mut Run) -> Result<(), String>);

pub(super) const SCRIPTS: [Script; 8] = [
    ("two disks of three are held back", THIRD, two_held_disks),
    ("a leader loses what it has acknowledged", SLOW, lone_return),
    ("a clean restart after a crash", THIRD, clean_restart),
    ("a deposed leader commits with a stale follower", THIRD, stale_commit),
    ("an empty disk in a comparison", THIRD, empty_disk),
    ("a crash after a change to fsync", THIRD, change_to_fsync),
    ("an unclean election waits for a comparison", THIRD, unclean_election_waits),
    ("an unclean election follows the wait", THIRD, unclean_election_follows),
];

pub(super) fn run((name, leader, script): Script, seed: u64, options: Options) -> (Report, String) {
    let mut run = Run::assemble(StdRng::seed_from_u64(seed), options, THIRD, VOTER, DiskMode::Failing);
    run.configure(&[NO_CHECKPOINTS[0], ("replica.lag.time.max.ms", &MAX_LAG.as_millis().to_string())]);
    let outcome = prepare(&mut run, leader).and_then(|()| script(&mut run)).and_then(|()| finish(&mut run));
    (Report::new(seed, &run.shared, run.sim.elapsed(), 1, outcome), name.to_owned())
}

/// Creates the topic with two records on every disk, and then holds back the slow disk.
fn prepare(run: &mut Run, leader: i32) -> Result<(), String> {
    run.reach("the cluster has started", Run::is_in_sync)?;
    let mut replicas = [SLOW, SECOND, THIRD];
    replicas.sort_by_key(|id| *id != leader);
    // The durability must raise the minimum to a majority.
    run.create(vec![topic(LOAD, &replicas, &[("durability", "fsync-majority"), ("min.insync.replicas", "1")])])?;
    run.invariants = vec![Box::new(IsrHasCommitted::default()), Box::new(MajorityHasSynced::default())];
    ensure(run.write(&[LOAD], 0)?, "a write has failed")?;
    run.reach("every disk has the first records", |run| {
        replicas.iter().all(|id| run.replica(*id, LOAD).is_some_and(|it| it.log().durable_end() == OFFSET))
    })?;
    run.machine(SLOW).hold_writes();
    Ok(())
}

/// The record commits with the second sync, and no sooner.
fn two_held_disks(run: &mut Run) -> Result<(), String> {
    run.machine(SECOND).hold_writes();
    ensure(!send_record(run)?, "one sync has acknowledged a record")?;
    ensure(has_unsynced_record(run, SLOW) && has_unsynced_record(run, SECOND), "the disks were not held back")?;
    run.machine(SECOND).release_writes();
    await_commit(run)?;
    ensure(has_unsynced_record(run, SLOW) && has_isr_of(run, 3), "the commit has waited for the slow disk")?;
    run.machine(SLOW).release_writes();
    Ok(())
}

fn lone_return(run: &mut Run) -> Result<(), String> {
    commit_without_slow_disk(run)?;
    return_alone(run)?;
    recover_with_second(run)
}

fn clean_restart(run: &mut Run) -> Result<(), String> {
    commit_without_slow_disk(run)?;
    return_alone(run)?;
    run.shut_down(&[run.machine(SLOW)])?;
    start_without_election(run, SLOW)?;
    recover_with_second(run)
}

/// Two replicas run, but the only copy of the record is on the third.
fn empty_disk(run: &mut Run) -> Result<(), String> {
    commit_without_slow_disk(run)?;
    return_alone(run)?;
    run.machine(SECOND).replace_disk();
    start_without_election(run, SECOND)?;
    run.start_one(THIRD);
    Ok(())
}

fn change_to_fsync(run: &mut Run) -> Result<(), String> {
    commit_without_slow_disk(run)?;
    let change = async |mut client| durabilities::set(&mut client, VOTER, Some(LOAD), Some("fsync")).await;
    ensure(run.client(change)?, "the change has failed")?;
    return_alone(run)?;
    recover_with_second(run)
}

fn unclean_election_waits(run: &mut Run) -> Result<(), String> {
    allow_unclean_elections(run)?;
    lone_return(run)
}

/// The other replicas stay down, so the record is given up.
fn unclean_election_follows(run: &mut Run) -> Result<(), String> {
    allow_unclean_elections(run)?;
    commit_without_slow_disk(run)?;
    return_alone(run)?;
    run.invariants.clear();
    ensure(!run.wait_until(MAX_LAG - ELECTION_TIME * 2, has_leader)?, "the election has not waited")?;
    ensure(run.wait_until(ELECTION_TIME * 2, has_leader)?, "no election has followed the wait")?;
    run.shared.history.borrow_mut().acked.values_mut().for_each(|acked| acked.retain(|value, _| *value != RECORD));
    run.start_one(SECOND);
    run.start_one(THIRD);
    Ok(())
}

fn allow_unclean_elections(run: &mut Run) -> Result<(), String> {
    let name = "unclean.leader.election.enable";
    let change = async move |mut client| durabilities::alter(&mut client, VOTER, Some(LOAD), name, Some("true")).await;
    ensure(run.client(change)?, "the change has failed")
}

/// The slow replica acknowledges the record and loses it. The second gets it only after the slow one has asked for its
/// log end. Neither it nor the old leader knows that their epoch is over, so they commit the record.
fn stale_commit(run: &mut Run) -> Result<(), String> {
    let links = [[SECOND, VOTER], [THIRD, VOTER], [THIRD, SECOND]];
    links.iter().for_each(|[one, other]| run.sim.hold(host(*one), host(*other)));
    ensure(!send_record(run)?, "a record that an in-sync replica lacks was acknowledged")?;
    ensure(has_unsynced_record(run, SLOW), "the slow replica has not received the record")?;
    run.reach("the others are fenced", |run| run.assignment(LOAD).is_some_and(|it| it.isr == [SLOW]))?;
    lose_record(run)?;
    run.sim.hold(host(SLOW), host(THIRD));
    run.start_one(SLOW);
    run.reach("the slow replica has returned", |run| run.machine(SLOW).is_serving())?;
    run.wait_until(ELECTION_TIME, has_leader)?;
    run.sim.release(host(THIRD), host(SECOND));
    await_commit(run)?;
    links.iter().chain(&[[SLOW, THIRD]]).for_each(|[one, other]| run.sim.release(host(*one), host(*other)));
    Ok(())
}

fn commit_without_slow_disk(run: &mut Run) -> Result<(), String> {
    ensure(send_record(run)? && has_isr_of(run, 3), "the commit has waited for the slow disk")?;
    record_commit(run);
    ensure(has_unsynced_record(run, SLOW), "the disk was not held back")
}

/// All replicas lose power, the slow one last so that it stays eligible. Only that one returns.
fn return_alone(run: &mut Run) -> Result<(), String> {
    for id in [SECOND, THIRD] {
        run.crash(&run.machine(id), CrashKind::PowerCut);
        run.reach("it has left the ISR", |run| run.assignment(LOAD).is_some_and(|it| !it.isr.contains(&id)))?;
    }
    lose_record(run)?;
    start_without_election(run, SLOW)
}

fn start_without_election(run: &mut Run, id: i32) -> Result<(), String> {
    run.start_one(id);
    run.reach("the node serves", |run| run.machine(id).is_serving())?;
    ensure(!run.wait_until(ELECTION_TIME, has_leader)?, "a replica leads without a majority of intact logs")
}

/// The second replica has the record, but is not eligible.
fn recover_with_second(run: &mut Run) -> Result<(), String> {
    run.start_one(SECOND);
    run.reach("two replicas are in sync", |run| has_isr_of(run, 2))?;
    let has_copied = running_nodes(&run.machines)
        .iter()
        .any(|view| view.id == SLOW && view.node.metrics.replication.copied_recoveries.get() == 1);
    ensure(has_copied, "the slow replica has not counted its recovery")?;
    run.check_served()?;
    run.start_one(THIRD);
    Ok(())
}

/// Cuts the slow node's power. Of the disks that this may leave, it gets one without the record.
fn lose_record(run: &mut Run) -> Result<(), String> {
    let machine = run.machine(SLOW);
    for _ in 0..MAX_CRASH_DRAWS {
        let disk = machine.disk().crash_image();
        disk.set_bandwidth(None);
        if Copies::read(&disk, &[RECORD].into())?.served.is_empty() {
            run.crash(&machine, CrashKind::PowerCut);
            machine.state.lock().disk = disk;
            return Ok(());
        }
    }
    Err("the slow disk has synced the record".to_owned())
}

/// Returns whether the record was acknowledged before the request timed out.
fn send_record(run: &mut Run) -> Result<bool, String> {
    Ok(run.send(&[LOAD], &batch(BatchOptions::default(), run.now_ms(), &[RECORD]))? == [Some(OFFSET)])
}

fn await_commit(run: &mut Run) -> Result<(), String> {
    run.reach("the record commits", |run| run.replica(THIRD, LOAD).is_some_and(|it| it.high_watermark() > OFFSET))?;
    record_commit(run);
    Ok(())
}

fn record_commit(run: &Run) {
    run.shared.history.borrow_mut().acknowledged(run.sim.elapsed(), &(LOAD.to_owned(), 0), OFFSET, &[RECORD]);
}

fn has_unsynced_record(run: &Run, id: i32) -> bool {
    run.replica(id, LOAD).is_some_and(|it| it.log_end_offset() > OFFSET && it.log().durable_end() == OFFSET)
}

fn has_leader(run: &Run) -> bool {
    run.assignment(LOAD).is_some_and(|it| it.has_leader())
}

fn has_isr_of(run: &Run, size: usize) -> bool {
    run.assignment(LOAD).is_some_and(|it| it.isr.len() == size)
}
