//! `goatq queue`: work queues. A queue is a share group with the topics that it reads.

mod alter;
mod create;
mod dead_letters;
pub mod guard;
mod line_feed;
mod pause;
mod receive;
mod redrive;
mod remove;
mod send;
mod settings;
mod work;

use std::collections::BTreeSet;
use std::process::ExitCode;

use clap::Subcommand;
use serde_json::json;

use super::connect::ClientArgs;
use super::table::{Table, age, escape, optional};
use goatq_admin::queue_summaries::{Counted, QueueDetail, QueueSummary};
use goatq_admin::{Admin, AdminError, ErrorKind};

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
    /// Add jobs: the arguments, a file, or one per line of standard input.
    Send(Box<send::Send>),
    /// Print unfinished jobs without taking them.
    Peek(receive::Peek),
    /// Take jobs, print them and accept them.
    Receive(receive::Receive),
    /// Run a command for each job, which it reads from standard input. Its exit status settles the job.
    Work(work::Work),
    /// List the latest dead letters, and why each job failed.
    DeadLetters(dead_letters::DeadLetters),
    /// Send dead letters back to their queue, except those that an earlier redrive sent.
    Redrive(redrive::Redrive),
    /// Give a queue's workers no new jobs. Producers go on, and running jobs can finish.
    Pause(pause::Switch),
    /// End a queue's pause.
    Resume(pause::Switch),
    /// Discard a queue's waiting records. Its workers can keep running.
    Purge(remove::Purge),
    /// Delete a queue with its settings, and its topic unless another group reads it.
    #[command(alias = "rm")]
    Delete(remove::Delete),
}

pub(crate) async fn run(admin: &Admin, args: &ClientArgs, command: &QueueCommand) -> anyhow::Result<ExitCode> {
    if matches!(command, QueueCommand::Receive(_) | QueueCommand::Work(_)) {
        args.refuse_doubtful_target()?;
    }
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
        QueueCommand::Send(command) => command.run(admin, args).await,
        QueueCommand::Peek(command) => command.run(admin, args).await,
        QueueCommand::Receive(command) => command.run(admin, args).await,
        QueueCommand::Work(command) => command.run(admin, args).await,
        QueueCommand::DeadLetters(command) => command.run(admin, args).await,
        QueueCommand::Redrive(command) => command.run(admin, args).await,
        QueueCommand::Pause(command) => command.pause(admin, args).await,
        QueueCommand::Resume(command) => command.resume(admin, args).await,
        QueueCommand::Purge(command) => command.run(admin, args).await,
        QueueCommand::Delete(command) => command.run(admin, args).await,
    }
}

/// Returns the topics that a queue reads.
async fn topics_of(admin: &Admin, queue: &str) -> Result<BTreeSet<String>, AdminError> {
    let missing = |what: &str| {
        AdminError::new(ErrorKind::NotFound, format!("{what}; set it up with `goatq queue create {queue}`"))
    };
    let topics = match admin.share_group(queue).await {
        Err(error) if error.kind == ErrorKind::NotFound => return Err(missing(&format!("there is no queue {queue}"))),
        group => group?.topics(),
    };
    if topics.is_empty() {
        return Err(missing(&format!("queue {queue} reads no topic that this user may describe")));
    }
    Ok(topics)
}

fn finish(args: &ClientArgs, queue: &str, status: &str, text: &str) -> anyhow::Result<ExitCode> {
    args.finish(&json!({ "name": queue, "status": status }), || escape(text))
}

fn summaries(queues: &[QueueSummary]) -> String {
    let mut table =
        Table::new(&["QUEUE", "TOPICS", "CONSUMERS", "DEPTH", "IN-FLIGHT", "DELAYED", "DEAD-LETTERED", "OLDEST"]);
    let mut warnings = String::new();
    for queue in queues {
        let QueueSummary { name, consumers, depth, in_flight, delayed, dead_lettered, .. } = queue;
        let topics = Vec::from_iter(queue.topics.clone()).join(",");
        let [depth, in_flight, delayed, dead_lettered] = [depth, in_flight, delayed, dead_lettered]
            .map(|total| optional((queue.counted != Counted::Nothing).then_some(total)));
        table.row(&[name, &topics, consumers, &depth, &in_flight, &delayed, &dead_lettered, &age(queue.oldest_age_ms)]);
        if queue.paused == Some(true) {
            warnings += &(escape(&format!("Paused: {name}: its workers get no new jobs until you resume it")) + "\n");
        }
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
