//! Reads settings from environment variables: `GOATQ_LOG_DIRS`, Bitnami's `KAFKA_CFG_LOG_DIRS` and the `KAFKA_LOG_DIRS`
//! of the Apache and Confluent images, in descending order of precedence.
//!
//! `_` maps to `.`, `__` to `_`, and `___` to `-`.

use goatq_text::properties;

use super::{Entry, Origin, Problem, unknown};
use crate::{overrides, table};

/// Variables that goatQ or the manual's examples read, but not as config keys.
const RESERVED_VARIABLES: &[&str] = &[
    "GOATQ_BOOTSTRAP_SERVER",
    "GOATQ_COMMAND_CONFIG",
    "GOATQ_CONFIG",
    "GOATQ_LOG",
    "GOATQ_PROFILE",
    "KAFKA_HOME",
    "KAFKA_LOG4J_ROOT_LOGLEVEL",
];

/// Variables whose `-Dname=value` options Kafka's start script passes to the JVM.
const JVM_VARIABLES: [&str; 2] = ["KAFKA_OPTS", "EXTRA_ARGS"];

/// The settings found in the environment.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Environment {
    /// Settings in ascending order of precedence.
    pub(crate) entries: Vec<Entry>,
    /// Variables that look like settings but are ignored.
    pub(crate) warnings: Vec<Problem>,
}

/// Converts a variable name, without its prefix, to a config key.
fn key_of(name: &str) -> String {
    name.replace("___", "-").replace("__", "\u{0}").replace('_', ".").replace('\u{0}', "_").to_ascii_lowercase()
}

/// Returns whether Kubernetes injected the variable for a Service that happens to be named goatq or kafka.
fn is_service_link(name: &str) -> bool {
    let port = |rest: &str| rest.is_empty() || rest.starts_with('_');
    name.contains("SERVICE_HOST")
        || name.contains("SERVICE_PORT")
        || name.strip_prefix("PORT").is_some_and(port)
        || (name.ends_with("_PORT") && name != "JMX_PORT")
        || name.contains("_PORT_")
}

/// Applies the escapes of a properties file, because Kafka's images paste the value into one. Keeps line breaks.
fn unescape(key: &str, value: &str) -> String {
    // Kafka's brokers ignore this key, so a value without a line continuation was written for goatQ.
    if key == "sasl.jaas.config" && !value.contains("\\\n") && !value.contains(" \\ ") {
        return value.to_owned();
    }
    let mut text = "key=".to_owned();
    for line in value.lines() {
        let backslashes = line.len() - line.trim_end_matches('\\').len();
        text.extend([line, if backslashes % 2 == 1 { "\n" } else { "\\n" }]);
    }
    let parsed = properties::parse(text.as_bytes()).ok().and_then(|mut entries| entries.remove("key"));
    parsed.as_deref().unwrap_or(value).trim().to_owned()
}

/// Returns the Java system properties among `options` that are config keys here, such as the JAAS file.
fn system_properties(variable: &str, options: &str) -> Vec<Entry> {
    let entry = |option: &str| {
        let (name, value) = option.trim_matches(['"', '\'']).strip_prefix("-D")?.split_once('=')?;
        table::broker_key(name).filter(|_| name.starts_with("java."))?;
        let value = value.trim_start_matches(['=', '"', '\'']).to_owned();
        Some(Entry { name: name.to_owned(), value, origin: Origin::Environment(variable.to_owned()) })
    };
    options.split_whitespace().filter_map(entry).collect()
}

