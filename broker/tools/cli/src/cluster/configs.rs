//! `goatq cluster config`: dynamic configs of all brokers, one broker or a group.

use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use goatq_runtime::clock::{Clock, SystemClock};
use serde_json::json;

use crate::connect::ClientArgs;
use crate::{parse, table};
use goatq_admin::Admin;
use goatq_admin::configs::Resource;

#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// List the configs that are set.
    #[command(aliases = ["ls", "describe"])]
    List {
        /// Include the defaults of the broker or group.
        #[arg(long, short, requires = "Scope")]
        all: bool,
        #[command(flatten)]
        scope: Scope,
    },
    /// Set configs without a restart.
    Set {
        /// The new values, such as log.retention.ms=7d.
        ///
        /// A number without a unit has the unit in its key. 1kB is 1,000 bytes, and 1KiB is 1,024.
        #[arg(required = true, value_name = "KEY=VALUE", value_parser = parse::config)]
        configs: Vec<(String, String)>,
        /// Print the changes and their warnings, without making them.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        scope: Scope,
    },
    /// Return configs to their static or default value.
    Delete {
        /// Names of the configs.
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<String>,
        /// Print the changes and their warnings, without making them.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        scope: Scope,
    },
}

#[derive(Debug, Args)]
#[group(multiple = false)]
pub struct Scope {
    /// One broker's configs instead of the cluster-wide ones.
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// A group's configs, such as share.auto.offset.reset.
    #[arg(long)]
    group: Option<String>,
}

impl Scope {
    fn resource(&self) -> Resource {
        self.broker.map(Resource::Broker).or(self.group.clone().map(Resource::Group)).unwrap_or(Resource::Cluster)
    }
}

pub(super) async fn run(admin: &Admin, args: &ClientArgs, command: &ConfigCommand) -> anyhow::Result<ExitCode> {
    let (scope, dry_run, changes): (_, _, BTreeMap<_, _>) = match command {
        ConfigCommand::List { all, scope } => {
            let configs = admin.configs(&scope.resource()).await?;
            return args.finish(&configs, || table::configs(&configs, *all));
        }
        ConfigCommand::Set { configs, dry_run, scope } => {
            (scope, dry_run, configs.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect())
        }
        ConfigCommand::Delete { keys, dry_run, scope } => {
            (scope, dry_run, keys.iter().map(|key| (key.clone(), None)).collect())
        }
    };
    // Values may be passwords.
    let keys: Vec<_> = changes.keys().cloned().collect();
    let plan = admin.plan_configs(scope.resource(), changes, SystemClock::new().wall_ms()).await?;
    if *dry_run {
        return args.preview(&plan);
    }
    args.review(&plan)?;
    plan.apply(admin).await?;
    args.finish(&json!({ "updated": keys }), || format!("Updated {}.", keys.join(", ")))
}
