//! Schedules disk faults and tracks lost disks.

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;

use super::super::machine::{Disks, Machine};
use super::super::nemesis::Illness;
use super::super::worn::Worn;
use super::World;

/// How long a node may take to notice that its disk has failed.
const NOTICE: Duration = Duration::from_millis(2_500);

/// The simulation's disk fault state.
#[derive(Debug)]
pub(super) struct Ward {
    kind: Disks,
    /// The active fault: node, kind and end time.
    ill: Option<(i32, Illness, Duration)>,
    /// The node that lost its disk since the cluster was last fully replicated. With `min.insync.replicas=2`, no other
    /// node may.
    lost: Option<i32>,
    /// A node that keeps running after a disk failure, and since when.
    spared: Option<(i32, Duration)>,
    /// Steps so far.
    steps: u32,
    /// Whether bit rot was injected.
    has_rotted: bool,
}

impl Ward {
    pub(super) fn of(kind: Disks) -> Self {
        Self { kind, ill: None, lost: None, spared: None, steps: 0, has_rotted: false }
    }

    /// Returns the node whose disk may hold corrupt data.
    pub(super) fn rotten(&self) -> Option<i32> {
        match self.kind {
            Disks::Rotten(id) if self.has_rotted => Some(id),
            _ => None,
        }
    }

    /// Whether a disk read may block.
    pub(super) fn is_any_slow(&self) -> bool {
        matches!(self.ill, Some((_, Illness::Slow(_), _)))
    }

    pub(super) fn has_lost(&self) -> bool {
        self.lost.is_some()
    }

    /// Allows another disk loss, once all replicas are in sync.
    pub(super) fn whole(&mut self) {
        self.lost = None;
    }
}

impl World {
    /// Injects a disk fault if allowed, and returns whether it did.
    pub(super) fn fall_ill(&mut self, id: i32, illness: Illness, until: Duration) -> bool {
        let fails = matches!(illness, Illness::FailSync | Illness::FailWrite);
        if self.disks.ill.is_some() || (fails && !self.may_lose(id)) {
            return false;
        }
        if self.is_down(id) || !self.machine(id).fall_ill(illness, &mut self.rng) {
            return false;
        }
        self.note(&format!("disk fault on node {id}: {illness:?}"));
        if illness == Illness::Rot {
            self.disks.has_rotted = true;
            return true;
        }
        if fails {
            self.disks.lost = Some(id);
            self.worn = if self.page_cache { Worn::Torn(id) } else { self.worn };
        }
        self.disks.ill = Some((id, illness, until));
        true
    }

    /// Whether a node may lose its disk. Page-cache durability holds only while fewer than `min.insync.replicas` caches
    /// are lost, and a killed node counts as possibly lost.
    fn may_lose(&self, id: i32) -> bool {
        self.disks.lost.is_none_or(|lost| lost == id) && (!self.page_cache || self.worn == Worn::Not)
    }

    /// Advances or ends the active disk fault.
    pub(super) fn visit_disks(&mut self, now: Duration) {
        self.spare(now);
        let Some((id, illness, until)) = self.disks.ill else { return };
        if now >= until {
            return self.cure();
        }
        self.disks.steps += 1;
        if let Illness::Slow(steps) = illness
            && self.disks.steps.checked_rem(steps) == Some(0)
        {
            self.machine(id).drag();
        }
    }

    /// Marks a disk healthy again if its node survives because nothing depended on the failed I/O. The usual durability
    /// checks apply to its later writes.
    fn spare(&mut self, now: Duration) {
        let goes_on = |machine: &Machine| machine.has_failed_disk() && machine.is_serving() && !machine.is_marked();
        let Some(machine) = self.machines.iter().find(|machine| goes_on(machine)).cloned() else {
            self.disks.spared = None;
            return;
        };
        let (id, since) = *self.disks.spared.get_or_insert((machine.id, now));
        if id == machine.id && now >= since + NOTICE {
            self.note(&format!("{} keeps running: nothing depended on the failed I/O", machine.host));
            machine.forgive();
            self.disks.spared = None;
        }
    }

    /// Ends the active disk fault. A failed disk stays failed.
    pub(super) fn cure(&mut self) {
        if let Some((id, illness, _)) = self.disks.ill.take() {
            self.note(&format!("fault ended: {illness:?} on node {id}"));
            self.machine(id).recover();
        }
    }

    /// Replaces a failed disk, sometimes only after another start attempt on it.
    pub(super) fn look_after_failed_disk(&mut self, machine: &Arc<Machine>) {
        if !machine.has_failed_disk() || (machine.is_marked() && self.rng.random_bool(0.3)) {
            return;
        }
        self.note(&format!("{} gets an empty disk", machine.host));
        machine.replace_disk();
        self.disks.lost = Some(machine.id);
    }
}
