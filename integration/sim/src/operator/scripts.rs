//! Scripted runs for cases that random faults reach too rarely. Each fails unless it reaches its case.

mod handover;
mod majority;

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use goatq_backup::simulated::BackupCommand;
use goatq_protocol::message::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use goatq_protocol::record::{BatchOptions, split};
use goatq_storage::io::Disk;
use goatq_storage::io::sim::{Fault, SimDisk};
use goatq_traffic::client::Client;
use goatq_traffic::history::Value;
use goatq_traffic::{LOAD, Stage};
use rand::RngExt;

use super::copies::after_journal_replay;
use super::steps::{batch, topic};
use super::{NODES, Run};
use crate::invariants::Invariant;
use crate::invariants::good_copy::check_repaired;
use crate::invariants::in_sync::IsrHasCommitted;
use crate::lasting::log_lines::has_logged;
use crate::machine::{CrashKind, DATA, DiskMode, SECOND_DATA, host};
use crate::simulation::backup::Operator;
use crate::simulation::{Options, Report, running_nodes};
use crate::store::FaultyStore;

/// The positions of the lowest byte of fields in a batch header.
const BASE_OFFSET: usize = 7;
const LEADER_EPOCH: usize = 15;
const PRODUCER_ID: usize = 50;

const ELECTION_TIMEOUT: Duration = Duration::from_millis(300);
/// Held messages do not get a node fenced.
const LONG_SESSIONS: &[(&str, &str)] = &[("broker.session.timeout.ms", "20000"), ("node.silence.timeout.ms", "10000")];
const FREQUENT_CHECKPOINTS: &[(&str, &str)] = &[("replica.high.watermark.checkpoint.interval.ms", "100")];
const NO_CHECKPOINTS: &[(&str, &str)] = &[("replica.high.watermark.checkpoint.interval.ms", "600000")];
const TIERING: (&str, &str) = ("remote.log.storage.system.enable", "true");
const TIERED_WITH_LONG_SESSIONS: &[(&str, &str)] =
    &[TIERING, ("remote.log.manager.task.interval.ms", "200"), LONG_SESSIONS[0], LONG_SESSIONS[1], NO_CHECKPOINTS[0]];

/// The active controller, and the other two nodes.
type Nodes = [i32; 3];
/// A name, the nodes' settings and the steps.
type Script = (&'static str, &'static [(&'static str, &'static str)], fn(&mut Run, Nodes) -> Result<(), String>);

/// This many consecutive seeds run every script.
pub const SCRIPT_COUNT: usize = SCRIPTS.len() + majority::SCRIPTS.len() + handover::SCRIPTS.len();
const SCRIPTS: [Script; 12] = [
    ("a restore that starts inside a batch", &[], restore_inside_a_batch),
    ("a late ISR expansion", LONG_SESSIONS, late_isr_expansion),
    ("deletions during a backup", &[], deletions_during_a_backup),
    ("a voter that announces itself twice", &[], repeated_announcement),
    ("an unreported empty log", &[], unreported_empty_log),
    ("a last batch with a wrong offset", NO_CHECKPOINTS, |run, nodes| wrong_header(run, nodes, BASE_OFFSET)),
    ("a last batch with a wrong epoch", NO_CHECKPOINTS, |run, nodes| wrong_header(run, nodes, LEADER_EPOCH)),
    ("a leader with incomplete producer state", FREQUENT_CHECKPOINTS, incomplete_producers),
    ("power failures after acknowledgements", &[], power_failures),
    ("a new disk that fails at once", &[], failing_new_disk),
    ("damage after an unknown upload", TIERED_WITH_LONG_SESSIONS, unknown_upload),
    ("an upload that a replica cannot place", TIERED_WITH_LONG_SESSIONS, unrecognized_upload),
];

