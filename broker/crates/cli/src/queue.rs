//! `goatq queue`: work queues. A queue is a share group with the topics that it reads.

mod alter;
mod configs;
mod create;
mod redrive;
mod remove;
mod settings;

use std::process::ExitCode;

use clap::Subcommand;
use jiff::SignedDuration;
use serde_json::json;

use super::connect::ClientArgs;
use super::table::{Table, escape, optional};
use goatq_admin::Admin;
use goatq_admin::queue_summaries::{QueueDetail, QueueSummary};

#[derive(Debug, Subcommand)]
pub enum QueueCommand {
    /// Create a share group, the topic that it reads and a dead-letter topic.
    Create(create::Create),
    /// Change a queue's settings. They also apply to its backlog.
    #[command(alias = "configure")]
    Alter(alter::Alter),
    /// List share groups with their depth, and the age of their oldest due record.
    #[command(alias = "ls")]
    List,
    /// Show a queue's partitions and settings.
    Describe {
        /// Name of the share group.
        queue: String,
    },
    /// Send dead letters back to their queue, except those that an earlier redrive sent.
    Redrive(redrive::Redrive),
    /// Discard a queue's waiting records. Its workers can keep running.
    Purge(remove::Purge),
    /// Delete a queue with its settings, and its topic unless another group reads it.
    #[command(alias = "rm")]
    Delete(remove::Delete),
}

pub async fn run(admin: &Admin, args: &ClientArgs, command: &QueueCommand) -> anyhow::Result<ExitCode> {
    match command {
        QueueCommand::Create(command) => command.run(admin, args).await,
        QueueCommand::Alter(command) => command.run(admin, args).await,
        QueueCommand::List => {
            let queues = admin.list_queues().await?;
            args.finish(&queues, || summaries(&queues))
        }
        QueueCommand::Describe { queue } => {
            let queue = admin.describe_queue(queue).await?;
            args.finish(&queue, || description(&queue))
        }
        QueueCommand::Redrive(command) => command.run(admin, args).await,
        QueueCommand::Purge(command) => command.run(admin, args).await,
        QueueCommand::Delete(command) => command.run(admin, args).await,
    }
}

fn finish(args: &ClientArgs, queue: &str, status: &str, text: &str) -> anyhow::Result<ExitCode> {
    args.finish(&json!({ "name": queue, "status": status }), || escape(text))
}

fn age(ms: Option<i64>) -> String {
    optional(ms.map(|ms| format!("{:#}", SignedDuration::from_secs(ms / 1000)).replace(' ', "")))
}

fn summaries(queues: &[QueueSummary]) -> String {
    let mut table =
        Table::new(&["QUEUE", "TOPICS", "CONSUMERS", "DEPTH", "IN-FLIGHT", "DELAYED", "DEAD-LETTERED", "OLDEST"]);
    let mut warnings = String::new();
    for queue in queues {
        let QueueSummary { name, consumers, depth, in_flight, delayed, dead_lettered, .. } = queue;
        let topics = Vec::from_iter(queue.topics.clone()).join(",");
        table.row(&[name, &topics, consumers, depth, in_flight, delayed, dead_lettered, &age(queue.oldest_age_ms)]);
        warnings.extend(queue.problems.iter().map(|problem| escape(&format!("Warning: {name}: {problem}")) + "\n"));
    }
    table.or("No queues.") + &warnings
}

fn description(queue: &QueueDetail) -> String {
    let mut partitions =
        Table::new(&["TOPIC", "PARTITION", "DEPTH", "IN-FLIGHT", "DELAYED", "DEAD-LETTERED", "OLDEST"]);
    for row in &queue.partitions {
        let age = age(row.oldest_age_ms);
        partitions.row(&[
            &row.topic,
            &row.partition,
            &row.depth,
            &row.in_flight,
            &row.delayed,
            &row.dead_lettered,
            &age,
        ]);
    }
    let mut configs = Table::new(&["CONFIG", "SET-ON", "VALUE"]);
    for config in &queue.configs {
        let owner = config.topic.as_ref().map_or_else(|| "group".to_owned(), |topic| format!("topic {topic}"));
        configs.row(&[&config.name, &owner, &optional(config.value.as_ref())]);
    }
    let summary = summaries(std::slice::from_ref(&queue.summary));
    format!(
        "{summary}\n{}\n{}",
        partitions.or("No partitions."),
        configs.or("No config is set, as far as this user may see.")
    )
}
