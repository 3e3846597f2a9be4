//! Checks of a topology that need no metadata.

use std::collections::BTreeSet;

use bytestring::ByteString;
use goatq_protocol::message::streams_group_heartbeat as wire;
use goatq_protocol::message::streams_group_heartbeat::{Subtopology, TopicInfo};

use crate::group::state::streams::Topology;

const MAX_SUBTOPOLOGIES: usize = 1_000;
/// Maximum topic references in all subtopologies together.
const MAX_TOPICS: usize = 10_000;
const MAX_SUBTOPOLOGY_ID_BYTES: usize = 255;

/// Returns the topics that the subtopology's tasks consume.
pub(super) fn input_topics(subtopology: &Subtopology) -> impl Iterator<Item = &ByteString> {
    subtopology.source_topics.iter().chain(subtopology.repartition_source_topics.iter().map(|topic| &topic.name))
}

/// Returns the topics that the broker creates for the subtopology.
pub(super) fn internal_topics(subtopology: &Subtopology) -> impl Iterator<Item = &TopicInfo> {
    subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics)
}

/// Returns every topic that the subtopology names.
pub fn all_topics(subtopology: &Subtopology) -> impl Iterator<Item = &ByteString> {
    let internal = internal_topics(subtopology).map(|topic| &topic.name);
    subtopology.source_topics.iter().chain(&subtopology.repartition_sink_topics).chain(internal)
}

/// Returns the stored form of a topology, in which the order of subtopologies and configs is fixed.
pub(super) fn normalize(topology: &wire::Topology) -> Topology {
    let mut subtopologies = topology.subtopologies.clone();
    // Kafka Streams numbers subtopologies from the sources downstream.
    subtopologies.sort_by_key(|subtopology| (subtopology.subtopology_id.len(), subtopology.subtopology_id.clone()));
    for subtopology in &mut subtopologies {
        for topic in subtopology.repartition_source_topics.iter_mut().chain(&mut subtopology.state_changelog_topics) {
            topic.topic_configs.sort_by(|one, other| one.key.cmp(&other.key));
        }
    }
    Topology { epoch: topology.epoch, subtopologies }
}

/// Checks the size and structure of a topology.
pub fn validate(topology: &wire::Topology) -> Result<(), String> {
    let count = topology.subtopologies.len();
    let topics = topology.subtopologies.iter().flat_map(all_topics).count();
    if count > MAX_SUBTOPOLOGIES || topics > MAX_TOPICS {
        return Err(format!(
            "The topology has {count} subtopologies and {topics} topics; the limits are {MAX_SUBTOPOLOGIES} and \
             {MAX_TOPICS}. Split the application."
        ));
    }
    if topology.epoch < 0 {
        return Err(format!("The topology epoch is {}, but must not be negative.", topology.epoch));
    }
    let mut ids = BTreeSet::new();
    for subtopology in &topology.subtopologies {
        let id = &subtopology.subtopology_id;
        if id.len() > MAX_SUBTOPOLOGY_ID_BYTES || !ids.insert(id) {
            return Err(format!("Subtopology id {id:.255} is repeated or exceeds {MAX_SUBTOPOLOGY_ID_BYTES} bytes."));
        }
        validate_subtopology(subtopology).map_err(|fault| format!("Subtopology {id} {fault}."))?;
    }
    Ok(())
}

fn validate_subtopology(subtopology: &Subtopology) -> Result<(), &'static str> {
    let are_within = |indexes: &[i16], len| indexes.iter().all(|at| usize::try_from(*at).is_ok_and(|at| at < len));
    let is_valid = |group: &wire::CopartitionGroup| {
        are_within(&group.source_topics, subtopology.source_topics.len())
            && are_within(&group.repartition_source_topics, subtopology.repartition_source_topics.len())
    };
    if input_topics(subtopology).next().is_none() {
        Err("has no source topic")
    } else if subtopology.state_changelog_topics.iter().any(|topic| topic.partitions != 0) {
        Err("sets the partition count of a changelog topic, which must be 0")
    } else if subtopology.repartition_source_topics.iter().any(|topic| topic.partitions < 0) {
        Err("has a repartition topic with a negative partition count")
    } else if !subtopology.copartition_groups.iter().all(is_valid) {
        Err("has a copartition group with a topic index out of range")
    } else {
        Ok(())
    }
}