/// Runs the script that a seed selects, and also returns its name.
pub fn run_script(seed: u64, options: Options) -> (Report, String) {
    let index = (seed % SCRIPT_COUNT as u64) as usize;
    let Some(&(name, settings, script)) = SCRIPTS.get(index) else {
        let index = index - SCRIPTS.len();
        return match majority::SCRIPTS.get(index) {
            Some(script) => majority::run(*script, seed, options),
            None => handover::run(handover::SCRIPTS[index - majority::SCRIPTS.len()], seed, options),
        };
    };
    let mut run = Run::idle(seed, options, NODES, DiskMode::Failing, settings);
    if settings.contains(&TIERING) {
        let store = FaultyStore::new(seed, 0.0);
        for machine in &run.machines {
            machine.state.lock().store = Some(store.clone());
        }
    }
    let outcome = run.reach("the cluster has started", |run| run.is_in_sync() && all_vote(run)).and_then(|()| {
        let controller = running_nodes(&run.machines)[0].node.controller().status().leader.ok_or("no controller")?;
        script(&mut run, [controller, controller % NODES + 1, (controller + 1) % NODES + 1])
    });
    (Report::new(seed, &run.shared, run.sim.elapsed(), 1, outcome), name.to_owned())
}

/// The only replica loses power as soon as it has acknowledged a write.
fn power_failures(run: &mut Run, [_, leader, _]: Nodes) -> Result<(), String> {
    run.create(vec![topic(LOAD, &[leader], &[])])?;
    for _ in 0..8 {
        ensure(run.write(&[LOAD], 0)?, "a write has failed")?;
        run.crash(&run.machine(leader), CrashKind::PowerCut);
        run.start_one(leader);
        finish(run)?;
    }
    Ok(())
}

/// A new disk fails while the node opens it. The node runs on its other disk until it gets a third.
fn failing_new_disk(run: &mut Run, [_, leader, follower]: Nodes) -> Result<(), String> {
    create_and_write(run, &[leader, follower])?;
    let machine = run.machine(follower);
    run.kill(follower);
    machine.replace_disk();
    machine.state.lock().operator.settings.push(("log.dirs", format!("{DATA},{SECOND_DATA}")));
    run.start_one(follower);
    machine.disk().inject(Fault::FailSync(format!("{DATA}/meta.properties")));
    run.reach("the node runs on its other disk", |_| machine.is_serving() && machine.has_offline_dir())?;
    ensure(!machine.is_poisoned(), "the directory has failed only after it was opened")?;
    run.kill(follower);
    machine.replace_disk();
    run.start_one(follower);
    finish(run)
}

/// A follower finds damage in records that only the object store has, before its metadata lists their upload.
fn unknown_upload(run: &mut Run, nodes @ [controller, _, follower]: Nodes) -> Result<(), String> {
    upload_unnoticed(run, nodes)?;
    run.machine(follower).disk().overwrite(&first_segment(), &[]).map_err(|error| error.to_string())?;
    await_postponed_repair(run, follower, "not yet in this node's metadata")?;
    run.sim.release(host(follower), host(controller));
    await_repair(run, follower)
}

/// A follower reads the only copy of its missing records before it knows their epoch or the high watermark.
fn unrecognized_upload(run: &mut Run, nodes @ [controller, leader, follower]: Nodes) -> Result<(), String> {
    upload_unnoticed(run, nodes)?;
    run.kill(follower);
    let machine = run.machine(follower);
    let damaged = after_journal_replay(&machine.disk()).and_then(|disk| {
        disk.remove_file(&first_segment())?;
        let epochs = first_segment().with_file_name("leader-epoch-checkpoint");
        if disk.exists(&epochs)? {
            disk.remove_file(&epochs)?;
        }
        Ok(disk)
    });
    machine.state.lock().disk = damaged.map_err(|error| error.to_string())?;
    run.sim.release(host(follower), host(controller));
    run.sim.hold(host(follower), host(leader));
    run.start_one(follower);
    run.reach("the damage is found", |_| has_logged("found a damaged segment"))?;
    // The repair asks the store once the leader has been silent for a while.
    run.pause(300)?;
    run.sim.release(host(follower), host(leader));
    // That happens before the node serves, so only its log shows it.
    run.reach("the repair is postponed", |_| has_logged("not yet known to be committed"))?;
    await_repair(run, follower)
}

fn await_postponed_repair(run: &mut Run, node: i32, reason: &str) -> Result<(), String> {
    let replica = run.replica(node, LOAD).ok_or("the node has stopped")?;
    run.reach("a repair has failed", |_| {
        let status = replica.repair_status();
        status.error.is_some() || !status.lost.is_empty()
    })?;
    let status = replica.repair_status();
    let is_postponed = status.lost.is_empty() && status.error.as_ref().is_some_and(|error| error.contains(reason));
    ensure(is_postponed, &format!("the repair has ended with {status:?}"))
}

