//! `goatq topic list` and `describe`.

use std::fmt::Display;
use std::process::ExitCode;

use clap::Args;
use futures_util::{StreamExt, stream};
use goatq_admin::Admin;
use goatq_admin::topics::{TopicDetail, TopicSummary};
use serde::Serialize;

use crate::connect::ClientArgs;
use crate::exit;
use crate::names::Names;
use crate::table::{self, Table, list, optional, size};

/// How many topics are described at once.
const PARALLEL_TOPICS: usize = 32;

#[derive(Debug, Args)]
pub struct List {
    /// Names of the topics [default: all]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// List every topic whose whole name matches one of the arguments.
    #[arg(long, short, requires = "topics")]
    regex: bool,
    /// Include internal topics.
    #[arg(long, short)]
    internal: bool,
    /// Count each topic's records by their offsets. Compacted and transactional topics have fewer.
    #[arg(long)]
    records: bool,
}

#[derive(Debug, Args)]
pub struct Describe {
    /// Names of the topics.
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Describe every topic whose whole name matches one of the arguments, except internal ones.
    #[arg(long, short)]
    regex: bool,
    /// Include the configs that have their default value.
    #[arg(long, short)]
    all: bool,
}

impl List {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let names = Names::new("topic", &self.topics, self.regex)?;
        let is_named = names.exact().is_some();
        if is_named {
            admin.topics(names.exact()).await.map_err(|error| names.explain(error))?;
        }
        let mut topics = admin.list_topics().await?;
        topics.retain(|topic| names.selects(&topic.name) && (self.internal || is_named || !topic.internal));
        names.check_matches(topics.iter().map(|topic| &topic.name), false)?;
        let counts = if self.records { Some(admin.record_counts().await?) } else { None };
        let listed = |summary: TopicSummary| ListedTopic {
            records: counts.as_ref().map(|counts| counts.get(&summary.name).copied().flatten()),
            summary,
        };
        let topics: Vec<_> = topics.into_iter().map(listed).collect();
        let none = if self.regex { "No topics." } else { "No topics. Create one with `goatq topic create NAME`." };
        args.finish(&topics, || summaries(&topics, self.records).or(none))
    }
}

impl Describe {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let names = Names::new("topic", &self.topics, self.regex)?;
        if let Some([name]) = names.exact() {
            let topic = admin.describe_topic(name).await.map_err(|error| names.explain(error))?;
            let status = args.finish(&topic, || description(&topic, self.all));
            print_min_isr_note(name, topic.min_isr_note.as_deref());
            return status;
        }
        let mut topics = admin.topics(names.exact()).await.map_err(|error| names.explain(error))?;
        topics.retain(|topic| names.selects(&topic.name) && !(self.regex && topic.internal));
        names.check_matches(topics.iter().map(|topic| &topic.name), true)?;
        let mut details = Vec::new();
        let mut status = ExitCode::SUCCESS;
        let admin = admin.pipelined();
        let mut described =
            stream::iter(&topics).map(|topic| admin.describe_topic(&topic.name)).buffered(PARALLEL_TOPICS);
        while let Some(result) = described.next().await {
            match result {
                Ok(detail) => details.push(detail),
                // Each further topic would wait as long.
                Err(error) if error.is_transient() => return Err(error.into()),
                Err(error) => status = exit::report(&error.into()),
            }
        }
        let text = || details.iter().map(|topic| description(topic, self.all)).collect::<Vec<_>>().join("\n");
        args.print(&details, text)?;
        details.iter().for_each(|topic| print_min_isr_note(&topic.name, topic.min_isr_note.as_deref()));
        Ok(status)
    }
}

/// Prints to standard error, so that scripts read the same output with and without a note.
pub(super) fn print_min_isr_note(topic: &str, note: Option<&str>) {
    if let Some(note) = note {
        eprintln!("note: for topic {topic}, {note}");
    }
}

#[derive(Serialize)]
pub(super) struct ListedTopic {
    #[serde(flatten)]
    pub(super) summary: TopicSummary,
    /// Absent without `--records`, and null if a leader does not respond.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) records: Option<Option<i64>>,
}

pub(super) fn summaries(topics: &[ListedTopic], has_records: bool) -> Table {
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
    table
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
