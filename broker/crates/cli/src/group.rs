//! `goatq group`: classic, consumer, share and Streams groups.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::ensure;
use clap::{Args, Subcommand};
use serde_json::json;

use super::connect::ClientArgs;
use super::table::{Table, count, escape, list, optional};
use super::{exit, parse};
use goatq_admin::groups::{Group, GroupListing, GroupType};
use goatq_admin::offsets::Position;
use goatq_admin::reset::TopicSelection;
use goatq_admin::{Admin, ErrorKind};

#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// List groups with their type, state and total lag.
    #[command(alias = "ls")]
    List {
        /// Only groups of this type: classic, consumer, share or streams.
        #[arg(long = "type", value_name = "TYPE", value_parser = group_type)]
        group_type: Option<GroupType>,
    },
    /// Show a group's members, offsets and lag.
    Describe {
        /// Name of the group.
        group: String,
    },
    /// Show the lag per partition.
    Lag {
        /// Names of the groups [default: all]
        #[arg(value_name = "GROUP")]
        groups: Vec<String>,
    },
    /// Move the offsets of a group that has no members.
    #[command(aliases = ["reset", "seek"])]
    ResetOffsets(Reset),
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
    Delete {
        /// Names of the groups.
        #[arg(required = true, value_name = "GROUP")]
        groups: Vec<String>,
        /// Skip groups that do not exist.
        #[arg(long)]
        if_exists: bool,
    },
}

#[derive(Debug, Args)]
pub struct Reset {
    /// Name of the group.
    group: String,
    /// start, end, an offset, +N or -N from the current offset, an age such as 2h, or a time.
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, value_parser = parse::position)]
    to: Position,
    /// A topic, or some of its partitions. Repeatable [default: wherever the group has offsets]
    #[arg(long, short, value_name = "TOPIC[:0,1,2]", value_parser = parse::topic_selection)]
    topic: Vec<TopicSelection>,
    /// Print the new offsets without applying them.
    #[arg(long)]
    dry_run: bool,
}

fn group_type(text: &str) -> Result<GroupType, &'static str> {
    GroupType::from_name(text).ok_or("expected classic, consumer, share or streams")
}

pub async fn run(admin: &Admin, args: &ClientArgs, command: &GroupCommand) -> anyhow::Result<ExitCode> {
    match command {
        GroupCommand::List { group_type } => {
            let mut groups = admin.groups(None).await?;
            groups.retain(|group| group_type.is_none_or(|wanted| wanted == group.listing.group_type));
            args.finish(&groups, || summaries(&groups))
        }
        GroupCommand::Describe { group } => {
            let group = admin.group(group).await?;
            args.finish(&group, || description(&group))
        }
        GroupCommand::Lag { groups } => {
            let groups = admin.groups(Some(groups.as_slice()).filter(|names| !names.is_empty())).await?;
            args.print(&groups, || lags(&groups))?;
            let errors = groups.into_iter().filter_map(|group| group.error);
            Ok(errors.fold(ExitCode::SUCCESS, |_, error| exit::report(&error.into())))
        }
        GroupCommand::ResetOffsets(command) => reset(admin, args, command).await,
        GroupCommand::DeleteOffsets { group, topic } => {
            admin.group(group).await?;
            args.confirm(format!("Delete the offsets of group {group} in topic {topic}?"))?;
            admin.delete_offsets(group, topic).await?;
            let text = || escape(&format!("Deleted the offsets of group {group} in topic {topic}."));
            args.finish(&json!({ "group": group, "topic": topic }), text)
        }
        GroupCommand::Delete { groups, if_exists } => {
            if !if_exists {
                admin.groups(Some(groups)).await?;
            }
            args.confirm(match groups.as_slice() {
                [name] => format!("Delete group {name} and its offsets?"),
                names => format!("Delete groups {} and their offsets?", names.join(", ")),
            })?;
            args.for_each(groups, async |name| match admin.delete_group(name).await {
                Err(error) if error.kind == ErrorKind::NotFound && *if_exists => {
                    Ok(("absent", format!("Group {name} does not exist.")))
                }
                result => result.map(|()| ("deleted", format!("Deleted group {name}."))),
            })
            .await
        }
    }
}

async fn reset(admin: &Admin, args: &ClientArgs, command: &Reset) -> anyhow::Result<ExitCode> {
    let group = &command.group;
    let plan = admin.plan_reset(group, &command.topic, command.to).await?;
    parse::check_offset(command.to, plan.changes.iter().map(|change| change.to))?;
    let mut table = Table::new(&["TOPIC", "PARTITION", "OFFSET", "NEW-OFFSET"]);
    for change in &plan.changes {
        table.row(&[&change.topic, &change.partition, &optional(change.from), &change.to]);
    }
    if command.dry_run {
        return args.finish(&plan, || table);
    }
    ensure!(plan.members == 0, "group {group} has {}; stop its consumers first", count(plan.members, "active member"));
    args.note(table);
    let offsets = count(plan.changes.len(), "offset");
    args.confirm(match plan.exists {
        true => format!("Reset {offsets} of group {group}?"),
        false => format!("Group {group} does not exist. Create it as a consumer group with {offsets}?"),
    })?;
    admin.apply_reset(&plan).await?;
    args.finish(&plan, || escape(&format!("Reset {offsets} of group {group}.")))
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
        let (instance, assignment) = (optional(member.instance_id.as_ref()), topics.collect::<Vec<_>>().join(" "));
        members.row(&[&member.id, &instance, &member.client_id, &member.host, &assignment]);
    }
    format!("{summary}\n{}\n{}", members.or("No members."), lags(std::slice::from_ref(group)))
}
