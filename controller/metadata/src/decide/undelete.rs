//! Recoverable deletion.
//!
//! A recoverable topic keeps its id, configs and replicas under a [hidden name](topic_name::hidden). It has leaders and
//! ISRs like any other, so the rules that protect acknowledged records keep applying. Where those rules accept a loss,
//! the controller notes it and refuses a plain undelete. Only a purge removes the topic.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::guardrails::{Judge, Judged, Violation};
use super::subjects::UNDELETE_GRACE;
use super::topics::{CreateTopicError, DeleteTopics, DeleteTopicsResponse, NewTopic, check_name};
use super::{Command, Context, Decision};
use crate::image::{MetadataImage, TopicImage};
use crate::record::{MetadataRecord, RemoveTopicRecord, TopicDeletionRecord};
use crate::topic_name;

/// Former names that a topic keeps.
const MAX_FORMER_NAMES: usize = 8;
/// The coordinators' topics, which brokers recreate at once.
pub const INTERNAL_TOPICS: [&str; 3] = ["__consumer_offsets", "__transaction_state", "__share_group_state"];

/// Deletes topics and keeps them recoverable. Internal topics and those that a mirror still copies are removed instead.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct HideTopics {
    /// The topics.
    pub delete: DeleteTopics,
    /// The wall time.
    pub now_ms: i64,
    /// How long they stay recoverable.
    pub retention_ms: i64,
}

impl Command for HideTopics {
    type Response = DeleteTopicsResponse;

    fn decide(self, cx: &mut Context<'_>) -> Decision<DeleteTopicsResponse> {
        let mut decision = self.delete.decide(cx);
        let topics = &cx.image.topics;
        for record in &mut decision.records {
            let MetadataRecord::RemoveTopic(RemoveTopicRecord { topic_id }) = *record else { continue };
            let Some(topic) = topics.by_id(&topic_id) else { continue };
            if INTERNAL_TOPICS.contains(&&*topic.name) || topics.mirrors().is_read_only(topic_id) {
                continue;
            }
            let earlier = topics.deletions().get(topic_id).into_iter().flat_map(|deletion| &deletion.former_names);
            let names = std::iter::once(&topic.name).chain(earlier.filter(|name| **name != topic.name));
            *record = MetadataRecord::TopicDeletion(TopicDeletionRecord {
                topic_id,
                current_name: topic_name::hidden(topic_id),
                former_names: names.take(MAX_FORMER_NAMES).cloned().collect(),
                deleted_ms: self.now_ms,
                expires_ms: self.now_ms.saturating_add(self.retention_ms),
                incomplete_partitions: Vec::new(),
            });
        }
        decision
    }
}

/// One deletion of a topic. The time keeps a delayed request from acting on a later deletion.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DeletionId {
    topic_id: Uuid,
    deleted_ms: i64,
}

impl From<&TopicDeletionRecord> for DeletionId {
    fn from(deletion: &TopicDeletionRecord) -> Self {
        Self { topic_id: deletion.topic_id, deleted_ms: deletion.deleted_ms }
    }
}

impl DeletionId {
    fn find(self, image: &MetadataImage) -> Option<(&TopicImage, &TopicDeletionRecord)> {
        let deletion = image.topics.deletions().get(self.topic_id).filter(|it| it.deleted_ms == self.deleted_ms)?;
        Some((image.topics.any_by_id(&self.topic_id)?, deletion))
    }
}

/// Returns the partitions that have no leader.
pub fn offline_partitions(topic: &TopicImage) -> Vec<i32> {
    (0..).zip(&topic.partitions).filter(|(_, partition)| !partition.has_leader()).map(|(index, _)| index).collect()
}

/// Makes a recoverable topic visible again. Repeating the request changes nothing.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct UndeleteTopic {
    /// The deletion to undo.
    pub deletion: DeletionId,
    /// The name to give the topic.
    pub name: ByteString,
    /// Whether to accept offline and incomplete partitions.
    pub force: bool,
}

/// Why a topic could not be undeleted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum UndeleteError {
    /// The topic is not recoverable.
    #[error("There is no recoverable topic with this id; it may have been purged or undeleted.")]
    Unknown,
    /// The name is invalid or taken.
    #[error("{0} Undelete the topic under another name.")]
    Name(CreateTopicError),
    /// The name belongs to an internal topic.
    #[error("The name belongs to an internal topic. Undelete the topic under another name.")]
    Internal,
    /// Partitions have no leader, so their records cannot be vouched for.
    #[error("No running broker has all records of partitions {0:?}. Start their brokers, or force the undelete.")]
    Offline(Vec<i32>),
    /// Partitions may have lost records.
    #[error("Partitions {0:?} may have lost records since the deletion. Force the undelete to get what is left.")]
    Incomplete(Vec<i32>),
    /// The topic would break its guardrail.
    #[error(transparent)]
    Guardrail(#[from] Violation),
}

