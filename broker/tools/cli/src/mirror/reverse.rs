//! `goatq mirror reverse`: makes a former primary the standby of the cluster that took over.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use goatq_metadata::decide::mirrors::CreateMirror;
use goatq_metadata::record::MirrorRecord;
use goatq_rpc::mirror::{Diverged, MirrorCall, Reversal};
use goatq_runtime::backoff::ExponentialBackoff;
use tokio::time::{Instant, sleep};

use super::{RETRY_INTERVAL, access_section, call_with_config, section, source_properties};
use crate::connect::ClientArgs;
use crate::progress::Progress;
use goatq_admin::{Admin, AdminError, ErrorKind};

const MAX_BACKOFF: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub struct ReverseArgs {
    /// The name of the promoted mirror. The new mirror gets the same.
    name: String,
    /// Bootstrap servers of the promoted cluster, as the brokers of this cluster reach them.
    #[arg(long, value_name = "HOST:PORT,...")]
    source: String,
    /// Client properties with TLS and SASL settings for the source. Stores that they name must exist on every broker.
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    /// List what would be kept, set aside and changed, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// How long to wait for leaders, and for this cluster's consumers to leave their groups.
    #[arg(long, value_name = "DURATION", default_value = "90s", value_parser = crate::parse::duration)]
    timeout: Duration,
}

pub(super) async fn run(client: &ClientArgs, admin: &Admin, arguments: &ReverseArgs) -> anyhow::Result<ExitCode> {
    let mut reversal = request(admin, arguments, true).await?;
    if !arguments.dry_run {
        client.confirm(format!(
            "{} topic(s) of this cluster become read-only, {} are set aside, and {} partition(s) have records that the \
             source lacks. There are {} change(s) of access. --dry-run lists them. Reverse mirror {}?",
            reversal.kept.len(),
            reversal.set_aside.len(),
            reversal.diverged.len(),
            reversal.access_changes.len(),
            arguments.name
        ))?;
        match request(admin, arguments, false).await {
            Ok(done) => merge(&mut reversal, done),
            Err(error) => {
                client.note(text(&reversal, arguments, "was to keep"));
                return Err(error.context("the reversal is not finished; correct this and run the command again"));
            }
        }
    }
    client.print(&reversal, || text(&reversal, arguments, if arguments.dry_run { "would keep" } else { "keeps" }))?;
    Ok(ExitCode::SUCCESS)
}

/// Adds what has changed since the plan. The result of a retry lacks what earlier attempts have set aside.
fn merge(plan: &mut Reversal, done: Reversal) {
    let earlier = std::mem::replace(plan, done);
    plan.set_aside.extend(earlier.set_aside.into_iter().filter(|(topic, _)| !plan.kept.contains(topic)));
    plan.diverged.extend(earlier.diverged);
    plan.diverged.sort_by_key(|it| (it.topic.clone(), it.partition));
    plan.diverged.dedup_by_key(|it| (it.topic.clone(), it.partition));
    plan.access_changes.sort();
    plan.access_changes.dedup();
}

async fn request(admin: &Admin, arguments: &ReverseArgs, validate_only: bool) -> anyhow::Result<Reversal> {
    let call = |properties| {
        let mirror = MirrorRecord {
            name: arguments.name.clone().into(),
            source: arguments.source.clone().into(),
            properties: source_properties(properties),
            ..MirrorRecord::default()
        };
        MirrorCall::Reverse(CreateMirror { mirror, replace: false, validate_only })
    };
    let started = Instant::now();
    let mut progress = Progress::new();
    let mut backoff = ExponentialBackoff::new(RETRY_INTERVAL, MAX_BACKOFF);
    let may_pass =
        |error: &anyhow::Error| error.downcast_ref::<AdminError>().is_some_and(|it| it.kind == ErrorKind::Failed);
    loop {
        match call_with_config::<Reversal>(admin, arguments.source_config.as_deref(), call).await {
            Ok((mut reversal, warning)) => {
                reversal.warnings.extend(warning);
                return Ok(reversal);
            }
            Err(error) if may_pass(&error) && started.elapsed() < arguments.timeout => {
                progress.update(format!("waiting: {error}"))
            }
            Err(error) => return Err(error),
        }
        sleep(backoff.next_delay()).await;
    }
}

fn text(reversal: &Reversal, arguments: &ReverseArgs, keeps: &str) -> String {
    let name = &arguments.name;
    let diverged = reversal.diverged.iter().map(|Diverged { topic, partition, first_offset, last_offset }| {
        let place = match reversal.set_aside.contains_key(topic) {
            true => "the topic that is set aside".to_owned(),
            false => format!("each replica's folder {topic}-{partition}/diverged"),
        };
        format!("{topic}-{partition}: offsets {first_offset} to {last_offset}, in {place}")
    });
    let set_aside: Vec<_> = reversal.set_aside.iter().map(|(topic, reason)| format!("{topic}: {reason}")).collect();
    let sections = [
        section("Records that the source lacks", &diverged.collect::<Vec<_>>()),
        section("Set aside (`goatq topic undelete NAME --as OTHER` brings one back)", &set_aside),
        access_section(&reversal.access_changes, arguments.dry_run),
        section("Not copied", &reversal.not_copied),
        section("Warnings", &reversal.warnings),
    ];
    format!(
        "Mirror {name} of cluster {} {keeps} the common records of {} topic(s); {} need a full copy.\n{}",
        reversal.source_cluster_id.escape_debug(),
        reversal.kept.len(),
        reversal.copied.len(),
        sections.concat()
    )
}
