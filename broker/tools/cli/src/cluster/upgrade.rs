//! `goatq cluster upgrade`: raises the format level.

use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;
use goatq_metadata::format::{Gate, LATEST_FORMAT_LEVEL};
use serde_json::json;

use crate::connect::ClientArgs;
use goatq_admin::Admin;

/// What clients and operators notice of each level.
const CHANGES: [(Gate, &str); 4] = [
    (
        Gate::DerivedDefaults,
        "With three or more replicas, an unset min.insync.replicas becomes 2, and so does a minimum of 1 on an internal \
         topic. While only one replica is in sync, writes with acks=all and offset commits then fail, and consumers get \
         no new records.",
    ),
    (
        Gate::DerivedDefaults,
        "An unset durability becomes fsync-majority where that raises no minimum ISR and no unclean election can \
         happen. After a crash of all nodes, two of three replicas must then return.",
    ),
    (Gate::DerivedDefaults, "All brokers share log.retention.ms, log.retention.bytes and log.cleanup.policy."),
    (
        Gate::KeptDeadLetters,
        "Dead-letter topics keep their records until you trim them, unless they have their own retention.",
    ),
];

/// Arguments of the command.
#[derive(Debug, Args)]
pub struct Upgrade {
    /// The level to raise the cluster to [default: the newest that the contacted broker supports].
    #[arg(long, value_parser = clap::value_parser!(i16).range(1..))]
    level: Option<i16>,
    /// Print the current level and what the new one changes, and check that the cluster is ready for it.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    pub(super) args: ClientArgs,
}

impl Upgrade {
    pub(super) async fn run(&self, admin: &Admin) -> anyhow::Result<ExitCode> {
        let (current, newest) = admin.format_levels().await?;
        let newest = newest.context("the contacted broker supports format level 1 only: upgrade every node first")?;
        let level = self.level.unwrap_or(newest);
        ensure!(level >= current, "the cluster is at format level {current}, and the level cannot be lowered");
        let is_new = |gate: &Gate| (current + 1..=level).contains(&gate.level());
        let changes: Vec<&str> = CHANGES.iter().filter(|(gate, _)| is_new(gate)).map(|(_, text)| *text).collect();
        if level > current {
            self.args.check_target()?;
            if !changes.is_empty() {
                eprintln!("Level {level} changes these defaults:\n  - {}", changes.join("\n  - "));
            }
            let raised = admin.raise_format_level(level, self.dry_run).await;
            raised.with_context(|| format!("cannot raise the format level from {current} to {level}"))?;
        }
        if self.level.is_none() && newest < LATEST_FORMAT_LEVEL {
            eprintln!(
                "goatq: the contacted broker runs an earlier release, which supports levels up to {newest}. For level \
                 {LATEST_FORMAT_LEVEL}, upgrade every node and repeat this command"
            );
        }
        self.args.finish(&json!({ "from": current, "to": level, "changes": changes }), || match self.dry_run {
            _ if level == current => format!("The cluster is at format level {current}; nothing to do."),
            true => format!("The cluster is at format level {current}. All nodes support level {level}."),
            false => format!("Raised the format level from {current} to {level}."),
        })
    }
}
