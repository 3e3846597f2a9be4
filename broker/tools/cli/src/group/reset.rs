//! `goatq group reset-offsets`: to a position, or to the offsets of a file or of another group.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::{ArgGroup, Args};
use futures_util::future::join_all;
use goatq_admin::offsets::Position;
use goatq_admin::reset::{OffsetChange, PartitionOffsets, Rejoin, RejoinedMember, ResetPlan};
use goatq_admin::{Admin, AdminError, ErrorKind};

use super::Topics;
use super::offsets_file::{self, Row};
use crate::connect::{ClientArgs, warn};
use crate::exit::usage;
use crate::parse;
use crate::table::{Table, count, escape, optional};

/// How many of a file's groups an error names.
const MAX_NAMED_GROUPS: usize = 10;
/// How long removed members get without `--wait`. With the consumer protocol, they need three heartbeats of 5 seconds.
const REJOIN_WAIT: Duration = Duration::from_secs(30);

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("source").required(true)))]
#[command(after_help = "`goatq group export-offsets` saves the current offsets.")]
pub struct Reset {
    /// Name of the group.
    #[arg(required_unless_present = "all_groups")]
    group: Option<String>,
    /// start, end, an offset, +N or -N from the current offset, an age such as 2h, or a time.
    #[arg(long, group = "source", value_name = "POSITION", allow_hyphen_values = true, value_parser = parse::position)]
    to: Option<Position>,
    /// Take the offsets from the CSV of export-offsets or kafka-consumer-groups. - is standard input.
    #[arg(long, visible_alias = "to-file", group = "source", value_name = "FILE")]
    from_file: Option<PathBuf>,
    /// Take the offsets that another group has committed.
    #[arg(long, visible_alias = "to-group", group = "source", value_name = "GROUP")]
    from_group: Option<String>,
    /// Reset every group that the file names.
    #[arg(long, conflicts_with_all = ["group", "to", "from_group"])]
    all_groups: bool,
    #[command(flatten)]
    topics: Topics,
    /// Reset a running group: remove its members in the same step, and wait for them to rejoin [default --wait: 30s]
    #[arg(long)]
    remove_members: bool,
    /// Print the new offsets without applying them.
    #[arg(long)]
    dry_run: bool,
    /// Like --dry-run, but print CSV for --from-file.
    #[arg(long)]
    export: bool,
}