/// Extracts settings from the environment. Unknown variables that must not be ignored become entries, which
/// [`Settings::new`](super::Settings::new) rejects.
pub(crate) fn read(variables: impl Iterator<Item = (String, String)>) -> Environment {
    let mut variables: Vec<_> = variables.collect();
    variables.sort_by_key(|(name, _)| (name.starts_with("GOATQ_"), name.starts_with("KAFKA_CFG_"), name.clone()));
    let mut found = Environment::default();
    for (variable, value) in variables {
        if JVM_VARIABLES.contains(&&*variable) {
            let entries = system_properties(&variable, &value);
            // The GSSAPI mechanism reads the location of krb5.conf itself.
            if !entries.is_empty() || value.contains("-Djava.security.krb5.conf=") {
                found.entries.extend(entries);
                continue;
            }
        }
        let upper = variable.to_ascii_uppercase();
        let split = |prefix: &'static str| Some((prefix, upper.strip_prefix(prefix)?));
        let Some((prefix, name)) = ["GOATQ_", "KAFKA_CFG_", "KAFKA_"].into_iter().find_map(split) else { continue };
        if RESERVED_VARIABLES.contains(&&*upper) || is_service_link(name) {
            continue;
        }
        let key = key_of(name);
        let origin = Origin::Environment(variable.clone());
        let is_setting = overrides::definition(&key).is_some()
            || key == unknown::ZOOKEEPER
            || super::references::is_provider_key(&key);
        let warning = match variable.starts_with(prefix) {
            true if is_setting => None,
            true => unknown::classify(&key, &origin).ok(),
            false => Some(format!("ignored, because the name is not in upper case: write {upper}")),
        };
        match warning {
            Some(what) => found.warnings.push(Problem { key, origin: Some(origin), what }),
            None => {
                let value = if prefix == "GOATQ_" { value.trim().to_owned() } else { unescape(&key, value.trim()) };
                found.entries.push(Entry { name: key, value, origin });
            }
        }
    }
    found
}

/// Restores the `_` and `-` of listener and mechanism names in a `listener.name.*` key that came from a variable.
pub(super) fn respell_override(name: &str, listeners: &[String]) -> Option<String> {
    let rest = name.strip_prefix("listener.name.")?.replace(['_', '-'], ".");
    let respelled = |listener: &String| {
        let listener = listener.to_ascii_lowercase();
        let key = rest.strip_prefix(&listener.replace(['_', '-'], "."))?.strip_prefix('.')?;
        let name = format!("listener.name.{listener}.{}", key.replace("scram.sha.", "scram-sha-"));
        overrides::definition(&name).map(|_| (listener.len(), name))
    };
    listeners.iter().filter_map(respelled).max().map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_pairs(pairs: &[(&str, &str)]) -> Environment {
        read(pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())))
    }

    #[test]
    fn names_are_mapped_as_in_kafkas_image() {
        assert_eq!(key_of("LOG_DIRS"), "log.dirs");
        assert_eq!(key_of("A__B_C___D"), "a_b.c-d");
        let found = read_pairs(&[
            ("GOATQ_LOG_DIRS", "/ours"),
            ("GOATQ_LOG", "debug"),
            ("GOATQ_NO_SUCH", "1"),
            ("KAFKA_LOG_DIRS", "/theirs"),
            ("KAFKA_HEAP_OPTS", "-Xmx1g"),
            ("KAFKA_HOME", "/opt/kafka"),
            ("KAFKA_VERSION", "4"),
            ("PATH", "/bin"),
        ]);
        let entries: Vec<_> = found.entries.iter().map(|e| (e.name.as_str(), e.value.as_str())).collect();
        assert_eq!(entries, [("log.dirs", "/theirs"), ("log.dirs", "/ours"), ("no.such", "1")]);
        let warned: Vec<_> = found.warnings.iter().map(|w| w.key.as_str()).collect();
        assert_eq!(warned, ["heap.opts", "version"]);
    }

    #[test]
    fn ignores_kubernetes_service_variables() {
        let found = read_pairs(&[
            ("GOATQ_SERVICE_HOST", "10.0.0.1"),
            ("GOATQ_SERVICE_PORT_CLIENT", "9092"),
            ("GOATQ_PORT", "tcp://10.0.0.1:9092"),
            ("GOATQ_PORT_9092_TCP_ADDR", "10.0.0.1"),
            ("GOATQ_HEADLESS_SERVICE_HOST", "10.0.0.1"),
            ("GOATQ_CLIENT_PORT_9092_TCP", "tcp://10.0.0.1:9092"),
            ("KAFKA_PORT", "tcp://10.0.0.1:9092"),
        ]);
        assert_eq!(found, Environment::default());
    }
}
