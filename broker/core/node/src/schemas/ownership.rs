//! Keeps two registries from writing `_schemas`, since both would hand out the same ids.
//!
//! The topic is an ordinary one until goatQ writes its first record. From then on, brokers with the registry refuse
//! other producers. No broker deletes the registry's schemas with the topic.

use std::time::Duration;

use goatq_config::schemas::{LISTENER, TOPIC};
use goatq_protocol::Uuid;
use goatq_protocol::message::ListGroupsRequest;
use goatq_runtime::telemetry::health::Problem;

use super::{Schemas, Unavailable, ValidationError};

/// The `cluster doctor` check.
const CHECK: &str = "schemas";
/// How long another writer is reported after its last attempt.
const REPORT_TIME: Duration = Duration::from_secs(600);
/// The group in which Confluent's registry and Karapace elect their writer by default.
const ELECTION_GROUP: &str = "schema-registry";
const LIST_GROUPS_VERSION: i16 = 4;

#[derive(Debug, Default)]
pub(super) struct Ownership {
    /// The topic that this broker has appended to, which its copy may not show yet.
    pub(super) written: Option<Uuid>,
    other_writer_at: Option<Duration>,
}

impl Schemas {
    /// Checks that a client may produce to `_schemas`.
    pub fn admit_producer(&self, topic_id: Uuid) -> Result<(), ValidationError> {
        // A leader without the registry makes the changes of the other brokers too.
        let mut is_owned = self.ownership.lock().written == Some(topic_id);
        if self.parts.is_enabled {
            let loading = || Unavailable::new(format_args!("this broker is still reading {TOPIC}"));
            let snapshot = self.snapshot().ok_or_else(loading)?;
            is_owned |= snapshot.is_owned && snapshot.history.is_some_and(|history| history.topic_id == topic_id);
        }
        if is_owned {
            self.note_other_writer();
            return Err(ValidationError::Owned);
        }
        Ok(())
    }

    /// Returns whether deleting the topic or its records would take schemas from goatQ's registry, on this broker or
    /// on others.
    pub async fn needs_topic(&self, name: &str) -> bool {
        if name != TOPIC {
            return false;
        }
        match self.current().await.ok().or_else(|| self.snapshot()) {
            Some(snapshot) => (self.parts.is_enabled || snapshot.ends_with_own) && !snapshot.registry.is_empty(),
            None => self.parts.is_enabled,
        }
    }

    pub(super) fn note_other_writer(&self) {
        self.ownership.lock().other_writer_at = Some(self.parts.clock.monotonic());
    }

    /// Returns whether a broker coordinates an election of other registries. Those that it misses are refused later.
    pub(super) async fn is_other_registry_running(&self) -> bool {
        let image = self.parts.applied.image();
        for broker in image.brokers.iter().filter(|broker| !broker.fenced) {
            let listed = self.parts.peers.send(broker.id, &ListGroupsRequest::default(), LIST_GROUPS_VERSION).await;
            let mut groups = listed.iter().flat_map(|response| &response.groups);
            if groups.any(|group| group.group_id == ELECTION_GROUP && !matches!(&*group.group_state, "Empty" | "Dead"))
            {
                self.note_other_writer();
                return true;
            }
        }
        false
    }

    /// Tells the log, `/healthz` and `cluster doctor` what is wrong. The first sentence of each text is the cause.
    pub(super) fn report_problems(&self, failure: Option<&Unavailable>) {
        let mut problems = Vec::new();
        problems.extend(failure.map(|reason| {
            format!(
                "the schema registry is not current: {reason}. It serves the schemas that it has, and takes no others"
            )
        }));
        let since = self.ownership.lock().other_writer_at.map(|at| self.parts.clock.monotonic().saturating_sub(at));
        if since.is_some_and(|since| since < REPORT_TIME) {
            problems.push(format!(
                "another registry or client has tried to write {TOPIC} within 10 minutes. Stop it, or unset {LISTENER} \
                 on all brokers"
            ));
        }
        if !self.parts.is_enabled && self.ownership.lock().written.is_some() {
            problems
                .push(format!("other brokers serve the schema registry, and this one does not. Set {LISTENER} on it"));
        }
        if let Some(offset) = self.snapshot().and_then(|snapshot| snapshot.skipped.values().min().copied()) {
            problems.push(format!(
                "the schema registry has skipped records of {TOPIC}, the first at offset {offset}. The log gives the \
                 reasons; register the affected schemas again"
            ));
        }
        if self.parts.partitions.get(TOPIC, 0).is_some_and(|replica| replica.config().delete) {
            problems.push(format!("retention can delete schemas. {}", super::write::COMPACT_REMEDY));
        }
        self.parts.health.set_problems(CHECK, problems.into_iter().map(Problem::degraded).collect());
    }
}