fn await_repair(run: &mut Run, node: i32) -> Result<(), String> {
    run.reach("the damage is gone", |run| {
        run.is_in_sync() && run.replica(node, LOAD).is_some_and(|it| !it.needs_repair())
    })
}

/// Holds the follower's metadata back, while the leader uploads and deletes its first segment.
fn upload_unnoticed(run: &mut Run, [controller, leader, follower]: Nodes) -> Result<(), String> {
    let configs = [("remote.storage.enable", "true"), ("local.retention.bytes", "0"), ("segment.ms", "100")];
    run.create(vec![topic(LOAD, &[leader, follower], &configs)])?;
    run.reach("the store is in use", |run| has_logged("has adopted its object store") && run.is_in_sync())?;
    run.sim.hold(host(follower), host(controller));
    for _ in 0..2 {
        ensure(run.write(&[LOAD], 0)?, "a write has failed")?;
        run.pause(200)?;
    }
    let machine = run.machine(follower);
    run.reach("only the follower has the first segment", |run| {
        run.replica(leader, LOAD).is_some_and(|it| it.local_start_offset() > 0)
            && machine.disk().inspect(&first_segment()).is_ok_and(|content| !content.is_empty())
    })?;
    machine.state.lock().has_damage = true;
    Ok(())
}

/// A follower loses its records and restarts while its leader's request to add it to the ISR is in flight.
fn late_isr_expansion(run: &mut Run, [controller, leader, follower]: Nodes) -> Result<(), String> {
    run.create(vec![topic(LOAD, &[leader, follower], &[("min.insync.replicas", "1"), ("durability", "page-cache")])])?;
    run.sim.hold(host(leader), host(follower));
    run.write(&[LOAD], 0)?;
    let is_committed_on = |run: &Run, id| run.replica(id, LOAD).is_some_and(|it| it.high_watermark() > 0);
    run.reach("the leader has committed alone", |run| is_committed_on(run, leader))?;
    run.pause(100)?;
    run.sim.hold(host(leader), host(controller));
    run.sim.release(host(leader), host(follower));
    run.reach("the follower has caught up", |run| is_committed_on(run, follower))?;
    run.pause(60)?;
    ensure(run.assignment(LOAD).is_some_and(|it| it.isr == [leader]), "the expansion was not delayed")?;
    run.kill(follower);
    run.machine(follower).disk().overwrite(&first_segment(), &[]).map_err(|error| error.to_string())?;
    run.sim.hold(host(leader), host(follower));
    run.start_one(follower);
    run.reach("the follower is unfenced", |run| run.machine(follower).is_serving())?;
    run.sim.release(host(leader), host(controller));
    for _ in 0..50 {
        run.pause(20)?;
        IsrHasCommitted::default().check(&running_nodes(&run.machines))?;
    }
    run.sim.release(host(leader), host(follower));
    finish(run)
}

/// A voter with a new disk restarts, so the controller handles two of its announcements at once.
fn repeated_announcement(run: &mut Run, [_, voter, _]: Nodes) -> Result<(), String> {
    for delay_ms in [160, 200, 120, 240] {
        run.kill(voter);
        // Until then, the controller turns the announcements of a new disk away.
        run.reach("the broker is fenced", |run| {
            running_nodes(&run.machines).iter().all(|view| !view.node.controller().image().brokers.may_lead(voter))
        })?;
        run.machine(voter).state.lock().disk = SimDisk::new(run.rng.random());
        run.start_one(voter);
        run.pause(delay_ms)?;
        run.kill(voter);
        run.start_one(voter);
        // The controller takes an election timeout to handle an announcement. An earlier demotion is therefore the
        // answer to the first process, and comes while it handles the second.
        let has_overlap = all_vote(run) && run.wait_until(ELECTION_TIMEOUT, |run| !all_vote(run))?;
        run.pause(500)?;
        run.reach("the voter has its vote again", |run| run.is_in_sync() && all_vote(run))?;
        if has_overlap {
            return Ok(());
        }
    }
    Err("no two announcements overlapped".to_owned())
}

