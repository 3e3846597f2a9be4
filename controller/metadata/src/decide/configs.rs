//! Dynamic config changes.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytestring::ByteString;
use serde::{Deserialize, Serialize};

use super::guardrails::{Judge, Violation};
use super::{Command, Context, Decision, InvalidConfig, MAX_CONFIGS_PER_REQUEST, MIN_INSYNC_REPLICAS};
use crate::{
    durability::CommitPolicy,
    image::{ConfigKind, ConfigResource, TopicImage, is_paired_credential},
    record::{ConfigRecord, MetadataRecord, PartitionChangeRecord},
    replay::replayed,
};

/// Maximum value length in bytes, which is the limit of a protocol string.
pub(crate) const MAX_VALUE: usize = i16::MAX as usize;

/// A config key and value. Clients can send a null value, which is rejected.
pub type ConfigPair = (ByteString, Option<ByteString>);

/// Replaces the dynamic config of resources. Each resource succeeds or fails independently.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct AlterConfigs {
    /// The resources, each with its complete new config.
    pub resources: Vec<(ConfigResource, Vec<ConfigPair>)>,
    /// Validate without applying.
    pub validate_only: bool,
}

/// Changes individual config values. Each resource succeeds or fails independently.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct IncrementalAlterConfigs {
    /// Resources, each with its changes.
    pub resources: Vec<(ConfigResource, Vec<ConfigChange>)>,
    /// Validate without applying.
    pub validate_only: bool,
}

/// An IncrementalAlterConfigs operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfigOperation {
    /// Sets the value.
    Set,
    /// Reverts to the default.
    Delete,
    /// Adds items to a list, skipping those already present.
    Append,
    /// Removes items from a list.
    Subtract,
}

impl ConfigOperation {
    /// Converts from Kafka's numeric id.
    pub fn from_id(id: i8) -> Option<Self> {
        Some(match id {
            0 => ConfigOperation::Set,
            1 => ConfigOperation::Delete,
            2 => ConfigOperation::Append,
            3 => ConfigOperation::Subtract,
            _ => return None,
        })
    }
}

/// A change to one config value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigChange {
    /// The config key.
    pub key: ByteString,
    /// The operation.
    pub operation: ConfigOperation,
    /// The operand; ignored for [`ConfigOperation::Delete`].
    pub value: Option<ByteString>,
}

/// Why a config change was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum AlterConfigError {
    /// The topic does not exist.
    #[error("The topic '{0}' does not exist.")]
    UnknownTopic(String),
    /// The broker is not registered.
    #[error("Broker {0} is not registered.")]
    UnknownBroker(i32),
    /// The resource name is not a node id.
    #[error("A broker resource name must be a numeric broker id, not {0:?}.")]
    NotANode(String),
    /// A name is needed for this kind of resource.
    #[error("A {0} resource needs a name: this type has no default resource.")]
    NoName(ConfigKind),
    /// The request names the resource more than once.
    #[error("The request contains this resource more than once.")]
    DuplicateResource,
    /// The request names a configuration more than once.
    #[error("The request contains {0} more than once.")]
    DuplicateKey(ByteString),
    /// A value is missing.
    #[error("{0} cannot be null.")]
    NullValue(ByteString),
    /// APPEND or SUBTRACT on a config that is not a list.
    #[error("Cannot {operation}: {key} is not a list.")]
    NotAList {
        /// Kafka's name for the operation.
        operation: Cow<'static, str>,
        /// The config key.
        key: ByteString,
    },
    /// Validation failed.
    #[error(transparent)]
    Config(#[from] InvalidConfig),
    /// More changes than one request may make.
    #[error("A request may make at most {MAX_CONFIGS_PER_REQUEST} configuration changes.")]
    TooMany,
    /// The topic would break its guardrail.
    #[error(transparent)]
    Guardrail(#[from] Violation),
}

/// One result per distinct resource, in request order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlterConfigsResponse {
    /// The resources and their results.
    pub resources: Vec<(ConfigResource, Result<(), AlterConfigError>)>,
    /// The values that have changed, except credentials.
    #[serde(default)]
    pub changed: Vec<ChangedValue>,
}

