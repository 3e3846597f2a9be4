//! DescribeConfigs (key 32, versions 1-4).
//!
//! KIP-226 (sources and synonyms), KIP-569 (types and documentation), KIP-1142. Covers topics, this broker, the
//! cluster-wide broker defaults (empty name), groups, client metrics subscriptions and this node's loggers.
//! Sensitive values are never returned. Unlike Kafka, a broker also reports `ssl.certificate.expiry` and
//! `goatq.node.settings` on request, and reports automatic and capped values as they apply.

pub(crate) mod in_effect;

use std::collections::BTreeMap;

use bytestring::ByteString;
use goatq_config::client_metrics;
use goatq_config::describe::{self, Described};
use goatq_config::key::{Key, Kind};
use goatq_config::layers::Source;
use goatq_metadata::decide::settings::{NODE_SETTINGS_KEY, reported};
use goatq_metadata::image::{AclOperation, ConfigKind, ConfigResource};
use goatq_net::certificates::CERTIFICATE_EXPIRY;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResponse,
    DescribeConfigsResult, DescribeConfigsSynonym,
};

use super::RequestContext;
use super::common::config_resource::{BROKER_LOGGER, Resource, resolve};
use super::common::current_metadata::await_new_topics;
use super::common::distinct::distinct;
use super::common::submit::WireError;

/// Config source reported for logger levels (DYNAMIC_BROKER_LOGGER_CONFIG).
const LOGGER_SOURCE: i8 = 6;
/// Config source of the values set on a subscription (DYNAMIC_CLIENT_METRICS_CONFIG).
const CLIENT_METRICS_SOURCE: i8 = 7;

/// Groups and subscriptions per request. Any name gets kilobytes of defaults, whether or not it exists.
const MAX_FREE_NAMES: usize = 5_000;

/// Kafka describes these keys only while they are set, and tools take any value for an active throttle.
const THROTTLES: [&str; 3] = [
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// Returns Kafka's code for a config type.
fn type_id(kind: Kind) -> i8 {
    match kind {
        Kind::Boolean => 1,
        Kind::Text => 2,
        Kind::Int => 3,
        Kind::Short => 4,
        Kind::Long => 5,
        Kind::Double => 6,
        Kind::List => 7,
        Kind::Class => 8,
        Kind::Password => 9,
    }
}

/// The keys and details the client requested.
struct DescribeOptions<'a> {
    keys: Option<&'a [ByteString]>,
    synonyms: bool,
    documentation: bool,
}

impl DescribeOptions<'_> {
    fn includes(&self, name: &str) -> bool {
        // A null or empty key list selects all keys.
        self.keys.is_none_or(|keys| keys.is_empty() || keys.iter().any(|key| &**key == name))
    }

    fn encode_entry(&self, entry: Described) -> DescribeConfigsResourceResult {
        let synonyms = if self.synonyms { entry.synonyms } else { Vec::new() };
        DescribeConfigsResourceResult {
            name: entry.name.into(),
            value: entry.value.map(ByteString::from),
            read_only: entry.read_only,
            config_source: entry.source as i8,
            is_sensitive: entry.sensitive,
            synonyms: synonyms
                .into_iter()
                .map(|synonym| DescribeConfigsSynonym {
                    name: synonym.name.into(),
                    value: synonym.value.map(ByteString::from),
                    source: synonym.source as i8,
                })
                .collect(),
            config_type: type_id(entry.kind),
            documentation: self.documentation.then(|| entry.doc.into()),
        }
    }
}

fn invalid<T>(message: impl Into<ByteString>) -> Result<T, WireError> {
    Err((ErrorCode::InvalidRequest, message.into()))
}

fn topic(cx: &RequestContext, name: &str, options: &DescribeOptions<'_>) -> Result<Vec<Described>, WireError> {
    if name.is_empty() {
        return Err((
            ErrorCode::InvalidTopicException,
            "Topic name is invalid: the empty string is not allowed".into(),
        ));
    }
    let image = cx.node.image();
    let Some(topic) = image.topics.by_name(name) else {
        let message = "This server does not host this topic-partition.";
        return Err((ErrorCode::UnknownTopicOrPartition, message.into()));
    };
    let none = BTreeMap::new();
    let overrides = image.config(&ConfigResource::topic(name)).unwrap_or(&none);
    let factor = topic.partition(0).map_or(1, |partition| partition.factor());
    Ok(in_effect::topic(&cx.node.config, &image, name, overrides, factor, |key| options.includes(key)))
}

