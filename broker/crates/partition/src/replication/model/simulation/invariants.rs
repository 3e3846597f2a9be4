//! What must hold after every event.

use std::collections::BTreeSet;

use super::{Damage, Disks, Simulation, Violation, index};
use crate::replication::follower::ReplicaLog;
use crate::replication::model::node::Role;

impl Simulation {
    pub(super) fn check(&mut self, before: &[(bool, i64)]) -> Result<(), Violation> {
        if self.damage == Damage::Unnoticed {
            let short = self.nodes.iter().find(|node| node.log.end() < node.high_watermark);
            return short.map_or(Ok(()), |node| Err(format!("node {} truncated below its high watermark", node.id)));
        }
        for (at, (was_up, high_watermark)) in before.iter().enumerate() {
            let node = &self.nodes[at];
            if let Some(halted) = &node.halted {
                return Err(format!("node {at} stopped: {halted}"));
            }
            if *was_up && node.up && !node.is_removed() && node.high_watermark < *high_watermark {
                return Err(format!("the high watermark of node {at} decreased"));
            }
            let visible = node.log.below(node.high_watermark);
            let common = visible.len().min(self.committed.len());
            if visible[..common] != self.committed[..common] {
                return Err(format!("node {at} exposes records that differ from the committed ones"));
            }
            if visible.len() > common {
                self.committed = visible.to_vec();
            }
        }
        self.check_leaders()?;
        self.check_eligible()
    }

    fn check_leaders(&self) -> Result<(), Violation> {
        let newest = self.newest();
        let mut epochs = BTreeSet::new();
        for node in &self.nodes {
            let Role::Leads(leader) = &node.role else { continue };
            if !epochs.insert(leader.epoch()) {
                return Err(format!("two leaders in epoch {}", leader.epoch()));
            }
            let is_newest = leader.epoch() == newest.leader_epoch;
            if is_newest && !node.log.records.starts_with(&self.committed) {
                return Err(format!("leader {} lacks committed records", node.id));
            }
        }
        Ok(())
    }

    /// Checks that every replica eligible for leadership has the committed records that the controller expects.
    fn check_eligible(&self) -> Result<(), Violation> {
        let newest = self.newest();
        for id in newest.isr.iter().chain(&newest.elr) {
            let node = &self.nodes[index(*id)];
            // A loss only becomes visible when the node restarts.
            let lossy = self.scope.disks != Disks::Synced && (!node.up || node.end.is_starting());
            let trusted = match self.scope.majority {
                Some(_) => self.trusted_records(node),
                None => (!lossy).then_some(&node.log.records[..node.log.durable]),
            };
            if trusted.is_some_and(|records| !records.starts_with(&self.committed)) {
                return Err(format!("replica {id} is eligible to lead but lacks committed records"));
            }
        }
        Ok(())
    }
}