impl Reset {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let mut plans = self.plan(admin).await?;
        if self.export {
            eprintln!("No offset has changed. Apply these with --from-file.");
            let rows: Vec<_> = plans.iter().flat_map(Row::planned_by).collect();
            return args.finish(&rows, || offsets_file::format(&rows, self.all_groups));
        }
        if self.remove_members {
            for plan in &mut plans {
                admin.plan_running_reset(plan).await?;
            }
        }
        admin.warn_of_resets(&mut plans).await;
        plans.iter().flat_map(|plan| &plan.warnings).for_each(|warning| warn(warning));
        for plan in plans.iter().filter(|plan| plan.members > 0 && !self.remove_members) {
            let members = count(plan.members, "active member");
            let flag = if plan.protocol_obstacle().is_none() { ", or pass --remove-members" } else { "" };
            let obstacle = format!("group {} has {members}; stop its consumers first{flag}", plan.group);
            ensure!(self.dry_run, obstacle);
            warn(&obstacle);
        }
        let text =
            if self.dry_run { self.table(&plans).to_string() } else { self.apply(admin, args, &mut plans).await? };
        match plans.as_slice() {
            [plan] if !self.all_groups => args.finish(plan, || text),
            _ => args.finish(&plans, || text),
        }
    }

    /// Plans every group before any changes, so that a mistake in a file changes nothing.
    async fn plan(&self, admin: &Admin) -> anyhow::Result<Vec<ResetPlan>> {
        if let (Some(group), Some(to)) = (&self.group, self.to) {
            let plan = admin.plan_reset(group, &self.topics.selected(), to).await?;
            parse::check_offset(to, plan.changes.iter().map(|change| change.to))?;
            return Ok(vec![plan]);
        }
        let mut wanted: BTreeMap<String, PartitionOffsets> = BTreeMap::new();
        for row in self.rows(admin).await? {
            let group = self.group.clone().or(row.group);
            let group = group.ok_or_else(|| usage("the file names no groups; replace --all-groups with a group"))?;
            wanted.entry(group).or_default().entry(row.topic).or_default().insert(row.partition, row.offset);
        }
        let mut plans = Vec::new();
        for (group, offsets) in &wanted {
            let plan = admin.plan_reset_to(group, offsets).await.map_err(|mut error| {
                if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Invalid) {
                    error.message += "; --topic selects the other topics or partitions";
                    error.message += offsets_file::name_hint(offsets.keys());
                }
                error
            })?;
            if !plan.exists {
                let hint = if self.all_groups { offsets_file::name_hint([group]) } else { "" };
                warn(&format!("group {group} does not exist, so the reset creates a consumer group{hint}"));
            }
            warn_of_limits(&plan, offsets);
            plans.push(plan);
        }
        Ok(plans)
    }

    /// Returns the selected offsets of the file or of the other group.
    async fn rows(&self, admin: &Admin) -> anyhow::Result<Vec<Row>> {
        let (mut rows, source) = match (&self.from_file, &self.from_group) {
            (Some(path), _) => (self.read(path)?, "the file".to_owned()),
            (_, Some(other)) => (Row::committed_by(&admin.group(other).await?), format!("group {other}")),
            (None, None) => return Err(usage("pass --to, --from-file or --from-group")),
        };
        self.topics.narrow(&mut rows, &source)?;
        Ok(rows)
    }

    /// Reads the file, without the lines of other groups.
    fn read(&self, path: &Path) -> anyhow::Result<Vec<Row>> {
        let mut rows = offsets_file::read(path)?;
        let Some(group) = &self.group else { return Ok(rows) };
        let mut others = BTreeSet::new();
        others.extend(rows.iter().filter_map(|row| row.group.clone()).filter(|name| name != group));
        rows.retain(|row| row.group.as_ref().is_none_or(|name| name == group));
        if rows.is_empty() {
            let named = others.iter().take(MAX_NAMED_GROUPS).cloned().collect::<Vec<_>>().join(", ");
            let more = if others.len() > MAX_NAMED_GROUPS { " and more" } else { "" };
            let hint = offsets_file::name_hint(&others);
            let message = format!("the file has no offsets of group {group}, only of {named}{more}{hint}");
            return Err(AdminError::new(ErrorKind::NotFound, message).into());
        }
        if !others.is_empty() {
            eprintln!("Skipping {} in the file. --all-groups resets all.", count(others.len(), "other group"));
        }
        Ok(rows)
    }

    fn table(&self, plans: &[ResetPlan]) -> Table {
        let first = usize::from(!self.all_groups);
        let mut table = Table::new(&["GROUP", "TOPIC", "PARTITION", "OFFSET", "NEW-OFFSET"][first..]);
        for plan in plans {
            for OffsetChange { topic, partition, from, to, .. } in &plan.changes {
                let cells: [&dyn Display; 5] = [&plan.group, topic, partition, &optional(*from), to];
                table.row(&cells[first..]);
            }
        }
        table
    }

    /// Asks, commits and waits for removed members. Returns the closing text.
    async fn apply(&self, admin: &Admin, args: &ClientArgs, plans: &mut [ResetPlan]) -> anyhow::Result<String> {
        args.note(self.table(plans));
        let offsets = count(plans.iter().map(|plan| plan.changes.len()).sum::<usize>(), "offset");
        let groups = match plans {
            [plan] => format!("group {}", plan.group),
            _ => count(plans.len(), "group"),
        };
        let members: usize = plans.iter().map(|plan| plan.members).sum();
        args.confirm(match plans {
            [ResetPlan { group, exists: false, .. }] => {
                format!("Group {group} does not exist. Create it as a consumer group with {offsets}?")
            }
            _ if members > 0 => format!("Remove {} and reset {offsets} of {groups}?", count(members, "member")),
            _ => format!("Reset {offsets} of {groups}?"),
        })?;
        let mut removed = Vec::new();
        for (done, plan) in plans.iter().enumerate() {
            removed.push(admin.apply_reset(plan).await.with_context(|| match done {
                0 => format!("group {}", plan.group),
                _ => format!("reset the first {done} of {groups}, and stopped at group {}", plan.group),
            })?);
        }
        let done = escape(&format!("Reset {offsets} of {groups}."));
        let members: usize = removed.iter().map(Vec::len).sum();
        if members == 0 {
            return Ok(done);
        }
        args.note(format_args!("{done} Waiting for {} to rejoin.", count(members, "removed member")));
        let wait = args.wait.unwrap_or(REJOIN_WAIT);
        join_all(plans.iter_mut().zip(&removed).map(|(plan, removed)| admin.await_rejoin(plan, removed, wait))).await;
        let mut reports = Vec::new();
        for plan in plans {
            let Some(rejoin) = &plan.rejoin else { continue };
            rejoin.warning.iter().for_each(|warning| warn(&format!("group {}: {warning}", plan.group)));
            reports.push(rejoin_report(&plan.group, rejoin));
        }
        Ok(reports.join("\n"))
    }
}

/// Shows who has rejoined, and the committed offset in each of its partitions.
fn rejoin_report(group: &str, rejoin: &Rejoin) -> String {
    let mut table = Table::new(&["CLIENT", "HOST", "INSTANCE", "TOPIC", "PARTITION", "OFFSET"]);
    for RejoinedMember { member, offsets } in rejoin.members.iter().flatten() {
        let instance = optional(member.instance_id.as_ref());
        for (topic, partitions) in &member.assignment {
            for partition in partitions {
                let offset = optional(offsets.get(topic).and_then(|offsets| offsets.get(partition)));
                table.row(&[&member.client_id, &member.host, &instance, topic, partition, &offset]);
            }
        }
        if member.assignment.values().all(Vec::is_empty) {
            table.row(&[&member.client_id, &member.host, &instance, &"-", &"-", &"-"]);
        }
    }
    let removed = count(rejoin.removed, "member");
    let back = rejoin.removed - rejoin.missing.len();
    match &rejoin.members {
        None => escape(&format!("Removed {removed} from group {group}.")),
        Some(members) if members.is_empty() => escape(&format!("0 of {removed} rejoined group {group}.")),
        Some(_) => format!("{table}\n{}", escape(&format!("{back} of {removed} rejoined group {group}."))),
    }
}

/// Warns of each wanted offset that is outside its log.
fn warn_of_limits(plan: &ResetPlan, wanted: &PartitionOffsets) {
    for OffsetChange { topic, partition, to, .. } in &plan.changes {
        if let Some(offset) = wanted.get(topic).and_then(|offsets| offsets.get(partition))
            && offset != to
        {
            let place = if offset < to { "before the start" } else { "beyond the end" };
            warn(&format!("offset {offset} is {place} of {topic}-{partition}, so group {} gets {to}", plan.group));
        }
    }
}
