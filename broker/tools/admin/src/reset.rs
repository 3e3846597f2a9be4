//! Resets a group's offsets in two steps, so that the user can review the plan.
//!
//! `apply` sends the plan, and `running` has what only a group with members needs.

mod apply;
mod running;

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::LocalBoxFuture;
use serde::{Deserialize, Serialize};

use super::groups::GroupType;
use super::offsets::{Located, Position};
use super::{Admin, AdminError, ErrorKind, Result, count};
pub(crate) use apply::commit_request;
pub use running::{Rejoin, RejoinedMember};

/// Offsets by topic and partition.
pub type PartitionOffsets = BTreeMap<String, BTreeMap<i32, i64>>;

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TopicSelection {
    pub topic: String,
    /// Empty selects all.
    #[serde(default)]
    pub partitions: Vec<i32>,
}

#[derive(Debug, Clone, Serialize)]
pub struct ResetPlan {
    pub group: String,
    #[serde(rename = "type")]
    pub group_type: GroupType,
    /// If false, applying the plan creates the group.
    pub exists: bool,
    /// The coordinator refuses the plan while the group has members, except after [`Admin::plan_running_reset`].
    pub members: usize,
    /// Sorted by topic and partition.
    pub changes: Vec<OffsetChange>,
    /// The plan fails if one of these topics has been deleted and created again.
    pub topic_ids: BTreeMap<String, String>,
    /// Empty until [`Admin::warn_of_resets`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Absent until [`Admin::await_rejoin`], and if the reset has removed no member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rejoin: Option<Rejoin>,
    /// The offsets that a shift starts from. The coordinator refuses the plan if the group has others.
    #[serde(skip)]
    bases: PartitionOffsets,
    #[serde(skip)]
    removes_members: bool,
    /// What the members of a classic group are, such as `consumer` or `connect`.
    #[serde(skip)]
    protocol_type: String,
}

#[derive(Debug, Clone, Serialize)]
pub struct OffsetChange {
    pub topic: String,
    pub partition: i32,
    pub from: Option<i64>,
    pub to: i64,
    #[serde(skip)]
    pub metadata: Option<String>,
}

impl ResetPlan {
    /// Makes the plan depend on what an earlier preview has shown: the ids of the topics, and the offsets that a shift
    /// started from.
    pub fn follow_preview(&mut self, topic_ids: &BTreeMap<String, String>, shifted_from: PartitionOffsets) {
        for (topic, id) in &mut self.topic_ids {
            if let Some(previewed) = topic_ids.get(topic) {
                id.clone_from(previewed);
            }
        }
        self.bases.extend(shifted_from);
    }

    fn warn_of_jobs(&mut self) {
        if self.group_type != GroupType::Share {
            return;
        }
        let group = &self.group;
        let shifts = self.changes.iter().filter_map(|change| Some(change.to - change.from?));
        let skipped: i64 = shifts.clone().filter(|by| *by > 0).sum();
        if skipped > 0 {
            let jobs = count(skipped, "waiting job");
            self.warnings.push(format!("Group {group} drops up to {jobs}, without dead letters."));
        }
        if shifts.min().is_some_and(|by| by < 0) {
            self.warnings.push(format!("Group {group} runs its finished jobs from the new offsets on again."));
        }
    }
}

