//! DescribeConfigs, AlterConfigs, IncrementalAlterConfigs and ListConfigResources.

use anyhow::Result;
use bytestring::ByteString;
use goatq_protocol::message::describe_configs::DescribeConfigsResource;
use goatq_protocol::message::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use goatq_protocol::message::{
    AlterConfigsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest,
    alter_configs,
};
use goatq_protocol::wire::Request;

use super::{clients, distinct, topic_name};
use crate::Operation::{AlterConfigs, DescribeConfigs};
use crate::{Client, Permission, Sequence};

pub(super) const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;
const UNKNOWN_TYPES: &[i8] = &[0, -1, 3, 64];

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// Config names, each with values on both sides of its limits.
type Settings = &'static [(&'static str, &'static [&'static str])];

const TOPIC_SETTINGS: Settings = &[
    ("cleanup.policy", &["compact", "delete", "compact,delete", "Compact"]),
    ("compression.type", &["producer", "zstd", "uncompressed", "none"]),
    ("compression.gzip.level", &["-1", "0", "9", "10"]),
    ("delete.retention.ms", &["0", "-1"]),
    ("leader.replication.throttled.replicas", &["*", "0:1", "0:1,1:1", "0"]),
    ("max.compaction.lag.ms", &["0", "1", "1000"]),
    ("max.message.bytes", &["0", "2147483647", "2147483648"]),
    ("message.timestamp.type", &["LogAppendTime", "CreateTime", "createtime"]),
    ("min.cleanable.dirty.ratio", &["0", "1", "0.25", "1.01"]),
    ("min.compaction.lag.ms", &["0", "1000", "1001"]),
    ("min.insync.replicas", &["0", "1", "2"]),
    ("retention.bytes", &["-2", "-1", "9223372036854775807"]),
    ("retention.ms", &["-2", "-1", " 86400000 ", "+5", "1.0"]),
    ("segment.bytes", &["1048575", "1048576"]),
    ("segment.ms", &["0", "1"]),
    ("unclean.leader.election.enable", &["TRUE", "false", "1"]),
];
const GROUP_SETTINGS: Settings = &[
    ("consumer.heartbeat.interval.ms", &["4999", "5000", "15000", "15001"]),
    ("consumer.session.timeout.ms", &["44999", "45000", "60000", "60001"]),
    (
        "share.auto.offset.reset",
        &[
            "earliest",
            "latest",
            "by_duration:PT1H",
            "by_duration:p1dt-1h",
            "by_duration:PT1.5H",
            "by_duration:1",
            "none",
        ],
    ),
    ("share.delivery.count.limit", &["1", "2", "10", "11"]),
    ("share.isolation.level", &["read_committed", "read_uncommitted", "READ_COMMITTED"]),
    ("share.record.lock.duration.ms", &["14999", "15000", "60000", "60001"]),
    ("streams.assignment.interval.ms", &["0", "15000", "15001"]),
    ("streams.heartbeat.interval.ms", &["4999", "5000", "15000", "15001"]),
    ("streams.initial.rebalance.delay.ms", &["-1", "0", "100000"]),
    ("streams.num.standby.replicas", &["-1", "0", "2", "3"]),
    ("streams.session.timeout.ms", &["44999", "45000", "60000", "60001"]),
];
const BROKER_SETTINGS: Settings = &[
    ("compression.type", &["lz4", "none"]),
    ("leader.replication.throttled.rate", &["0", "1000"]),
    ("log.cleanup.policy", &["compact", "delete"]),
    ("log.retention.ms", &["-1", "86400000"]),
    ("log.segment.bytes", &["1048575", "1048576"]),
    ("message.max.bytes", &["-1", "2000000"]),
    ("node.id", &["2"]),
];
const LOGGER_SETTINGS: Settings = &[("root", &["INFO", "FATAL", "info"])];
const METRICS_SETTINGS: Settings = &[
    ("interval.ms", &["99", "100", "3600000", "3600001"]),
    ("match", &["client_id=a.*", "client_id", "client_id=(", "host=a"]),
    ("metrics", &["*", "a.,b."]),
];

pub(super) fn run(s: &Sequence) -> Result<()> {
    let name = s.create_topic("a", 1, &[])?.name;
    let on_all = |operation| {
        [Permission::topic(&name, operation), Permission::group(&name, operation), Permission::cluster(operation)]
    };
    let clients = clients(s, [AlterConfigs, DescribeConfigs].map(on_all).as_flattened())?;
    for _ in 0..120 {
        let client = s.pick(&clients);
        match s.range(0..10) {
            0..4 => describe(s, client)?,
            4..7 => alter_incrementally(s, client)?,
            7..9 => replace(s, client)?,
            _ => s.check(client, &ListConfigResourcesRequest { resource_types: s.several(0..3, || resource(s).0) })?,
        }
    }
    Ok(())
}

/// Draws a config name and a value.
pub(super) fn setting(s: &Sequence, resource_type: i8) -> (ByteString, Option<ByteString>) {
    let (name, values) = s.pick(match resource_type {
        GROUP => GROUP_SETTINGS,
        BROKER => BROKER_SETTINGS,
        BROKER_LOGGER => LOGGER_SETTINGS,
        CLIENT_METRICS => METRICS_SETTINGS,
        _ => TOPIC_SETTINGS,
    });
    let name = if s.chance(3) { "unknown" } else { name };
    (name.into(), s.mostly(Some(s.pick(values)), &[None, Some(""), Some("x")]).map(Into::into))
}

