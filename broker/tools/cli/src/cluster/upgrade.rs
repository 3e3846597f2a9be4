//! `goatq cluster upgrade`: raises the format level.

use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;
use goatq_metadata::format::LATEST_FORMAT_LEVEL;
use serde_json::json;

use crate::connect::ClientArgs;
use goatq_admin::Admin;

/// Arguments of the command.
#[derive(Debug, Args)]
pub struct Upgrade {
    /// The level to raise the cluster to [default: the newest that the contacted broker supports].
    #[arg(long, value_parser = clap::value_parser!(i16).range(1..))]
    level: Option<i16>,
    /// Print the current level and check that every node supports the new one, without changing it.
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
        if level > current {
            self.args.check_target()?;
            let raised = admin.raise_format_level(level, self.dry_run).await;
            raised.with_context(|| format!("cannot raise the format level from {current} to {level}"))?;
        }
        if self.level.is_none() && newest < LATEST_FORMAT_LEVEL {
            eprintln!(
                "goatq: the contacted broker runs an earlier release, which supports levels up to {newest}. For level \
                 {LATEST_FORMAT_LEVEL}, upgrade every node and repeat this command"
            );
        }
        self.args.finish(&json!({ "from": current, "to": level }), || match self.dry_run {
            _ if level == current => format!("The cluster is at format level {current}; nothing to do."),
            true => format!("The cluster is at format level {current}. All nodes support level {level}."),
            false => format!("Raised the format level from {current} to {level}."),
        })
    }
}
