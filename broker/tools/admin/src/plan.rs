//! Changes that both the commands and the console offer. Each parses what was typed, says what it will do and what that
//! may cost, and then does just that. The callers only present the plan.
//!
//! A warning needs no further rights than its change. What the user may not see, it calls unknown.

mod acls;
pub mod configs;
mod deletions;
mod growth;
mod guardrails;
mod mirrored;
mod moves;
mod pauses;
mod roles;
mod teams;
pub mod undeletes;

use std::time::Duration;

use goatq_metadata::decide::guardrails::ChangeGuardrails;
use serde::Serialize;

use super::acls::Acl;
use super::configs::Resource;
use super::queue_setup::configs::Changes;
use super::topics::Topic;
use super::{Admin, AdminError, ErrorKind, Result};
pub use acls::principal;
pub(crate) use acls::typed_principal;
pub use moves::MoveProgress;
pub use teams::NewTeam;

/// How long a warning waits for a figure. A broker that hangs must not hold up the change itself.
const FIGURE_TIMEOUT: Duration = Duration::from_secs(2);

/// What an operation will do.
#[derive(Debug, Default, Serialize)]
pub struct Plan {
    /// One sentence for each effect. Empty if all is as the user wants it already.
    pub changes: Vec<String>,
    /// What the user may lose or not expect.
    pub warnings: Vec<String>,
    #[serde(skip)]
    steps: Vec<Step>,
    /// The name and id of the topic that the plan describes.
    #[serde(skip)]
    topic: Option<(String, String)>,
}

#[derive(Debug)]
enum Step {
    Configure(Resource, Changes),
    AddPartitions(String, i32),
    /// `None` cancels a partition's move.
    Reassign(String, Vec<(i32, Option<Vec<i32>>)>),
    CreateAcls(Vec<Acl>),
    DeleteAcls(Vec<Acl>),
    ChangeGuardrails(ChangeGuardrails),
    DeleteTopic(String),
    DeleteGroup(String),
    DeleteUser(String),
    PauseQueue(String),
}

impl Plan {
    /// Begins a plan that must not apply to a later topic of the same name.
    fn for_topic(topic: Option<&Topic>) -> Self {
        Self { topic: topic.map(|topic| (topic.name.clone(), topic.id.clone())), ..Self::default() }
    }

    pub async fn apply(&self, admin: &Admin) -> Result<()> {
        if let Some((name, id)) = &self.topic {
            admin.require_same_topic(name, id).await?;
        }
        for (index, step) in self.steps.iter().enumerate() {
            let applied = match step {
                Step::Configure(resource, changes) => admin.alter_configs(resource, changes).await,
                Step::AddPartitions(topic, total) => admin.add_partitions(topic, *total).await,
                Step::Reassign(topic, targets) => admin.reassign(topic, targets).await,
                Step::CreateAcls(acls) => admin.create_acls(acls).await,
                Step::DeleteAcls(acls) => admin.delete_acls(acls).await,
                Step::ChangeGuardrails(change) => admin.change_guardrails(change, false).await.map(drop),
                Step::DeleteTopic(name) => admin.delete_topic(name).await,
                Step::DeleteGroup(name) => admin.delete_group(name).await,
                Step::DeleteUser(name) => admin.delete_user(name).await,
                Step::PauseQueue(name) => admin.pause_queue(name).await,
            };
            applied
                .map_err(|error| if index == 0 { error } else { error.about("applied only a part of the change") })?;
        }
        Ok(())
    }
}

/// Returns `None` if the user may not know the figure, or if the cluster cannot tell it soon.
pub(crate) async fn figure<T>(query: impl Future<Output = Result<T>>) -> Option<T> {
    tokio::time::timeout(FIGURE_TIMEOUT, Box::pin(query)).await.ok()?.ok()
}

pub(crate) fn records(number: Option<i64>) -> String {
    number
        .map_or_else(|| "an unknown number of records".to_owned(), |it| format!("up to {}", super::count(it, "record")))
}

pub(crate) fn invalid(message: impl Into<String>) -> AdminError {
    AdminError::new(ErrorKind::Invalid, message)
}

/// Formats milliseconds in the largest unit that divides them, as in `3 days`.
pub(crate) fn span(ms: i64) -> String {
    let units = [(86_400_000, "day"), (3_600_000, "hour"), (60_000, "minute"), (1_000, "second")];
    let (length, unit) = units.into_iter().find(|(length, _)| ms > 0 && ms % length == 0).unwrap_or((1, "millisecond"));
    super::count(ms / length, unit)
}

fn ids(list: &[i32]) -> String {
    Vec::from_iter(list.iter().map(i32::to_string)).join(", ")
}