impl Admin {
    /// Computes new offsets for `topics`, or for the group's own partitions if that is empty.
    pub fn plan_reset<'a>(
        &'a self,
        group: &'a str,
        topics: &'a [TopicSelection],
        to: Position,
    ) -> LocalBoxFuture<'a, Result<ResetPlan>> {
        self.plan_offsets(group, topics, to, None)
    }

    /// Plans a reset to the given offsets, each limited to its log's start and end.
    pub async fn plan_reset_to(&self, group: &str, offsets: &PartitionOffsets) -> Result<ResetPlan> {
        let mut topics = Vec::new();
        for (topic, offsets) in offsets {
            topics.push(TopicSelection { topic: topic.clone(), partitions: offsets.keys().copied().collect() });
        }
        self.plan_offsets(group, &topics, Position::Shift(0), Some(offsets)).await
    }

    /// A partition's offset in `given` takes the place of `to`.
    fn plan_offsets<'a>(
        &'a self,
        group: &'a str,
        topics: &'a [TopicSelection],
        to: Position,
        given: Option<&'a PartitionOffsets>,
    ) -> LocalBoxFuture<'a, Result<ResetPlan>> {
        Box::pin(async move {
            let current = match self.group(group).await {
                Err(error) if error.kind == ErrorKind::NotFound && !topics.is_empty() => None,
                current => Some(current?),
            };
            let mut committed = BTreeMap::new();
            let mut selection: BTreeMap<String, Vec<i32>> = BTreeMap::new();
            for offset in current.iter().flat_map(|group| &group.offsets) {
                committed.insert((offset.topic.as_str(), offset.partition), offset.committed);
                if topics.is_empty() {
                    selection.entry(offset.topic.clone()).or_default().push(offset.partition);
                }
            }
            for TopicSelection { topic, partitions } in topics {
                selection.entry(topic.clone()).or_default().extend(partitions);
            }
            for whole in topics.iter().filter(|topic| topic.partitions.is_empty()) {
                selection.insert(whole.topic.clone(), Vec::new());
            }
            if selection.is_empty() {
                return Err(AdminError::new(ErrorKind::Invalid, format!("group {group} has no offsets; name a topic")));
            }
            // Before the offsets, so that those of a newer topic cannot pass with an older id.
            let described = self.topics(Some(&Vec::from_iter(selection.keys().cloned()))).await?;
            let mut bases = PartitionOffsets::new();
            let mut changes = Vec::new();
            for Located { topic, partition, start, end, offset } in self.locate(&selection, to, false).await? {
                let from = committed.get(&(topic.as_str(), partition)).copied().flatten();
                let given = given.and_then(|offsets| offsets.get(&topic)?.get(&partition).copied());
                let to = match (given.map_or(to, Position::Offset), from) {
                    (Position::Offset(offset), _) => offset.clamp(start, end),
                    (Position::Shift(by), Some(from)) => {
                        bases.entry(topic.clone()).or_default().insert(partition, from);
                        from.saturating_add(by).clamp(start, end)
                    }
                    (Position::Shift(_), None) => {
                        let message = format!("group {group} has no offset to shift in partition {topic}-{partition}");
                        return Err(AdminError::new(ErrorKind::Invalid, message));
                    }
                    _ => offset,
                };
                changes.push(OffsetChange { topic, partition, from, to, metadata: None });
            }
            Ok(ResetPlan {
                group: group.to_owned(),
                group_type: current.as_ref().map_or(GroupType::Classic, |group| group.listing.group_type),
                exists: current.is_some(),
                members: current.as_ref().map_or(0, |group| group.members.len()),
                changes,
                topic_ids: described.into_iter().map(|topic| (topic.name, topic.id)).collect(),
                warnings: Vec::new(),
                rejoin: None,
                bases,
                removes_members: false,
                protocol_type: current.map(|group| group.listing.protocol_type).unwrap_or_default(),
            })
        })
    }

    /// Adds the jobs that a share group drops or repeats, and the mirrors that would undo the reset.
    pub async fn warn_of_resets(&self, plans: &mut [ResetPlan]) {
        let topics = |plan: &ResetPlan| BTreeSet::from_iter(plan.changes.iter().map(|change| change.topic.clone()));
        let undone = self.undone_offsets(&Vec::from_iter(plans.iter().map(|plan| (&*plan.group, topics(plan))))).await;
        for (plan, undone) in plans.iter_mut().zip(undone) {
            plan.warn_of_jobs();
            plan.warnings.extend(undone);
        }
    }
}
