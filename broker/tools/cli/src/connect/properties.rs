//! Client properties from `-X` and from files, with warnings about those that have no effect.
//!
//! No message has a value other than an address, because it may be a secret.

use std::path::Path;

use goatq_config::table::{broker_key, nearest};
use goatq_security::tls::STORE_SOURCES;
use goatq_security::{Properties, providers};
use goatq_text::properties;

use super::{SERVERS, warn};
use crate::{exit, parse};

/// The keys of Kafka 4.4's producer, consumer and admin client, and of librdkafka 2.12. `bootstrap.controllers` is left
/// out, so that it counts as an address that no command reads.
const CLIENT_KEYS: &str = include_str!("client_keys.txt");
/// The prefixes of the keys that commands read.
const USED: [&str; 8] =
    [SERVERS, "client.id", "config.providers", "enable.ssl.", "https.ca.", "sasl.", "security.protocol", "ssl."];
/// Keys of rpk that Kafka's clients name otherwise.
const RPK_KEYS: [(&str, &str); 7] = [
    ("user", "sasl.username"),
    ("pass", "sasl.password"),
    ("tls.enabled", "security.protocol"),
    ("tls.ca", "ssl.ca.location"),
    ("tls.cert", "ssl.certificate.location"),
    ("tls.key", "ssl.key.location"),
    ("tls.insecure_skip_verify", "enable.ssl.certificate.verification"),
];
const ADDRESS_KEYS: [&str; 4] = [SERVERS, "bootstrap.server", "brokers", "metadata.broker.list"];
/// In `-X`, these can only mean a cluster. In a file, they may be an application's.
const CLUSTER_WORDS: [&str; 11] =
    ["addr", "address", "addresses", "b", "cluster", "host", "hosts", "profile", "seeds", "server", "servers"];

/// Returns the Java client's name for a key of rpk or librdkafka.
pub(super) fn canonical(key: &str) -> &str {
    match key {
        "brokers" | "metadata.broker.list" => SERVERS,
        "sasl.mechanisms" => "sasl.mechanism",
        _ => key,
    }
}

fn is_known(key: &str) -> bool {
    key.starts_with("config.providers.") || CLIENT_KEYS.split_whitespace().any(|known| known == canonical(key))
}

fn is_used(key: &str) -> bool {
    USED.iter().any(|prefix| key.starts_with(prefix))
}

fn dotted(name: &str) -> String {
    name.to_lowercase().replace(['_', '-'], ".")
}

fn suggestion(key: &str) -> Option<&'static str> {
    if is_unread_address(key) {
        return Some(SERVERS);
    }
    let translated = RPK_KEYS.iter().find(|(rpk, _)| *rpk == key).map(|(_, kafka)| *kafka);
    translated.or_else(|| nearest(&dotted(key), CLIENT_KEYS.split_whitespace()))
}

/// Whether a name differs from `known` only in case, separators and about one letter.
pub(super) fn resembles(name: &str, known: &str) -> bool {
    let [name, known] = [name, known].map(|text| dotted(text).replace('.', ""));
    name.len().abs_diff(known.len()) <= 1 && nearest(&name, std::iter::once(known.as_str())).is_some()
}

/// Whether a key or variable is a name for the bootstrap brokers, perhaps misspelled.
pub(super) fn resembles_address(name: &str) -> bool {
    ADDRESS_KEYS.iter().any(|key| resembles(name, key)) && broker_key(&dotted(name)).is_none()
}

/// Whether a key seems to name a cluster, although no command reads it.
pub(super) fn is_unread_address(key: &str) -> bool {
    let name = dotted(key);
    let ends_like_one = name.ends_with("broker.list") || ADDRESS_KEYS.iter().any(|known| name.ends_with(known));
    let is_similar = ends_like_one || resembles_address(key) || name.starts_with("bootstrap");
    is_similar && !is_known(key) && broker_key(&name).is_none()
}

/// Parses the values of `-X`. Clap's error would repeat the value.
pub(super) fn from_flags(pairs: &[String]) -> anyhow::Result<Properties> {
    let mut all = Properties::new();
    for pair in pairs {
        let (key, value) = parse::key_value(pair).map_err(|_| exit::usage("--command-property takes KEY=VALUE"))?;
        if is_unread_address(&key) || CLUSTER_WORDS.contains(&dotted(&key).as_str()) {
            return Err(exit::usage(format!("-X {key} cannot name the cluster; use -b, --profile or -X {SERVERS}")));
        }
        let name = canonical(&key);
        if !is_known(name) {
            let hint = suggestion(name).map(|known| format!("; did you mean {known}?")).unwrap_or_default();
            warn(&format!("ignoring -X {key}, which is no property of Kafka's clients{hint}"));
        } else if !is_used(name) {
            warn(&format!("ignoring -X {key}: commands read only the address, TLS and SASL; --help lists the flags"));
        }
        if let Some(earlier) = all.insert(name.to_owned(), value.clone())
            && name == SERVERS
            && earlier != value
        {
            warn(&format!("-X names the brokers twice; ignoring {earlier}"));
        }
    }
    Ok(all)
}