/// A dynamic config before and after a change. `None` is unset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangedValue {
    pub resource: ConfigResource,
    pub key: String,
    pub old: Option<String>,
    pub new: Option<String>,
}

impl ChangedValue {
    /// Longer values are truncated, to bound the response.
    const MAX_CHARS: usize = 1024;

    fn of(cx: &Context<'_>, record: &MetadataRecord) -> Option<Self> {
        let MetadataRecord::Config(record) = record else { return None };
        let kind = ConfigKind::from_id(record.resource_type).filter(|kind| *kind != ConfigKind::ScramUser)?;
        let resource = ConfigResource { kind, name: record.resource_name.to_string() };
        let truncated = |value: &str| value.chars().take(Self::MAX_CHARS).collect();
        let old = cx.image.configs.value(&resource, &record.key).map(truncated);
        Some(Self { resource, key: record.key.to_string(), old, new: record.value.as_deref().map(truncated) })
    }
}

/// A command that changes configs.
pub trait ConfigCommand: Command<Response = AlterConfigsResponse> {
    /// Decides the command. Besides registered brokers, it may configure the nodes in `quorum`.
    fn decide_with(self, judge: &mut Judge<'_>, cx: &Context<'_>, quorum: &[i32]) -> Decision<AlterConfigsResponse>;
}

impl Command for AlterConfigs {
    type Response = AlterConfigsResponse;

    fn decide(self, cx: &mut Context<'_>) -> Decision<AlterConfigsResponse> {
        self.decide_with(&mut Judge::exempt(), cx, &[])
    }
}

impl ConfigCommand for AlterConfigs {
    fn decide_with(self, judge: &mut Judge<'_>, cx: &Context<'_>, quorum: &[i32]) -> Decision<AlterConfigsResponse> {
        decide_each(self.resources, self.validate_only, judge, cx, quorum, |cx, resource, values| {
            let keys = values.iter().map(|(key, _)| key);
            check_unique(keys)?;
            let mut after = BTreeMap::new();
            for (key, value) in values {
                after.insert(key.to_string(), require_value(key, value.as_ref())?.to_owned());
            }
            let changed: Vec<&str> = after.keys().map(String::as_str).collect();
            cx.validator.validate_in(cx.image, resource, &after, &changed)?;
            Ok(after)
        })
    }
}

impl Command for IncrementalAlterConfigs {
    type Response = AlterConfigsResponse;

    fn decide(self, cx: &mut Context<'_>) -> Decision<AlterConfigsResponse> {
        self.decide_with(&mut Judge::exempt(), cx, &[])
    }
}

impl ConfigCommand for IncrementalAlterConfigs {
    fn decide_with(self, judge: &mut Judge<'_>, cx: &Context<'_>, quorum: &[i32]) -> Decision<AlterConfigsResponse> {
        decide_each(self.resources, self.validate_only, judge, cx, quorum, |cx, resource, changes| {
            check_unique(changes.iter().map(|change| &change.key))?;
            let mut after = cx.image.config(resource).cloned().unwrap_or_default();
            if resource.kind == ConfigKind::ScramUser && !changes.is_empty() {
                let is_named = |key: &str| changes.iter().any(|change| *change.key == *key);
                after.retain(|key, stored| is_named(key) || !is_paired_credential(stored));
            }
            for change in changes {
                apply(cx, resource, change, &mut after)?;
            }
            let changed: Vec<&str> = changes
                .iter()
                .filter(|change| change.operation != ConfigOperation::Delete)
                .map(|change| &*change.key)
                .collect();
            cx.validator.validate_in(cx.image, resource, &after, &changed)?;
            Ok(after)
        })
    }
}

/// Returns a change that names a SCRAM credential and leaves it as the controller finds it. Setting the value again
/// could undo a concurrent change.
pub fn keep_credential(mechanism: &str) -> ConfigChange {
    ConfigChange { key: mechanism.into(), operation: ConfigOperation::Append, value: None }
}

