//! Invalid config requests, and the redaction of secrets.

use anyhow::Context;
use goatq_protocol::message::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
};
use goatq_protocol::message::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use goatq_protocol::message::metadata::MetadataRequest;

use super::peer::{Observed, TestBroker};
use super::{Row, row};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const RETENTION: &str = "retention.ms";

pub(crate) const ROWS: &[Row] = &[
    row("79 secrets", secrets, "none exposed"),
    row("79 describe an unknown topic", |b| describe(b, TOPIC, "absent"), "3 UNKNOWN_TOPIC_OR_PARTITION"),
    row("79 describe an unknown broker", |b| describe_named(b, BROKER, "77"), "42 INVALID_REQUEST"),
    row("79 describe a non-numeric broker id", |b| describe_named(b, BROKER, "x"), "42 INVALID_REQUEST"),
    row("79 describe an unknown resource type", |b| describe_named(b, 99, "x"), "42 INVALID_REQUEST"),
    row("80 an unknown key", |b| set(b, "no.such.key", "1"), "40 INVALID_CONFIG"),
    row("80 a non-numeric value", |b| set(b, RETENTION, "soon"), "40 INVALID_CONFIG"),
    row("80 a value out of range", |b| set(b, RETENTION, "-2"), "40 INVALID_CONFIG"),
    row("80 an invalid cleanup policy", |b| set(b, "cleanup.policy", "burn"), "40 INVALID_CONFIG"),
    row("80 no value", |b| alter(b, vec![change(SET, RETENTION, None)]), "42 INVALID_REQUEST"),
    // Kafka fails with an internal error.
    row("80 no such operation", |b| alter(b, vec![change(9, RETENTION, Some("1"))]), "42 INVALID_REQUEST")
        .kafka("-1 UNKNOWN_SERVER_ERROR"),
    row(
        "80 append to a non-list config",
        |b| alter(b, vec![change(APPEND, RETENTION, Some("1"))]),
        "40 INVALID_CONFIG",
    ),
    row("80 one key twice", duplicate_key, "42 INVALID_REQUEST"),
    row("80 delete an unset config", |b| alter(b, vec![change(DELETE, "segment.ms", None)]), "0 NONE"),
    row("80 one of two keys unknown", partly_invalid, "40 INVALID_CONFIG, retention.ms as before"),
    row("80 an unknown topic", unknown_topic, "3 UNKNOWN_TOPIC_OR_PARTITION"),
    row("80 a non-numeric broker id", |b| alter_of(b, BROKER, "x"), "42 INVALID_REQUEST"),
    row("80 an unknown resource type", |b| alter_of(b, 99, "x"), "42 INVALID_REQUEST"),
];

fn configs(broker: &TestBroker, kind: i8, name: &str) -> anyhow::Result<(i16, Vec<DescribeConfigsResourceResult>)> {
    let resource =
        DescribeConfigsResource { resource_type: kind, resource_name: name.into(), configuration_keys: None };
    let request =
        DescribeConfigsRequest { resources: vec![resource], include_synonyms: true, include_documentation: false };
    let result = broker.request(&request, 4)?.results.pop().context("empty response")?;
    Ok((result.error_code, result.configs))
}

fn secrets(broker: &TestBroker) -> anyhow::Result<Observed> {
    let brokers =
        broker.request(&MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() }, 9)?.brokers;
    let id = brokers.first().context("no broker")?.node_id.to_string();
    let (error, configs) = configs(broker, BROKER, &id)?;
    anyhow::ensure!(error == 0 && configs.len() > 100, "{error}, {} configs", configs.len());
    let secret = configs.iter().filter(|config| config.is_sensitive || config.name.ends_with("password"));
    let exposed = |config: &&DescribeConfigsResourceResult| {
        config.value.is_some() || config.synonyms.iter().any(|synonym| synonym.value.is_some())
    };
    let exposed: Vec<_> = secret.filter(exposed).map(|config| config.name.to_string()).collect();
    Ok(Observed::Text(if exposed.is_empty() { "none exposed".to_owned() } else { exposed.join(", ") }))
}

fn describe(broker: &TestBroker, kind: i8, name: &str) -> anyhow::Result<Observed> {
    describe_named(broker, kind, &broker.topic(name))
}

fn describe_named(broker: &TestBroker, kind: i8, name: &str) -> anyhow::Result<Observed> {
    Ok(Observed::Error(configs(broker, kind, name)?.0))
}

fn change(config_operation: i8, name: &str, value: Option<&str>) -> AlterableConfig {
    AlterableConfig { name: name.into(), config_operation, value: value.map(Into::into) }
}

fn send(broker: &TestBroker, resource_type: i8, name: &str, configs: Vec<AlterableConfig>) -> anyhow::Result<Observed> {
    let resource = AlterConfigsResource { resource_type, resource_name: name.into(), configs };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    Ok(Observed::Error(broker.request(&request, 1)?.responses.pop().context("empty response")?.error_code))
}

fn alter(broker: &TestBroker, configs: Vec<AlterableConfig>) -> anyhow::Result<Observed> {
    send(broker, TOPIC, &broker.topic("compact"), configs)
}

fn alter_of(broker: &TestBroker, kind: i8, name: &str) -> anyhow::Result<Observed> {
    send(broker, kind, name, vec![change(SET, "log.cleaner.threads", Some("1"))])
}

fn set(broker: &TestBroker, name: &str, value: &str) -> anyhow::Result<Observed> {
    alter(broker, vec![change(SET, name, Some(value))])
}

fn duplicate_key(broker: &TestBroker) -> anyhow::Result<Observed> {
    alter(broker, vec![change(SET, RETENTION, Some("1000")), change(SET, RETENTION, Some("2000"))])
}

fn unknown_topic(broker: &TestBroker) -> anyhow::Result<Observed> {
    send(broker, TOPIC, &broker.topic("absent"), vec![change(SET, RETENTION, Some("1000"))])
}

fn partly_invalid(broker: &TestBroker) -> anyhow::Result<Observed> {
    let retention = || -> anyhow::Result<_> {
        let (_, configs) = configs(broker, TOPIC, &broker.topic("compact"))?;
        Ok(configs.into_iter().find(|config| &*config.name == RETENTION).context("no retention.ms")?.value)
    };
    let before = retention()?;
    let seen = alter(broker, vec![change(SET, RETENTION, Some("1000")), change(SET, "no.such.key", Some("1"))])?;
    let kept = if retention()? == before { "as before" } else { "changed" };
    Ok(Observed::Text(format!("{seen}, {RETENTION} {kept}")))
}
