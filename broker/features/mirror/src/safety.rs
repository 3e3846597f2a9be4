//! Compares the broker settings that decide who has access, which records survive and what clients may do.

use std::collections::BTreeMap;

use bytestring::ByteString;
use goatq_config::check::list_items;
use goatq_config::key::{Key, Kind, Scope, Status};
use goatq_config::layers::Source;
use goatq_config::{describe, foreign, table};
use goatq_metadata::image::ConfigKind;
use goatq_protocol::message::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
};
use goatq_rpc::mirror::{Difference, MirrorError, Survey};

use super::link::Link;
use super::source::{SourceMetadata, check};

/// Effective broker settings by key.
pub type BrokerValues = BTreeMap<String, String>;

/// Kafka describes the keys of its authorizer only if they are set, and then without a value.
const HIDDEN: &str = "(set, but hidden)";
const GROUPS_CLAIM: &str = "sasl.oauthbearer.groups.claim.name";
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

const FEWER_RECORDS: &str = "topics without a value of their own keep fewer records";
const MIN_ISR: &str = "First lower the topics' min.insync.replicas to fit, or writes with acks=all can fail";
const TIMESTAMPS: &str = "topics without a value of their own refuse timestamps that the source accepts";

/// Prefixes of further keys that clients notice. Their defaults differ between releases too.
const CLIENT_KEYS: &str = "connections.max. fetch.max. group. log.cleaner.enable offset.metadata. producer.id. \
    socket.request. transactional.id.";
/// The same for features and limits that Kafka leaves off. These are compared if the source's operator has set them.
const FEATURE_KEYS: &str = "delegation.token. max.connection remote.log.storage.system. replica.selector. \
    sasl.enabled. sasl.kerberos. sasl.oauthbearer. ssl.client.auth ssl.principal.";

/// Each key, with when it is weaker here and what follows from that.
const SETTINGS: [(&str, Weaker, &str); 23] = [
    ("authorizer.class.name", Weaker::Is(""), "no ACL is enforced, so every client can read and write every topic"),
    ("allow.everyone.if.no.acl.found", Weaker::Is("true"), "every client can use a resource that has no ACL"),
    ("super.users", Weaker::Any, "other principals may bypass the ACLs"),
    (GROUPS_CLAIM, Weaker::Is(""), "no ACL for a Group: principal applies, not even a DENY"),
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
    (RETENTION, Weaker::Lower, FEWER_RECORDS),
    ("log.retention.bytes", Weaker::Lower, FEWER_RECORDS),
    ("log.cleanup.policy", Weaker::Any, "topics without a value of their own remove other records"),
    ("log.cleaner.delete.retention.ms", Weaker::Lower, FEWER_RECORDS),
    ("message.max.bytes", Weaker::Lower, "topics without a value of their own refuse batches that the source accepts"),
    ("log.cleaner.min.compaction.lag.ms", Weaker::Lower, FEWER_RECORDS),
    ("log.message.timestamp.after.max.ms", Weaker::Lower, TIMESTAMPS),
    ("log.message.timestamp.before.max.ms", Weaker::Lower, TIMESTAMPS),
    ("num.partitions", Weaker::Lower, "new topics get fewer partitions"),
];

/// Reads the settings of one source broker.
pub(crate) async fn read(
    link: &Link,
    source: &SourceMetadata,
) -> Result<Vec<DescribeConfigsResourceResult>, MirrorError> {
    let (id, address) =
        source.brokers.first_key_value().ok_or_else(|| MirrorError::unavailable("it has no brokers"))?;
    let resource_name = ByteString::from(id.to_string());
    let broker =
        DescribeConfigsResource { resource_type: ConfigKind::Broker.id(), resource_name, configuration_keys: None };
    let request = DescribeConfigsRequest { resources: vec![broker], ..Default::default() };
    let mut configs = Vec::new();
    for result in link.source.send(address, &request, 4).await?.results {
        check(result.error_code, "its broker configs; grant DescribeConfigs on the cluster")?;
        configs.extend(result.configs);
    }
    foreign::translate_broker(&mut configs);
    Ok(configs)
}

/// Returns whether the source's operator has set a config.
pub(crate) fn is_explicit(config: &DescribeConfigsResourceResult) -> bool {
    [Source::DynamicBroker as i8, Source::DynamicDefault as i8, Source::Static as i8].contains(&config.config_source)
}

/// Returns the keys and units of the topic default that a broker key supplies, or nothing if it supplies none.
fn units(name: &str) -> &'static [(&'static str, i64)] {
    let mut all = table::topic_keys().map(|key| table::topic_synonyms(key.name));
    all.find(|units| units.iter().any(|(unit, _)| *unit == name)).unwrap_or_default()
}

