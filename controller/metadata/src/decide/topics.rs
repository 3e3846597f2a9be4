//! Creating and deleting topics.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use bytestring::ByteString;
use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::{
    Command, Context, Decision, InvalidConfig, MAX_CONFIGS_PER_REQUEST, MAX_PARTITIONS_PER_REQUEST,
    configs::{MAX_VALUE, config_record},
    guardrails::{Judge, Judged, Violation},
    partitions::new_partition,
};
use crate::{
    balance::LEADER_RACK,
    durability::CommitPolicy,
    image::{ConfigResource, TopicImage},
    placement::{self, AssignmentError, PlacementError},
    record::{MetadataRecord, RemoveTopicRecord, TopicRecord},
    topic_name::{self, METADATA_TOPIC, TopicNameError},
};

/// Creates topics. Each topic succeeds or fails independently.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct CreateTopics {
    /// The topics.
    pub topics: Vec<NewTopic>,
    /// Validate and return the result without creating anything.
    pub validate_only: bool,
}

/// A topic to be created.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewTopic {
    /// Its name.
    pub name: ByteString,
    /// Number of partitions, -1 for the default. Must be -1 with assignments.
    pub partitions: i32,
    /// The replication factor, or -1 for the default. Must be -1 with assignments.
    pub replication_factor: i16,
    /// The manual replica assignment; empty for automatic placement.
    pub assignments: Vec<ManualAssignment>,
    /// The initial config. Null values are rejected.
    pub configs: Vec<(ByteString, Option<ByteString>)>,
}

impl NewTopic {
    /// Describes a topic with default settings.
    pub fn named(name: impl Into<ByteString>) -> Self {
        NewTopic {
            name: name.into(),
            partitions: -1,
            replication_factor: -1,
            assignments: Vec::new(),
            configs: Vec::new(),
        }
    }
}

/// The manual replica assignment of one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManualAssignment {
    /// The partition index.
    pub partition: i32,
    /// Brokers in order of preference.
    pub brokers: Vec<i32>,
}

/// A topic that was created or validated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreatedTopic {
    /// The topic id. With `validate_only`, it is never used.
    pub id: Uuid,
    /// Number of partitions.
    pub partitions: i32,
    /// The replication factor.
    pub replication_factor: i16,
    /// The configuration that was set.
    pub configs: BTreeMap<String, String>,
}

