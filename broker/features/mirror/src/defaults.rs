//! Carries over the source's topic defaults, for mirrors and restores.
//!
//! Where a default differs, each copy gets the source's value as a topic config: a *pin*. Terraform and Strimzi remove
//! the configs that nobody has declared, so a pin is poor protection. This cluster therefore *adopts* a default that
//! keeps or accepts more, as a cluster-wide config, unless that would affect other topics or override an operator.

use std::collections::BTreeMap;

use goatq_config::check::list_items;
use goatq_config::internal_topic::InternalTopic;
use goatq_config::layers::Source;
use goatq_config::{schemas, table};
use goatq_metadata::decide::configs::{ConfigChange, ConfigOperation, IncrementalAlterConfigs};
use goatq_metadata::image::{ConfigKind, ConfigResource};
use goatq_metadata::record::MirrorRecord;
use goatq_protocol::Uuid;
use goatq_rpc::mirror::{MirrorError, PIN_PROPERTY, RISK};

use super::Mirrors;
use super::create::note;
use super::safety::{deletes_records, limit, set_command};

pub(crate) const POLICY: &str = "cleanup.policy";

/// Returns whether the operator has accepted the mirror's pins.
pub(crate) fn accepts_pins(mirror: &MirrorRecord) -> bool {
    mirror.properties.iter().any(|it| &*it.key == PIN_PROPERTY && &*it.value == "true")
}

/// The user who asks for a mirror or a restore.
pub trait Requester: Sync {
    fn may_alter_cluster_configs(&self) -> bool;
    /// Writes an adopted default to the audit log.
    fn log_adoption(&self, key: &str, value: &str);
}

/// A default of the source that differs from this cluster's.
pub(crate) struct Pin {
    key: String,
    source: String,
    here: String,
    /// The topics that would keep fewer records under this cluster's default.
    at_risk: Vec<String>,
    /// Whether a restore sets the source's value anyway, with the backup's cluster-wide configs.
    pub(crate) is_restored: bool,
}

impl Pin {
    pub(crate) fn new(key: &str, source: &str, own_defaults: &BTreeMap<String, String>) -> Self {
        let here = own_defaults.get(key).cloned().unwrap_or_default();
        Self { key: key.to_owned(), source: source.to_owned(), here, at_risk: Vec::new(), is_restored: false }
    }

    /// Notes a topic that inherits the default on the source, where it has this cleanup policy.
    pub(crate) fn add_topic(&mut self, name: &str, policy: &str) {
        let loses_records = match self.key.as_str() {
            POLICY => list_items(&self.here).any(|item| !policy.contains(item)),
            "retention.ms" | "retention.bytes" => policy.contains("delete") && self.is_higher(),
            "delete.retention.ms" | "min.compaction.lag.ms" => policy.contains("compact") && self.is_higher(),
            _ => false,
        };
        if loses_records {
            self.at_risk.push(name.to_owned());
        }
    }

    /// Returns whether the source's value is a higher limit, under which a topic keeps or accepts more.
    fn is_higher(&self) -> bool {
        limit(&self.source) > limit(&self.here)
    }

    pub(crate) fn broker_key(&self) -> &'static str {
        table::topic_synonyms(&self.key).first().map_or("", |(name, _)| *name)
    }

    /// Describes the loss that the removal of the pin would cause, if any.
    pub(crate) fn risk(&self) -> Option<String> {
        let Self { key, source, here, at_risk, .. } = self;
        let what = format!(
            "{key} defaults to {source} on the source and {here} here, so only a topic config protects these topics"
        );
        let alternative = if deletes_records(self.broker_key(), source, here) {
            "and keep this cluster's default, because the source's would delete records of any topic created here"
                .to_owned()
        } else {
            format!("or change the default of all topics with `{}`", set_command(self.broker_key(), source))
        };
        let remedy =
            format!("they lose records if Terraform or Strimzi removes it. Declare it in that tool, {alternative}");
        note(&what, at_risk, &remedy)
    }
}

/// What becomes of the defaults that differ.
#[derive(Default)]
pub(crate) struct DefaultsPlan {
    /// The cluster-wide configs to set.
    pub(crate) adopted: BTreeMap<String, String>,
    /// The risks of the pins that remain.
    pub(crate) risks: Vec<String>,
    /// The risk that new topics have no retention limit at all.
    pub(crate) unbounded_growth: Option<String>,
}

impl Mirrors {
    pub(crate) fn plan_defaults(&self, pins: &[Pin], mirror_id: Uuid, may_adopt: bool) -> DefaultsPlan {
        let mut plan = DefaultsPlan::default();
        for pin in pins {
            let obstacle = if !pin.is_higher() {
                String::new()
            } else if self.has_chosen_default(&pin.key) {
                ". It is not adopted, because this cluster sets its own".to_owned()
            } else if let Some(topic) = self.other_topic_without(&pin.key, mirror_id) {
                format!(". It is not adopted, because topic {topic} uses this cluster's default")
            } else if may_adopt {
                plan.adopted.insert(pin.broker_key().to_owned(), pin.source.clone());
                continue;
            } else {
                String::new()
            };
            plan.risks.extend(pin.risk().map(|risk| format!("{RISK}{risk}{obstacle}")));
        }
        plan.unbounded_growth = self.unbounded_growth(pins, &plan.adopted, mirror_id);
        plan
    }