fn broker(cx: &RequestContext, name: &str, options: &DescribeOptions<'_>) -> Result<Vec<Described>, WireError> {
    if name.is_empty() {
        return Ok(cx.node.config.with_layers(|layers| describe::all_brokers(layers, |key| options.includes(key))));
    }
    let own = cx.node.id();
    match name.parse::<i32>() {
        Ok(id) if id == own => {
            let mut entries =
                cx.node.config.with_layers(|layers| describe::broker(layers, |key| options.includes(key)));
            entries.retain(|entry| entry.source != Source::Default || !THROTTLES.contains(&entry.name));
            in_effect::apply(&mut entries, &cx.node.config, &cx.node.image());
            Ok(entries)
        }
        Ok(id) => invalid(format!("Unexpected broker id, expected {own} or empty string, but received {id}")),
        Err(_) => invalid(format!("Broker id must be an integer, but it is: {name}")),
    }
}

/// Returns this broker's settings as DescribeConfigs shows them, without the secrets.
pub(super) fn own_values(cx: &RequestContext) -> BTreeMap<String, String> {
    let mut entries = cx.node.config.with_layers(|layers| describe::broker(layers, |_| true));
    in_effect::apply(&mut entries, &cx.node.config, &cx.node.image());
    entries.into_iter().filter_map(|entry| Some((entry.name.to_owned(), entry.value?))).collect()
}

fn listener_overrides(
    cx: &RequestContext,
    only_cluster_wide: bool,
    options: &DescribeOptions<'_>,
) -> Vec<DescribeConfigsResourceResult> {
    let entries = cx.node.config.with_layers(|layers| describe::listener_overrides(layers, only_cluster_wide));
    let entries = entries.into_iter().filter(|(name, ..)| options.includes(name)).map(|(name, entry, own)| {
        let mut entry = DescribeConfigsResourceResult { name: name.into(), ..options.encode_entry(entry) };
        entry.synonyms.iter_mut().take(own).for_each(|synonym| synonym.name = entry.name.clone());
        entry
    });
    entries.collect()
}

fn group(cx: &RequestContext, group: &ConfigResource, options: &DescribeOptions<'_>) -> Vec<Described> {
    let image = cx.node.image();
    let none = BTreeMap::new();
    let overrides = image.config(group).unwrap_or(&none);
    cx.node.config.with_layers(|layers| describe::group(overrides, layers, |key| options.includes(key)))
}

fn subscription(
    cx: &RequestContext,
    resource: &ConfigResource,
    options: &DescribeOptions<'_>,
) -> Vec<DescribeConfigsResourceResult> {
    let image = cx.node.image();
    let entry = |key: &Key| {
        let own = image.configs.value(resource, key.name);
        let value = own.or(key.default).map(|text| ByteString::from(describe::canonical(key, text)));
        let source = if own.is_some() { CLIENT_METRICS_SOURCE } else { Source::Default as i8 };
        let synonym = DescribeConfigsSynonym { name: key.name.into(), value: value.clone(), source };
        DescribeConfigsResourceResult {
            name: key.name.into(),
            value,
            config_source: source,
            synonyms: Vec::from_iter((options.synonyms && own.is_some()).then_some(synonym)),
            config_type: type_id(key.kind),
            documentation: options.documentation.then(|| key.doc.into()),
            ..Default::default()
        }
    };
    client_metrics::KEYS.iter().filter(|key| options.includes(key.name)).map(entry).collect()
}

fn loggers(cx: &RequestContext, options: &DescribeOptions<'_>) -> Vec<DescribeConfigsResourceResult> {
    let logger = |(name, level): (&'static str, &'static str)| DescribeConfigsResourceResult {
        name: name.into(),
        value: Some(level.into()),
        config_source: LOGGER_SOURCE,
        ..Default::default()
    };
    cx.node.loggers.all().into_iter().filter(|(name, _)| options.includes(name)).map(logger).collect()
}

fn certificate_expiry(cx: &RequestContext, options: &DescribeOptions<'_>) -> Option<DescribeConfigsResourceResult> {
    options.keys?.iter().find(|key| **key == CERTIFICATE_EXPIRY).map(|key| DescribeConfigsResourceResult {
        name: key.clone(),
        value: Some(cx.node.certificates.describe_expiry().into()),
        read_only: true,
        ..Default::default()
    })
}

