//! Creating, updating, promoting and deleting mirrors.
//!
//! Brokers read the source and submit what they found. Each change applies only to what is still mirrored, so a broker
//! with stale metadata cannot alter a promoted topic.

mod acls;
mod gaps;
mod guardrails;
mod principals;
pub mod reversal;
mod roles;
mod settings;

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::configs::{ConfigChange, IncrementalAlterConfigs};
use super::guardrails::Guardrail;
use super::partitions::{CreatePartitions, MorePartitions};
use super::topics::{CreateTopics, NewTopic};
use super::{Command, Context, Decision};
use crate::image::{Acl, ConfigResource, MetadataImage, ProducerIdRanges};
use crate::record::{
    MetadataRecord, MirrorProducerIdsRecord, MirrorRecord, MirrorTopicRecord, ProducerIdsRecord, RemoveTopicRecord,
    StoppedPartition,
};
pub use acls::{copied_acls, is_shared_acl, literal_acls, promoted_topics};
pub use gaps::{CaughtUp, GapChange, Gaps};
pub use guardrails::{GuardrailPlan, copied_guardrails};
pub use principals::{PRINCIPALS_PROPERTY, Principals, Unmatched};
pub use roles::{RoleAcls, needs_roles};
pub use settings::{SettingChange, copied_settings};

/// Most mirrors in a cluster.
const MAX_MIRRORS: usize = 64;
/// Highest source leader epoch that promotion exceeds. It leaves room for later elections.
const MAX_SOURCE_EPOCH: i32 = 1 << 30;

/// Why a mirror was not changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum MirrorChangeError {
    /// The name is taken.
    #[error("A mirror of that name exists. Use --replace to change its settings.")]
    Exists,
    /// The cluster has the maximum number of mirrors.
    #[error("A cluster can have at most {MAX_MIRRORS} mirrors. Delete one first.")]
    TooMany,
    /// The source is the destination.
    #[error("The source has this cluster's id. Name another cluster, or give the new cluster an id of its own.")]
    OwnCluster,
    /// The new settings lead to another cluster.
    #[error("The mirror follows cluster {0}, but the given source is another cluster.")]
    OtherSource(ByteString),
    /// There is no such mirror.
    #[error("The mirror has been deleted.")]
    Unknown,
    /// The mirror no longer follows its source.
    #[error("The mirror has been promoted and cannot follow its source again.")]
    Promoted,
    /// Deleting the mirror would leave read-only topics behind.
    #[error("The mirror has {0} read-only topic(s). Promote it to keep them, or use --delete-topics.")]
    HasTopics(usize),
    /// The promotion was checked against other topics or partitions than the mirror has now.
    #[error("The mirror's topics changed meanwhile. Try again.")]
    TopicsChanged,
}

/// Creates a mirror or replaces its settings.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CreateMirror {
    /// The settings. The controller assigns the id.
    pub mirror: MirrorRecord,
    /// Whether to replace the settings of a mirror of that name.
    pub replace: bool,
    /// Validate without applying.
    pub validate_only: bool,
}

impl CreateMirror {
    /// Returns the id of the mirror to replace, if any.
    fn check(&self, image: &MetadataImage) -> Result<Option<Uuid>, MirrorChangeError> {
        if self.mirror.source_cluster_id == image.cluster_id {
            return Err(MirrorChangeError::OwnCluster);
        }
        let mirrors = image.topics.mirrors();
        match mirrors.by_name(&self.mirror.name) {
            None if mirrors.iter().count() >= MAX_MIRRORS => Err(MirrorChangeError::TooMany),
            None => Ok(None),
            Some(old) if old.promoted => Err(MirrorChangeError::Promoted),
            Some(_) if !self.replace => Err(MirrorChangeError::Exists),
            Some(old) if old.source_cluster_id == self.mirror.source_cluster_id => Ok(Some(old.id)),
            Some(old) => Err(MirrorChangeError::OtherSource(old.source_cluster_id.clone())),
        }
    }
}

