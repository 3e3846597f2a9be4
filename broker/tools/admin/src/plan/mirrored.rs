//! Finds the changes that a mirror would undo (docs/reference/mirrors.md).
//!
//! Users, quotas and group configs are not among them: once they are changed here, they stop following the source.

use std::collections::{BTreeMap, BTreeSet};

use goatq_config::table::is_site_key;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::CreatePartitionsRequest;
use goatq_protocol::message::create_partitions::CreatePartitionsTopic;
use goatq_rpc::mirror::{MirrorState, MirrorStatus};
use goatq_runtime::re2::Pattern;

use super::figure;
use crate::queue_setup::configs::Changes;
use crate::{Admin, ErrorKind, TIMEOUT_MS, Target};

/// Whether a mirror still copies a topic.
pub(super) enum Copying {
    No,
    Unknown,
    /// The mirror's status is known only to a user who may describe the cluster.
    Yes(Option<Follower>),
}

pub(super) struct Follower {
    name: String,
    /// The pattern of the groups that it copies.
    groups: String,
}

/// Returns the subject of a sentence.
pub(super) fn actor(mirror: Option<&Follower>) -> String {
    mirror.map_or_else(|| "A mirror".to_owned(), |mirror| format!("Mirror {}", mirror.name))
}

fn copying(mirrors: &[MirrorStatus], topic: &str) -> Copying {
    let follows = |mirror: &&MirrorStatus| {
        mirror.state != MirrorState::Promoted
            && mirror.partitions.iter().any(|it| it.topic == topic && it.state != MirrorState::Promoted)
    };
    mirrors.iter().find(follows).map_or(Copying::No, |mirror| {
        Copying::Yes(Some(Follower { name: mirror.name.clone(), groups: mirror.selection.groups.to_string() }))
    })
}

impl Admin {
    /// Leaves out the topics of which the cluster has told nothing in time.
    pub(super) async fn copying(&self, topics: &[String]) -> BTreeMap<String, Copying> {
        let look_up = async {
            match self.mirrors().await {
                Ok(mirrors) => Ok(topics.iter().map(|topic| (topic.clone(), copying(&mirrors, topic))).collect()),
                Err(error) if error.kind == ErrorKind::Denied => self.probe_copying(topics).await,
                Err(error) => Err(error),
            }
        };
        figure(look_up).await.unwrap_or_default()
    }

    /// Needs only Alter on the topics. No topic can have zero partitions, but only a mirrored one refuses by policy.
    async fn probe_copying(&self, topics: &[String]) -> crate::Result<BTreeMap<String, Copying>> {
        let probe = |name: &String| CreatePartitionsTopic { name: name.as_str().into(), count: 0, assignments: None };
        let topics = topics.iter().map(probe).collect();
        let request = CreatePartitionsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: true };
        let results = self.send(Target::Any, &request, 3).await?.results.into_iter().map(|result| {
            let copying = match ErrorCode::from_code(result.error_code) {
                Some(ErrorCode::PolicyViolation) => Copying::Yes(None),
                Some(ErrorCode::InvalidPartitions) => Copying::No,
                _ => Copying::Unknown,
            };
            (result.name.to_string(), copying)
        });
        Ok(results.collect())
    }

    /// Says what it means that a mirror copies a topic. Empty also if the user cannot know.
    pub async fn mirrored_topic_notes(&self, topic: &str) -> Vec<String> {
        let Some(Copying::Yes(mirror)) = self.copying(&[topic.to_owned()]).await.remove(topic) else {
            return Vec::new();
        };
        vec![format!(
            "{} copies topic {topic}. Until its promotion, the topic takes no records or partitions, and the source's \
             configs overwrite changes.",
            actor(mirror.as_ref())
        )]
    }

    pub(super) async fn undone_configs(&self, topic: &str, changes: &Changes) -> Option<String> {
        let keys = Vec::from_iter(changes.keys().map(String::as_str).filter(|key| !is_site_key(key)));
        if keys.is_empty() {
            return None;
        }
        let Copying::Yes(mirror) = self.copying(&[topic.to_owned()]).await.remove(topic)? else { return None };
        Some(format!(
            "{} copies topic {topic}, and restores the source's {} within seconds. Make the change on the source.",
            actor(mirror.as_ref()),
            keys.join(", ")
        ))
    }

    /// Warns that a reset or a deletion of offsets will not last. Takes groups with their topics, and returns the
    /// warnings of each.
    pub async fn undone_offsets(&self, groups: &[(&str, BTreeSet<String>)]) -> Vec<Vec<String>> {
        let topics = BTreeSet::from_iter(groups.iter().flat_map(|(_, topics)| topics.iter().cloned()));
        let copying = if topics.is_empty() { BTreeMap::new() } else { self.copying(&Vec::from_iter(topics)).await };
        let warning = |group: &str, topic: &String| {
            let Copying::Yes(mirror) = copying.get(topic)? else { return None };
            let condition = match mirror {
                Some(it) if Pattern::stored(&it.groups).is_some_and(|groups| !groups.matches(group)) => return None,
                Some(_) => "If the source has",
                None => "If it also copies",
            };
            Some(format!(
                "{} copies topic {topic}. {condition} group {group}, the mirror undoes a reset or a deletion of its \
                 offsets within seconds. Make the change on the source.",
                actor(mirror.as_ref())
            ))
        };
        groups.iter().map(|(group, topics)| topics.iter().filter_map(|it| warning(group, it)).collect()).collect()
    }

    /// Warns that deleted ACLs and memberships may return.
    pub(super) async fn undone_revocations(&self) -> Vec<String> {
        let mirrors = figure(self.mirrors()).await.unwrap_or_default().into_iter();
        let warning = |MirrorStatus { name, .. }| {
            format!(
                "Mirror {name} restores the ACLs and members that it copies within seconds. Revoke those on the source."
            )
        };
        mirrors.filter(|mirror| mirror.state != MirrorState::Promoted && mirror.selection.acls).map(warning).collect()
    }
}
