//! Configs of topics, brokers and groups.

use std::collections::BTreeMap;

use bytestring::ByteString;
use futures_util::future::LocalBoxFuture;
use goatq_metadata::durability::Durability;
use goatq_protocol::message::describe_configs::{DescribeConfigsResource, DescribeConfigsResult};
use goatq_protocol::message::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use goatq_protocol::message::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use serde::Serialize;

use super::error::on_topic;
use super::topics::Topic;
use super::{Admin, Result, Target, check, single};

pub const MAX_TOPICS_PER_REQUEST: usize = 500;

#[derive(Debug, Clone)]
pub enum Resource {
    Topic(String),
    Broker(i32),
    /// The dynamic defaults of all brokers.
    Cluster,
    Group(String),
}

#[derive(Debug, Clone, Serialize)]
pub struct ConfigEntry {
    pub name: String,
    pub value: Option<String>,
    /// Where the value is set: `topic`, `group`, `broker`, `cluster`, `static` or `default`.
    pub source: &'static str,
    /// What `source` sets, if a broker uses another value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub configured: Option<String>,
    pub read_only: bool,
    pub sensitive: bool,
}

/// The operations of IncrementalAlterConfigs.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ConfigOperation {
    Set = 0,
    Delete = 1,
    Append = 2,
    Subtract = 3,
}

impl ConfigOperation {
    pub(crate) fn on(self, name: &str, value: Option<&str>) -> AlterableConfig {
        AlterableConfig { name: name.into(), config_operation: self as i8, value: value.map(Into::into) }
    }
}

impl std::fmt::Display for Resource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Topic(name) => write!(f, "topic {name}"),
            Self::Broker(id) => write!(f, "broker {id}"),
            Self::Cluster => f.write_str("the cluster"),
            Self::Group(name) => write!(f, "group {name}"),
        }
    }
}

impl Resource {
    /// Returns Kafka's resource type and name.
    fn to_wire(&self) -> (i8, ByteString) {
        match self {
            Self::Topic(name) => (2, name.as_str().into()),
            Self::Broker(id) => (4, id.to_string().into()),
            Self::Cluster => (4, ByteString::new()),
            Self::Group(name) => (32, name.as_str().into()),
        }
    }

    fn target(&self) -> Target {
        match self {
            Self::Broker(id) => Target::Broker(*id),
            _ => Target::Any,
        }
    }
}

/// Builds a request for `keys`, or for all keys if that is empty.
pub fn describe_request(resources: &[Resource], keys: &[&str]) -> DescribeConfigsRequest {
    let resources = resources.iter().map(Resource::to_wire).map(|(resource_type, resource_name)| {
        let configuration_keys = (!keys.is_empty()).then(|| keys.iter().map(|key| (*key).into()).collect());
        DescribeConfigsResource { resource_type, resource_name, configuration_keys }
    });
    DescribeConfigsRequest { resources: resources.collect(), ..Default::default() }
}

pub fn entries(result: &DescribeConfigsResult) -> Result<Vec<ConfigEntry>> {
    check(result.error_code, result.error_message.as_deref()).map_err(on_topic("DescribeConfigs"))?;
    let entries = result.configs.iter().map(|config| ConfigEntry {
        name: config.name.to_string(),
        value: config.value.as_deref().map(str::to_owned),
        source: match config.config_source {
            1 => "topic",
            2 => "broker",
            3 => "cluster",
            4 => "static",
            8 => "group",
            _ => "default",
        },
        configured: config.synonyms.first().and_then(|set| {
            let is_replaced = set.name == config.name && set.value != config.value;
            if is_replaced { set.value.as_deref().map(str::to_owned) } else { None }
        }),
        read_only: config.read_only,
        sensitive: config.is_sensitive,
    });
    let mut entries: Vec<_> = entries.collect();
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(entries)
}

/// Returns the parsed value of a key.
pub fn value_of<T: std::str::FromStr>(entries: &[ConfigEntry], key: &str) -> Option<T> {
    entries.iter().find(|entry| entry.name == key)?.value.as_ref()?.parse().ok()
}

/// Returns the value of the first synonym that has one, in a form that equal values share.
pub(crate) fn topic_default(entries: &[ConfigEntry], synonyms: &[(&str, i64)]) -> Option<String> {
    let (text, factor) =
        synonyms.iter().find_map(|(name, factor)| Some((value_of::<String>(entries, name)?, *factor)))?;
    if let Ok(number) = text.parse::<i64>() {
        return Some(number.saturating_mul(factor).max(-1).to_string());
    }
    let mut items: Vec<_> = text.split(',').collect();
    items.sort_unstable();
    Some(items.join(","))
}