impl Command for CreateMirror {
    type Response = Result<(), MirrorChangeError>;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        let id = match self.check(cx.image) {
            Ok(id) if !self.validate_only => id.unwrap_or_else(|| cx.entropy.uuid()),
            checked => return Decision::unchanged(checked.map(drop)),
        };
        let mut records = vec![MirrorRecord { id, promoted: false, removed: false, ..self.mirror }.into()];
        if cx.image.topics.mirrors().producer_ids().is_none() {
            let allocated = cx.image.next_producer_id;
            let next_producer_id = allocated.max(ProducerIdRanges::FIRST_LOCAL);
            records.push(MirrorProducerIdsRecord { allocated }.into());
            records.push(ProducerIdsRecord { next_producer_id, ..ProducerIdsRecord::default() }.into());
        }
        Decision { records, response: Ok(()) }
    }
}

/// Changes what belongs to a mirror. The response has a message for each topic that could not be changed.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ChangeMirror {
    /// The mirror.
    pub mirror_id: Uuid,
    /// The change.
    pub change: MirrorChange,
}

/// A change to a mirror.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum MirrorChange {
    /// Creates read-only topics, each with its id in the source.
    AddTopics(Vec<(NewTopic, Uuid)>),
    /// Adds partitions to read-only topics.
    AddPartitions(Vec<MorePartitions>),
    /// Changes the configs of read-only topics.
    Configure(Vec<(ConfigResource, Vec<ConfigChange>)>),
    /// Creates (`true`) or deletes (`false`) ACLs.
    Acls(Vec<(Acl, bool)>),
    /// Stops partitions of a topic for good.
    Stop(Uuid, Vec<StoppedPartition>),
    /// Makes topics writable, in leader epochs above the source's.
    Promote {
        /// Each topic, with the source's leader epoch for each partition.
        topics: Vec<(Uuid, Vec<i32>)>,
        /// Whether this ends the mirror, in which case `topics` must be all its read-only topics.
        whole: bool,
    },
    /// Deletes the mirror. What it copied stays and becomes the operator's.
    Delete {
        /// Whether to delete its read-only topics. Otherwise it must have none.
        topics: bool,
    },
    /// Changes the gaps of partitions, given by topic id and index.
    Gaps(Vec<(Uuid, i32, GapChange)>),
    /// Changes users, quotas and group configs.
    Settings(Vec<SettingChange>),
    /// Deletes the mirror and, in the same step, what it copied.
    Discard {
        /// As for [`MirrorChange::Delete`].
        topics: bool,
        /// The ACLs that stay.
        kept: Vec<Acl>,
        /// The deletions of users, quotas and group configs.
        settings: Vec<SettingChange>,
    },
    /// Makes a writable topic read-only in new leader epochs, so that the mirror continues its logs.
    Adopt {
        /// The local topic.
        topic_id: Uuid,
        /// Its id in the source.
        source_topic_id: Uuid,
    },
    /// As [`MirrorChange::Promote`], and records what a reversal needs.
    PromoteReversibly { topics: Vec<(Uuid, Vec<i32>)>, whole: bool, circumstances: reversal::Circumstances },
    /// As [`MirrorChange::Adopt`], and gives up the records that the source lacks.
    Reclaim(Vec<reversal::Reclaimed>),
    /// Lets the mirror delete these ACLs, as if it had copied them.
    TakeOverAcls(Vec<Acl>),
    /// Makes the guardrails follow these, which are all of the source's.
    Guardrails(Vec<Guardrail>),
    /// Lets the mirror change these guardrails, as if it had copied them.
    TakeOverGuardrails(Vec<Guardrail>),
}

type Changed = Result<Decision<Vec<String>>, MirrorChangeError>;

impl Command for ChangeMirror {
    type Response = Result<Vec<String>, MirrorChangeError>;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        match change(self.mirror_id, self.change, cx) {
            Ok(Decision { records, response }) => Decision { records, response: Ok(response) },
            Err(error) => Decision::unchanged(Err(error)),
        }
    }
}