impl Command for UndeleteTopic {
    type Response = Result<(), UndeleteError>;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        self.decide_before(&mut Judge::exempt(), cx)
    }
}

impl Judged for UndeleteTopic {
    fn decide_before(self, judge: &mut Judge<'_>, cx: &mut Context<'_>) -> Decision<Self::Response> {
        match self.deletion.find(cx.image) {
            Some((topic, deletion)) if topic.is_deleted() => {
                // The topic is new to its name, so all of its faults count.
                let response = self.check(cx, topic, deletion).and_then(|()| {
                    Ok(judge.admit(&self.name, |rules| (None, rules.shape_of(topic, &self.name, None)))?)
                });
                let record = TopicDeletionRecord { current_name: self.name, ..deletion.clone() };
                Decision { records: response.is_ok().then(|| record.into()).into_iter().collect(), response }
            }
            Some((topic, _)) if topic.name == self.name => Decision::unchanged(Ok(())),
            _ => Decision::unchanged(Err(UndeleteError::Unknown)),
        }
    }
}

impl UndeleteTopic {
    fn check(&self, cx: &Context<'_>, topic: &TopicImage, deletion: &TopicDeletionRecord) -> Result<(), UndeleteError> {
        check_name(&NewTopic::named(self.name.clone()), cx, &BTreeMap::new()).map_err(UndeleteError::Name)?;
        let offline = offline_partitions(topic);
        if INTERNAL_TOPICS.contains(&&*self.name) {
            Err(UndeleteError::Internal)
        } else if !self.force && !deletion.incomplete_partitions.is_empty() {
            Err(UndeleteError::Incomplete(deletion.incomplete_partitions.clone()))
        } else if !self.force && !offline.is_empty() {
            Err(UndeleteError::Offline(offline))
        } else {
            Ok(())
        }
    }
}

/// Undeletes a topic and suspends its `retention.ms`, so that the operator has time to raise it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct UndeleteWithGrace {
    /// The undelete.
    pub undelete: UndeleteTopic,
    /// The wall time.
    pub now_ms: i64,
    /// How long `retention.ms` stays suspended.
    pub grace_ms: i64,
}

impl Command for UndeleteWithGrace {
    type Response = Result<(), UndeleteError>;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        self.decide_before(&mut Judge::exempt(), cx)
    }
}

impl Judged for UndeleteWithGrace {
    fn decide_before(self, judge: &mut Judge<'_>, cx: &mut Context<'_>) -> Decision<Self::Response> {
        let image = cx.image;
        let topic_id = self.undelete.deletion.topic_id;
        let mut decision = self.undelete.decide_before(judge, cx);
        if !decision.records.is_empty() {
            let is_over = |id| grace_end(image, id) <= self.now_ms || image.topics.any_by_id(&id).is_none();
            decision.records.extend(UNDELETE_GRACE.remove_if(image, is_over));
            decision.records.push(UNDELETE_GRACE.set(&topic_id, Some(&self.now_ms.saturating_add(self.grace_ms))));
        }
        decision
    }
}

/// Returns whether an undeleted topic still ignores `retention.ms`.
pub fn is_in_grace(image: &MetadataImage, topic_id: Uuid, now_ms: i64) -> bool {
    image.topics.deletions().get(topic_id).is_some() && now_ms < grace_end(image, topic_id)
}

/// Returns the grace periods of the topics that were undeleted below format level 3. That level did not store them:
/// each lasted until its topic would have been purged.
pub(crate) fn implied_grace(image: &MetadataImage) -> Vec<MetadataRecord> {
    let deletions = image.topics.iter().filter_map(|topic| image.topics.deletions().get(topic.id));
    deletions.map(|deletion| UNDELETE_GRACE.set(&deletion.topic_id, Some(&deletion.expires_ms))).collect()
}

/// An unreadable grace period does not end.
fn grace_end(image: &MetadataImage, topic_id: Uuid) -> i64 {
    UNDELETE_GRACE.read(image, &topic_id).map_or(i64::MAX, |until_ms| until_ms.unwrap_or(i64::MIN))
}

/// Removes recoverable topics for good. Skips topics that have been undeleted or purged meanwhile.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct PurgeTopics {
    /// The deletions to make final.
    pub deletions: BTreeSet<DeletionId>,
}

impl Command for PurgeTopics {
    /// The ids of the purged topics.
    type Response = Vec<Uuid>;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Vec<Uuid>> {
        let found = self.deletions.iter().filter_map(|deletion| deletion.find(cx.image));
        let ids: Vec<_> = found.filter(|(topic, _)| topic.is_deleted()).map(|(topic, _)| topic.id).collect();
        Decision { records: ids.iter().map(|&topic_id| RemoveTopicRecord { topic_id }.into()).collect(), response: ids }
    }
}
