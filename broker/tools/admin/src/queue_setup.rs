//! Creates, changes and purges queues, for the commands and the console.

mod alter;
pub mod configs;
mod create;

use std::cell::Cell;

pub use alter::QueueChange;
pub(crate) use create::DEFAULT_PREFIX;
pub use create::{Creation, NewQueue};

use crate::queue_summaries::QueueDetail;
use crate::topics::Topic;
use crate::{Admin, AdminError, ErrorKind, count};

/// The group configs for the delay and the TTL, each with the topic config that serves below format level 3.
pub const OWN_TIMES: [(&str, &str); 2] =
    [("queue.delay.ms", "queue.delivery.delay.ms"), ("queue.ttl.ms", "queue.message.ttl.ms")];

/// The person for whom an operation runs.
pub trait Operator {
    /// Tells them of something that they may not expect.
    fn note(&self, text: &str);

    /// Shows a loss before it happens. Unlike [`Self::confirm`], it never stops a script.
    fn warn(&self, text: &str) -> anyhow::Result<()>;

    /// Comes before the first change. An operator who wants to see the notes first ends the operation with an error.
    fn proceed(&self) -> anyhow::Result<()> {
        Ok(())
    }

    /// Returns the wall-clock time.
    fn now_ms(&self) -> i64;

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
    let detail = admin.describe_queue(queue).await?;
    let topics = purged_topics(admin, &detail).await?;
    let names = Vec::from_iter(topics.iter().map(|topic| topic.name.as_str())).join(", ");
    if detail.hides_group_configs {
        operator.note(&format!(
            "This purges only {names}. If the queue also reads a topic that you may not describe, those jobs stay."
        ));
    } else if topics.len() > 1 {
        operator.note(&format!("This purges the topics {names}."));
    }
    let summary = &detail.summary;
    let waiting = summary.counted.describe(summary.depth - summary.in_flight, "waiting job");
    operator.confirm(&format!(
        "Queue {queue} has {waiting} now. Discard all, also those that arrive until then, without dead letters?"
    ))?;
    for topic in &topics {
        admin.require_same_topic(&topic.name, &topic.id).await?;
    }
    let mut results = Vec::new();
    let is_uncounted = Cell::new(false);
    for topic in &topics {
        results.extend(
            admin.purge_queue(queue, &topic.name, &is_uncounted).await.unwrap_or_else(|error| vec![Err(error)]),
        );
    }
    let purged = results.iter().flatten().sum();
    let jobs = count(purged, "job");
    let Some(error) = results.into_iter().find_map(Result::err) else {
        if is_uncounted.get() {
            operator.note("An attempt has failed on the way, so more jobs may be gone than are counted here.");
        }
        return Ok(purged);
    };
    Err(match (purged, is_uncounted.get()) {
        (0, false) => error,
        (0, true) => error.about("the purge has failed, but jobs may be gone"),
        (_, false) => error.about(format_args!("purged {jobs}, but not all")),
        (_, true) => error.about(format_args!("purged at least {jobs}, but perhaps not all")),
    }
    .into())
}

/// Fails if the user is known not to see all topics of the queue, or sees none.
async fn purged_topics(admin: &Admin, queue: &QueueDetail) -> crate::Result<Vec<Topic>> {
    let QueueDetail { summary, partitions, .. } = queue;
    let registered = queue.registered_topics();
    let mut names = summary.topics.clone();
    names.extend(partitions.iter().map(|row| row.topic.clone()).chain(registered.iter().cloned()));
    let mut topics = Vec::new();
    for name in &names {
        topics.extend(configs::if_found(admin.topic(name).await).map_err(|error| error.also_needing("Read"))?);
    }
    if names.is_empty() {
        let name = &summary.name;
        return Err(admin.share_group(name).await?.error.unwrap_or_else(|| {
            let message =
                format!("queue {name} reads no topic that this user may describe; a purge needs Read on its topic");
            AdminError::new(ErrorKind::Denied, message)
        }));
    }
    Ok(topics)
}