fn change(mirror_id: Uuid, change: MirrorChange, cx: &mut Context<'_>) -> Changed {
    let image = cx.image;
    let mirrors = image.topics.mirrors();
    let mirror = mirrors.mirrors.get(&mirror_id).ok_or(MirrorChangeError::Unknown)?;
    let follows = |name: &str| image.topics.id_of(name).and_then(|id| read_only(image, mirror_id, id)).is_some();
    let records = match change {
        MirrorChange::Delete { topics } => delete(image, mirror, topics, |_| true)?,
        MirrorChange::Discard { topics, kept, settings } => {
            let kept = BTreeSet::from_iter(kept);
            let deleted = delete(image, mirror, topics, |acl| kept.contains(acl))?;
            let Decision { records, response } = settings::change(mirror_id, settings, cx);
            if !response.is_empty() {
                return Ok(Decision::unchanged(response));
            }
            [records, deleted].concat()
        }
        _ if mirror.promoted => return Err(MirrorChangeError::Promoted),
        MirrorChange::AddTopics(topics) => return Ok(add_topics(mirror_id, topics, cx)),
        MirrorChange::AddPartitions(mut topics) => {
            let count = |name: &str| image.topics.by_name(name).map_or(0, |topic| topic.partition_count());
            topics.retain(|topic| follows(&topic.name) && topic.count > count(&topic.name));
            let Decision { records, response } = CreatePartitions { topics, validate_only: false }.decide(cx);
            return Ok(Decision { records, response: failures(response.topics) });
        }
        MirrorChange::Configure(mut resources) => {
            resources.retain(|(resource, _)| follows(&resource.name));
            let Decision { records, response } = IncrementalAlterConfigs { resources, validate_only: false }.decide(cx);
            let results = response.resources.into_iter().map(|(resource, result)| (resource.name.into(), result));
            return Ok(Decision { records, response: failures(results) });
        }
        MirrorChange::Adopt { topic_id, source_topic_id } => vec![adopt(image, mirror_id, topic_id, source_topic_id)?],
        MirrorChange::PromoteReversibly { topics, whole, circumstances } => {
            let promotion = promote(image, mirror, &topics.into_iter().collect(), whole)?;
            [reversal::record_origins(image, mirror, &promotion, &circumstances), promotion].concat()
        }
        MirrorChange::Reclaim(topics) => reversal::reclaim(image, mirror_id, &topics)?,
        MirrorChange::TakeOverAcls(taken) => acls::take_over(image, mirror_id, &taken),
        MirrorChange::TakeOverGuardrails(taken) => guardrails::mark(mirror_id, &taken),
        MirrorChange::Guardrails(rules) => return Ok(guardrails::follow(mirror_id, &rules, cx)),
        MirrorChange::Acls(changes) => acls::change(image, mirror, &changes),
        MirrorChange::Stop(topic_id, partitions) => {
            let mut topic = read_only(image, mirror_id, topic_id).ok_or(MirrorChangeError::TopicsChanged)?.clone();
            topic.stopped.extend(partitions);
            topic.stopped.sort_by_key(|stopped| stopped.partition);
            topic.stopped.dedup_by_key(|stopped| stopped.partition);
            vec![topic.into()]
        }
        MirrorChange::Settings(changes) => return Ok(settings::change(mirror_id, changes, cx)),
        MirrorChange::Gaps(changes) => gaps::change(image, mirror_id, &changes),
        MirrorChange::Promote { topics, whole } => promote(image, mirror, &topics.into_iter().collect(), whole)?,
    };
    Ok(Decision { records, response: Vec::new() })
}

fn adopt(
    image: &MetadataImage,
    mirror_id: Uuid,
    topic_id: Uuid,
    source_topic_id: Uuid,
) -> Result<MetadataRecord, MirrorChangeError> {
    let is_free =
        image.topics.mirrors().topic(topic_id).is_none_or(|known| known.promoted && known.mirror_id != mirror_id);
    if is_free {
        in_new_epochs(image, mirror_id, topic_id, source_topic_id)
    } else {
        Err(MirrorChangeError::TopicsChanged)
    }
}

/// Returns the record that makes a topic follow a mirror, with the next leader epoch in each partition.
fn in_new_epochs(
    image: &MetadataImage,
    mirror_id: Uuid,
    topic_id: Uuid,
    source_topic_id: Uuid,
) -> Result<MetadataRecord, MirrorChangeError> {
    let topic = image.topics.by_id(&topic_id).ok_or(MirrorChangeError::TopicsChanged)?;
    let leader_epochs = topic.partitions.iter().map(|it| it.leader_epoch.saturating_add(1)).collect();
    let name = topic.name.clone();
    Ok(MirrorTopicRecord { mirror_id, topic_id, name, source_topic_id, leader_epochs, ..Default::default() }.into())
}

