//! `goatq topic undelete` and `purge`.

use std::process::ExitCode;

use clap::{ArgGroup, Args};
use goatq_protocol::Uuid;
use goatq_rpc::undelete::DeletedTopic;
use jiff::Timestamp;
use serde_json::json;

use crate::connect::ClientArgs;
use crate::exit::usage;
use crate::table::{Table, count, list, optional, size};
use goatq_admin::plan::undeletes::{not_carried, undelete_warnings};
use goatq_admin::undelete::DeletedSummary;
use goatq_admin::{Admin, AdminError, ErrorKind};

#[derive(Debug, Args)]
#[group(id = "selection")]
struct Selection {
    /// Name under which the topic was deleted.
    topic: Option<String>,
    /// Id of the topic, to choose among several of one name.
    #[arg(long, allow_hyphen_values = true)]
    id: Option<Uuid>,
}

#[derive(Debug, Args)]
pub struct Undelete {
    #[command(flatten)]
    selection: Selection,
    /// Only list the recoverable topics.
    #[arg(long, conflicts_with_all = ["new_name", "force", "dry_run"])]
    list: bool,
    /// Give the topic this name, for example because its own is taken. It gets the DENY rules of the old name.
    #[arg(long = "as", value_name = "NAME", requires = "selection")]
    new_name: Option<String>,
    /// Undelete the topic even if partitions are offline or may have lost records.
    #[arg(long, requires = "selection")]
    force: bool,
    /// Print the changes and their warnings, without making them.
    #[arg(long, requires = "selection")]
    dry_run: bool,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("scope").args(["topic", "id", "all"]).required(true).multiple(true)))]
pub struct Purge {
    #[command(flatten)]
    selection: Selection,
    /// Purge all recoverable topics of that name, or of any name if none is given.
    #[arg(long)]
    all: bool,
}

impl Selection {
    async fn all(&self, admin: &Admin) -> anyhow::Result<Vec<DeletedTopic>> {
        let mut topics = admin.deleted_topics().await?;
        topics.retain(|it| {
            self.topic.as_deref().is_none_or(|name| it.name == name) && self.id.is_none_or(|id| it.id == id)
        });
        Ok(topics)
    }

    async fn one(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<DeletedTopic> {
        let mut topics = self.all(admin).await?;
        if topics.len() > 1 {
            args.note(table(&admin.summarize_deleted(topics).await));
            return Err(usage("several deleted topics have this name; choose one with --id"));
        }
        if let Some(topic) = topics.pop() {
            return Ok(topic);
        }
        let message = format!("no such topic is recoverable. {}", admin.undelete_hint().await);
        Err(AdminError::new(ErrorKind::NotFound, message).into())
    }
}

impl Undelete {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        if self.list || (self.selection.topic.is_none() && self.selection.id.is_none()) {
            let topics = admin.summarize_deleted(self.selection.all(admin).await?).await;
            if topics.is_empty() {
                let hint = admin.undelete_hint().await;
                return args.finish(&topics, || table(&topics).or(&format!("No recoverable topics. {hint}.")));
            }
            return args.finish(&topics, || table(&topics));
        }
        let topic = self.selection.one(admin, args).await?;
        let name = self.new_name.as_deref().unwrap_or(&topic.name);
        if self.dry_run {
            return args.preview(&admin.plan_undelete(topic.id, name).await?);
        }
        undelete_warnings(&topic, name).iter().for_each(|warning| args.note(warning));
        admin.undelete_topic(topic.id, name, self.force).await.map_err(|mut error| {
            if error.kind == ErrorKind::AlreadyExists {
                error.message += " with --as NAME";
            }
            error
        })?;
        if self.force {
            args.note(format!("State of the records: {}.", state(&topic)));
        }
        let not_carried = not_carried(&topic, name);
        let result = json!({ "name": name, "id": topic.id, "status": "undeleted", "not_carried": not_carried });
        args.finish(&result, || format!("Undeleted topic {name}."))
    }
}

impl Purge {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let topics =
            if self.all { self.selection.all(admin).await? } else { vec![self.selection.one(admin, args).await?] };
        let topics = admin.summarize_deleted(topics).await;
        let counted = count(topics.len(), "deleted topic");
        if !topics.is_empty() {
            args.note(table(&topics));
            args.confirm(format!("Purge {counted}? This cannot be undone."))?;
        }
        for (done, DeletedSummary { topic, .. }) in topics.iter().enumerate() {
            let place = format!("purged {done} of {counted}, but not {}", topic.name);
            admin.purge_topic(topic.id).await.map_err(|error| error.about(place))?;
        }
        args.finish(&topics, || format!("Purged {counted}."))
    }
}

fn state(topic: &DeletedTopic) -> String {
    match (&topic.incomplete_partitions[..], &topic.offline_partitions[..]) {
        ([], []) => "complete".to_owned(),
        ([], offline) => format!("offline (partitions {})", list(offline)),
        (incomplete, _) => format!("incomplete (partitions {})", list(incomplete)),
    }
}

fn table(topics: &[DeletedSummary]) -> Table {
    let time = |ms: i64| optional(Timestamp::from_second(ms / 1000).ok());
    let mut table = Table::new(&["TOPIC", "ID", "PARTITIONS", "DELETED", "EXPIRES", "STATE", "SIZE"]);
    for DeletedSummary { topic: it, bytes } in topics {
        let size = optional(bytes.map(size));
        table.row(&[&it.name, &it.id, &it.partitions, &time(it.deleted_ms), &time(it.expires_ms), &state(it), &size]);
    }
    table
}
