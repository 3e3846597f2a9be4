//! Runs in which an operator copies, restores and adds files, or loses the encryption key.
//!
//! 1. **The last copy stays.** Each acknowledged record that some disk holds after the operator's action is still on
//!    some disk after the start, new writes, compaction and another restart. A node may refuse to start or set records
//!    aside. Nothing entitles it to remove one: every key is unique, and retention is unlimited.
//! 2. If the action leaves all current files in place, every replica serves every acknowledged record.

mod action;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use goatq_protocol::message::IncrementalAlterConfigsRequest;
use goatq_protocol::message::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use goatq_storage::io::Disk;
use goatq_traffic::creator::retry_until;
use goatq_traffic::history::Value;
use rand::RngExt;
use rand::seq::SliceRandom;

use super::copies::{after_journal_replay, intact_records};
use super::steps::topic;
use super::tree::{self, Tree};
use super::{NODES, Run};
use crate::invariants::read_all;
use crate::machine::{DATA, DiskMode, Machine};
use crate::simulation::{Options, Report, poll_to_completion, running_nodes};
use action::{Action, ENCRYPTION_KEYS, Earlier};

/// Two topics with a replica on every node, and two with a single replica. The tables are compacted.
const TOPICS: [&str; 4] = ["events", "table", "single_events", "single_table"];
/// Older than the default retention, so only the dynamic config keeps the records.
const AGE_MS: i64 = 30 * 86_400_000;
/// How long the run waits for a cluster that need not recover.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(3);
/// Enough for a repair, and for a pass of the cleaner and of retention.
const BACKGROUND_MS: u64 = 400;
const SETTINGS: &[(&str, &str)] = &[
    ("log.journal.bytes", "33554432"),
    ("log.index.interval.bytes", "100"),
    ("log.initial.task.delay.ms", "0"),
    ("log.cleaner.backoff.ms", "100"),
    ("log.retention.check.interval.ms", "200"),
    ("log.segment.delete.delay.ms", "50"),
    ("replica.high.watermark.checkpoint.interval.ms", "200"),
    ("controlled.shutdown.max.wait.ms", "0"),
    (ENCRYPTION_KEYS, "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"),
];

type Records = BTreeSet<(String, Value)>;

/// This many consecutive seeds run every action.
pub const FILE_ACTION_COUNT: usize = Action::ALL.len();

/// Runs one action on a single node, on one of three nodes, or on all three. Also returns a description of the run.
pub fn run_files(seed: u64, options: Options) -> (Report, String) {
    let actions = FILE_ACTION_COUNT as u64;
    let action = Action::ALL[(seed % actions) as usize];
    let (nodes, affected) = [(1, 1), (NODES, 1), (NODES, NODES as usize)][(seed / actions % 3) as usize];
    let mut run = Run::idle(seed, options, nodes, DiskMode::Reliable, SETTINGS);
    let mut victims = run.machines.clone();
    victims.shuffle(&mut run.rng);
    let has_journals = seed / actions / 3 % 2 == 1;
    let outcome = run
        .set_up(victims[0].id)
        .and_then(|()| if has_journals { run.create_journals() } else { Ok(()) })
        .and_then(|()| run.act(action, &victims[..affected]));
    let report = Report::new(seed, &run.shared, run.sim.elapsed(), affected, outcome);
    (report, format!("{action:?} on {affected} of {nodes} nodes; journals: {has_journals}"))
}

