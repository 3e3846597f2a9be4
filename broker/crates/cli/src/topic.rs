//! `goatq topic`: the subcommands, and those that only read metadata.

mod change;
mod consume;
mod decode;
mod edits;
mod encode;
pub(crate) mod format;
mod json_input;
pub(crate) mod lines;
mod matching;
pub(crate) mod produce;
mod sources;
mod undelete;

use std::fmt::Display;
use std::process::ExitCode;

use clap::Subcommand;
use serde::Serialize;

use super::connect::ClientArgs;
use super::table::{self, Table, list, optional, size};
use goatq_admin::Admin;
use goatq_admin::topics::{TopicDetail, TopicSummary};

#[derive(Debug, Subcommand)]
pub enum TopicCommand {
    /// List topics with their size and health.
    #[command(alias = "ls")]
    List {
        /// Include internal topics.
        #[arg(long, short)]
        internal: bool,
        /// Count each topic's records by their offsets. Compacted and transactional topics have fewer.
        #[arg(long)]
        records: bool,
    },
    /// Create topics.
    Create(change::Create),
    /// Show a topic's configs, partitions, replicas and offsets.
    Describe {
        /// Name of the topic.
        topic: String,
        /// Include the configs that have their default value.
        #[arg(long, short)]
        all: bool,
    },
    /// Change the configs, partition count or replication factor of topics.
    Alter(change::Alter),
    /// Delete topics with their records.
    #[command(alias = "rm")]
    Delete(change::Delete),
    /// Bring back a deleted topic with its records, configs and group offsets. Without a topic, list the recoverable ones.
    Undelete(undelete::Undelete),
    /// Remove a deleted topic for good and free its space.
    Purge(undelete::Purge),
    /// Delete a topic's oldest records.
    Trim(change::Trim),
    /// Write one record per line of standard input.
    Produce(Box<produce::Produce>),
    /// Print the records of topics.
    Consume(Box<consume::Consume>),
}

pub async fn run(admin: &Admin, args: &ClientArgs, command: &TopicCommand) -> anyhow::Result<ExitCode> {
    match command {
        TopicCommand::List { internal, records } => {
            let mut topics = admin.list_topics().await?;
            topics.retain(|topic| *internal || !topic.internal);
            let counts = if *records { Some(admin.record_counts().await?) } else { None };
            let listed = |summary: TopicSummary| ListedTopic {
                records: counts.as_ref().map(|counts| counts.get(&summary.name).copied().flatten()),
                summary,
            };
            let topics: Vec<_> = topics.into_iter().map(listed).collect();
            args.finish(&topics, || summaries(&topics, *records))
        }
        TopicCommand::Describe { topic, all } => {
            let topic = admin.describe_topic(topic).await?;
            args.finish(&topic, || description(&topic, *all))
        }
        TopicCommand::Create(command) => command.run(admin, args).await,
        TopicCommand::Alter(command) => command.run(admin, args).await,
        TopicCommand::Delete(command) => command.run(admin, args).await,
        TopicCommand::Undelete(command) => command.run(admin, args).await,
        TopicCommand::Purge(command) => command.run(admin, args).await,
        TopicCommand::Trim(command) => command.run(admin, args).await,
        TopicCommand::Produce(command) => command.run(admin, args).await,
        TopicCommand::Consume(command) => command.run(admin, args).await,
    }
}

#[derive(Serialize)]
struct ListedTopic {
    #[serde(flatten)]
    summary: TopicSummary,
    /// Absent without `--records`, and null if a leader does not respond.
    #[serde(skip_serializing_if = "Option::is_none")]
    records: Option<Option<i64>>,
}

fn summaries(topics: &[ListedTopic], has_records: bool) -> String {
    let header = ["TOPIC", "PARTITIONS", "REPLICAS", "SIZE", "HEALTH", "RECORDS"];
    let columns = header.len() - usize::from(!has_records);
    let mut table = Table::new(&header[..columns]);
    for ListedTopic { summary: topic, records } in topics {
        let health = match (topic.offline, topic.under_replicated) {
            (0, 0) => "ok".to_owned(),
            (0, behind) => format!("{behind} under-replicated"),
            (offline, _) => format!("{offline} offline"),
        };
        let cells: [&dyn Display; 6] = [
            &topic.name,
            &topic.partitions,
            &topic.replication_factor,
            &optional(topic.bytes.map(size)),
            &health,
            &optional(records.flatten()),
        ];
        table.row(&cells[..columns]);
    }
    table.or("No topics. Create one with `goatq topic create NAME`.")
}

fn description(topic: &TopicDetail, all: bool) -> String {
    let configs = topic.configs.as_ref().map(|configs| table::configs(configs, all));
    let configs = configs.as_deref().unwrap_or("This user may not describe the topic's configs.\n");
    let header = ["PARTITION", "LEADER", "REPLICAS", "IN-SYNC", "START", "END", "SIZE", "REMOTE"];
    let is_tiered = topic.partitions.iter().any(|partition| partition.remote_bytes.is_some());
    let columns = header.len() - usize::from(!is_tiered);
    let mut table = Table::new(&header[..columns]);
    for partition in &topic.partitions {
        let state = &partition.state;
        let cells: [&dyn Display; 8] = [
            &state.partition,
            &optional(state.leader),
            &list(&state.replicas),
            &list(&state.isr),
            &optional(partition.start_offset),
            &optional(partition.end_offset),
            &optional(partition.bytes.map(size)),
            &optional(partition.remote_bytes.map(size)),
        ];
        table.row(&cells[..columns]);
    }
    format!("Topic {} (id {})\n\n{configs}\n{table}", topic.name, topic.id)
}
