//! `goatq quota`.

use std::process::ExitCode;

use clap::{Args, Subcommand};
use goatq_text::typed;

use super::connect::ClientArgs;
use super::exit::usage;
use super::parse;
use super::table::{Table, count, optional};
use goatq_admin::Admin;
use goatq_admin::quotas::{Entity, Quota};

const KEYS: [&str; 5] = [
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
    "connection_creation_rate",
];

#[derive(Debug, Subcommand)]
pub enum QuotaCommand {
    /// List the quotas that match the flags.
    #[command(aliases = ["ls", "describe"])]
    List(EntityArgs),
    /// Set quotas of a user, a client id, a combination of both, or an IP address.
    #[command(alias = "alter")]
    Set {
        #[command(flatten)]
        entity: EntityArgs,
        /// producer_byte_rate, consumer_byte_rate (such as 10MiB), request_percentage, controller_mutation_rate or
        /// connection_creation_rate. Rates are per second and broker.
        #[arg(required = true, value_name = "KEY=VALUE", value_delimiter = ',', value_parser = quota)]
        quotas: Vec<(String, f64)>,
    },
    /// Remove quotas.
    #[command(alias = "rm")]
    Delete {
        #[command(flatten)]
        entity: EntityArgs,
        /// The quotas to remove [default: all]
        #[arg(value_name = "KEY", value_delimiter = ',', value_parser = key)]
        keys: Vec<String>,
    },
}

#[derive(Debug, Args)]
pub struct EntityArgs {
    /// A user name.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Every user without a quota of its own.
    #[arg(long, conflicts_with = "user")]
    default_user: bool,
    /// A client id.
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// Every client id without a quota of its own.
    #[arg(long, conflicts_with = "client_id")]
    default_client_id: bool,
    /// A client address.
    #[arg(long, value_name = "ADDRESS")]
    ip: Option<String>,
    /// Every address without a quota of its own.
    #[arg(long, conflicts_with = "ip")]
    default_ip: bool,
}

fn key(text: &str) -> Result<String, String> {
    let key = text.replace(['-', '.'], "_");
    if KEYS.contains(&key.as_str()) { Ok(key) } else { Err(format!("expected one of {}", KEYS.join(", "))) }
}

fn quota(text: &str) -> Result<(String, f64), String> {
    let (name, value) = parse::key_value(text)?;
    let number = typed::amount(value.trim().trim_end_matches("/s").trim_end_matches('%'), 1000)?;
    if number <= 0.0 {
        return Err("expected a positive number, such as 200, 5MB or 1.5GiB".to_owned());
    }
    Ok((key(&name)?, number))
}

impl EntityArgs {
    fn parts(&self) -> Entity {
        let user = self.user.as_deref().map(|user| user.strip_prefix("User:").unwrap_or(user));
        let parts = [
            ("user", user, self.default_user),
            ("client-id", self.client_id.as_deref(), self.default_client_id),
            ("ip", self.ip.as_deref(), self.default_ip),
        ];
        let given = parts.into_iter().filter(|(_, name, default)| name.is_some() || *default);
        given.map(|(kind, name, _)| (kind.to_owned(), name.map(str::to_owned))).collect()
    }

    fn required(&self) -> anyhow::Result<Entity> {
        let entity = Some(self.parts()).filter(|entity| !entity.is_empty());
        entity.ok_or_else(|| usage("pass --user, --client-id, --ip or one of their --default- forms"))
    }
}

pub(crate) async fn run(admin: &Admin, args: &ClientArgs, command: &QuotaCommand) -> anyhow::Result<ExitCode> {
    match command {
        QuotaCommand::List(entity) => {
            let mut quotas = admin.quotas().await?;
            let parts = entity.parts();
            quotas.retain(|quota| parts.iter().all(|(kind, name)| quota.entity.get(kind) == Some(name)));
            args.finish(&quotas, || table(&quotas))
        }
        QuotaCommand::Set { entity, quotas } => {
            let entity = entity.required()?;
            admin
                .alter_quota(&entity, &quotas.iter().map(|(key, value)| (key.clone(), Some(*value))).collect())
                .await?;
            let set = [Quota { entity, values: quotas.iter().cloned().collect() }];
            args.finish(&set, || table(&set))
        }
        QuotaCommand::Delete { entity, keys } => {
            let entity = entity.required()?;
            let mut quotas = admin.quotas().await?;
            quotas.retain_mut(|quota| {
                quota.values.retain(|key, _| keys.is_empty() || keys.contains(key));
                quota.entity == entity && !quota.values.is_empty()
            });
            let removed = count(quotas.first().map_or(0, |quota| quota.values.len()), "quota");
            if let Some(quota) = quotas.first() {
                args.note(table(&quotas));
                args.confirm(format!("Remove {removed}?"))?;
                admin.alter_quota(&entity, &quota.values.keys().map(|key| (key.clone(), None)).collect()).await?;
            }
            args.finish(&quotas, || format!("Removed {removed}."))
        }
    }
}

pub(crate) fn table(quotas: &[Quota]) -> String {
    let mut table = Table::new(&["USER", "CLIENT-ID", "IP", "QUOTA", "VALUE"]);
    for quota in quotas {
        let name = |kind: &str| optional(quota.entity.get(kind).map(|name| name.as_deref().unwrap_or("<default>")));
        for (key, value) in &quota.values {
            table.row(&[&name("user"), &name("client-id"), &name("ip"), key, value]);
        }
    }
    table.or("No quotas.")
}
