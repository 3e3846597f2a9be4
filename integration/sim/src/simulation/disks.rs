//! Schedules disk faults and tracks lost disks.

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;

use super::super::machine::{DiskMode, Machine};
use super::super::nemesis::DiskFault;
use super::Simulation;
use crate::crash_budget::CrashBudget;

/// How long a node may take to notice that its disk has failed.
const DETECTION_TIMEOUT: Duration = Duration::from_millis(2_500);
/// What the names of the files that shared storage stalls have in common.
const JOURNAL_AND_PROBE: &str = ".goatq-";

/// The simulation's disk fault state.
#[derive(Debug)]
pub(super) struct DiskFaultState {
    kind: DiskMode,
    /// The active fault: node, kind and end time.
    active: Option<(i32, DiskFault, Duration)>,
    /// Whether all nodes have the active fault.
    is_shared: bool,
    /// The node that lost its disk since the cluster was last fully replicated. With `min.insync.replicas=2`, no other
    /// node may.
    lost: Option<i32>,
    /// A node that keeps running after a disk failure, and since when.
    survivor: Option<(i32, Duration)>,
    /// Steps so far.
    steps: u32,
    /// Whether bit rot was injected.
    has_corruption: bool,
    /// Whether a disk may run out of space.
    pub(super) may_fill: bool,
}

impl DiskFaultState {
    pub(super) fn of(kind: DiskMode) -> Self {
        Self {
            kind,
            active: None,
            is_shared: false,
            lost: None,
            survivor: None,
            steps: 0,
            has_corruption: false,
            may_fill: true,
        }
    }

    /// Returns the node whose disk may hold corrupt data.
    pub(super) fn corrupt_node(&self) -> Option<i32> {
        match self.kind {
            DiskMode::Corrupting(id) if self.has_corruption => Some(id),
            _ => None,
        }
    }

    /// Whether a disk read may block.
    pub(super) fn is_any_slow(&self) -> bool {
        matches!(self.active, Some((_, DiskFault::Slow(_), _)))
    }

    /// Whether no disk has a fault or lacks data.
    pub(super) fn is_sound(&self) -> bool {
        self.active.is_none() && self.lost.is_none()
    }

    pub(super) fn has_lost(&self) -> bool {
        self.lost.is_some()
    }

    /// Allows another disk loss, once all replicas are in sync.
    pub(super) fn clear_lost(&mut self) {
        self.lost = None;
    }
}

impl Simulation {
    /// Injects a disk fault if allowed, and returns whether it did.
    pub(super) fn inject_disk_fault(&mut self, id: i32, fault: DiskFault, until: Duration) -> bool {
        let fails = matches!(fault, DiskFault::FailSync | DiskFault::FailWrite);
        let is_excluded = matches!(fault, DiskFault::Full(_)) && !self.disks.may_fill;
        if self.disks.active.is_some() || is_excluded || (fails && !self.may_lose(id)) {
            return false;
        }
        if self.is_down(id) || !self.machine(id).inject_disk_fault(fault, &mut self.rng) {
            return false;
        }
        self.note(&format!("disk fault on node {id}: {fault:?}"));
        if fault == DiskFault::BitRot {
            self.disks.has_corruption = true;
            return true;
        }
        if fails {
            self.disks.lost = Some(id);
            self.crash_budget = if self.page_cache { CrashBudget::CacheLost(id) } else { self.crash_budget };
        }
        self.disks.active = Some((id, fault, until));
        true
    }

    /// Replaces the active fault with one of storage that all nodes share.
    pub(super) fn inject_shared_disk_fault(&mut self, fault: DiskFault, until: Duration) {
        self.clear_disk_fault();
        self.note(&format!("disk fault on all nodes: {fault:?}"));
        for machine in &self.machines {
            match fault {
                DiskFault::Slow(_) => machine.disk().stall(JOURNAL_AND_PROBE),
                _ => drop(machine.inject_disk_fault(fault, &mut self.rng)),
            }
        }
        self.disks.active = Some((self.machines[0].id, fault, until));
        self.disks.is_shared = true;
    }

    /// Whether a node may lose its disk. Page-cache durability holds only while fewer than `min.insync.replicas` caches
    /// are lost, and a killed node counts as possibly lost.
    fn may_lose(&self, id: i32) -> bool {
        self.disks.lost.is_none_or(|lost| lost == id) && (!self.page_cache || self.crash_budget == CrashBudget::Unused)
    }

    /// Advances or ends the active disk fault.
    pub(super) fn step_disk_faults(&mut self, now: Duration) {
        self.check_survivor(now);
        self.stop_for_replacement();
        let Some((id, fault, until)) = self.disks.active else { return };
        if now >= until {
            return self.clear_disk_fault();
        }
        self.disks.steps += 1;
        if let DiskFault::Slow(steps) = fault
            && self.disks.steps.checked_rem(steps) == Some(0)
        {
            self.machine(id).step_slow_disk();
        }
    }

    /// Sooner or later, stops a node that runs on its second disk, so that it gets a new first one.
    fn stop_for_replacement(&mut self) {
        let Some(machine) = self.disks.lost.map(|id| self.machine(id)) else { return };
        let has_second_disk = machine.state.lock().has_second_disk;
        if has_second_disk && machine.has_failed_disk() && machine.has_offline_dir() && self.rng.random_bool(0.005) {
            self.stop(machine.id);
        }
    }

    /// Marks a disk healthy again if its node survives because nothing depended on the failed I/O. The usual durability
    /// checks apply to its later writes.
    fn check_survivor(&mut self, now: Duration) {
        let survives =
            |machine: &Machine| machine.has_failed_disk() && machine.is_serving() && !machine.has_offline_dir();
        let Some(machine) = self.machines.iter().find(|machine| survives(machine)).cloned() else {
            self.disks.survivor = None;
            return;
        };
        let (id, since) = *self.disks.survivor.get_or_insert((machine.id, now));
        if id == machine.id && now >= since + DETECTION_TIMEOUT {
            self.note(&format!("{} keeps running: nothing depended on the failed I/O", machine.host));
            machine.mark_disk_healthy();
            self.disks.survivor = None;
        }
    }

    /// Ends the active disk fault. A failed disk stays failed.
    pub(super) fn clear_disk_fault(&mut self) {
        if let Some((id, fault, _)) = self.disks.active.take() {
            self.note(&format!("fault ended: {fault:?} on node {id}"));
            let is_shared = std::mem::take(&mut self.disks.is_shared);
            for machine in self.machines.iter().filter(|machine| is_shared || machine.id == id) {
                machine.clear_disk_fault();
            }
        }
    }

    /// Replaces a failed disk, sometimes only after another start attempt on it.
    pub(super) fn replace_failed_disk(&mut self, machine: &Arc<Machine>) {
        if !machine.has_failed_disk() || (machine.is_poisoned() && self.rng.random_bool(0.3)) {
            return;
        }
        self.replace_disk(machine);
    }

    /// Takes the data disk of a node that is down, if no other copy is at risk. Returns whether it did.
    pub(super) fn lose_disk(&mut self, id: i32) -> bool {
        let is_allowed = self.disks.kind == DiskMode::Failing && self.disks.is_sound();
        if is_allowed {
            self.replace_disk(&self.machine(id));
        }
        is_allowed
    }

    fn replace_disk(&mut self, machine: &Machine) {
        self.note(&format!("{} gets an empty disk", machine.host));
        machine.replace_disk();
        self.disks.lost = Some(machine.id);
    }
}
