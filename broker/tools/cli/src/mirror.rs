//! `goatq mirror`: copies another cluster with the same offsets, and promotes the copy.

mod reverse;

use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::{Args, Subcommand};
use goatq_metadata::decide::mirrors::{CreateMirror, PRINCIPALS_PROPERTY, Principals};
use goatq_metadata::record::{MirrorRecord, SourceProperty};
use goatq_protocol::ErrorCode;
use goatq_rpc::mirror::{
    COPY_PROPERTY, Difference, MirrorCall, MirrorState, MirrorStatus, PIN_PROPERTY, PartitionStatus, Promote,
    Promotion, RISK, Removal, Remove, SCHEMA_CONFLICTS_PROPERTY, Survey, is_secret,
};
use goatq_security::Properties;
use goatq_security::providers::Providers;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use super::connect::ClientArgs;
use super::progress::Progress;
use super::table::{Table, escape};
use goatq_admin::Admin;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

const COPIED_KINDS: [&str; 4] = ["users", "quotas", "group-configs", "guardrails"];

#[derive(Debug, Subcommand)]
pub enum MirrorCommand {
    /// Start copying topics, group offsets and ACLs from a Kafka or goatQ cluster.
    Create(CreateArgs),
    /// Show the lag and problems of mirrors. Exits with 1 if a mirror has a problem.
    #[command(visible_alias = "list")]
    Status {
        /// The mirror [default: all].
        name: Option<String>,
        /// Show each partition instead of each topic.
        #[arg(long)]
        partitions: bool,
    },
    /// Check that nothing is behind, stop copying and make the topics writable. Stop the source's clients first.
    Promote(PromoteArgs),
    /// Fail back: make the former source of a promoted mirror follow the promoted cluster. Run it on the former source.
    Reverse(reverse::ReverseArgs),
    /// Accept that the source deleted records before the mirror copied them, so that they no longer count as a problem.
    AcceptGaps {
        /// The mirror.
        name: String,
        /// Accept only the gaps of these topics.
        #[arg(long, value_name = "PATTERNS")]
        topics: Vec<String>,
    },
    /// Delete a mirror. Promoted topics stay, with their ACLs and users; the other copied ACLs and users go.
    Delete(DeleteArgs),
}

#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// The mirror.
    name: String,
    /// Also delete this cluster's copies of the topics that are not promoted.
    #[arg(long)]
    delete_topics: bool,
    /// Keep all the ACLs, roles, users, quotas, group configs and guardrails that the mirror copied.
    #[arg(long)]
    keep_access: bool,
    /// List what would be deleted and what would stay, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Args)]
pub struct CreateArgs {
    /// A name for the mirror.
    name: String,
    /// Bootstrap servers of the cluster to copy, as the brokers of this cluster reach them.
    #[arg(long, value_name = "HOST:PORT,...")]
    source: String,
    /// Client properties with TLS and SASL settings for the source. Stores that they name must exist on every broker.
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    /// Topics to copy: names or regular expressions, separated by commas.
    #[arg(long, value_name = "PATTERNS", default_value = ".*")]
    topics: Vec<String>,
    /// Topics to leave out.
    #[arg(long, value_name = "PATTERNS")]
    exclude_topics: Vec<String>,
    /// Groups whose offsets to copy.
    #[arg(long, value_name = "PATTERNS", default_value = ".*")]
    groups: Vec<String>,
    /// Do not copy ACLs and roles.
    #[arg(long)]
    no_acls: bool,
    /// Copy the ACLs of a principal that cannot match here, such as RedpandaRole:ops, for a role of this cluster.
    #[arg(long, value_name = "PRINCIPAL=Role:NAME", value_parser = mapping, conflicts_with = "no_acls")]
    map_principal: Vec<(String, String)>,
    /// Copy the topics that have a DENY for this principal, although it applies to nobody here.
    #[arg(long, value_name = "PRINCIPAL", conflicts_with = "no_acls")]
    accept_deny: Vec<String>,
    /// Also copy these from a goatQ source, separated by commas.
    #[arg(long, value_name = "KINDS", value_delimiter = ',', value_parser = COPIED_KINDS)]
    copy: Vec<String>,
    /// If the mirror exists, replace all its settings, for example to change a password.
    #[arg(long)]
    replace: bool,
    /// Change no default of this cluster, and set the source's on each topic instead. Terraform and Strimzi remove
    /// such configs unless you declare them, which can delete records.
    #[arg(long)]
    pin_defaults: bool,
    /// Copy topics even if their schema ids mean other schemas in this cluster's registry.
    #[arg(long)]
    allow_schema_conflicts: bool,
    /// List what would be copied and what cannot be, compare the clusters' settings, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

impl CreateArgs {
    fn principals(&self) -> Principals {
        let accepted = self.accept_deny.iter().map(|principal| principal.trim().to_owned()).collect();
        Principals { mapped: self.map_principal.iter().cloned().collect(), accepted }
    }
}

/// Splits at the last `=`, because a distinguished name has others.
fn mapping(text: &str) -> Result<(String, String), &'static str> {
    match text.rsplit_once('=').map(|(principal, role)| (principal.trim(), role.trim())) {
        Some((principal, role)) if principal.contains(':') && role.starts_with("Role:") => {
            Ok((principal.to_owned(), role.to_owned()))
        }
        _ => Err("write it like RedpandaRole:ops=Role:ops"),
    }
}

