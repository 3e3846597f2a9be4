//! `goatq group reset-offsets`: to a position, or to the offsets of a file or of another group.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::{ArgGroup, Args};
use goatq_admin::offsets::Position;
use goatq_admin::reset::{OffsetChange, PartitionOffsets, ResetPlan};
use goatq_admin::{Admin, AdminError, ErrorKind};

use super::Topics;
use super::offsets_file::{self, Row};
use crate::connect::{ClientArgs, warn};
use crate::exit::usage;
use crate::parse;
use crate::table::{Table, count, escape, optional};

/// How many of a file's groups an error names.
const MAX_NAMED_GROUPS: usize = 10;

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
        admin.warn_of_resets(&mut plans).await;
        plans.iter().flat_map(|plan| &plan.warnings).for_each(|warning| warn(warning));
        for ResetPlan { group, members, .. } in plans.iter().filter(|plan| plan.members > 0) {
            let obstacle = format!("group {group} has {}; stop its consumers first", count(members, "active member"));
            ensure!(self.dry_run, obstacle);
            warn(&obstacle);
        }
        let text = if self.dry_run { self.table(&plans).to_string() } else { self.apply(admin, args, &plans).await? };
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

    /// Asks and commits. Returns the closing sentence.
    async fn apply(&self, admin: &Admin, args: &ClientArgs, plans: &[ResetPlan]) -> anyhow::Result<String> {
        args.note(self.table(plans));
        let offsets = count(plans.iter().map(|plan| plan.changes.len()).sum::<usize>(), "offset");
        let groups = match plans {
            [plan] => format!("group {}", plan.group),
            _ => count(plans.len(), "group"),
        };
        args.confirm(match plans {
            [ResetPlan { group, exists: false, .. }] => {
                format!("Group {group} does not exist. Create it as a consumer group with {offsets}?")
            }
            _ => format!("Reset {offsets} of {groups}?"),
        })?;
        for (done, plan) in plans.iter().enumerate() {
            admin.apply_reset(plan).await.with_context(|| match done {
                0 => format!("group {}", plan.group),
                _ => format!("reset the first {done} of {groups}, and stopped at group {}", plan.group),
            })?;
        }
        Ok(escape(&format!("Reset {offsets} of {groups}.")))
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
