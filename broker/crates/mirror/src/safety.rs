//! Compares the broker settings that decide who has access and which records survive.

use std::collections::BTreeMap;

use bytestring::ByteString;
use goatq_controller::image::ConfigKind;
use goatq_protocol::message::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use goatq_rpc::mirror::{Difference, MirrorError, Survey};

use super::link::Link;
use super::source::{SourceMetadata, check};

/// Effective broker settings by key.
pub type BrokerValues = BTreeMap<String, String>;

/// Kafka describes the keys of its authorizer only if they are set, and then without a value.
const HIDDEN: &str = "(set, but hidden)";
const RETENTION: &str = "log.retention.ms";

/// Which difference makes this cluster the less safe one.
#[derive(Clone, Copy)]
enum Weaker {
    /// A lower number, where a negative one means no limit.
    Lower,
    /// This value.
    Is(&'static str),
    Any,
}

const NEW_TOPICS: &str = "new topics keep fewer records; mirrored topics keep the source's value";

/// Each key, with when it is weaker here and what follows from that.
const SETTINGS: [(&str, Weaker, &str); 18] = [
    ("authorizer.class.name", Weaker::Is(""), "no ACL is enforced, so every client can read and write every topic"),
    ("allow.everyone.if.no.acl.found", Weaker::Is("true"), "every client can use a resource that has no ACL"),
    ("super.users", Weaker::Any, "other principals may bypass the ACLs"),
    ("auto.create.topics.enable", Weaker::Is("true"), "a client can create a topic before the mirror copies it"),
    ("delete.topic.enable", Weaker::Is("true"), "topics can be deleted"),
    ("default.replication.factor", Weaker::Lower, "new topics survive fewer failures"),
    (
        "min.insync.replicas",
        Weaker::Lower,
        "topics without a value of their own acknowledge writes with fewer replicas",
    ),
    ("unclean.leader.election.enable", Weaker::Is("true"), "an election can lose acknowledged records"),
    ("offsets.topic.replication.factor", Weaker::Lower, "group offsets survive fewer failures"),
    ("transaction.state.log.replication.factor", Weaker::Lower, "transactions survive fewer failures"),
    ("transaction.state.log.min.isr", Weaker::Lower, "transactions commit with fewer replicas"),
    ("transaction.max.timeout.ms", Weaker::Lower, "producers with a longer transaction timeout cannot start"),
    ("offsets.retention.minutes", Weaker::Lower, "idle groups lose their offsets sooner"),
    (RETENTION, Weaker::Lower, NEW_TOPICS),
    ("log.retention.bytes", Weaker::Lower, NEW_TOPICS),
    ("log.cleanup.policy", Weaker::Any, "new topics remove other records; mirrored topics keep the source's value"),
    ("log.cleaner.delete.retention.ms", Weaker::Lower, NEW_TOPICS),
    ("message.max.bytes", Weaker::Lower, "new topics refuse batches that the source accepts"),
];

/// Reads the settings of one source broker.
pub(crate) async fn read(link: &Link, source: &SourceMetadata) -> Result<BrokerValues, MirrorError> {
    let (id, address) =
        source.brokers.first_key_value().ok_or_else(|| MirrorError::unavailable("it has no brokers"))?;
    let resource_name = ByteString::from(id.to_string());
    let broker =
        DescribeConfigsResource { resource_type: ConfigKind::Broker.id(), resource_name, configuration_keys: None };
    let request = DescribeConfigsRequest { resources: vec![broker], ..Default::default() };
    let mut values = BrokerValues::new();
    for result in link.source.send(address, &request, 4).await?.results {
        check(result.error_code, "its broker configs; grant DescribeConfigs on the cluster")?;
        values.extend(result.configs.iter().filter_map(|config| {
            let value = config.value.as_deref().or(config.is_sensitive.then_some(HIDDEN))?;
            Some((config.name.to_string(), value.to_owned()))
        }));
    }
    Ok(values)
}

fn value(values: &BrokerValues, key: &str) -> Option<String> {
    let scaled = |key: &str, factor: i64| {
        let number: i64 = values.get(key)?.parse().ok()?;
        Some(number.saturating_mul(factor).max(-1).to_string())
    };
    let found = values.get(key).map(|value| value.trim().to_owned());
    match key {
        RETENTION => found
            .or_else(|| scaled("log.retention.minutes", 60_000))
            .or_else(|| scaled("log.retention.hours", 3_600_000)),
        "authorizer.class.name" | "super.users" => Some(found.unwrap_or_default()),
        "allow.everyone.if.no.acl.found" => Some(found.unwrap_or_else(|| "false".to_owned())),
        _ => found,
    }
}

/// Adds the differences between the source's settings and this broker's.
pub fn add_differences(survey: &mut Survey, own: &BrokerValues) {
    survey.differences.extend(survey.source_values.iter().flat_map(|source| compare(source, own)));
}

/// Lists the settings that differ, the weaker ones first.
fn compare(source: &BrokerValues, here: &BrokerValues) -> Vec<Difference> {
    let limit = |text: &str| text.parse::<i64>().ok().map(|number| if number < 0 { i64::MAX } else { number });
    let differences = SETTINGS.iter().filter_map(|(key, weaker, risk)| {
        let (source, here) = (value(source, key)?, value(here, key)?);
        let is_weaker = match weaker {
            Weaker::Lower => limit(&here) < limit(&source),
            Weaker::Is(weak) => here == *weak,
            Weaker::Any => !here.is_empty(),
        };
        let risk = is_weaker.then(|| (*risk).to_owned());
        (source != here).then(|| Difference { name: (*key).to_owned(), source, here, risk })
    });
    let (weaker, others): (Vec<_>, Vec<_>) = differences.partition(|difference| difference.risk.is_some());
    weaker.into_iter().chain(others).collect()
}

/// Lists the replication factors that shrink. `topics` has each new topic with its factor in this cluster.
pub(crate) fn replicas<'a>(source: &SourceMetadata, topics: impl Iterator<Item = (&'a str, i16)>) -> Vec<Difference> {
    let mut counts: BTreeMap<_, usize> = BTreeMap::new();
    for (name, here) in topics {
        let there = source.partition(name, 0).map_or(0, |partition| partition.replica_nodes.len());
        if usize::from(here.unsigned_abs()) < there {
            *counts.entry((there, here)).or_default() += 1;
        }
    }
    let differences = counts.into_iter().map(|((there, here), count)| Difference {
        name: format!("replication factor of {count} topic(s)"),
        source: there.to_string(),
        here: here.to_string(),
        risk: Some("the copies survive fewer failures; add brokers first".to_owned()),
    });
    differences.collect()
}
