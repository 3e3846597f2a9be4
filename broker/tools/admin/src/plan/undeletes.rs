//! Plans an undelete.

use goatq_protocol::Uuid;
use goatq_rpc::access::AccessCall;
use goatq_rpc::inventory::StateKind;
use goatq_rpc::undelete::DeletedTopic;

use super::Plan;
use crate::{Admin, AdminError, ErrorKind, Result};

const GRACE: &str =
    "Retention by time resumes after undeleted.topic.grace.ms. Raise retention.ms to keep older records.";

/// Returns what stays with the old name if the topic gets another.
pub fn not_carried(topic: &DeletedTopic, name: &str) -> Vec<String> {
    if topic.name == name { Vec::new() } else { StateKind::left_behind(StateKind::in_rename) }
}

/// Returns what a user must know before the topic is undeleted as `name`.
pub fn undelete_warnings(topic: &DeletedTopic, name: &str) -> Vec<String> {
    let left = not_carried(topic, name).into_iter().map(|line| format!("Not carried to the new name: {line}."));
    std::iter::once(GRACE.to_owned()).chain(left).collect()
}

impl Admin {
    /// Only previews. [`Self::undelete_topic`] makes the change.
    pub async fn plan_undelete(&self, id: Uuid, name: &str) -> Result<Plan> {
        let unknown = || AdminError::new(ErrorKind::NotFound, format!("there is no recoverable topic with id {id}"));
        let topic = self.deleted_topics().await?.into_iter().find(|topic| topic.id == id).ok_or_else(unknown)?;
        self.preflight(&AccessCall::Undelete { topic_id: id, name: name.to_owned() }).await?;
        if self.topic(name).await.is_ok() {
            return Err(AdminError::new(ErrorKind::AlreadyExists, format!("topic {name} already exists")));
        }
        let mut changes = vec![format!("Undelete topic {}.", topic.name)];
        if topic.name != name {
            changes.push(format!("Name it {name}, and create the DENY rules of the old name for the new one."));
        }
        Ok(Plan { changes, warnings: undelete_warnings(&topic, name), ..Plan::default() })
    }
}
