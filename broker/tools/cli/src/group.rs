//! `goatq group`: classic, consumer, share and Streams groups.

mod delete;
mod export;
mod offsets_file;
mod reset;

use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use serde_json::json;

use super::connect::{ClientArgs, warn};
use super::names::Names;
use super::table::{Table, escape, list, optional};
use super::{exit, parse};
use goatq_admin::groups::{Group, GroupListing, GroupType};
use goatq_admin::reset::TopicSelection;
use goatq_admin::{Admin, AdminError, ErrorKind};
use offsets_file::Row;

#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// List groups with their type, state and total lag.
    #[command(alias = "ls")]
    List {
        /// Names of the groups [default: all]
        #[arg(value_name = "GROUP")]
        groups: Vec<String>,
        /// List every group whose whole name matches one of the arguments.
        #[arg(long, short, requires = "groups")]
        regex: bool,
        /// Only groups of this type: classic, consumer, share or streams.
        #[arg(long = "type", value_name = "TYPE", value_parser = group_type)]
        group_type: Option<GroupType>,
    },
    /// Show the members, offsets and lag of groups.
    Describe {
        /// Names of the groups.
        #[arg(required = true, value_name = "GROUP")]
        groups: Vec<String>,
        /// Describe every group whose whole name matches one of the arguments.
        #[arg(long, short)]
        regex: bool,
    },
    /// Show the lag per partition.
    Lag {
        /// Names of the groups [default: all]
        #[arg(value_name = "GROUP")]
        groups: Vec<String>,
        /// Show every group whose whole name matches one of the arguments.
        #[arg(long, short, requires = "groups")]
        regex: bool,
    },
    /// Print committed offsets as the CSV that reset-offsets and kafka-consumer-groups read with --from-file.
    #[command(alias = "export")]
    ExportOffsets(export::Export),
    /// Move the offsets of a group. One that has members needs --remove-members.
    #[command(aliases = ["reset", "seek"])]
    ResetOffsets(reset::Reset),
    /// Delete a group's offsets in one topic.
    DeleteOffsets {
        /// Name of the group.
        group: String,
        /// A topic that the group no longer reads.
        #[arg(long, short)]
        topic: String,
    },
    /// Delete groups that have no members, with their offsets.
    #[command(alias = "rm")]
    Delete(delete::Delete),
}

#[derive(Debug, Args)]
struct Topics {
    /// A topic, or some of its partitions. Repeatable [default: all that have offsets]
    #[arg(long, short, value_name = "TOPIC[:0,1,2]", value_parser = parse::topic_selection)]
    topic: Vec<TopicSelection>,
    /// Comma-separated topics.
    #[arg(long, value_name = "TOPICS", value_delimiter = ',')]
    topics: Vec<String>,
}

impl Topics {
    fn selected(&self) -> Vec<TopicSelection> {
        let whole = self.topics.iter().map(|topic| TopicSelection { topic: topic.clone(), partitions: Vec::new() });
        self.topic.iter().cloned().chain(whole).collect()
    }

    /// Keeps the selected rows. Fails if there is none, or if a named topic or partition has none.
    fn narrow(&self, rows: &mut Vec<Row>, source: &str) -> Result<(), AdminError> {
        let missing = |what: &str| Err(AdminError::new(ErrorKind::NotFound, format!("{source} has no {what}")));
        let selected = self.selected();
        for TopicSelection { topic, partitions } in &selected {
            let present: Vec<_> = rows.iter().filter(|row| row.topic == *topic).map(|row| row.partition).collect();
            if present.is_empty() {
                return missing(&format!("offsets in topic {topic}"));
            }
            if let Some(partition) = partitions.iter().find(|partition| !present.contains(partition)) {
                return missing(&format!("offset in partition {topic}-{partition}"));
            }
        }
        let includes = |it: &TopicSelection, row: &Row| {
            it.topic == row.topic && (it.partitions.is_empty() || it.partitions.contains(&row.partition))
        };
        rows.retain(|row| selected.is_empty() || selected.iter().any(|it| includes(it, row)));
        if rows.is_empty() { missing("offsets") } else { Ok(()) }
    }
}

fn group_type(text: &str) -> Result<GroupType, &'static str> {
    GroupType::from_name(text).ok_or("expected classic, consumer, share or streams")
}