    /// Describes the risk if this cluster has or adopts one unlimited retention of the source, but lacks its other limit.
    fn unbounded_growth(&self, pins: &[Pin], adopted: &BTreeMap<String, String>, mirror_id: Uuid) -> Option<String> {
        const LIMITS: [&str; 2] = ["retention.ms", "retention.bytes"];
        let mut defaults = self.topic_defaults();
        let mut lacking = Vec::new();
        for pin in pins.iter().filter(|pin| LIMITS.contains(&pin.key.as_str())) {
            if pin.is_restored || adopted.contains_key(pin.broker_key()) {
                defaults.insert(pin.key.clone(), pin.source.clone());
            } else {
                lacking.push(pin);
            }
        }
        let [pin] = lacking[..] else { return None };
        if LIMITS.iter().any(|key| defaults.get(*key).and_then(|value| limit(value)) != Some(i64::MAX)) {
            return None;
        }
        let Pin { key, source, .. } = pin;
        let reach = self.other_topic_without(key, mirror_id).map_or(String::new(), |topic| {
            format!(
                ". That also deletes records of other topics, such as {topic}, unless you give them their own {key}"
            )
        });
        Some(format!(
            "{RISK}new topics grow without bound, because only the copies get the source's {key}={source}. Make it the \
             default with `{}`{reach}",
            set_command(pin.broker_key(), source)
        ))
    }

    /// Returns whether an operator has set the default of a topic config.
    fn has_chosen_default(&self, key: &str) -> bool {
        let image = self.applied.image();
        table::topic_synonyms(key).iter().filter_map(|(name, _)| table::broker_key(name)).any(|key| {
            self.config.with_layers(|layers| layers.synonyms(key).iter().any(|it| it.source != Source::Default))
                || image.configs.of_kind(ConfigKind::Broker).any(|(_, values)| values.contains_key(key.name))
        })
    }

    /// Returns a user's topic outside the mirror that inherits a config.
    fn other_topic_without(&self, key: &str, mirror_id: Uuid) -> Option<String> {
        let image = self.applied.image();
        let found = image.topics.iter().find(|topic| {
            InternalTopic::from_name(&topic.name).is_none()
                && &*topic.name != schemas::TOPIC
                && image.topics.mirrors().topic(topic.id).is_none_or(|copy| copy.mirror_id != mirror_id)
                && image.configs.value(&ConfigResource::topic(&*topic.name), key).is_none()
        });
        found.map(|topic| topic.name.to_string())
    }

    /// Sets cluster-wide configs, and waits until this broker uses them.
    pub(crate) async fn adopt_defaults(
        &self,
        adopted: &BTreeMap<String, String>,
        requester: &dyn Requester,
    ) -> Result<(), MirrorError> {
        let mut changes = Vec::new();
        for (key, value) in adopted {
            let value = Some(value.as_str().into());
            changes.push(ConfigChange { key: key.as_str().into(), operation: ConfigOperation::Set, value });
        }
        let resources = vec![(ConfigResource::all_brokers(), changes)];
        let altered = self.controller.submit(IncrementalAlterConfigs { resources, validate_only: false }).await?;
        for (_, result) in altered.resources {
            result.map_err(|error| {
                MirrorError::invalid(format!(
                    "Cannot adopt the source's defaults {adopted:?}: {error}. Choose values with \
                     `goatq cluster config set`."
                ))
            })?;
        }
        for (key, value) in adopted {
            requester.log_adoption(key, value);
        }
        self.wait_applied(self.controller.image().applied_index).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pin_is_a_risk_only_if_its_removal_deletes_records() {
        for (key, source, here, policy, is_risk) in [
            ("retention.ms", "30", "7", "delete", true),
            ("retention.ms", "-1", "7", "compact,delete", true),
            ("retention.ms", "30", "7", "compact", false),
            ("retention.bytes", "30", "-1", "delete", false),
            ("delete.retention.ms", "30", "7", "compact", true),
            ("min.compaction.lag.ms", "30", "0", "delete", false),
            ("max.message.bytes", "30", "7", "delete", false),
            (POLICY, "compact", "delete", "compact", true),
            (POLICY, "compact,delete", "delete", "compact,delete", false),
        ] {
            let mut pin = Pin::new(key, source, &BTreeMap::from([(key.to_owned(), here.to_owned())]));
            pin.add_topic("t", policy);
            assert_eq!(pin.risk().is_some(), is_risk, "{key}={source} under {policy}");
            assert_eq!(pin.risk().is_some_and(|risk| risk.contains("config set")), is_risk && key != POLICY);
        }
    }
}
