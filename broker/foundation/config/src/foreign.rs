//! Translates the configs that an older Kafka or another broker describes into the keys and values of Kafka 4.

use goatq_protocol::message::describe_configs::DescribeConfigsResourceResult as Config;

use crate::layers::Source;

const UNLIMITED: &str = "9223372036854775807";

/// Translates the configs of a topic.
pub fn translate_topic(configs: &mut Vec<Config>) {
    translate_timestamps(configs, "");
    translate_never(configs, "delete.retention.ms");
}

/// Translates the configs of a broker.
pub fn translate_broker(configs: &mut Vec<Config>) {
    translate_timestamps(configs, "log.");
    translate_never(configs, "log.cleaner.delete.retention.ms");
    // Kafka 3.4 has split the first key off the second, and shortened it. Kafka 2.8 has renamed the other.
    inherit(configs, "producer.id.expiration.ms", "transactional.id.expiration.ms");
    inherit(configs, "delegation.token.secret.key", "delegation.token.master.key");
    configs.retain(|config| config.name != "delegation.token.master.key");
}

/// Kafka has one limit for both directions before 3.6. Until 4.0, that still applies where the newer key is unlimited.
/// A broker that describes none of these keys accepts every timestamp.
fn translate_timestamps(configs: &mut Vec<Config>, prefix: &str) {
    let [old, before, after] =
        ["difference", "before", "after"].map(|word| format!("{prefix}message.timestamp.{word}.max.ms"));
    let unlimited = Config { value: Some(UNLIMITED.into()), config_source: Source::Default as i8, ..Config::default() };
    let both = configs.extract_if(.., |config| config.name == old).last().unwrap_or(unlimited);
    let is_unlimited = |config: &Config| config.value.as_deref() == Some(UNLIMITED);
    for name in [before, after] {
        let translated = Config { name: name.into(), ..both.clone() };
        match configs.iter_mut().find(|config| config.name == translated.name) {
            Some(own) if is_unlimited(own) && !is_unlimited(&both) => *own = translated,
            Some(_) => {}
            None => configs.push(translated),
        }
    }
}

/// Redpanda describes a duration without an end as -1, where Kafka allows no negative one.
fn translate_never(configs: &mut [Config], name: &str) {
    for config in configs.iter_mut().filter(|config| config.name == name && config.value.as_deref() == Some("-1")) {
        config.value = Some(UNLIMITED.into());
    }
}

/// Adds a missing key with the value of the one that had its job.
fn inherit(configs: &mut Vec<Config>, name: &str, former: &str) {
    let find = |name: &str| configs.iter().find(|config| config.name == name).cloned();
    if let (None, Some(former)) = (find(name), find(former)) {
        configs.push(Config { name: name.into(), ..former });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `max` stands for no limit, and `+` marks a config that is set on the topic.
    fn translated(described: &str) -> String {
        let config = |text: &str| {
            let (word, value) = text.trim_start_matches('+').split_once('=').unwrap();
            let name = if word.contains('.') { word.to_owned() } else { format!("message.timestamp.{word}.max.ms") };
            let config_source = if text.starts_with('+') { 1 } else { Source::Default as i8 };
            let value = Some(value.replace("max", UNLIMITED).into());
            Config { name: name.into(), value, config_source, ..Config::default() }
        };
        let mut configs = described.split_whitespace().map(config).collect();
        translate_topic(&mut configs);
        let shown = configs.iter().map(|config| {
            let word = config.name.trim_start_matches("message.timestamp.").trim_end_matches(".max.ms");
            let mark = if config.config_source == 1 { "+" } else { "" };
            format!("{mark}{word}={}", config.value.as_deref().unwrap().replace(UNLIMITED, "max"))
        });
        Vec::from_iter(shown).join(" ")
    }

    #[test]
    fn a_topic_keeps_the_rules_that_its_broker_applies() {
        for (broker, described, expected) in [
            ("Kafka 2.8", "difference=max", "before=max after=max"),
            ("Kafka 2.8", "+difference=5", "+before=5 +after=5"),
            ("Kafka 3.9", "+difference=5 before=max after=7", "+before=5 after=7"),
            ("Kafka 3.9", "difference=max +before=max after=max", "+before=max after=max"),
            ("Kafka 4", "before=max after=3600000", "before=max after=3600000"),
            ("Redpanda", "+delete.retention.ms=-1", "+delete.retention.ms=max before=max after=max"),
        ] {
            assert_eq!(translated(described), expected, "{broker}");
        }
    }
}
