//! Computes the target assignment from a snapshot of the group, on any thread.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytestring::ByteString;

use super::ConsumerGroup;
use super::assignor::Assignee;
use super::subscription::SubscribedTopics;
use crate::group::records::consumer::Change;
use crate::group::rules::{Assignor, ConsumerRules};
use crate::group::state::consumer::Subscriber;
use crate::group::state::partitions::Partitions;
use crate::group::table::Table;

pub(super) struct Snapshot {
    members: Table<Arc<Subscriber>>,
    targets: Table<Partitions>,
    topics: Arc<SubscribedTopics>,
    rules: ConsumerRules,
}

impl Snapshot {
    /// Takes the group as it will be once `changes` are replayed.
    pub(super) fn new(
        group: &ConsumerGroup,
        changes: &[Change],
        topics: &Arc<SubscribedTopics>,
        rules: &ConsumerRules,
    ) -> Self {
        let mut members = group.members.clone();
        let mut targets = group.targets.clone();
        for change in changes {
            match change {
                Change::Member(id, member) => drop(members.set(id.clone(), member.clone())),
                Change::Target(id, target) => drop(targets.set(id.clone(), target.clone())),
                Change::Epoch(_) | Change::AssignedEpoch(_) | Change::CurrentAssignment(..) => {}
            }
        }
        Self { members, targets, topics: topics.clone(), rules: rules.clone() }
    }

    /// Returns the targets that change.
    pub(super) fn assign(self) -> Vec<(ByteString, Partitions)> {
        let assignees = self.members.iter().map(|(id, member)| Assignee {
            id,
            instance: member.instance.as_ref(),
            topics: self.topics.for_member(id, member),
            previous: self.targets.get(id).cloned().unwrap_or_default(),
        });
        let assignees: Vec<_> = assignees.collect();
        let mut partitions = self.topics.partitions.clone();
        partitions.retain(|topic, _| assignees.iter().any(|member| member.topics.contains(topic)));
        let targets = select_assignor(&self.rules, self.members.values()).assign(assignees, &partitions);
        targets.into_iter().filter(|(id, target)| self.targets.get(id) != Some(target)).collect()
    }
}

/// The epoch comes last, so an assignment that is stored in part is computed again.
pub(super) fn target_records(epoch: i32, changed: Vec<(ByteString, Partitions)>) -> impl Iterator<Item = Change> {
    changed.into_iter().map(|(id, target)| Change::Target(id, Some(target))).chain([Change::AssignedEpoch(Some(epoch))])
}

impl ConsumerGroup {
    /// Returns the records for the result of a background assignment.
    pub(in crate::group) fn adopt_targets(
        &self,
        epoch: i32,
        mut changed: Vec<(ByteString, Partitions)>,
    ) -> Vec<Change> {
        debug_assert!(self.assignment_epoch < epoch && epoch <= self.epoch, "a group runs one assignment at a time");
        changed.retain(|(id, _)| self.members.contains_key(id));
        target_records(epoch, changed).collect()
    }

    /// Returns the assignor preferred by the most members.
    pub(super) fn assignor(&self, rules: &ConsumerRules) -> Assignor {
        select_assignor(rules, self.members.values())
    }

    /// Returns whether the group gets another assignor once `updated` takes the place of member `id`.
    pub(super) fn changes_assignor(&self, rules: &ConsumerRules, id: &ByteString, updated: &Arc<Subscriber>) -> bool {
        let others = self.members.iter().filter(|(other, _)| *other != id).map(|(_, member)| member);
        select_assignor(rules, others.chain([updated])) != self.assignor(rules)
    }
}

/// Selects the assignor preferred by the most members. Ties go to the one configured first.
fn select_assignor<'a>(rules: &ConsumerRules, members: impl Iterator<Item = &'a Arc<Subscriber>>) -> Assignor {
    let mut votes: BTreeMap<Assignor, usize> = BTreeMap::new();
    for preferred in members.filter_map(|member| member.assignor.as_deref().and_then(Assignor::from_name)) {
        *votes.entry(preferred).or_default() += 1;
    }
    let votes = |assignor: &Assignor| votes.get(assignor).copied().unwrap_or(0);
    let max_votes = rules.assignors.iter().map(votes).max().unwrap_or(0);
    rules.assignors.iter().copied().find(|assignor| votes(assignor) == max_votes).unwrap_or(Assignor::Uniform)
}
