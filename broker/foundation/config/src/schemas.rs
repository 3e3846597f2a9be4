//! Settings of the schema registry, and of validation at produce.

use std::collections::BTreeMap;

use goatq_metadata::image::{ConfigResource, MetadataImage};

use super::LiveConfig;

/// The topic that holds the registry's state.
pub const TOPIC: &str = "_schemas";
/// The broker config that turns the registry on.
pub const LISTENER: &str = "schema.registry.listener";
/// A subject's ACLs are those of the topic with this prefix and the subject's name. No topic can have such a name.
pub const SUBJECT_ACL_PREFIX: &str = "/subjects/";

/// What a key or a value must pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rule {
    /// Whether the payload must decode, besides naming a schema of the subject.
    pub checks_payload: bool,
    pub strategy: SubjectStrategy,
}

/// How the subject of a key or value is named.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SubjectStrategy {
    /// `orders-value`.
    Topic,
    /// `com.example.Order`.
    Record,
    /// `orders-com.example.Order`.
    TopicRecord,
}

/// The rules of a topic that has at least one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SchemaValidation {
    pub key: Option<Rule>,
    pub value: Option<Rule>,
}

impl SchemaValidation {
    pub fn of(image: &MetadataImage, topic: &str) -> Option<Self> {
        Self::build(image.config(&ConfigResource::topic(topic))?)
    }

    pub(super) fn build(overrides: &BTreeMap<String, String>) -> Option<Self> {
        let rule = |part: &str| {
            let text = |suffix: &str| overrides.get(&format!("{part}.{suffix}")).map(|text| text.trim());
            let level = text("schema.validation").filter(|level| *level != "none")?;
            let strategy = match text("subject.name.strategy") {
                Some("record") => SubjectStrategy::Record,
                Some("topic-record") => SubjectStrategy::TopicRecord,
                _ => SubjectStrategy::Topic,
            };
            Some(Rule { checks_payload: level == "payload", strategy })
        };
        let key = rule("key");
        let value = rule("value");
        key.or(value).map(|_| Self { key, value })
    }
}

/// Checks the configs of a topic as a whole.
pub(super) fn validate(topic: &str, values: &BTreeMap<String, String>) -> Result<(), String> {
    if topic == TOPIC && SchemaValidation::build(values).is_some() {
        return Err(format!("The records of {TOPIC} have no schema to validate them with."));
    }
    Ok(())
}

/// Returns what to set instead of another broker's validation config, such as `confluent.value.schema.validation`.
pub(super) fn replacement(name: &str) -> Option<String> {
    let (_vendor, rest) = name.split_once('.')?;
    let (part, setting) = rest.split_once('.').filter(|(part, _)| matches!(*part, "key" | "value"))?;
    match setting {
        "schema.validation" | "schema.id.validation" => Some(format!("{part}.schema.validation=id")),
        "subject.name.strategy" => Some(format!("{part}.subject.name.strategy to topic, record or topic-record")),
        _ => None,
    }
}

impl LiveConfig {
    /// Returns the registry's address, if this node serves it.
    pub fn schema_registry_listener(&self) -> Option<String> {
        let address = self.with_layers(|layers| layers.value(LISTENER).map(|address| address.trim().to_owned()));
        address.filter(|address| !address.is_empty() && self.current().quorum.is_broker)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_topic_of_the_schemas_is_not_validated() {
        let values = |level: &str| BTreeMap::from([("key.schema.validation".to_owned(), level.to_owned())]);
        assert_eq!(validate(TOPIC, &values("none")), Ok(()));
        assert!(validate(TOPIC, &values("id")).unwrap_err().contains("no schema"));
        assert_eq!(validate("orders", &values("id")), Ok(()));
    }
}
