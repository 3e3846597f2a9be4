//! `goatq queue create`.

use std::process::ExitCode;

use clap::{Args, value_parser};
use goatq_admin::Admin;
use goatq_admin::offsets::Position;
use goatq_admin::queue_setup::{Creation, NewQueue};

use super::finish;
use super::settings::Settings;
use crate::connect::ClientArgs;
use crate::parse;

#[derive(Debug, Args)]
pub struct Create {
    /// Name of the share group, which consumers give as group.id.
    queue: String,
    /// The topic to read. Every queue on a topic gets each record [default: the queue's name]
    #[arg(long, short)]
    topic: Option<String>,
    /// Partitions of a new topic [default: the broker's num.partitions]
    #[arg(long, short, value_name = "N", value_parser = value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Replicas per partition of a new topic [default: the broker's default.replication.factor]
    #[arg(long, short, alias = "replicas", value_name = "N", value_parser = value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Where to begin in an existing topic: start, end, an age such as 2h, or a time.
    #[arg(long, value_name = "POSITION", default_value = "start", value_parser = parse::log_position)]
    from: Position,
    /// Leave an existing queue as it is.
    #[arg(long)]
    if_not_exists: bool,
    #[command(flatten)]
    settings: Settings,
}

impl Create {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let Self { ref queue, ref topic, partitions, replication_factor, from, if_not_exists, .. } = *self;
        let settings = self.settings.changes(admin.keeps_jobs().await?);
        let new = NewQueue {
            queue: queue.clone(),
            topic: topic.clone(),
            partitions,
            replication_factor,
            from,
            if_not_exists,
            settings,
        };
        let Creation::Created { topic, is_topic_new, dead_letter_topic } = new.create(admin, args).await? else {
            return finish(args, queue, "exists", &format!("Queue {queue} exists."));
        };
        let age = if is_topic_new { "new" } else { "existing" };
        let dead_letters = dead_letter_topic.map(|name| format!(", with dead letters in {name}"));
        let text = format!("Created queue {queue} on the {age} topic {topic}{}.", dead_letters.unwrap_or_default());
        finish(args, queue, "created", &text)
    }
}