/// Returns whether a resource is the cluster-wide broker defaults, with a request for the nodes' settings.
fn wants_node_settings(resource: &DescribeConfigsResource) -> bool {
    resource.resource_type == ConfigKind::Broker.id()
        && resource.resource_name.is_empty()
        && resource.configuration_keys.iter().flatten().any(|key| *key == NODE_SETTINGS_KEY)
}

fn node_settings(cx: &RequestContext) -> DescribeConfigsResourceResult {
    let files = reported(&cx.node.controller.image());
    DescribeConfigsResourceResult {
        name: NODE_SETTINGS_KEY.into(),
        value: serde_json::to_string(&files).ok().map(ByteString::from),
        read_only: true,
        ..Default::default()
    }
}

fn describe(
    cx: &RequestContext,
    resource: &DescribeConfigsResource,
    options: &DescribeOptions<'_>,
) -> Result<Vec<DescribeConfigsResourceResult>, WireError> {
    let entries = match resolve(cx, AclOperation::DescribeConfigs, resource.resource_type, &resource.resource_name)? {
        Resource::Loggers => return Ok(loggers(cx, options)),
        Resource::Stored(ConfigResource { kind: ConfigKind::Topic, name }) => topic(cx, &name, options)?,
        Resource::Stored(ConfigResource { kind: ConfigKind::Broker, name }) => {
            let plain = broker(cx, &name, options)?.into_iter().map(|entry| options.encode_entry(entry));
            let expiry = certificate_expiry(cx, options).filter(|_| !name.is_empty());
            return Ok(plain.chain(listener_overrides(cx, name.is_empty(), options)).chain(expiry).collect());
        }
        Resource::Stored(ConfigResource { kind: ConfigKind::Group, name }) if name.is_empty() => {
            return invalid("Group name must not be empty");
        }
        Resource::Stored(resource) if resource.kind == ConfigKind::Group => group(cx, &resource, options),
        Resource::Stored(ConfigResource { kind: ConfigKind::ClientMetrics, name }) if name.is_empty() => {
            return invalid("Client metrics subscription name must not be empty");
        }
        Resource::Stored(resource) if resource.kind == ConfigKind::ClientMetrics => {
            return Ok(subscription(cx, &resource, options));
        }
        Resource::Stored(_) => Vec::new(),
    };
    Ok(entries.into_iter().map(|entry| options.encode_entry(entry)).collect())
}

/// Returns the key used to deduplicate resources. Broker ids are compared numerically because one id has many
/// spellings.
fn dedup_key(resource: &DescribeConfigsResource) -> (i8, Result<i32, ByteString>) {
    let name = &resource.resource_name;
    let names_broker = [ConfigKind::Broker.id(), BROKER_LOGGER].contains(&resource.resource_type);
    let id = name.parse().ok().filter(|_| names_broker);
    (resource.resource_type, id.ok_or_else(|| name.clone()))
}

pub(crate) async fn handle(cx: &RequestContext, request: DescribeConfigsRequest) -> DescribeConfigsResponse {
    await_new_topics(cx, request.resources.iter().map(|resource| &*resource.resource_name)).await;
    let mut free_names = 0;
    let mut settings_index = None;
    let results = distinct(request.resources, dedup_key).enumerate().map(|(index, resource)| {
        let has_free_name = [ConfigKind::Group.id(), ConfigKind::ClientMetrics.id()].contains(&resource.resource_type);
        free_names += usize::from(has_free_name);
        let options = DescribeOptions {
            keys: resource.configuration_keys.as_deref(),
            synonyms: request.include_synonyms,
            documentation: request.include_documentation,
        };
        let described = match has_free_name && free_names > MAX_FREE_NAMES {
            true => invalid(format!("A request may describe {MAX_FREE_NAMES} groups and subscriptions.")),
            false => describe(cx, &resource, &options),
        };
        if described.is_ok() && wants_node_settings(&resource) {
            settings_index = Some(index);
        }
        let (error, configs) = match described {
            Ok(configs) => (None, configs),
            Err(error) => (Some(error), Vec::new()),
        };
        DescribeConfigsResult {
            error_code: error.as_ref().map_or(ErrorCode::None, |(code, _)| *code).code(),
            error_message: error.map(|(_, message)| message),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name,
            configs,
        }
    });
    let mut results: Vec<_> = results.collect();
    if let Some(result) = settings_index.and_then(|index| results.get_mut(index)) {
        result.configs.push(node_settings(cx));
    }
    DescribeConfigsResponse { throttle_time_ms: 0, results }
}