#[derive(Debug, Args)]
pub struct PromoteArgs {
    /// The mirror.
    name: String,
    /// Promote only these topics, and keep copying the others.
    #[arg(long, value_name = "PATTERNS")]
    topics: Vec<String>,
    /// Promote without contacting the source. Records and offsets that are not copied yet are lost.
    #[arg(long)]
    force: bool,
    /// Promote even if the source deleted records that the mirror never copied and that a group may not have consumed.
    #[arg(long)]
    accept_gaps: bool,
    /// Run the checks once without promoting.
    #[arg(long)]
    dry_run: bool,
    /// How long to wait for the checks to pass.
    #[arg(long, value_name = "DURATION", default_value = "90s", value_parser = super::parse::duration)]
    timeout: Duration,
}

pub(crate) async fn run(admin: &Admin, client: &ClientArgs, command: &MirrorCommand) -> anyhow::Result<ExitCode> {
    match command {
        MirrorCommand::Create(arguments) => create(client, admin, arguments).await,
        MirrorCommand::Promote(arguments) => promote(client, admin, arguments).await,
        MirrorCommand::Reverse(arguments) => reverse::run(client, admin, arguments).await,
        MirrorCommand::Status { name, partitions } => {
            let mirrors: Vec<MirrorStatus> = admin.mirror(&MirrorCall::Status { name: name.clone() }).await?;
            let texts: Vec<_> = mirrors.iter().map(|mirror| status_text(mirror, *partitions)).collect();
            client.print(&mirrors, || {
                if texts.is_empty() { "There are no mirrors.".to_owned() } else { texts.join("\n") }
            })?;
            Ok(ExitCode::from(u8::from(mirrors.iter().any(|mirror| !mirror.all_problems().is_empty()))))
        }
        MirrorCommand::AcceptGaps { name, topics } => {
            client.check_target()?;
            let topics = (!topics.is_empty()).then(|| any_of(topics));
            let accepted: Vec<String> = admin.mirror(&MirrorCall::AcceptGaps { name: name.clone(), topics }).await?;
            client.print(&serde_json::json!({ "accepted": accepted }), || {
                if accepted.is_empty() { "There are no gaps.".to_owned() } else { section("Accepted", &accepted) }
            })?;
            Ok(ExitCode::SUCCESS)
        }
        MirrorCommand::Delete(arguments) => delete(client, admin, arguments).await,
    }
}

async fn delete(client: &ClientArgs, admin: &Admin, arguments: &DeleteArgs) -> anyhow::Result<ExitCode> {
    let &DeleteArgs { ref name, delete_topics: topics, keep_access, dry_run } = arguments;
    if topics && !dry_run {
        client.confirm(format!("Delete mirror {name} and its read-only topics in this cluster?"))?;
    } else if !dry_run {
        client.check_target()?;
    }
    let removal = admin.remove_mirror(Remove { name: name.clone(), topics, keep_access, dry_run }).await?;
    let Removal { topics, changes, kept } = &removal;
    let json =
        serde_json::json!({ "deleted": name, "dry_run": dry_run, "topics": topics, "changes": changes, "kept": kept });
    client.print(&json, || {
        let topics: Vec<_> = topics.iter().filter(|_| dry_run).map(ToString::to_string).collect();
        let sections = [section("Topics", &topics), access_section(changes, dry_run), section("Kept", kept)];
        format!("{} mirror {name}.\n{}", if dry_run { "Would delete" } else { "Deleted" }, sections.concat())
    })?;
    Ok(ExitCode::SUCCESS)
}