/// Selects the source's values that are worth comparing.
pub(crate) fn compared_values(configs: &[DescribeConfigsResourceResult]) -> BrokerValues {
    let mut values = BrokerValues::new();
    for config in configs {
        let name = &*config.name;
        let is_among = |prefixes: &str| prefixes.split(' ').any(|prefix| name.starts_with(prefix));
        let is_compared = SETTINGS.iter().any(|(key, ..)| *key == name)
            || !units(name).is_empty()
            || is_among(CLIENT_KEYS)
            || (is_explicit(config) && is_among(FEATURE_KEYS));
        if is_compared && let Some(value) = config.value.as_deref().or(config.is_sensitive.then_some(HIDDEN)) {
            values.insert(name.to_owned(), value.to_owned());
        }
    }
    values
}

/// Returns a key's value. A setting with several units has one only under its first key.
fn value(values: &BrokerValues, key: &Key) -> Option<String> {
    let found = values.get(key.name).map(|value| describe::canonical(key, value));
    match (key.name, units(key.name)) {
        ("authorizer.class.name" | "super.users" | GROUPS_CLAIM, _) => Some(found.unwrap_or_default()),
        ("allow.everyone.if.no.acl.found", _) => Some(found.unwrap_or_else(|| "false".to_owned())),
        (name, [(first, _), ..]) if name != *first => None,
        (_, units) => found.or_else(|| {
            units.iter().find_map(|(name, factor)| {
                let number: i64 = values.get(*name)?.parse().ok()?;
                Some(number.saturating_mul(*factor).max(-1).to_string())
            })
        }),
    }
}

/// Parses a limit, where a negative number means none.
pub(crate) fn limit(text: &str) -> Option<i64> {
    text.parse::<i64>().ok().map(|number| if number < 0 { i64::MAX } else { number })
}

/// Returns the command that sets a cluster-wide config, quoted for a shell.
pub(crate) fn set_command(key: &str, value: &str) -> String {
    if value.chars().all(|c| c.is_ascii_alphanumeric() || ",.-:".contains(c)) {
        format!("goatq cluster config set {key}={value}")
    } else {
        format!("goatq cluster config set {key}='{}'", value.replace('\'', r"'\''"))
    }
}

/// Returns whether the source's value of a broker key would delete records that this cluster's value keeps.
pub(crate) fn deletes_records(name: &str, source: &str, here: &str) -> bool {
    match name {
        "log.cleanup.policy" => list_items(source).any(|item| !here.contains(item)),
        RETENTION | "log.retention.bytes" | "log.cleaner.delete.retention.ms" | "log.cleaner.min.compaction.lag.ms" => {
            limit(source) < limit(here)
        }
        _ => false,
    }
}

/// Says how to get the source's behavior without losing anything that this cluster has.
fn remedy(key: &Key, source: &str, here: &str) -> String {
    let name = key.name;
    if deletes_records(name, source, here) {
        let topic_key = table::topic_keys().find(|it| table::topic_synonyms(it.name) == units(name));
        return format!(
            "the copies get {}={source} as a topic config; declare it for them and for new topics. Keep this \
             cluster's default, because the source's would delete records of any topic created here",
            topic_key.map_or(name, |it| it.name)
        );
    }
    let change = change_to(key, source);
    let is_lower = limit(source) < limit(here);
    match name {
        "super.users" => format!("add the source's {name} that you still need to each node's, and restart the nodes"),
        "sasl.enabled.mechanisms" => format!(
            "{change}, keeping the mechanisms in use here. A listener's own listener.name.NAME.{name} overrides it; \
             the Helm chart sets that from sasl.enabledMechanisms"
        ),
        "offsets.retention.minutes" if is_lower => {
            "keep this cluster's value, because the source's would delete offsets of its idle groups".to_owned()
        }
        _ if is_lower && name.ends_with(".replication.factor") => format!("{change}. {MIN_ISR}"),
        _ => change,
    }
}

/// Says how to give a key the source's value.
fn change_to(key: &Key, value: &str) -> String {
    let name = key.name;
    if value == HIDDEN {
        return format!("copy {name} from the source's file to each node's, and restart the nodes");
    }
    if !value.is_empty() && goatq_config::check::check(key, value).is_err() {
        return format!("choose one of the values that `goatq config explain {name}` shows");
    }
    if key.scope == Scope::Cluster {
        let reach = if units(name).is_empty() { "" } else { ", which also applies to this cluster's other topics" };
        return format!("`{}`{reach}", set_command(name, value));
    }
    let restart = format!("restart each node with `{name}={value}` in its file");
    let change = match name {
        "offsets.topic.replication.factor" => "__consumer_offsets -r ",
        "transaction.state.log.replication.factor" => "__transaction_state -r ",
        "transaction.state.log.min.isr" => "__transaction_state -c min.insync.replicas=",
        _ => return restart,
    };
    format!("`goatq topic alter {change}{value}` if that topic exists, or else {restart}")
}

