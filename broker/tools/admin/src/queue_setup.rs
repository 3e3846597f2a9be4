//! Creates, changes and purges queues, for the commands and the console.

mod alter;
pub mod configs;
mod create;

pub use alter::QueueChange;
pub(crate) use create::DEFAULT_PREFIX;
pub use create::{Creation, NewQueue};

use crate::{Admin, AdminError, ErrorKind, count};

/// The group configs for the delay and the TTL, each with the topic config that serves below format level 3.
pub const OWN_TIMES: [(&str, &str); 2] =
    [("queue.delay.ms", "queue.delivery.delay.ms"), ("queue.ttl.ms", "queue.message.ttl.ms")];

/// The person for whom an operation runs.
pub trait Operator {
    /// Tells them of something that they may not expect.
    fn note(&self, text: &str);

    /// Asks before a step that removes data. An error ends the operation before it has changed anything.
    fn confirm(&self, question: &str) -> anyhow::Result<()>;
}

/// Invalid arguments, or a missing confirmation.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Usage(pub String);

fn usage(message: impl Into<String>) -> anyhow::Error {
    Usage(message.into()).into()
}

/// Discards a queue's waiting jobs, and returns their number.
pub async fn purge(admin: &Admin, operator: &dyn Operator, queue: &str) -> anyhow::Result<i64> {
    if !admin.keeps_jobs().await? {
        let message = "a purge needs format level 3; run `goatq cluster upgrade`, or `goatq group reset-offsets`";
        return Err(AdminError::new(ErrorKind::Conflict, message).into());
    }
    let summary = admin.describe_queue(queue).await?.summary;
    let waiting = count(summary.depth - summary.in_flight, "waiting job");
    operator.confirm(&format!("Discard the {waiting} of queue {queue}, without dead letters?"))?;
    let mut results = Vec::new();
    for topic in &summary.topics {
        results.extend(admin.purge_queue(queue, topic).await.unwrap_or_else(|error| vec![Err(error)]));
    }
    let purged = results.iter().flatten().sum();
    match results.into_iter().find_map(Result::err) {
        None => Ok(purged),
        Some(error) if purged == 0 => Err(error.into()),
        Some(error) => Err(error.about(format_args!("purged {}, but not all", count(purged, "job"))).into()),
    }
}