fn resource(s: &Sequence) -> (i8, ByteString) {
    match s.range(0..20) {
        0..8 => (TOPIC, s.name("a")),
        8..10 => (TOPIC, topic_name(s)),
        10..14 => (GROUP, s.mostly(s.name("a"), &["".into()])),
        14..17 => (BROKER, s.pick(&["1", "1", "", "", "2", "x"]).into()),
        17 => (BROKER_LOGGER, s.pick(&["1", "1", "", "2"]).into()),
        18 => (CLIENT_METRICS, s.mostly(s.name("a"), &["".into()])),
        _ => (s.pick(UNKNOWN_TYPES), s.name("a")),
    }
}

fn describe(s: &Sequence, client: Client) -> Result<()> {
    // Unlike broker ids, group ids that are equal as numbers are different resources.
    let numeric_groups = vec![(GROUP, "1".into()), (GROUP, "01".into())];
    let targets = s.mostly(distinct(s.several(0..4, || resource(s)), Clone::clone), &[numeric_groups]);
    let has_unknown_type = targets.iter().any(|(resource_type, _)| UNKNOWN_TYPES.contains(resource_type));
    let resources = targets.into_iter().map(|(resource_type, resource_name)| {
        // Most broker configs and all loggers are specific to the implementation.
        let names_keys = matches!(resource_type, BROKER | BROKER_LOGGER) || s.chance(70);
        let configuration_keys = names_keys.then(|| s.several(1..5, || setting(s, resource_type).0));
        DescribeConfigsResource { resource_type, resource_name, configuration_keys }
    });
    let request = DescribeConfigsRequest {
        resources: resources.collect(),
        include_synonyms: s.chance(50),
        include_documentation: s.chance(10),
    };
    s.request(client, s.version::<DescribeConfigsRequest>(), &request)
        .case("unknown resource type", has_unknown_type)
        .check()
}

/// Draws the resources of an alteration. One that sequences share comes alone.
fn alterations(s: &Sequence) -> Vec<AlterConfigsResource> {
    let mut resources = s.several(1..3, || {
        let (resource_type, resource_name) = resource(s);
        let configs = s.several(0..3, || {
            let (name, value) = setting(s, resource_type);
            let is_list = name.ends_with("policy") || name.ends_with("throttled.replicas");
            let config_operation = match value.as_deref() {
                Some("") => SET,
                _ if is_list => s.pick(&[SET, DELETE, APPEND, SUBTRACT]),
                _ => s.mostly(s.pick(&[SET, SET, DELETE]), &[APPEND, SUBTRACT]),
            };
            AlterableConfig { name, config_operation, value }
        });
        AlterConfigsResource { resource_type, resource_name, configs }
    });
    if resources.iter().any(is_shared) {
        resources.truncate(1);
    }
    resources
}

fn is_shared(resource: &AlterConfigsResource) -> bool {
    !matches!(resource.resource_type, TOPIC | GROUP)
}

/// Sends the request that `build` makes from `validate_only`. Changes to shared resources are only validated.
fn alter<R: Request + Clone>(
    s: &Sequence,
    client: Client,
    resources: &[AlterConfigsResource],
    build: impl FnOnce(bool) -> R,
) -> Result<()> {
    let configs = || resources.iter().flat_map(|resource| &resource.configs);
    let is_missing = |resource: &AlterConfigsResource| !is_shared(resource) && resource.resource_name != s.name("a");
    let first = &resources[0];
    let broker = (first.resource_type == BROKER).then_some(&*first.resource_name);
    s.request(client, s.version::<R>(), &build(is_shared(first) || s.chance(40)))
        .case("missing resource", resources.iter().any(is_missing))
        .case("client metrics", first.resource_type == CLIENT_METRICS)
        .case("broker", broker.is_some())
        .case("other broker", broker == Some("2"))
        .case("cluster defaults", broker == Some(""))
        .case("unknown broker config", broker.is_some() && configs().any(|config| config.name == "unknown"))
        .check()
}

fn replace(s: &Sequence, client: Client) -> Result<()> {
    // Kafka never responds to an AlterConfigs request that repeats a resource.
    let drawn = distinct(alterations(s), |resource| (resource.resource_type, resource.resource_name.clone()));
    let config = |AlterableConfig { name, value, .. }| alter_configs::AlterableConfig { name, value };
    let resources = drawn.iter().cloned().map(|resource| alter_configs::AlterConfigsResource {
        resource_type: resource.resource_type,
        resource_name: resource.resource_name,
        configs: resource.configs.into_iter().map(config).collect(),
    });
    alter(s, client, &drawn, |validate_only| AlterConfigsRequest { resources: resources.collect(), validate_only })
}

fn alter_incrementally(s: &Sequence, client: Client) -> Result<()> {
    let drawn = alterations(s);
    alter(s, client, &drawn, |validate_only| IncrementalAlterConfigsRequest { resources: drawn.clone(), validate_only })
}