/// Reads client properties, and resolves the references to the providers that they declare.
fn read_source_config(path: &Path, resolves_secrets: bool) -> anyhow::Result<Properties> {
    let mut settings = crate::connect::properties::read_file(path)?;
    let providers = Providers::new(&settings)?;
    for (key, value) in settings.iter_mut().filter(|(key, _)| resolves_secrets || !is_secret(key)) {
        *value = providers.substitute(key, value)?;
    }
    Ok(settings)
}

/// How the keys end that count replicas.
const REPLICA_KEYS: [&str; 3] = [".replication.factor", ".min.isr", "min.insync.replicas"];

fn difference_lines(Difference { name, source, here, risk, remedy }: &Difference) -> Vec<String> {
    let [source, here] = [source, here].map(|value| if value.is_empty() { "not set" } else { value });
    // Nobody needs to be told how to get fewer replicas.
    let is_safer_here = risk.is_none() && REPLICA_KEYS.iter().any(|suffix| name.ends_with(*suffix));
    let risk = risk.as_ref().map_or(String::new(), |risk| format!(". RISK: {risk}"));
    let mut lines = vec![format!("{name}: {source} on the source, {here} here{risk}")];
    if !is_safer_here {
        lines.extend(remedy.iter().map(|remedy| format!("  To match: {remedy}")));
    }
    lines
}

/// Joins comma-separated patterns into one.
fn any_of(lists: &[String]) -> String {
    lists.iter().flat_map(|list| super::parse::patterns(list)).collect::<Vec<_>>().join("|")
}

/// Formats a list under a heading, or nothing if it is empty.
fn section(heading: &str, lines: &[String]) -> String {
    let mut text = if lines.is_empty() { String::new() } else { format!("{heading}:\n") };
    for line in lines {
        let _ = writeln!(text, "  {}", escape(line));
    }
    text
}

/// Formats changes of access. The broker words them as its audit log does, even if they are only planned.
fn access_section(changes: &[String], is_planned: bool) -> String {
    let lines: Vec<String> = changes.iter().map(|it| if is_planned { as_planned(it) } else { it.clone() }).collect();
    section("Access changes", &lines)
}

fn as_planned(change: &str) -> String {
    match change.split_once(' ') {
        Some(("created", what)) => format!("would create {what}"),
        Some(("altered", what)) => format!("would alter {what}"),
        Some(("deleted", what)) => format!("would delete {what}"),
        Some(("revoked", what)) => format!("would revoke {what}"),
        Some(("added", what)) => format!("would add {what}"),
        Some(("removed", what)) => format!("would remove {what}"),
        _ => change.to_owned(),
    }
}

/// Makes a call with the references in the source's config, or else with the secrets that this command can resolve.
/// Returns a warning in that case.
async fn call_with_config<T: DeserializeOwned>(
    admin: &Admin,
    source_config: Option<&Path>,
    call: impl Fn(Properties) -> MirrorCall,
) -> anyhow::Result<(T, Option<String>)> {
    let read = |resolves_secrets| {
        let Some(path) = source_config else { return Ok(Properties::new()) };
        read_source_config(path, resolves_secrets).with_context(|| format!("--source-config: {}", path.display()))
    };
    let references = read(false)?;
    let refusal = match admin.mirror(&call(references.clone())).await {
        Err(refusal) if refusal.code == Some(ErrorCode::InvalidConfig) => refusal,
        result => return Ok((result?, None)),
    };
    let Some(secrets) = read(true).ok().filter(|secrets| *secrets != references) else { return Err(refusal.into()) };
    let warning = format!(
        "the cluster stores the secret itself, which this command has resolved. To store only the reference, correct \
         this and run `goatq mirror create` with --replace: {refusal}"
    );
    Ok((admin.mirror(&call(secrets)).await?, Some(warning)))
}

fn source_properties(properties: Properties) -> Vec<SourceProperty> {
    properties.into_iter().map(|(key, value)| SourceProperty { key: key.into(), value: value.into() }).collect()
}