pub(crate) async fn run(admin: &Admin, args: &ClientArgs, command: &GroupCommand) -> anyhow::Result<ExitCode> {
    match command {
        GroupCommand::List { groups, regex, group_type } => {
            let mut groups = find_reachable(admin, &Names::new("group", groups, *regex)?, false).await?;
            groups.retain(|group| group_type.is_none_or(|wanted| wanted == group.listing.group_type));
            args.finish(&groups, || summaries(&groups))
        }
        GroupCommand::Describe { groups, regex } => {
            let names = Names::new("group", groups, *regex)?;
            if let Some([name]) = names.exact() {
                let group = admin.group(name).await.map_err(|error| names.explain(error))?;
                if group.listing.group_type == GroupType::Share && admin.seems_paused(name).await {
                    warn(&format!("queue {name} is paused; `goatq queue resume` ends that"));
                }
                return args.finish(&group, || description(&group));
            }
            let groups = find_reachable(admin, &names, true).await?;
            let described = groups.iter().filter(|group| group.error.is_none());
            args.print(&groups, || described.map(description).collect::<Vec<_>>().join("\n"))?;
            Ok(report_errors(groups))
        }
        GroupCommand::Lag { groups, regex } => {
            let groups = find_reachable(admin, &Names::new("group", groups, *regex)?, true).await?;
            args.print(&groups, || lags(&groups))?;
            Ok(report_errors(groups))
        }
        GroupCommand::ExportOffsets(command) => command.run(admin, args).await,
        GroupCommand::ResetOffsets(command) => command.run(admin, args).await,
        GroupCommand::DeleteOffsets { group, topic } => {
            admin.group(group).await?;
            admin.undone_offsets(&[(group, [topic.clone()].into())]).await.concat().iter().for_each(|it| warn(it));
            args.confirm(format!("Delete the offsets of group {group} in topic {topic}?"))?;
            admin.delete_offsets(group, topic).await?;
            let text = || escape(&format!("Deleted the offsets of group {group} in topic {topic}."));
            args.finish(&json!({ "group": group, "topic": topic }), text)
        }
        GroupCommand::Delete(command) => command.run(admin, args).await,
    }
}

/// Describes all selected groups, or fails.
async fn find(admin: &Admin, names: &Names<'_>) -> anyhow::Result<Vec<Group>> {
    let groups = match names.exact() {
        Some(exact) => admin.groups(Some(exact)).await.map_err(|error| names.explain(error))?,
        None => admin.groups_where(&|name| names.selects(name)).await?,
    };
    names.check_matches(groups.iter().map(|group| &group.listing.name), true)?;
    Ok(groups)
}

/// Like [`find`], but also works during an outage, when it misses the groups that have no coordinator.
async fn find_reachable(admin: &Admin, names: &Names<'_>, needs_match: bool) -> anyhow::Result<Vec<Group>> {
    let mut groups = admin.groups(names.exact()).await.map_err(|error| names.explain(error))?;
    groups.retain(|group| names.selects(&group.listing.name));
    names.check_matches(groups.iter().map(|group| &group.listing.name), needs_match)?;
    Ok(groups)
}

fn report_errors(groups: Vec<Group>) -> ExitCode {
    let errors = groups.into_iter().filter_map(|group| group.error);
    errors.fold(ExitCode::SUCCESS, |_, error| exit::report(&error.into()))
}

fn summaries(groups: &[Group]) -> String {
    let mut table = Table::new(&["GROUP", "TYPE", "STATE", "MEMBERS", "LAG"]);
    for Group { listing, members, lag, error, .. } in groups {
        let members = optional(error.is_none().then_some(members.len()));
        table.row(&[&listing.name, &listing.group_type, &listing.state, &members, &optional(*lag)]);
    }
    table.or("No groups.")
}

fn lags(groups: &[Group]) -> String {
    let mut table = Table::new(&["GROUP", "TOPIC", "PARTITION", "OFFSET", "END", "LAG", "CLIENT"]);
    for group in groups {
        let members: BTreeMap<_, _> = group.members.iter().map(|member| (&member.id, member)).collect();
        for offset in &group.offsets {
            let member = offset.member.as_ref().and_then(|id| members.get(id));
            table.row(&[
                &group.listing.name,
                &offset.topic,
                &offset.partition,
                &optional(offset.committed),
                &optional(offset.end_offset),
                &optional(offset.lag),
                &optional(member.map(|member| format!("{}@{}", member.client_id, member.host))),
            ]);
        }
    }
    table.or("No offsets.")
}

fn description(group: &Group) -> String {
    let GroupListing { name, group_type, state, coordinator, .. } = &group.listing;
    let mut summary = Table::new(&["Group", name]);
    summary.row(&[&"Type", group_type]);
    summary.row(&[&"State", state]);
    summary.row(&[&"Coordinator", coordinator]);
    summary.row(&[&"Total lag", &optional(group.lag)]);
    let mut members = Table::new(&["MEMBER", "INSTANCE", "CLIENT", "HOST", "ASSIGNMENT"]);
    for member in &group.members {
        let topics = member.assignment.iter().map(|(topic, partitions)| format!("{topic}:{}", list(partitions)));
        let instance = optional(member.instance_id.as_ref());
        let assignment = topics.collect::<Vec<_>>().join(" ");
        members.row(&[&member.id, &instance, &member.client_id, &member.host, &assignment]);
    }
    format!("{summary}\n{}\n{}", members.or("No members."), lags(std::slice::from_ref(group)))
}
