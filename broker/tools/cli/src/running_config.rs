//! `goatq config show`: the configuration that running brokers use.

use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::Args;
use futures_util::future::join_all;
use goatq_admin::configs::{ConfigEntry, Resource};
use goatq_admin::{Admin, AdminError, ErrorKind};
use serde::Serialize;

use crate::connect::ClientArgs;
use crate::exit;
use crate::table::{Table, list, optional};

#[derive(Debug, Args)]
pub struct Show {
    /// Show these keys, also if they have their default value [default: all that are set]
    #[arg(value_name = "KEY")]
    keys: Vec<String>,
    /// Comma-separated brokers [default: all that are up]
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    broker: Vec<i32>,
    /// Include the keys that have their default value.
    #[arg(long, short)]
    all: bool,
    #[command(flatten)]
    args: ClientArgs,
}

/// A value, with the brokers that have it.
#[derive(Serialize)]
struct Row {
    #[serde(flatten)]
    entry: ConfigEntry,
    brokers: Vec<i32>,
}

impl Show {
    pub fn run(&self) -> anyhow::Result<ExitCode> {
        self.args.run(async |admin| self.show(admin).await)
    }

    async fn show(&self, admin: &Admin) -> anyhow::Result<ExitCode> {
        let brokers = if self.broker.is_empty() { admin.cluster().await?.live_brokers() } else { self.broker.clone() };
        let responses = join_all(brokers.iter().map(async |id| admin.configs(&Resource::Broker(*id)).await)).await;
        let mut rows = BTreeMap::new();
        let mut status = ExitCode::SUCCESS;
        for (id, entries) in brokers.into_iter().zip(responses) {
            let Ok(entries) = entries.map_err(|error| status = exit::report(&error.into())) else { continue };
            if let Some(key) = self.keys.iter().find(|key| entries.iter().all(|entry| entry.name != **key)) {
                let message = format!("broker {id} has no config {key}; `goatq config list` shows the keys");
                return Err(AdminError::new(ErrorKind::NotFound, message).into());
            }
            for entry in entries.into_iter().filter(|entry| self.selects(entry)) {
                let key = (entry.name.clone(), entry.source, entry.value.clone());
                rows.entry(key).or_insert(Row { entry, brokers: Vec::new() }).brokers.push(id);
            }
        }
        let mut table = Table::new(&["CONFIG", "BROKERS", "SOURCE", "VALUE"]);
        for Row { entry, brokers } in rows.values() {
            let value = if entry.sensitive { Some("(hidden)") } else { entry.value.as_deref() };
            table.row(&[&entry.name, &list(brokers), &entry.source, &optional(value)]);
        }
        self.args.print(&Vec::from_iter(rows.values()), || table.or(""))?;
        Ok(status)
    }

    fn selects(&self, entry: &ConfigEntry) -> bool {
        if self.keys.is_empty() { self.all || entry.source != "default" } else { self.keys.contains(&entry.name) }
    }
}
