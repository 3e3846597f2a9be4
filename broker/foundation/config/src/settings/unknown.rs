//! Decides whether a key that is not in the table is ignored with a warning or rejected.
//!
//! Kafka ignores all unknown keys, so working configurations are full of them. Only likely mistakes are rejected.

use super::{Entry, Origin, Problem};
use crate::{overrides, table};

/// The key that marks a configuration for ZooKeeper mode.
pub const ZOOKEEPER: &str = "zookeeper.connect";

/// What to change in a configuration for ZooKeeper mode.
const ZOOKEEPER_ADVICE: &str = "not supported. There is no ZooKeeper: like Kafka in KRaft mode, the nodes keep \
    the metadata themselves. Remove the zookeeper.* settings and choose empty log.dirs. For several nodes, also set \
    node.id, cluster.id, controller.quorum.voters and a CONTROLLER listener (docs/operate/configuration.md). \
    docs/start/migration.md explains how to copy the data";

/// Space-separated key prefixes that are safe to ignore, with the reason.
const HARMLESS: &[(&str, &str)] = &[
    ("zookeeper. zk. enable.kraft kraft.mode", "goatQ has no ZooKeeper mode."),
    (
        "jmx. metrics.jmx. kafka.csv. prometheus. cruise.control.",
        "There is no JMX or metrics reporter; scrape /metrics on the HTTP listener.",
    ),
    ("opts heap. jvm. gc.log. log4j tools.log4j", "There is no JVM. GOATQ_LOG sets the log level."),
    ("ssl.enabled.mechanisms", "Kafka has no such key either. SASL mechanisms go in sasl.enabled.mechanisms."),
    ("confluent. kafka.rest. strimzi. rlmm.config.", "It configures an extension of Kafka."),
    ("rsm.config.", "It configures a plugin of Kafka. Set remote.log.storage.url and remote.log.storage.options."),
    (
        "control.plane.listener. leader.imbalance.per.broker. offsets.commit.required.acks password.encoder. \
         controlled.shutdown.max.retries controlled.shutdown.retry. log.cleanup.interval.",
        "Kafka 4 has removed it too.",
    ),
];

/// Client keys that are often found among broker settings.
const CLIENT_KEYS: &str = "acks bootstrap.servers client.id fetch.message.max.bytes fetch.min.bytes group.id \
    max.partition.fetch.bytes max.request.size retries sasl.mechanism security.protocol";

/// Prefixes of keys that guard data or access. An unknown one is an error wherever it is set.
const GUARDED: &str = "listener.name. log.retention. retention. cleanup.policy durability authorizer.";

/// More such prefixes. They do not apply to `KAFKA_` variables, which clients on the same host may use as well.
const GUARDED_IN_FILES: &str = "ssl. sasl. security. delegation. http. log. listener advertised. min. cluster. node.";

/// Removes the entries with unknown keys. Adds the errors about them to `errors`, and returns the warnings.
pub(super) fn remove(entries: &mut Vec<Entry>, errors: &mut Vec<Problem>) -> Vec<Problem> {
    let is_set = |name: &str| entries.iter().any(|entry| entry.name == name && !entry.value.trim().is_empty());
    let needs_zookeeper = is_set(ZOOKEEPER) && !is_set("process.roles");
    let mut warnings = Vec::new();
    for Entry { name, origin, .. } in entries.extract_if(.., |entry| overrides::definition(&entry.name).is_none()) {
        let (list, what) = match classify(&name, &origin) {
            _ if name == ZOOKEEPER && needs_zookeeper => (&mut *errors, ZOOKEEPER_ADVICE.to_owned()),
            Ok(warning) => (&mut warnings, warning),
            Err(error) => (&mut *errors, error),
        };
        list.push(Problem { key: format!("{name:.200}").escape_debug().to_string(), origin: Some(origin), what });
    }
    warnings
}

/// Returns the warning for a key that can be ignored, or else the error.
pub(super) fn classify(name: &str, origin: &Origin) -> Result<String, String> {
    let has_prefix = |prefixes: &str| prefixes.split(' ').any(|prefix| name.starts_with(prefix));
    let harmless = HARMLESS.iter().find(|(prefixes, _)| has_prefix(prefixes)).map(|(_, reason)| *reason);
    let is_listeners_mechanism = name.starts_with("listener.name.") && name.ends_with(".sasl.mechanism");
    let is_client_key = is_listeners_mechanism || CLIENT_KEYS.split(' ').any(|key| key == name);
    let client = is_client_key.then_some("It is a client config.");
    if let Some(reason) = table::former_key(name).or(harmless).or(client) {
        return Ok(format!("has no effect. {reason}"));
    }
    let is_error = match origin {
        Origin::Environment(variable) if variable.starts_with("KAFKA_") => false,
        Origin::File(..) => has_prefix(GUARDED_IN_FILES) || !is_well_formed(name),
        // These were written for goatQ, so no plugin reads them.
        _ => true,
    };
    let typo = misspelled_key(name);
    let hint = hint(name, typo);
    if is_error || typo.is_some() || has_prefix(GUARDED) {
        Err(format!("unknown key; {hint}"))
    } else {
        Ok(format!("unknown key, ignored; {hint}"))
    }
}

/// Returns whether the name could be a plugin's key, rather than a broken line or a line of another format.
fn is_well_formed(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.contains('.')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}

/// Returns the key from which the name differs only in letter case, separators, or one or two characters.
fn misspelled_key(name: &str) -> Option<&'static str> {
    let name = name.to_ascii_lowercase().replace(['_', '-'], ".");
    let limit = if name.len() < 12 { 1 } else { 2 };
    let similar = table::broker_keys().filter(|key| key.name.len().abs_diff(name.len()) <= limit);
    let (distance, key) = similar.map(|key| (strsim::osa_distance(&name, key.name), key.name)).min()?;
    (distance <= limit).then_some(key)
}

fn hint(name: &str, typo: Option<&str>) -> String {
    if name.starts_with("KAFKA_") || name.starts_with("GOATQ_") {
        return "this is an environment variable: export it, or write the key as in server.properties".to_owned();
    }
    if name.starts_with("listener.name.") {
        return "expected listener.name.LISTENER.KEY, with a TLS, SASL or connection limit key".to_owned();
    }
    if table::topic_key(name).is_some() {
        let default = table::topic_synonyms(name).first();
        let default = default.map(|(key, _)| format!("; its default for all topics is {key}")).unwrap_or_default();
        return format!("this is a topic config, not a broker config{default}");
    }
    match typo.or_else(|| table::nearest(name, table::broker_keys().map(|key| key.name))) {
        Some(nearest) => format!("did you mean {nearest}?"),
        None => "`goatq config explain` lists all keys".to_owned(),
    }
}