/// Returns a topic's `min.insync.replicas`, or what its durability needs of this many replicas if that is more.
pub fn min_in_sync(entries: &[ConfigEntry], replicas: usize) -> usize {
    let configured = value_of(entries, "min.insync.replicas").unwrap_or(1);
    let durability = value_of::<String>(entries, "durability").and_then(|value| Durability::parse(&value));
    durability.unwrap_or_default().min_insync(replicas, configured)
}

/// Says so if a topic's durability needs more in-sync replicas than its `min.insync.replicas`.
pub(crate) fn min_in_sync_note(entries: &[ConfigEntry], replicas: usize) -> Option<String> {
    let configured: usize = value_of(entries, "min.insync.replicas")?;
    let durability: String = value_of(entries, "durability")?;
    let needed = min_in_sync(entries, replicas);
    (needed > configured).then(|| {
        format!(
            "durability={durability} raises the minimum ISR to {needed} of {replicas} replicas, although \
             min.insync.replicas is {configured}."
        )
    })
}

fn operations(changes: &BTreeMap<String, Option<String>>) -> Vec<AlterableConfig> {
    let operation =
        |value: &Option<String>| if value.is_some() { ConfigOperation::Set } else { ConfigOperation::Delete };
    changes.iter().map(|(name, value)| operation(value).on(name, value.as_deref())).collect()
}

impl Admin {
    pub fn configs<'a>(&'a self, resource: &'a Resource) -> LocalBoxFuture<'a, Result<Vec<ConfigEntry>>> {
        Box::pin(async move {
            let mut request = describe_request(std::slice::from_ref(resource), &[]);
            request.include_synonyms = matches!(resource, Resource::Broker(_));
            self.call(resource.target(), &request, 4, |response| entries(&single(response.results)?)).await
        })
    }

    /// Returns the configs of each topic that the user may describe.
    pub async fn all_topic_configs(&self) -> Result<Vec<(String, Result<Vec<ConfigEntry>>)>> {
        self.configs_of_topics(&self.topics(None).await?, &[]).await
    }

    /// Returns the given configs of each topic. Without `keys`, returns all of them.
    pub async fn configs_of_topics(
        &self,
        topics: &[Topic],
        keys: &[&str],
    ) -> Result<Vec<(String, Result<Vec<ConfigEntry>>)>> {
        let topics = Vec::from_iter(topics.iter().map(|topic| Resource::Topic(topic.name.clone())));
        let mut all = Vec::new();
        for chunk in topics.chunks(MAX_TOPICS_PER_REQUEST) {
            let results =
                self.call(Target::Any, &describe_request(chunk, keys), 4, |response| Ok(response.results)).await?;
            all.extend(results.iter().map(|result| (result.resource_name.to_string(), entries(result))));
        }
        Ok(all)
    }

    /// Sets the keys that have a value and deletes the others, in one step.
    pub async fn alter_configs(&self, resource: &Resource, changes: &BTreeMap<String, Option<String>>) -> Result<()> {
        self.send_config_operations(resource, operations(changes), false).await
    }

    /// Checks the changes of [`Self::alter_configs`] without applying them.
    pub(crate) async fn validate_configs(
        &self,
        resource: &Resource,
        changes: &BTreeMap<String, Option<String>>,
    ) -> Result<()> {
        self.send_config_operations(resource, operations(changes), true).await
    }

    pub(crate) async fn apply_config_operations(
        &self,
        resource: &Resource,
        configs: Vec<AlterableConfig>,
    ) -> Result<()> {
        self.send_config_operations(resource, configs, false).await
    }

    async fn send_config_operations(
        &self,
        resource: &Resource,
        configs: Vec<AlterableConfig>,
        validate_only: bool,
    ) -> Result<()> {
        let (resource_type, resource_name) = resource.to_wire();
        let resources = vec![AlterConfigsResource { resource_type, resource_name, configs }];
        let request = IncrementalAlterConfigsRequest { resources, validate_only };
        self.call_as(!validate_only, resource.target(), &request, 1, |response| {
            let result = single(response.responses)?;
            check(result.error_code, result.error_message.as_deref())
        })
        .await
    }
}
