//! `goatq guardrail`.

use std::process::ExitCode;

use clap::{Args, Subcommand, ValueEnum};
use goatq_admin::Admin;
use goatq_admin::guardrails::{Bounds, Guardrails, NO_AUTHORIZER};
use goatq_admin::plan::Plan;
use goatq_metadata::durability::Durability;
use goatq_text::typed;

use super::connect::{ClientArgs, warn};
use super::table::{Table, optional};

#[derive(Debug, Subcommand)]
pub enum GuardrailCommand {
    /// List the rules, and the topics that break them. Without Describe on the cluster, list those that bind you.
    #[command(aliases = ["ls", "describe"])]
    List,
    /// Create a rule, or change the given bounds of one. The value `none` removes a bound.
    #[command(aliases = ["create", "alter"])]
    Set {
        #[command(flatten)]
        topics: Topics,
        #[command(flatten)]
        bounds: BoundArgs,
        /// Show the change and the topics that break the rule, and change nothing.
        #[arg(long)]
        dry_run: bool,
    },
    /// Delete a rule. Its topics then follow the rule with the next shorter prefix.
    #[command(alias = "rm")]
    Delete {
        #[command(flatten)]
        topics: Topics,
        /// Show the change, and change nothing.
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct Topics {
    /// How the names of the rule's topics begin, such as `payments.`. The longest prefix decides.
    #[arg(value_parser = prefix)]
    prefix: Option<String>,
    /// The rule for the topics that match no prefix.
    #[arg(long)]
    default: bool,
}

/// A flag's value. `None` removes the bound.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Bound<T>(Option<T>);

#[derive(Debug, Clone, Copy, PartialEq, ValueEnum)]
enum Permission {
    #[value(alias = "none")]
    Allow,
    Deny,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub struct BoundArgs {
    /// The lowest replication factor.
    #[arg(long, value_name = "N", value_parser = number)]
    min_replicas: Option<Bound<u64>>,
    /// The highest replication factor.
    #[arg(long, value_name = "N", value_parser = number)]
    max_replicas: Option<Bound<u64>>,
    /// The lowest min.insync.replicas.
    #[arg(long, alias = "min-insync-replicas", value_name = "N", value_parser = number)]
    min_isr: Option<Bound<u64>>,
    /// The most partitions of one topic.
    #[arg(long, value_name = "N", value_parser = number)]
    max_partitions: Option<Bound<u64>>,
    /// The most partitions of all the rule's topics, with their dead-letter topics.
    #[arg(long, value_name = "N", value_parser = number)]
    max_total_partitions: Option<Bound<u64>>,
    /// The longest retention.ms, such as 30d. It skips compacted, repartition and dead-letter topics.
    #[arg(long, value_name = "DURATION", value_parser = milliseconds)]
    max_retention: Option<Bound<u64>>,
    /// The largest retention.bytes, such as 10GiB. It skips the same topics.
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    max_retention_bytes: Option<Bound<u64>>,
    /// The weakest durability: page-cache, fsync-majority or fsync.
    #[arg(long, value_name = "DURABILITY", value_parser = durability)]
    min_durability: Option<Bound<Durability>>,
    /// Whether a topic may have unclean.leader.election.enable=true.
    #[arg(long, value_name = "PERMISSION")]
    unclean_elections: Option<Permission>,
}

/// Also accepts a prefix as the listing shows it. An empty one may be an unset variable, so it is not the default rule.
fn prefix(text: &str) -> Result<String, String> {
    match text.strip_suffix('*').unwrap_or(text) {
        "" => Err("pass --default for the rule for all other topics".to_owned()),
        prefix => Ok(prefix.to_owned()),
    }
}

fn bound<T>(text: &str, parse: impl FnOnce(&str) -> Result<T, String>) -> Result<Bound<T>, String> {
    let text = text.trim();
    if ["none", "unlimited"].iter().any(|word| text.eq_ignore_ascii_case(word)) {
        return Ok(Bound(None));
    }
    parse(text).map(|value| Bound(Some(value)))
}

fn number(text: &str) -> Result<Bound<u64>, String> {
    bound(text, |text| text.parse::<u32>().map(u64::from).map_err(|_| "expected a whole number, or none".to_owned()))
}

/// Needs a unit, because a bare number means milliseconds in `retention.ms` and seconds in other flags.
fn milliseconds(text: &str) -> Result<Bound<u64>, String> {
    bound(text, |text| u64::try_from(typed::duration(text)?.as_millis()).map_err(|_| "it is too long".to_owned()))
}

fn bytes(text: &str) -> Result<Bound<u64>, String> {
    bound(text, |text| {
        let bytes = typed::config_value("retention.bytes", text)?;
        bytes.parse().map_err(|_| "expected a size such as 500MB or 10GiB, or none".to_owned())
    })
}

fn durability(text: &str) -> Result<Bound<Durability>, String> {
    let expected = || "expected page-cache, fsync-majority, fsync or none".to_owned();
    bound(text, |text| Durability::parse(&text.to_lowercase()).ok_or_else(expected))
}

impl BoundArgs {
    fn apply(&self, bounds: &mut Bounds) {
        fn set<T>(bound: &mut Option<T>, given: Option<Bound<T>>) {
            if let Some(Bound(value)) = given {
                *bound = value;
            }
        }
        set(&mut bounds.min_replicas, self.min_replicas);
        set(&mut bounds.max_replicas, self.max_replicas);
        set(&mut bounds.min_insync_replicas, self.min_isr);
        set(&mut bounds.max_partitions, self.max_partitions);
        set(&mut bounds.max_total_partitions, self.max_total_partitions);
        set(&mut bounds.max_retention_ms, self.max_retention);
        set(&mut bounds.max_retention_bytes, self.max_retention_bytes);
        set(&mut bounds.min_durability, self.min_durability);
        if let Some(permission) = self.unclean_elections {
            bounds.forbids_unclean_elections = permission == Permission::Deny;
        }
    }
}

pub(crate) async fn run(admin: &Admin, args: &ClientArgs, command: &GuardrailCommand) -> anyhow::Result<ExitCode> {
    match command {
        GuardrailCommand::List => {
            admin.require_goatq("guardrails").await?;
            let guardrails = admin.guardrails().await?;
            if guardrails.binds_nobody && !guardrails.rules.is_empty() {
                warn(NO_AUTHORIZER);
            }
            args.finish(&guardrails, || listing(&guardrails))
        }
        GuardrailCommand::Set { topics, bounds, dry_run } => {
            let prefix = topics.prefix.as_deref().unwrap_or_default();
            let plan = Plan::set_guardrail(admin, prefix, |it| bounds.apply(it)).await?;
            if *dry_run {
                return args.preview(&plan);
            }
            args.review(&plan)?;
            plan.apply(admin).await?;
            args.finish(&plan, || plan.changes.first().map_or("The guardrail has these bounds already.", |it| it))
        }
        GuardrailCommand::Delete { topics, dry_run } => {
            let plan = Plan::delete_guardrail(admin, topics.prefix.as_deref().unwrap_or_default()).await?;
            if *dry_run {
                return args.preview(&plan);
            }
            plan.warnings.iter().for_each(|warning| warn(warning));
            args.confirm(format!("{} Continue?", plan.changes.join(" ")))?;
            plan.apply(admin).await?;
            args.finish(&plan, || "Deleted the guardrail.")
        }
    }
}

pub(crate) fn listing(guardrails: &Guardrails) -> String {
    let mut rules = Table::new(&["TOPICS", "PARTITIONS", "RULE"]);
    let mut breaches = Table::new(&["TOPIC", "BREAKS ITS RULE WITH"]);
    let mut unlisted = 0;
    for rule in &guardrails.rules {
        rules.row(&[&rule.topics(), &optional(rule.status.partitions), &rule.summary]);
        for breach in &rule.status.breaches {
            breaches.row(&[&breach.topic, &breach.faults.join(", ")]);
        }
        unlisted += rule.status.breaking_topics - rule.status.breaches.len();
    }
    let more = if unlisted > 0 { format!("... and {unlisted} more") } else { String::new() };
    let mut parts = vec![rules.or("No guardrails."), breaches.or(""), more];
    parts.retain(|part| !part.is_empty());
    parts.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typed_values_are_parsed_or_refused() {
        assert_eq!(milliseconds("1.5d"), Ok(Bound(Some(129_600_000))));
        assert_eq!(bytes("10GiB"), Ok(Bound(Some(10 << 30))));
        assert_eq!(number(" None "), Ok(Bound(None)));
        assert_eq!(durability("FSYNC"), Ok(Bound(Some(Durability::Fsync))));
        assert_eq!(prefix("pay.*").as_deref(), Ok("pay."));
        assert!(milliseconds("604800000").is_err() && bytes("-1").is_err() && number("1.5").is_err());
        assert!(prefix("").is_err() && prefix("*").is_err());
    }
}