/// Decides each resource independently. `after` computes the new config of a valid resource.
fn decide_each<C>(
    resources: Vec<(ConfigResource, Vec<C>)>,
    validate_only: bool,
    judge: &mut Judge<'_>,
    cx: &Context<'_>,
    quorum: &[i32],
    after: impl Fn(&Context<'_>, &ConfigResource, &[C]) -> Result<BTreeMap<String, String>, AlterConfigError>,
) -> Decision<AlterConfigsResponse> {
    let mut occurrences: BTreeMap<ConfigResource, usize> = BTreeMap::new();
    for (resource, _) in &resources {
        *occurrences.entry(resource.clone()).or_default() += 1;
    }
    let mut records: Vec<MetadataRecord> = Vec::new();
    let mut results = Vec::with_capacity(resources.len().min(1_000));
    for (resource, changes) in resources {
        let decided = match occurrences.remove(&resource) {
            None => continue,
            Some(1) => check_resource(cx, quorum, &resource).and_then(|()| after(cx, &resource, &changes)),
            Some(_) => Err(AlterConfigError::DuplicateResource),
        };
        let decided = decided.and_then(|after| {
            if resource.kind == ConfigKind::Topic
                && let Some(topic) = cx.image.topics.by_name(&resource.name)
            {
                let name = &resource.name;
                judge
                    .admit(name, |it| (Some(it.shape_of(topic, name, None)), it.shape_of(topic, name, Some(&after))))?;
            }
            let mut new = difference(cx, &resource, &after);
            new.extend(super::remote::on_config_change(cx.image, &resource, &after)?);
            match records.len() + new.len() > MAX_CONFIGS_PER_REQUEST {
                true => Err(AlterConfigError::TooMany),
                false => Ok(new),
            }
        });
        results.push((resource, decided.map(|new| records.extend(new))));
    }
    records.extend(clear_stale_elrs(cx, &records));
    records.extend(super::tokens::on_config_changes(cx.image, &records));
    records.extend(super::syncs::on_config_changes(cx.image, cx.defaults, &records));
    if validate_only {
        records.clear();
    }
    let changed = records.iter().filter_map(|record| ChangedValue::of(cx, record)).collect();
    Decision { records, response: AlterConfigsResponse { resources: results, changed } }
}

/// Clears the ELRs that a change of `min.insync.replicas` outdates. They must end in the same image in which leaders
/// see the new value (KIP-966).
fn clear_stale_elrs(cx: &Context<'_>, changes: &[MetadataRecord]) -> Vec<MetadataRecord> {
    let changed = |record: &MetadataRecord| match record {
        MetadataRecord::Config(record) if *record.key == *MIN_INSYNC_REPLICAS => Some(record.resource_name.clone()),
        _ => None,
    };
    let names: BTreeSet<ByteString> = changes.iter().filter_map(changed).collect();
    if names.is_empty() {
        return Vec::new();
    }
    let Some(after) = replayed(cx.image, changes) else { return Vec::new() };
    let policy = |topic: &str| cx.defaults.policy(&after, topic);
    let cluster_wide = names.iter().any(|name| name.is_empty());
    match cluster_wide {
        true => clear_elrs(after.topics.all(), policy),
        false => clear_elrs(names.iter().filter_map(|name| after.topics.any_by_name(name)), policy),
    }
}

/// Clears the ELR of each partition that can commit under its new minimum. Any other ELR still holds.
///
/// A leader that keeps its ELR gets a new partition epoch. So it cannot expand the ISR before it knows the minimum.
pub(super) fn clear_elrs<'a>(
    topics: impl Iterator<Item = &'a Arc<TopicImage>>,
    policy: impl Fn(&str) -> CommitPolicy,
) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for topic in topics {
        let policy = policy(&topic.name);
        for (index, partition) in (0..).zip(&topic.partitions).filter(|(_, it)| it.has_leader() && !it.elr.is_empty()) {
            let may_commit = partition.isr.len() >= policy.needed_in_sync(partition);
            let record = PartitionChangeRecord {
                topic_id: topic.id,
                partition_id: index,
                elr: may_commit.then(Vec::new),
                ..PartitionChangeRecord::default()
            };
            records.push(record.into());
        }
    }
    records
}