/// Adds the differences between the source's settings and this broker's.
pub fn add_differences(survey: &mut Survey, own: &BrokerValues) {
    let mut own = own.clone();
    own.extend(survey.adopted_defaults.clone());
    survey.differences.extend(survey.source_values.iter().flat_map(|source| compare(source, &own)));
    // The general advice against a lower limit must not contradict a warning that recommends it.
    for Difference { name, source, here, remedy, .. } in &mut survey.differences {
        let command = format!("`{}`", set_command(name, source));
        if deletes_records(name, source, here) && survey.warnings.iter().any(|it| it.contains(&command)) {
            *remedy = Some(command);
        }
    }
}

/// Lists the settings that differ, the weaker ones first.
fn compare(source: &BrokerValues, here: &BrokerValues) -> Vec<Difference> {
    let keys = table::broker_keys().filter(|key| key.status == Status::Honoured && key.kind != Kind::Password);
    let differences = keys.filter_map(|key| {
        let source = value(source, key)?;
        let here = value(here, key).unwrap_or_default();
        if source == here {
            return None;
        }
        let risk = risk(key.name, &source, &here);
        let remedy = Some(remedy(key, &source, &here));
        Some(Difference { name: key.name.to_owned(), source, here, risk, remedy })
    });
    let (weaker, others): (Vec<_>, Vec<_>) = differences.partition(|difference| difference.risk.is_some());
    weaker.into_iter().chain(others).collect()
}

fn risk(name: &str, source: &str, here: &str) -> Option<String> {
    let (_, weaker, risk) = SETTINGS.iter().find(|(key, ..)| *key == name)?;
    let is_weaker = match weaker {
        Weaker::Lower => limit(here) < limit(source),
        Weaker::Is(weak) => here == *weak,
        Weaker::Any => !here.is_empty(),
    };
    is_weaker.then(|| (*risk).to_owned())
}

/// Lists the replication factors that change. `topics` has each topic with its factor in this cluster.
pub(crate) fn replicas(source: &SourceMetadata, topics: Vec<(&str, usize)>) -> Vec<Difference> {
    let mut changed: BTreeMap<(usize, usize), Vec<&str>> = BTreeMap::new();
    for (name, here) in topics {
        let partitions = source.topics.get(name).into_iter().flat_map(|topic| &topic.partitions);
        let there = partitions.map(|partition| partition.replica_nodes.len()).min().unwrap_or(here);
        if there != here {
            changed.entry((there, here)).or_default().push(name);
        }
    }
    let differences = changed.into_iter().map(|((there, here), names)| {
        let command = format!("`goatq topic alter -r {there} -- {}` once the copies exist", names.join(" "));
        let (risk, remedy) = if here < there {
            ("the copies survive fewer failures", format!("with at least {there} brokers, {command}"))
        } else {
            (
                "Terraform and Strimzi see a changed topic",
                format!("declare {here} replicas there, or {command}. {MIN_ISR}"),
            )
        };
        Difference {
            name: format!("replication factor of {} topic(s)", names.len()),
            source: there.to_string(),
            here: here.to_string(),
            risk: Some(risk.to_owned()),
            remedy: Some(remedy),
        }
    });
    differences.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remedy_keeps_what_this_cluster_has() {
        for (key, source, here, advice) in [
            (RETENTION, "1", "-1", "the copies get retention.ms=1 "),
            (RETENTION, "-1", "1", "config set log.retention.ms=-1"),
            ("log.cleanup.policy", "compact", "delete", "the copies get cleanup.policy=compact "),
            ("log.cleanup.policy", "compact", "compact,delete", "config set"),
            ("super.users", HIDDEN, "User:node", "add the source's"),
            ("default.replication.factor", "1", "3", "min.insync.replicas"),
            ("sasl.enabled.mechanisms", "PLAIN", "SCRAM-SHA-256", "listener's own"),
        ] {
            let text = remedy(table::broker_key(key).unwrap(), source, here);
            assert!(text.contains(advice), "{text}");
        }
    }

    #[test]
    fn a_limit_on_connections_is_compared_only_if_the_operator_has_set_it() {
        let count = |config_source| {
            let name = "max.connections".into();
            let value = Some("2147483647".into());
            compared_values(&[DescribeConfigsResourceResult { name, value, config_source, ..Default::default() }]).len()
        };
        // Kafka's codes for a default and for a broker's file.
        assert_eq!([5, 4].map(count), [0, 1]);
    }

    #[test]
    fn a_default_is_compared_once_whatever_its_unit() {
        let one = |key: &str, value: &str| BrokerValues::from([(key.to_owned(), value.to_owned())]);
        assert!(compare(&one("log.roll.hours", "1"), &one("log.roll.ms", "3600000")).is_empty());
        let found = compare(&one("log.roll.hours", "1"), &one("log.roll.hours", "2"));
        assert_eq!(found.len(), 1);
        assert!(found[0].remedy.as_ref().unwrap().contains("config set log.roll.ms=3600000`"));
    }
}