fn creation(arguments: &CreateArgs, mut properties: Properties) -> MirrorCall {
    properties.remove(COPY_PROPERTY);
    properties.extend((!arguments.copy.is_empty()).then(|| (COPY_PROPERTY.to_owned(), arguments.copy.join(","))));
    if !arguments.principals().is_empty() {
        properties.insert(PRINCIPALS_PROPERTY.to_owned(), serde_json::json!(arguments.principals()).to_string());
    }
    if arguments.pin_defaults {
        properties.insert(PIN_PROPERTY.to_owned(), "true".to_owned());
    }
    if arguments.allow_schema_conflicts {
        properties.insert(SCHEMA_CONFLICTS_PROPERTY.to_owned(), "true".to_owned());
    }
    let mirror = MirrorRecord {
        name: arguments.name.clone().into(),
        source: arguments.source.clone().into(),
        properties: source_properties(properties),
        topics: any_of(&arguments.topics).into(),
        excluded_topics: any_of(&arguments.exclude_topics).into(),
        groups: any_of(&arguments.groups).into(),
        acls: !arguments.no_acls,
        ..MirrorRecord::default()
    };
    MirrorCall::Create(CreateMirror { mirror, replace: arguments.replace, validate_only: arguments.dry_run })
}

async fn create(client: &ClientArgs, admin: &Admin, arguments: &CreateArgs) -> anyhow::Result<ExitCode> {
    let call = |properties| creation(arguments, properties);
    let (mut survey, warning): (Survey, _) = call_with_config(admin, arguments.source_config.as_deref(), call).await?;
    survey.warnings.extend(warning);
    anyhow::ensure!(
        arguments.copy.iter().all(|kind| survey.copies.contains(kind))
            && (arguments.principals().is_empty() || !survey.principals.is_empty()),
        "the broker runs an earlier release and ignored --copy, --map-principal or --accept-deny; upgrade the cluster, \
         and repeat with --replace"
    );
    client.print(&survey, || {
        let (mut risks, warnings): (Vec<_>, Vec<_>) =
            survey.warnings.iter().cloned().partition(|it| it.starts_with(RISK));
        let mut differences = Vec::new();
        for difference in &survey.differences {
            let lines = if difference.risk.is_some() { &mut risks } else { &mut differences };
            lines.extend(difference_lines(difference));
        }
        let has_pins = survey.blockers.iter().any(|blocker| blocker.starts_with(RISK));
        let way_out = if has_pins { ", or accept differing defaults with --pin-defaults" } else { "" };
        let adopted: Vec<_> = survey.adopted_defaults.iter().map(|(key, value)| format!("{key}={value}")).collect();
        let topics = survey.topics.iter().filter(|_| arguments.dry_run);
        let topics: Vec<_> = topics.map(|(name, partitions)| format!("{name}: {partitions} partition(s)")).collect();
        format!(
            "Mirror {} {} {} new topic(s), {} group(s) and {} ACL(s){} from cluster {}.\n{}{}{}{}{}{}{}{}{}",
            arguments.name,
            if arguments.dry_run { "would copy" } else { "is copying" },
            survey.topics.len(),
            survey.groups.len(),
            survey.acls,
            if survey.memberships > 0 {
                format!(", with {} membership(s),", survey.memberships)
            } else {
                String::new()
            },
            survey.source_cluster_id.escape_debug(),
            section(&format!("Settle these first{way_out}"), &survey.blockers),
            section("Risks", &risks),
            section("Topics", &topics),
            if arguments.dry_run { access_section(&survey.access_changes, true) } else { String::new() },
            section("Not copied", &survey.not_copied),
            section("Defaults of the source that become cluster-wide configs and override the nodes' files", &adopted),
            section("Other settings that differ", &differences),
            section("Settings and plugins without an equivalent", &survey.unsupported),
            section("Warnings", &warnings),
        )
    })?;
    Ok(ExitCode::from(u8::from(!survey.blockers.is_empty())))
}