/// An ELR member restarts between creating an empty log on a new disk and reporting it.
fn unreported_empty_log(run: &mut Run, [controller, leader, follower]: Nodes) -> Result<(), String> {
    create_and_write(run, &[leader, follower])?;
    run.kill(follower);
    let is_in_elr = |run: &Run| run.assignment(LOAD).is_some_and(|it| it.elr == [follower]);
    run.reach("the follower is in the ELR", is_in_elr)?;
    run.machine(follower).disk().remove_dir_all(Path::new(DATA)).map_err(|error| error.to_string())?;
    run.start_one(follower);
    let folder = Path::new(DATA).join(format!("{LOAD}-0"));
    run.reach("the empty log exists", |run| run.machine(follower).disk().exists(&folder).unwrap_or(false))?;
    run.sim.partition(host(follower), host(controller));
    run.kill(follower);
    run.pause(100)?;
    ensure(is_in_elr(run), "the follower has reported its log before the crash")?;
    run.sim.repair(host(follower), host(controller));
    run.kill(leader);
    run.start_one(follower);
    run.reach("only the follower can lead", |run| {
        run.machine(follower).is_serving() && run.assignment(LOAD).is_some_and(|it| it.leader != leader)
    })?;
    run.pause(500)?;
    ensure(run.assignment(LOAD).is_some_and(|it| !it.has_leader()), "an empty log leads")?;
    run.start_one(leader);
    finish(run)
}

/// After a crash, the last batch has a flipped bit in a field that no CRC covers.
fn wrong_header(run: &mut Run, [controller, leader, follower]: Nodes, field: usize) -> Result<(), String> {
    create_and_write(run, &[leader, follower, controller])?;
    run.kill(leader);
    flip(run, leader, 1, field)?;
    run.start_one(leader);
    run.reach("the batch is replaced", |_| {
        // Its first fetch may come before the comparison.
        has_logged("a batch at different offsets or epochs") || has_logged("follower log diverged")
    })?;
    finish(run)?;
    check_repaired(&run.machines, &(LOAD.to_owned(), 0))
}

/// A corrupt batch names a producer that never was. Its real producer retries before the leader can repair it.
fn incomplete_producers(run: &mut Run, [_, leader, follower]: Nodes) -> Result<(), String> {
    run.create(vec![topic(LOAD, &[leader, follower], &[("min.insync.replicas", "1")])])?;
    let batches = [10, 20, 30].map(|producer| {
        let options = BatchOptions {
            producer_id: i64::from(producer),
            producer_epoch: 0,
            base_sequence: 0,
            ..Default::default()
        };
        batch(options, run.now_ms(), &[Value { producer, number: 0 }])
    });
    for (offset, batch) in (0..).zip(&batches) {
        ensure(run.send(&[LOAD], batch)? == [Some(offset)], "a write has failed")?;
    }
    run.kill(follower);
    run.reach("the leader is alone", |run| run.assignment(LOAD).is_some_and(|it| it.isr == [leader]))?;
    run.pause(1_500)?;
    run.kill(leader);
    flip(run, leader, 1, PRODUCER_ID)?;
    run.start_one(leader);
    run.reach("it leads with incomplete producer state", |run| {
        run.replica(leader, LOAD).is_some_and(|it| it.is_leader() && it.log().has_incomplete_producers())
    })?;
    let log = run.replica(leader, LOAD).ok_or("the leader has stopped")?.log();
    ensure(log.producers().iter().all(|it| it.producer_id % 10 == 0), "a corrupt batch has added a producer")?;
    run.send(&[LOAD], &batches[1])?;
    ensure(log.log_end_offset() == 3, "a retry is stored twice")?;
    run.start_one(follower);
    run.reach("the log is repaired", |run| run.is_in_sync() && !log.is_damaged())?;
    ensure(run.send(&[LOAD], &batches[1])? == [Some(1)], "the retry does not get its first offset")
}

/// The backup's log starts inside a batch. No replica may have the deleted record when the restore ends.
fn restore_inside_a_batch(run: &mut Run, nodes: Nodes) -> Result<(), String> {
    create_and_write(run, &nodes)?;
    let mut operator = backup_operator(run);
    run.client(async move |mut client| {
        delete_records(&mut client, nodes[0], 1).await;
        back_up_and_restore(&mut operator).await;
    })?;
    let starts = nodes.map(|id| run.replica(id, "restored").map(|replica| replica.log_start_offset()));
    ensure(starts == [Some(1); 3], &format!("the restored replicas start at {starts:?}"))
}