impl Run {
    fn act(&mut self, action: Action, victims: &[Arc<Machine>]) -> Result<(), String> {
        self.write_segments(1)?;
        let earlier = self.copy_while_running(victims)?;
        self.write_segments(2)?;
        self.reach("the cleaner has merged the segments", Self::is_compacted)?;
        if action == Action::TwoPassCopy || self.rng.random() {
            self.shut_down(victims)?;
        } else {
            self.stop(victims);
        }
        for (machine, earlier) in victims.iter().zip(earlier) {
            let files =
                action.apply(machine, earlier, &mut self.rng).map_err(|error| format!("{action:?}: {error}"))?;
            self.note(&format!("{action:?} on {}: {files:?}", machine.host));
        }
        if !action.keeps_current_files() {
            self.same_metadata = None;
        }
        self.machines.iter().for_each(|machine| machine.state.lock().has_damage = action != Action::LostKey);
        let mut held = self.held_records(true)?;
        self.resume(action, victims)?;
        self.check_held(&held)?;
        let before = self.acknowledged_records();
        self.write_segments(1)?;
        held.extend(&self.acknowledged_records() - &before);
        self.stop(victims);
        self.resume(action, victims)?;
        self.check_held(&held)?;
        if action.keeps_current_files() { self.check_served() } else { Ok(()) }
    }

    fn set_up(&mut self, single: i32) -> Result<(), String> {
        self.reach("the cluster has started", Self::is_in_sync)?;
        let set = |broker: &str, name: &str, value: &str| AlterConfigsResource {
            resource_type: 4,
            resource_name: broker.into(),
            configs: vec![AlterableConfig { name: name.into(), config_operation: 0, value: Some(value.into()) }],
        };
        let password = set(&single.to_string(), "listener.name.ssl.ssl.keystore.password", "example");
        let resources = vec![set("", "log.retention.ms", "-1"), password];
        let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
        self.client(async move |client| {
            retry_until(&mut client.with_nodes(vec![single]), &request, 1, |_, response| {
                response.is_some_and(|response| response.responses.iter().all(|resource| resource.error_code == 0))
            })
            .await;
        })?;
        let topics = TOPICS.map(|name| {
            let mut replicas = if name.starts_with("single") { vec![single] } else { self.shared.config.nodes.clone() };
            replicas.shuffle(&mut self.rng);
            let policy = if name.ends_with("table") { "compact" } else { "delete" };
            topic(name, &replicas, &[("cleanup.policy", policy), ("min.cleanable.dirty.ratio", "0")])
        });
        self.create(topics.into())
    }

    /// A mostly idle directory has no journal.
    fn create_journals(&mut self) -> Result<(), String> {
        let head = Path::new(DATA).join(".goatq-journal");
        for _ in 0..200 {
            self.write(&TOPICS[..2], AGE_MS)?;
            if self.machines.iter().all(|machine| machine.disk().exists(&head).unwrap_or(false)) {
                return Ok(());
            }
        }
        Err("the nodes have created no journals".to_owned())
    }

    /// Fills and rolls the active segments. The last ones get a batch too.
    fn write_segments(&mut self, count: usize) -> Result<(), String> {
        for _ in 0..count {
            self.write(&TOPICS, AGE_MS)?;
            self.roll()?;
        }
        self.write(&TOPICS, AGE_MS).map(drop)
    }

    fn roll(&self) -> Result<(), String> {
        for replica in running_nodes(&self.machines).iter().flat_map(|view| view.node.partitions().all()) {
            let log = replica.log();
            let rolled = log.seal_at(log.log_end_offset(), self.now_ms()).and_then(|()| log.checkpoint(self.now_ms()));
            rolled.map_err(|error| format!("cannot roll {replica:?}: {error}"))?;
        }
        Ok(())
    }

    /// Lists the files, and reads them in a random order while the nodes write, roll and compact.
    fn copy_while_running(&mut self, victims: &[Arc<Machine>]) -> Result<Vec<Earlier>, String> {
        let mut copies = Vec::new();
        for disk in victims.iter().map(|machine| machine.disk()) {
            let mut paths = tree::paths(&disk).map_err(|error| error.to_string())?;
            paths.shuffle(&mut self.rng);
            let later = paths.split_off(self.rng.random_range(0..=paths.len()));
            copies.push((Earlier { files: Tree::read(&disk, paths), snapshot: disk.crash_image() }, later));
        }
        if self.rng.random() {
            self.roll()?;
        }
        self.write(&TOPICS, AGE_MS)?;
        for ((copy, later), machine) in copies.iter_mut().zip(victims) {
            copy.files.0.extend(Tree::read(&machine.disk(), std::mem::take(later)).0);
        }
        Ok(copies.into_iter().map(|(copy, _)| copy).collect())
    }