fn status_text(mirror: &MirrorStatus, by_partition: bool) -> String {
    let mut table =
        Table::new(&["TOPIC", if by_partition { "PARTITION" } else { "PARTITIONS" }, "STATE", "END OFFSET", "LAG"]);
    for rows in mirror.partitions.chunk_by(|a, b| !by_partition && a.topic == b.topic) {
        let sum = |value: fn(&PartitionStatus) -> Option<i64>| {
            rows.iter()
                .try_fold(0_i64, |sum, row| Some(sum.saturating_add(value(row)?)))
                .map_or("-".to_owned(), |sum| sum.to_string())
        };
        let worst_first = [MirrorState::Stopped, MirrorState::Retrying, MirrorState::Starting];
        let state =
            worst_first.into_iter().find(|state| rows.iter().any(|row| row.state == *state)).unwrap_or(rows[0].state);
        let partitions = if by_partition { rows[0].partition.to_string() } else { rows.len().to_string() };
        let end = sum(|row| (row.end_offset >= 0).then_some(row.end_offset));
        table.row(&[&rows[0].topic, &partitions, &state.name(), &end, &sum(|row| row.lag)]);
    }
    let problems =
        section("Problems (see docs/reference/mirrors.md)", &mirror.all_problems()) + &section("Notes", &mirror.notes);
    format!(
        "Mirror {} of {}: {}\n{}\n{problems}",
        mirror.name,
        mirror.source.escape_debug(),
        mirror.state.name(),
        table.to_string().trim_end()
    )
}

async fn promote(client: &ClientArgs, admin: &Admin, arguments: &PromoteArgs) -> anyhow::Result<ExitCode> {
    let PromoteArgs { name, topics, force, accept_gaps, dry_run, timeout } = arguments;
    if !dry_run {
        let loss = if *force { " Records that are not copied yet will be missing." } else { "" };
        client.confirm(format!("Promoted topics cannot follow the source again.{loss} Promote mirror {name}?"))?;
    }
    let topics = (!topics.is_empty()).then(|| any_of(topics));
    let call = MirrorCall::Promote(Promote {
        name: name.clone(),
        topics,
        force: *force,
        dry_run: *dry_run,
        accept_gaps: *accept_gaps,
    });
    // Gaps are checked last, when the groups have stopped, so waiting does not help.
    let is_blocked_by_gaps = |promotion: &Promotion| !accept_gaps && !promotion.gaps.is_empty();
    let started = Instant::now();
    let mut progress = Progress::new();
    let promotion = loop {
        let promotion: Promotion = admin.mirror(&call).await?;
        match promotion
            .blockers
            .first()
            .filter(|_| !dry_run && !is_blocked_by_gaps(&promotion) && started.elapsed() < *timeout)
        {
            Some(blocker) => progress.update(format!("waiting: {blocker}")),
            None => break promotion,
        }
        sleep(RETRY_INTERVAL).await;
    };
    drop(progress);
    client.print(&promotion, || {
        let Promotion { topics, partitions, aborted_transactions, blockers, warnings, .. } = &promotion;
        if !blockers.is_empty() {
            let advice = "Stop the source's clients and try again. If the source is lost, use --force.";
            return section("Not promoted", blockers) + if is_blocked_by_gaps(&promotion) { "To promote despite the gaps, use --accept-gaps." } else { advice };
        }
        let (promoted, aborted) = if *dry_run { ("Would promote", "abort") } else { ("Promoted", "aborted") };
        format!(
            "{promoted} {topics} topic(s) with {partitions} partition(s), and {aborted} {aborted_transactions} open transaction(s).\n{}",
            section("Warnings", warnings)
        )
    })?;
    Ok(ExitCode::from(u8::from(!promotion.blockers.is_empty())))
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_remedy_lowers_a_number_of_replicas() {
        for (name, source, risk, has_remedy) in [
            ("min.insync.replicas", "1", None, false),
            ("min.insync.replicas", "3", Some("fewer replicas"), true),
            ("offsets.topic.replication.factor", "1", None, false),
            ("num.partitions", "1", None, true),
        ] {
            let difference = super::Difference {
                name: name.to_owned(),
                source: source.to_owned(),
                here: "2".to_owned(),
                risk: risk.map(str::to_owned),
                remedy: Some("set it".to_owned()),
            };
            assert_eq!(super::difference_lines(&difference).concat().contains("set it"), has_remedy, "{name}");
        }
    }

    #[test]
    fn commas_separate_patterns_outside_brackets() {
        assert_eq!(super::any_of(&["a, b.*".to_owned(), "c{1,2}[,x]".to_owned()]), "a|b.*|c{1,2}[,x]");
    }
}