/// A client deletes one record after the other while a backup runs. The backup must have those that existed at its time.
fn deletions_during_a_backup(run: &mut Run, nodes: Nodes) -> Result<(), String> {
    const RECORDS: u32 = 60;
    const CLOCK_MARGIN_MS: i64 = 20;
    run.create(vec![topic(LOAD, &nodes[..1], &[])])?;
    let values: Vec<_> = (0..RECORDS).map(|number| Value { producer: 0, number }).collect();
    run.send(&[LOAD], &batch(BatchOptions::default(), run.now_ms(), &values))?;
    let mut operator = backup_operator(run);
    let shared = run.shared.clone();
    let (time_ms, requested_ms) = run.client(async move |mut client| {
        let deletions = async {
            let mut requested_ms = Vec::new();
            for offset in 1..RECORDS {
                requested_ms.push(shared.env.wall_ms());
                delete_records(&mut client, nodes[0], offset.into()).await;
            }
            requested_ms
        };
        tokio::join!(back_up_and_restore(&mut operator), deletions)
    })?;
    let allowed = requested_ms.iter().filter(|at_ms| **at_ms <= time_ms + CLOCK_MARGIN_MS).count() as i64;
    let start_of = |topic| nodes.iter().find_map(|id| run.replica(*id, topic)).map(|it| it.log_start_offset());
    ensure(start_of(LOAD) > Some(allowed), "no record was deleted during the backup")?;
    let start = start_of("restored").ok_or("nothing was restored")?;
    ensure(start <= allowed, &format!("the backup lacks records: it starts at {start}, not by {allowed}"))
}

/// Returns an operator whose commands and store have no faults.
fn backup_operator(run: &mut Run) -> Operator {
    run.shared.stage.set(Stage::Drain);
    Operator::new(run.shared.clone(), run.rng.random(), run.options)
}

/// Returns the time of the backup.
async fn back_up_and_restore(operator: &mut Operator) -> i64 {
    let create =
        async |command: BackupCommand| Ok(command.create(LOAD, true).await?.ok_or("the verification failed")?);
    let time_ms: i64 = Box::pin(operator.retry("backup", create)).await;
    let restore = async |command: BackupCommand| command.restore(time_ms, None, LOAD, "restored").await;
    Box::pin(operator.retry("restore", restore)).await;
    time_ms
}

async fn delete_records(client: &mut Client, leader: i32, offset: i64) {
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset }];
    let topics = vec![DeleteRecordsTopic { name: LOAD.into(), partitions }];
    client.request(leader, &DeleteRecordsRequest { topics, timeout_ms: 1_000 }, 2).await.ok();
}

fn ensure(holds: bool, violation: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(violation.to_owned()) }
}

fn all_vote(run: &Run) -> bool {
    running_nodes(&run.machines).iter().all(|view| {
        let status = view.node.controller().status();
        status.voters.values().filter(|voter| !voter.directory_id.is_zero()).count() == run.machines.len()
    })
}

/// Creates the topic with two batches of two records.
fn create_and_write(run: &mut Run, replicas: &[i32]) -> Result<(), String> {
    run.create(vec![topic(LOAD, replicas, &[])])?;
    ensure(run.write(&[LOAD], 0)? && run.write(&[LOAD], 0)?, "a write has failed")
}

fn finish(run: &mut Run) -> Result<(), String> {
    run.reach("all replicas are in sync", Run::is_in_sync)?;
    run.check_served()
}

fn first_segment() -> PathBuf {
    Path::new(DATA).join(format!("{LOAD}-0/{:020}.log", 0))
}

/// Flips the lowest bit of a byte in the batch with this index. The journal no longer has that batch.
fn flip(run: &Run, node: i32, index: usize, byte: usize) -> Result<(), String> {
    let machine = run.machine(node);
    let flipped = after_journal_replay(&machine.disk()).and_then(|disk| {
        let content = Bytes::from(disk.inspect(&first_segment())?);
        let start: usize = split(&content).map_while(Result::ok).take(index).map(|batch| batch.size()).sum();
        disk.flip_bit(&first_segment(), (start + byte) as u64, 0).map(|()| disk)
    });
    let mut state = machine.state.lock();
    state.disk = flipped.map_err(|error| error.to_string())?;
    state.has_damage = true;
    Ok(())
}
