//! The settings of the audit trail's topic, and the changes of them that a client may make.

use goatq_metadata::decide::configs::{ConfigChange, ConfigOperation};
use goatq_metadata::topic_name::AUDIT_TOPIC;

use crate::LiveConfig;

/// Configs that decide only where the events are stored, and when they can be.
const PLACEMENT_KEYS: [&str; 5] = [
    "follower.replication.throttled.replicas",
    "leader.replication.throttled.replicas",
    "min.insync.replicas",
    "preferred.leader.rack",
    "unclean.leader.election.enable",
];

impl LiveConfig {
    /// Returns each retention config of the topic, with its broker key and that key's value.
    pub fn audit_retention(&self) -> [(&'static str, &'static str, i64); 2] {
        [("retention.ms", "audit.retention.ms"), ("retention.bytes", "audit.retention.bytes")]
            .map(|(key, broker_key)| (key, broker_key, self.with_layers(|layers| layers.get(broker_key)).unwrap_or(-1)))
    }

    /// Refuses a change with which a client could delete events sooner than this node's own settings allow.
    pub fn check_audit_change(&self, change: &ConfigChange) -> Result<(), String> {
        if PLACEMENT_KEYS.contains(&&*change.key) {
            return Ok(());
        }
        let Some((key, broker_key, least)) = self.audit_retention().into_iter().find(|(key, ..)| **key == *change.key)
        else {
            return Err(format!("{AUDIT_TOPIC} holds the audit trail, so its {:.200} cannot be changed.", change.key));
        };
        let value = change.value.as_deref().and_then(|value| value.trim().parse::<i64>().ok());
        if change.operation == ConfigOperation::Set && value.is_some_and(|value| value == -1 || value >= least) {
            return Ok(());
        }
        Err(format!(
            "{AUDIT_TOPIC} holds the audit trail, so its {key} must be at least {least}. To keep less, first lower \
             {broker_key} in the nodes' configuration files."
        ))
    }
}