/// Reads a file of client properties. Applications share such files, so a key unlike those in use is theirs.
pub(crate) fn read_file(path: &Path) -> anyhow::Result<Properties> {
    let content = providers::read_file(path)?;
    let all = parse_file(&content)?;
    for entry in properties::entries(&properties::decode(&content)?) {
        let ignoring = format!("ignoring {} in line {} of {}", entry.key, entry.line, path.display());
        if canonical(&entry.key) == SERVERS && all.get(SERVERS) != Some(&entry.value) {
            warn(&format!("{ignoring}, because another line names the brokers too"));
        } else if !is_known(&entry.key)
            && let Some(known) = suggestion(&entry.key)
            && is_used(known)
            && (resembles(&entry.key, known) || is_connection_setting(&entry.key, &all))
        {
            warn(&format!("{ignoring}; did you mean {known}?"));
        }
    }
    Ok(all)
}

/// Whether an unknown key is about TLS or SASL, or is the only address of its file.
fn is_connection_setting(key: &str, all: &Properties) -> bool {
    let is_only_address = is_unread_address(key) && !all.contains_key(SERVERS);
    is_only_address || ["sasl.", "security.", "ssl.", "tls."].iter().any(|prefix| key.starts_with(prefix))
}

/// The Java client's name for a key overrules the other names, as it does when that client reads the file.
pub(crate) fn parse_file(content: &[u8]) -> anyhow::Result<Properties> {
    let mut all = Properties::new();
    for (key, value) in properties::parse(content)? {
        let name = canonical(&key);
        if name == key || !all.contains_key(name) {
            all.insert(name.to_owned(), value);
        }
    }
    Ok(all)
}

/// Warns of security settings that others disable. `typed` has those of `-X`.
pub(super) fn warn_of_unused_security(all: &Properties, typed: &Properties) {
    let protocol = all.get("security.protocol").map(|name| name.to_lowercase());
    // A file that states its protocol may keep the settings of another one.
    let doubtful = if protocol.is_some() { typed } else { all };
    for layer in ["ssl", "sasl"] {
        let is_on = protocol.as_ref().is_some_and(|name| name.contains(layer));
        if !is_on && doubtful.keys().any(|key| key.starts_with(layer)) {
            warn(&format!("ignoring {layer}.*, because security.protocol does not include {}", layer.to_uppercase()));
        }
    }
    for sources in STORE_SOURCES {
        let mut given = sources.iter().filter(|key| all.get(**key).is_some_and(|value| !value.trim().is_empty()));
        if let Some(used) = given.next()
            && let Some(key) = given.find(|key| typed.contains_key(**key))
        {
            warn(&format!("ignoring -X {key}, because {used} is set; add -X {used}="));
        }
    }
    for option in ["username", "password"] {
        let is_in_module = all.get("sasl.jaas.config").is_some_and(|module| module.contains(option));
        if is_in_module && typed.contains_key(&format!("sasl.{option}")) {
            warn(&format!("ignoring -X sasl.{option}, because sasl.jaas.config has one; add -X sasl.jaas.config="));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_keys_that_seem_to_name_a_cluster_are_refused() {
        let refused = "bootstrap.server bootstrap-server bootstrap_servers bootstrapServers BOOTSTRAP.SERVERS \
            boostrap.servers bootstrap bootstrap.controllers broker borkers Brokers broker-list metadata.brokers.list \
            kafka.bootstrap.servers rpk.kafka_api.brokers servers host";
        for key in refused.split_whitespace() {
            assert!(from_flags(&[format!("{key}=a")]).is_err(), "{key}");
        }
        let others = "brokers broker.id metadata.max.age admin.hosts schema.registry.url config.providers.env.class";
        for key in others.split_whitespace().chain(CLIENT_KEYS.split_whitespace()) {
            assert!(!is_unread_address(key), "{key}");
        }
    }

    #[test]
    fn javas_name_wins_in_a_file_and_the_last_one_among_flags() {
        let pairs = ["bootstrap.servers=a", "metadata.broker.list=b"].map(str::to_owned);
        assert_eq!(parse_file(pairs.join("\n").as_bytes()).unwrap()[SERVERS], "a");
        assert_eq!(from_flags(&pairs).unwrap()[SERVERS], "b");
    }
}