/// Why a topic could not be created.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum CreateTopicError {
    /// The topic already exists.
    #[error("Topic '{0}' already exists.")]
    Exists(ByteString),
    /// The name is invalid.
    #[error(transparent)]
    Name(#[from] TopicNameError),
    /// The request names it more than once.
    #[error("The request contains this topic more than once.")]
    Duplicate,
    /// The name is reserved for the metadata topic.
    #[error("{METADATA_TOPIC} is the metadata log: it cannot be created.")]
    MetadataTopic,
    /// The partition count is not positive.
    #[error("The number of partitions must be at least 1, or -1 for the default.")]
    Partitions,
    /// The replication factor cannot be satisfied.
    #[error(transparent)]
    ReplicationFactor(#[from] PlacementError),
    /// Both a manual assignment and a count were given.
    #[error("The {0} must be -1 when a manual assignment is given.")]
    CountAndAssignment(Cow<'static, str>),
    /// The assignment is invalid.
    #[error(transparent)]
    Assignment(#[from] AssignmentError),
    /// The config is invalid.
    #[error(transparent)]
    Config(#[from] InvalidConfig),
    /// The request exceeds the partition limit.
    #[error("A request may create at most {MAX_PARTITIONS_PER_REQUEST} partitions.")]
    TooManyPartitions,
    /// The topic would break its guardrail.
    #[error(transparent)]
    Guardrail(#[from] Violation),
}

/// One result per distinct topic name, in request order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateTopicsResponse {
    /// The topic names and their results.
    pub topics: Vec<(ByteString, Result<CreatedTopic, CreateTopicError>)>,
}

impl Command for CreateTopics {
    type Response = CreateTopicsResponse;

    fn decide(self, cx: &mut Context<'_>) -> Decision<CreateTopicsResponse> {
        self.decide_before(&mut Judge::exempt(), cx)
    }
}

impl Judged for CreateTopics {
    fn decide_before(self, judge: &mut Judge<'_>, cx: &mut Context<'_>) -> Decision<CreateTopicsResponse> {
        let mut records = Vec::new();
        let mut topics = Vec::with_capacity(self.topics.len().min(1_000));
        if requested_partitions(&self.topics, cx.defaults.num_partitions) > MAX_PARTITIONS_PER_REQUEST {
            topics.extend(self.topics.into_iter().map(|topic| (topic.name, Err(CreateTopicError::TooManyPartitions))));
            return Decision::unchanged(CreateTopicsResponse { topics });
        }
        let mut occurrences: BTreeMap<ByteString, usize> = BTreeMap::new();
        for topic in &self.topics {
            *occurrences.entry(topic.name.clone()).or_default() += 1;
        }
        // Names as normalized for metrics, to detect collisions within this request too.
        let mut folded = BTreeMap::new();
        for topic in self.topics {
            let result = match occurrences.remove(&topic.name) {
                None => continue,
                Some(1) => create(&topic, cx, &mut folded, judge),
                Some(_) => Err(CreateTopicError::Duplicate),
            };
            let result = result.map(|(created, new_records)| {
                records.extend(new_records);
                created
            });
            topics.push((topic.name, result));
        }
        if self.validate_only {
            records.clear();
        }
        Decision { records, response: CreateTopicsResponse { topics } }
    }
}

/// Counts the requested partitions, saturating. Each topic counts as at least one, so this also bounds the number of
/// topics.
fn requested_partitions(topics: &[NewTopic], default: i32) -> usize {
    topics.iter().fold(0, |sum: usize, topic| {
        let count = if !topic.assignments.is_empty() {
            topic.assignments.len()
        } else {
            let count = if topic.partitions == -1 { default } else { topic.partitions };
            usize::try_from(count).unwrap_or(1)
        };
        sum.saturating_add(count.max(1))
    })
}

type Created = (CreatedTopic, Vec<MetadataRecord>);

fn create(
    topic: &NewTopic,
    cx: &mut Context<'_>,
    folded: &mut BTreeMap<ByteString, ByteString>,
    judge: &mut Judge<'_>,
) -> Result<Created, CreateTopicError> {
    check_name(topic, cx, folded)?;
    let configs = checked_configs(topic, cx)?;
    let replicas = replicas(topic, configs.get(LEADER_RACK).map(|rack| &**rack), cx)?;
    let id = unused_id(cx);
    let factor = replicas.first().map_or(0, Vec::len);
    let created = CreatedTopic {
        id,
        partitions: i32::try_from(replicas.len()).unwrap_or(i32::MAX),
        replication_factor: i16::try_from(factor).unwrap_or(i16::MAX),
        configs,
    };
    let count = replicas.len();
    let mut records = Vec::with_capacity(1 + created.configs.len() + count);
    records.push(TopicRecord { name: topic.name.clone(), topic_id: id }.into());
    let resource = ConfigResource::topic(&*topic.name);
    records.extend(created.configs.iter().map(|(key, value)| config_record(&resource, key, Some(value))));
    let min_insync = CommitPolicy::with_configs(cx.image, Some(&created.configs), cx.defaults).min_insync(factor);
    for (partition, replicas) in (0..).zip(replicas) {
        records.push(new_partition(cx.image, (id, partition), replicas, min_insync)?.into());
    }
    judge.admit(&topic.name, |rules| (None, rules.new_shape(&topic.name, count, factor, &created.configs)))?;
    if let Some(name) = topic_name::fold(&topic.name) {
        folded.insert(name, topic.name.clone());
    }
    Ok((created, records))
}

pub(super) fn check_name(
    topic: &NewTopic,
    cx: &Context<'_>,
    folded: &BTreeMap<ByteString, ByteString>,
) -> Result<(), CreateTopicError> {
    topic_name::check(&topic.name)?;
    if *topic.name == *METADATA_TOPIC {
        return Err(CreateTopicError::MetadataTopic);
    }
    if cx.image.topics.by_name(&topic.name).is_some() {
        return Err(CreateTopicError::Exists(topic.name.clone()));
    }
    let existing = cx
        .image
        .topics
        .colliding(&topic.name)
        .or_else(|| topic_name::fold(&topic.name).and_then(|name| folded.get(&name)));
    match existing {
        Some(existing) => {
            Err(TopicNameError::Collision { name: topic.name.to_string(), existing: existing.clone() }.into())
        }
        None => Ok(()),
    }
}

fn checked_configs(topic: &NewTopic, cx: &Context<'_>) -> Result<BTreeMap<String, String>, InvalidConfig> {
    if topic.configs.len() > MAX_CONFIGS_PER_REQUEST {
        return Err(InvalidConfig(format!("More than {MAX_CONFIGS_PER_REQUEST} configs for one topic.")));
    }
    let mut configs = BTreeMap::new();
    for (key, value) in &topic.configs {
        let Some(value) = value else {
            return Err(InvalidConfig(format!("{key} cannot be null.")));
        };
        if value.len() > MAX_VALUE {
            return Err(InvalidConfig(format!("Value of {key} is longer than {MAX_VALUE} bytes.")));
        }
        configs.insert(key.to_string(), value.to_string());
    }
    let changed: Vec<&str> = configs.keys().map(String::as_str).collect();
    // An internal topic may be invalid for a config that it lacks.
    if !changed.is_empty() || topic.name.starts_with("__") {
        cx.validator.validate_in(cx.image, &ConfigResource::topic(&*topic.name), &configs, &changed)?;
    }
    super::remote::on_config_change(cx.image, &ConfigResource::topic(&*topic.name), &configs)?;
    Ok(configs)
}

/// Returns the replicas of every partition of a new topic.
fn replicas(topic: &NewTopic, rack: Option<&str>, cx: &mut Context<'_>) -> Result<Vec<Vec<i32>>, CreateTopicError> {
    if !topic.assignments.is_empty() {
        return manual_assignment(topic, cx);
    }
    let factor = match topic.replication_factor {
        -1 => cx.defaults.replication_factor,
        factor => factor,
    };
    let factor = usize::try_from(factor).ok().filter(|factor| *factor > 0).ok_or(PlacementError::NotPositive)?;
    let partitions = match topic.partitions {
        -1 => cx.defaults.num_partitions,
        partitions => partitions,
    };
    let partitions = usize::try_from(partitions).ok().filter(|count| *count > 0).ok_or(CreateTopicError::Partitions)?;
    Ok(cx.place(partitions, factor, rack)?)
}

fn manual_assignment(topic: &NewTopic, cx: &Context<'_>) -> Result<Vec<Vec<i32>>, CreateTopicError> {
    if topic.replication_factor != -1 {
        return Err(CreateTopicError::CountAndAssignment("replication factor".into()));
    }
    if topic.partitions != -1 {
        return Err(CreateTopicError::CountAndAssignment("number of partitions".into()));
    }
    let mut by_index: BTreeMap<i32, &Vec<i32>> = BTreeMap::new();
    let mut factor = None;
    for assignment in &topic.assignments {
        placement::check_assignment(&cx.image.brokers, &[], &assignment.brokers, factor)?;
        factor = Some(assignment.brokers.len());
        if by_index.insert(assignment.partition, &assignment.brokers).is_some() {
            return Err(AssignmentError::NotConsecutive.into());
        }
    }
    if !by_index.keys().copied().eq((0..).take(by_index.len())) {
        return Err(AssignmentError::NotConsecutive.into());
    }
    Ok(by_index.into_values().cloned().collect())
}

fn unused_id(cx: &mut Context<'_>) -> Uuid {
    loop {
        let id = cx.entropy.uuid();
        if !id.is_reserved() && cx.image.topics.any_by_id(&id).is_none() {
            return id;
        }
    }
}

/// Deletes topics. Each topic succeeds or fails independently.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct DeleteTopics {
    /// The topics, by name or by id.
    pub topics: Vec<TopicReference>,
}

/// A topic, by name or by id. Clients must give exactly one of them.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TopicReference {
    /// The name.
    pub name: Option<ByteString>,
    /// The id; zero for none.
    pub id: Uuid,
}

impl TopicReference {
    /// Refers to a topic by name.
    pub fn name(name: impl Into<ByteString>) -> Self {
        TopicReference { name: Some(name.into()), id: Uuid::ZERO }
    }

    /// Refers to a topic by id.
    pub fn id(id: Uuid) -> Self {
        TopicReference { name: None, id }
    }
}

/// Why a topic could not be deleted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum DeleteTopicError {
    /// No topic of that name.
    #[error("There is no topic of that name.")]
    UnknownName,
    /// No topic of that id.
    #[error("There is no topic with that id.")]
    UnknownId,
    /// Named more than once.
    #[error("The request contains this topic {0} more than once.")]
    Duplicate(Cow<'static, str>),
    /// Neither name nor id.
    #[error("Neither a topic name nor a topic id was specified.")]
    Neither,
    /// Both name and id.
    #[error("Specify either a topic name or a topic id, not both.")]
    Both,
}

/// One result per distinct topic, in request order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteTopicsResponse {
    /// Each requested topic and its result. Both name and id are filled in if the topic exists.
    pub topics: Vec<(TopicReference, Result<(), DeleteTopicError>)>,
}

impl Command for DeleteTopics {
    type Response = DeleteTopicsResponse;

    fn decide(self, cx: &mut Context<'_>) -> Decision<DeleteTopicsResponse> {
        let mut occurrences: BTreeMap<TopicReference, usize> = BTreeMap::new();
        for reference in &self.topics {
            *occurrences.entry(reference.clone()).or_default() += 1;
        }
        let mut deleted = BTreeSet::new();
        let mut records: Vec<MetadataRecord> = Vec::new();
        let mut topics = Vec::with_capacity(self.topics.len().min(1_000));
        for reference in self.topics {
            let found = match (occurrences.remove(&reference), &reference.name) {
                (None, _) => continue,
                (Some(_), Some(_)) if !reference.id.is_zero() => Err(DeleteTopicError::Both),
                (Some(_), None) if reference.id.is_zero() => Err(DeleteTopicError::Neither),
                (Some(occurrences), Some(_)) if occurrences > 1 => Err(DeleteTopicError::Duplicate("name".into())),
                (Some(occurrences), None) if occurrences > 1 => Err(DeleteTopicError::Duplicate("id".into())),
                _ => find(cx, &reference),
            };
            // A topic given once by name and once by id is also a duplicate.
            let found = found.and_then(|topic| match deleted.insert(topic.id) {
                true => Ok(topic),
                false => Err(DeleteTopicError::Duplicate("id".into())),
            });
            match found {
                Ok(topic) => {
                    records.push(RemoveTopicRecord { topic_id: topic.id }.into());
                    topics.push((TopicReference { name: Some(topic.name.clone()), id: topic.id }, Ok(())));
                }
                Err(error) => topics.push((reference, Err(error))),
            }
        }
        Decision { records, response: DeleteTopicsResponse { topics } }
    }
}

fn find<'a>(cx: &Context<'a>, reference: &TopicReference) -> Result<&'a TopicImage, DeleteTopicError> {
    let topics = &cx.image.topics;
    match &reference.name {
        Some(name) => topics.by_name(name).map(|topic| &**topic).ok_or(DeleteTopicError::UnknownName),
        None => topics.by_id(&reference.id).map(|topic| &**topic).ok_or(DeleteTopicError::UnknownId),
    }
}