fn check_resource(cx: &Context<'_>, quorum: &[i32], resource: &ConfigResource) -> Result<(), AlterConfigError> {
    match (resource.kind, resource.name.as_str()) {
        (ConfigKind::Broker, "") => Ok(()),
        (kind, "") => Err(AlterConfigError::NoName(kind)),
        (ConfigKind::Topic, name) => match cx.image.topics.by_name(name) {
            Some(_) => Ok(()),
            None => Err(AlterConfigError::UnknownTopic(name.to_owned())),
        },
        (ConfigKind::Broker, name) => {
            let id: i32 = name.parse().map_err(|_| AlterConfigError::NotANode(name.to_owned()))?;
            // "+1" and "01" parse as numbers, but the broker would never look up its config under those names.
            match cx.image.brokers.get(id).is_some() || quorum.contains(&id) {
                true if id.to_string() == name => Ok(()),
                true => Err(AlterConfigError::NotANode(name.to_owned())),
                false => Err(AlterConfigError::UnknownBroker(id)),
            }
        }
        (ConfigKind::ClientMetrics | ConfigKind::Group | ConfigKind::ClientQuota | ConfigKind::ScramUser, _) => Ok(()),
    }
}

fn check_unique<'a>(keys: impl Iterator<Item = &'a ByteString>) -> Result<(), AlterConfigError> {
    let mut seen = BTreeSet::new();
    for key in keys {
        if !seen.insert(key) {
            return Err(AlterConfigError::DuplicateKey(key.clone()));
        }
    }
    Ok(())
}

fn require_value<'a>(key: &ByteString, value: Option<&'a ByteString>) -> Result<&'a str, AlterConfigError> {
    let value = value.ok_or_else(|| AlterConfigError::NullValue(key.clone()))?;
    checked_length(key, value)?;
    Ok(value)
}

fn checked_length(key: &str, value: &str) -> Result<(), InvalidConfig> {
    if value.len() > MAX_VALUE {
        return Err(InvalidConfig(format!("Value of {key} is longer than {MAX_VALUE} bytes.")));
    }
    Ok(())
}

fn apply(
    cx: &Context<'_>,
    resource: &ConfigResource,
    change: &ConfigChange,
    after: &mut BTreeMap<String, String>,
) -> Result<(), AlterConfigError> {
    let key = &change.key;
    let operation = match change.operation {
        ConfigOperation::Delete => {
            after.remove(&**key);
            return Ok(());
        }
        ConfigOperation::Set => {
            after.insert(key.to_string(), require_value(key, change.value.as_ref())?.to_owned());
            return Ok(());
        }
        ConfigOperation::Append if resource.kind == ConfigKind::ScramUser && change.value.is_none() => return Ok(()),
        ConfigOperation::Append => "APPEND",
        ConfigOperation::Subtract => "SUBTRACT",
    };
    let value = require_value(key, change.value.as_ref())?;
    let base = cx
        .validator
        .list_base(resource, key)
        .ok_or_else(|| AlterConfigError::NotAList { operation: operation.into(), key: key.clone() })?;
    let base = after.get(&**key).unwrap_or(&base);
    let mut list: Vec<&str> = base.split(',').map(str::trim).filter(|item| !item.is_empty()).collect();
    for item in value.split(',').map(str::trim).filter(|item| !item.is_empty()) {
        match change.operation {
            ConfigOperation::Subtract => list.retain(|other| *other != item),
            _ if list.contains(&item) => {}
            _ => list.push(item),
        }
    }
    let list = list.join(",");
    checked_length(key, &list)?;
    after.insert(key.to_string(), list);
    Ok(())
}

/// Returns the records that change a resource's current config to `after`.
fn difference(cx: &Context<'_>, resource: &ConfigResource, after: &BTreeMap<String, String>) -> Vec<MetadataRecord> {
    let empty = BTreeMap::new();
    let before = cx.image.config(resource).unwrap_or(&empty);
    let set = after.iter().filter(|(key, value)| before.get(*key) != Some(*value));
    let removed = before.keys().filter(|key| !after.contains_key(*key));
    set.map(|(key, value)| config_record(resource, key, Some(value)))
        .chain(removed.map(|key| config_record(resource, key, None)))
        .collect()
}

pub(crate) fn config_record(resource: &ConfigResource, key: &str, value: Option<&String>) -> MetadataRecord {
    ConfigRecord {
        resource_type: resource.kind.id(),
        resource_name: resource.name.as_str().into(),
        key: key.into(),
        value: value.map(|value| value.as_str().into()),
    }
    .into()
}