    fn is_compacted(&self) -> bool {
        let replicas = running_nodes(&self.machines).into_iter().flat_map(|view| view.node.partitions().all());
        replicas
            .map(|replica| replica.log())
            .filter(|log| log.config().cleanup_policy.compact)
            .all(|log| log.segment_spans().last().is_some_and(|(active, _)| log.first_dirty_offset() >= active.start))
    }

    /// Starts the nodes, and has them inspect every segment without waiting for a reader or the scrubber.
    fn resume(&mut self, action: Action, victims: &[Arc<Machine>]) -> Result<(), String> {
        self.start(victims);
        if action.keeps_current_files() {
            self.reach("all replicas are in sync", Self::is_in_sync)?;
        } else {
            self.wait_until(RECOVERY_TIMEOUT, |run| {
                run.is_in_sync() || victims.iter().all(|it| it.refusal().is_some())
            })?;
        }
        let refusals: Vec<_> = victims.iter().filter_map(|machine| machine.refusal()).collect();
        self.note(&format!("in sync: {}; refusals: {refusals:?}", self.is_in_sync()));
        for replica in running_nodes(victims).iter().flat_map(|view| view.node.partitions().all()) {
            let log = replica.log();
            log.segment_spans()
                .iter()
                .filter(|_| action != Action::LostKey)
                .for_each(|(offsets, _)| log.suspect(offsets.start));
        }
        self.pause(BACKGROUND_MS)
    }

    fn acknowledged_records(&self) -> Records {
        let history = self.shared.history.borrow();
        history.acked.iter().flat_map(|(key, values)| values.keys().map(|value| (key.0.clone(), *value))).collect()
    }

    /// Returns the acknowledged records that would outlast a power failure and the journal's replay. The replay could
    /// destroy some too, so `before_replay` adds those in the segments as they are.
    fn held_records(&self, before_replay: bool) -> Result<Records, String> {
        let mut held = Records::new();
        for machine in &self.machines {
            let disk = machine.disk();
            // A directory that does not open stays as it is.
            let replayed = after_journal_replay(&disk).ok().filter(|_| machine.refusal().is_none());
            let unchanged = (before_replay || replayed.is_none()).then_some(disk);
            for disk in replayed.iter().chain(&unchanged) {
                held.extend(intact_records(disk).map_err(|error| format!("cannot read a disk: {error}"))?);
            }
        }
        Ok(&held & &self.acknowledged_records())
    }

    fn check_held(&self, before: &Records) -> Result<(), String> {
        let destroyed = before - &self.held_records(false)?;
        let history = self.shared.history.borrow();
        let offsets: Vec<_> =
            destroyed.iter().map(|(topic, value)| (topic, history.acked[&(topic.clone(), 0)][value])).collect();
        match (before.len(), offsets.len()) {
            (0, _) => Err("the disks held no acknowledged record, so the run checks nothing".to_owned()),
            (_, 0) => Ok(()),
            (all, count) => Err(format!("the last copy is destroyed, for {count} of {all} records: {offsets:?}")),
        }
    }

    pub(super) fn check_served(&self) -> Result<(), String> {
        let replicas = poll_to_completion(read_all(&running_nodes(&self.machines), None)).ok_or("a read blocked")??;
        for (key, acknowledged) in &self.shared.history.borrow().acked {
            for (node, replica) in replicas.get(key).ok_or(format!("no node has {key:?}"))? {
                let value_at = |offset| replica.records.get(offset).and_then(|record| record.value);
                if let Some((_, offset)) =
                    acknowledged.iter().find(|(value, offset)| value_at(*offset) != Some(**value))
                {
                    return Err(format!("record lost: node {node} does not serve offset {offset} of {key:?}"));
                }
            }
        }
        Ok(())
    }
}