fn read_only(image: &MetadataImage, mirror_id: Uuid, topic_id: Uuid) -> Option<&MirrorTopicRecord> {
    let topic = image.topics.mirrors().topic(topic_id)?;
    (topic.mirror_id == mirror_id && !topic.promoted).then_some(&**topic)
}

fn failures<T, E: std::fmt::Display>(results: impl IntoIterator<Item = (ByteString, Result<T, E>)>) -> Vec<String> {
    results.into_iter().filter_map(|(name, result)| Some(format!("topic {name}: {}", result.err()?))).collect()
}

fn add_topics(mirror_id: Uuid, topics: Vec<(NewTopic, Uuid)>, cx: &mut Context<'_>) -> Decision<Vec<String>> {
    let known: BTreeSet<_> = cx.image.topics.mirrors().topics_of(mirror_id).map(|topic| &topic.name).collect();
    let source_ids: BTreeMap<_, _> = topics.iter().map(|(topic, id)| (topic.name.clone(), *id)).collect();
    let topics = topics.into_iter().map(|(topic, _)| topic).filter(|topic| !known.contains(&topic.name)).collect();
    let Decision { mut records, response } = CreateTopics { topics, validate_only: false }.decide(cx);
    records.extend(gaps::remove(cx.image, mirror_id, |_| false));
    for (name, created) in &response.topics {
        if let (Ok(created), Some(&source_topic_id)) = (created, source_ids.get(name)) {
            let topic_id = created.id;
            let name = name.clone();
            records.push(MirrorTopicRecord { mirror_id, topic_id, name, source_topic_id, ..Default::default() }.into());
        }
    }
    Decision { records, response: failures(response.topics) }
}

fn promote(
    image: &MetadataImage,
    mirror: &MirrorRecord,
    topics: &BTreeMap<Uuid, Vec<i32>>,
    whole: bool,
) -> Result<Vec<MetadataRecord>, MirrorChangeError> {
    let mut records = gaps::remove(image, mirror.id, |topic_id| topics.contains_key(&topic_id));
    for (topic_id, source_epochs) in topics {
        let local = image.topics.by_id(topic_id).filter(|topic| topic.partitions.len() == source_epochs.len());
        let (local, topic) =
            local.zip(read_only(image, mirror.id, *topic_id)).ok_or(MirrorChangeError::TopicsChanged)?;
        let epochs = local.partitions.iter().zip(source_epochs);
        let epochs =
            epochs.map(|(local, source)| local.leader_epoch.max(MAX_SOURCE_EPOCH.min(*source)).saturating_add(1));
        let leader_epochs = epochs.collect();
        records.push(MirrorTopicRecord { promoted: true, stopped: Vec::new(), leader_epochs, ..topic.clone() }.into());
    }
    if whole {
        if image.topics.mirrors().read_only_topics_of(mirror.id).count() != topics.len() {
            return Err(MirrorChangeError::TopicsChanged);
        }
        // The credentials go. A comparison still needs the principals.
        let properties = mirror.properties.iter().filter(|it| it.key == PRINCIPALS_PROPERTY).cloned().collect();
        records.push(MirrorRecord { promoted: true, properties, ..mirror.clone() }.into());
    }
    Ok(records)
}

fn delete(
    image: &MetadataImage,
    mirror: &MirrorRecord,
    topics: bool,
    keeps: impl Fn(&Acl) -> bool,
) -> Result<Vec<MetadataRecord>, MirrorChangeError> {
    let read_only = image.topics.mirrors().read_only_topics_of(mirror.id);
    let mut records: Vec<_> = read_only.map(|topic| RemoveTopicRecord { topic_id: topic.topic_id }.into()).collect();
    if !topics && !records.is_empty() {
        return Err(MirrorChangeError::HasTopics(records.len()));
    }
    records.extend(gaps::remove(image, mirror.id, |_| true));
    records.extend(acls::release(image, mirror.id, keeps));
    records.extend(settings::release(image, mirror.id));
    records.extend(guardrails::release(image, mirror.id));
    records.push(MirrorRecord { id: mirror.id, removed: true, ..MirrorRecord::default() }.into());
    Ok(records)
}

#[cfg(test)]
mod tests;
