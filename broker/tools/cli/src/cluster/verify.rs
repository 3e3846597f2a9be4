//! `goatq cluster verify`, and the remedies for what it cannot repair: `skip-lost` and `pick-replica`.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use clap::Args;
use futures_util::future::join_all;
use goatq_rpc::scrub::{Operation, ReplicaStatus, RunProgress, ScrubRequest};
use goatq_runtime::backoff::ExponentialBackoff;
use serde_json::json;
use tokio::time::sleep;

use super::DEFAULT_WAIT;
use super::status::format_findings;
use crate::connect::ClientArgs;
use crate::exit;
use crate::progress::{POLL_INTERVAL, Progress, poll};
use crate::table::{count, list, size};
use goatq_admin::configs::value_of;
use goatq_admin::doctor::Severity;
use goatq_admin::doctor::integrity::{self, inclusive};
use goatq_admin::scrub::Statuses;
use goatq_admin::topics::Topic;
use goatq_admin::{Admin, ErrorKind};

#[derive(Debug, Args)]
pub struct Verify {
    /// The topics to verify. Without any, all topics and the brokers' metadata logs.
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    #[command(flatten)]
    pub(super) args: ClientArgs,
}

#[derive(Debug, Args)]
pub struct SkipLost {
    /// The partition, such as orders:3.
    #[arg(value_name = "TOPIC:PARTITION", value_parser = partition_name)]
    partition: PartitionName,
    /// The first and the last offset that may be given up. Readable records between them stay.
    #[arg(long, value_name = "FIRST-LAST", value_parser = offsets)]
    offsets: Range<i64>,
    #[command(flatten)]
    pub(super) args: ClientArgs,
}

#[derive(Debug, Args)]
pub struct PickReplica {
    /// The partition, such as orders:3.
    #[arg(value_name = "TOPIC:PARTITION", value_parser = partition_name)]
    partition: PartitionName,
    /// The broker whose version to keep.
    #[arg(long, value_name = "ID")]
    broker: i32,
    #[command(flatten)]
    pub(super) args: ClientArgs,
}

#[derive(Debug, Clone)]
struct PartitionName {
    topic: String,
    index: i32,
}

fn partition_name(text: &str) -> Result<PartitionName, &'static str> {
    let parsed = text.split_once(':').and_then(|(topic, index)| Some((topic.to_owned(), index.parse().ok()?)));
    parsed.map(|(topic, index)| PartitionName { topic, index }).ok_or("expected TOPIC:PARTITION, such as orders:3")
}

fn offsets(text: &str) -> Result<Range<i64>, &'static str> {
    let parse = |(first, last): (&str, &str)| Some(first.parse().ok()?..last.parse::<i64>().ok()?.checked_add(1)?);
    text.split_once('-').and_then(parse).filter(|range| !range.is_empty()).ok_or("expected FIRST-LAST, such as 100-149")
}

impl PartitionName {
    fn request(&self, operation: Operation) -> ScrubRequest {
        ScrubRequest { topics: vec![self.topic.as_str().into()], partition: self.index, ..ScrubRequest::new(operation) }
    }

    async fn replicas(&self, admin: &Admin) -> anyhow::Result<Vec<i32>> {
        Ok(admin.topic(&self.topic).await?.partition(self.index)?.replicas.clone())
    }
}

impl Verify {
    pub(super) async fn run(&self, admin: &Admin) -> anyhow::Result<ExitCode> {
        let topics = admin.topics(Some(&self.topics[..]).filter(|names| !names.is_empty())).await?;
        let mut brokers = integrity::replica_holders(&topics);
        if self.topics.is_empty() {
            brokers.extend(admin.cluster().await?.brokers.iter().map(|broker| broker.id));
        }
        let names = self.topics.iter().map(|name| name.as_str().into()).collect();
        let request = ScrubRequest { topics: names, ..ScrubRequest::new(Operation::Verify) };
        let statuses = verify(admin, &Vec::from_iter(brokers), request).await?;
        let mut notes = integrity::notes(&statuses, &topics);
        notes.extend(tiered_note(admin, &topics).await);
        report(&self.args, &statuses, &notes)
    }
}

/// Counts the tiered topics, as far as the user may describe their configs.
async fn tiered_note(admin: &Admin, topics: &[Topic]) -> Option<String> {
    const KEY: &str = "remote.storage.enable";
    let described = match admin.configs_of_topics(topics, &[KEY]).await {
        Ok(described) => described,
        Err(error) => return Some(format!("No object of a tiered topic was read. Cannot count those topics: {error}")),
    };
    let configs = described.iter().flat_map(|(_, configs)| configs);
    let tiered = configs.filter(|configs| value_of(configs, KEY) == Some(true)).count();
    (tiered > 0).then(|| format!("Tiered topics, whose objects in the store were not read: {tiered}."))
}

impl PickReplica {
    pub(super) async fn run(&self, admin: &Admin) -> anyhow::Result<ExitCode> {
        let Self { partition: PartitionName { topic, index }, broker, args } = self;
        let replicas = self.partition.replicas(admin).await?;
        ensure!(replicas.contains(broker), "the replicas of {topic}-{index} are on brokers {}", list(&replicas));
        args.confirm(format!("Overwrite the segments of {topic}-{index} that differ from those of broker {broker}?"))?;
        let request = self.partition.request(Operation::Verify);
        let picked = verify(admin, &replicas, ScrubRequest { source: *broker, ..request.clone() }).await?;
        args.note(format!("Made {}.", count(total(runs(&picked)).repaired, "repair")));
        // The source may have compared itself before the others had its copy.
        let statuses = verify(admin, &replicas, request).await?;
        report(args, &statuses, &integrity::notes(&statuses, &[]))
    }
}

fn runs(statuses: &Statuses) -> impl Iterator<Item = &RunProgress> {
    statuses.values().flatten().filter_map(|status| status.run.as_ref())
}

fn replicas(statuses: &Statuses) -> impl Iterator<Item = &ReplicaStatus> {
    statuses.values().flatten().flat_map(|status| &status.replicas)
}

fn total<'a>(runs: impl Iterator<Item = &'a RunProgress>) -> RunProgress {
    runs.fold(RunProgress::default(), |sum, run| RunProgress {
        replicas: sum.replicas + run.replicas,
        checked_replicas: sum.checked_replicas + run.checked_replicas,
        checked_bytes: sum.checked_bytes + run.checked_bytes,
        repaired: sum.repaired + run.repaired,
        ..sum
    })
}

/// Fails if a broker has refused the user.
pub(super) fn permitted(statuses: Statuses) -> anyhow::Result<Statuses> {
    match statuses.values().filter_map(|status| status.as_ref().err()).find(|error| error.kind == ErrorKind::Denied) {
        Some(error) => Err(error.clone().into()),
        None => Ok(statuses),
    }
}

/// Starts a run on each broker and waits for the results. A broker that restarts begins again.
async fn verify(admin: &Admin, brokers: &[i32], mut request: ScrubRequest) -> anyhow::Result<Statuses> {
    request.run_id = RandomState::new().hash_one(std::process::id()).cast_signed();
    let progress = RefCell::new(BTreeMap::new());
    let follow = async |broker: i32| {
        let mut backoff = ExponentialBackoff::new(Duration::from_millis(20), POLL_INTERVAL);
        loop {
            let status = admin.retrying(|| admin.scrub(broker, &request)).await?;
            progress.borrow_mut().insert(broker, status.run.clone().unwrap_or_default());
            if status.run.as_ref().is_some_and(|run| run.is_done) {
                return Ok(status);
            }
            sleep(backoff.next_delay()).await;
        }
    };
    let text = || {
        let RunProgress { replicas, checked_replicas, checked_bytes, .. } = total(progress.borrow().values());
        let waiting = if checked_replicas == replicas { "; waiting for repairs and brokers" } else { "" };
        format!("read {checked_replicas} of {replicas} replicas, {}{waiting}", size(checked_bytes))
    };
    let results = Progress::following(text, join_all(brokers.iter().map(|broker| follow(*broker)))).await;
    permitted(brokers.iter().copied().zip(results).collect())
}

fn report(args: &ClientArgs, statuses: &Statuses, notes: &[String]) -> anyhow::Result<ExitCode> {
    let findings = integrity::findings(statuses);
    let RunProgress { checked_replicas, checked_bytes, repaired, .. } = total(runs(statuses));
    let (status, verdict, code) = match findings.first().map(|worst| worst.severity) {
        None => ("intact", "Everything is intact.", ExitCode::SUCCESS),
        Some(Severity::Skipped) => ("incomplete", "Not everything was checked.", ExitCode::FAILURE),
        Some(_) => ("damaged", "Damage remains.", exit::RISKS_FOUND.into()),
    };
    let lost = replicas(statuses)
        .flat_map(|it| it.lost.iter().map(|lost| (&it.topic, it.partition, lost.start, lost.end - 1)));
    let lost = lost.collect::<BTreeSet<_>>().into_iter().map(|(topic, partition, first, last)| {
        json!({ "topic": topic, "partition": partition, "first_offset": first, "last_offset": last })
    });
    let result = json!({
        "status": status,
        "replicas": checked_replicas,
        "bytes": checked_bytes,
        "repaired_segments": repaired,
        "lost": lost.collect::<Vec<_>>(),
        "findings": findings,
        "notes": notes,
    });
    args.print(&result, || {
        let read = format!("Read {} in {}", size(checked_bytes), count(checked_replicas, "replica"));
        format!("{}{read} and repaired {}. {verdict}", format_findings(&findings, notes), count(repaired, "segment"))
    })?;
    Ok(code)
}

impl SkipLost {
    fn overlaps(&self, offsets: &Range<i64>) -> bool {
        offsets.start < self.offsets.end && self.offsets.start < offsets.end
    }

    /// A replica whose damage has no offsets yet is still being scanned.
    fn is_pending(&self, replica: &ReplicaStatus) -> bool {
        let mut known = replica.damaged.iter().chain(&replica.lost);
        replica.is_damaged && (replica.damaged.is_empty() || known.any(|it| self.overlaps(it)))
    }

    fn skipped(&self, statuses: &Statuses) -> BTreeSet<(i64, i64)> {
        let skipped = replicas(statuses).flat_map(|replica| &replica.skipped).filter(|it| self.overlaps(it));
        skipped.map(|offsets| (offsets.start, offsets.end - 1)).collect()
    }

    /// Fails unless the offsets cover known damage, and all of it that they touch.
    fn check(&self, statuses: &Statuses) -> anyhow::Result<()> {
        let PartitionName { topic, index } = &self.partition;
        ensure!(
            replicas(statuses).any(|replica| self.is_pending(replica)) || !self.skipped(statuses).is_empty(),
            "no replica of {topic}-{index} reports damage at offsets {}; run `goatq cluster verify {topic}`",
            inclusive(&self.offsets)
        );
        // While a replica is unreachable, nothing is known to be lost.
        let unreadable = replicas(statuses)
            .flat_map(|it| if it.lost.is_empty() && it.repair_error.is_some() { &it.damaged } else { &it.lost });
        for lost in unreadable.filter(|lost| self.overlaps(lost)) {
            let is_covered = self.offsets.start <= lost.start && lost.end <= self.offsets.end;
            ensure!(is_covered, "offsets {} are lost together; --offsets must include them all", inclusive(lost));
        }
        Ok(())
    }

    pub(super) async fn run(&self, admin: &Admin) -> anyhow::Result<ExitCode> {
        let Self { partition: PartitionName { topic, index }, offsets, args } = self;
        let brokers = self.partition.replicas(admin).await?;
        let status = self.partition.request(Operation::Status);
        let mut statuses = permitted(admin.scrub_each(&brokers, &status).await)?;
        let mut reachable = Vec::new();
        let mut unreachable = Vec::new();
        for (id, status) in &statuses {
            if let Err(error) = status {
                eprintln!("Warning: broker {id} may have a good copy, but cannot be asked: {error}");
                unreachable.push(*id);
            } else {
                reachable.push(*id);
            }
        }
        self.check(&statuses)?;
        args.confirm(format!("Give up the unreadable records of {topic}-{index} at offsets {}?", inclusive(offsets)))?;
        let skip = self.partition.request(Operation::SkipLost);
        let skip = ScrubRequest { start_offset: offsets.start, end_offset: offsets.end, ..skip };
        let mut request = &skip;
        poll(Some(args.wait.unwrap_or(DEFAULT_WAIT)), async || {
            for id in &reachable {
                statuses.insert(*id, Ok(admin.retrying(|| admin.scrub(*id, request)).await?));
            }
            request = &status;
            Ok(replicas(&statuses).find(|replica| self.is_pending(replica)).map(|replica| {
                match &replica.repair_error {
                    Some(error) => format!("waiting for the repair, whose last attempt failed: {error}"),
                    None => "waiting for the repair".to_owned(),
                }
            }))
        })
        .await?;
        let skipped = self.skipped(&statuses);
        let ranges =
            Vec::from_iter(skipped.iter().map(|(first, last)| json!({ "first_offset": first, "last_offset": last })));
        let result = json!({ "topic": topic, "partition": index, "skipped": ranges, "unreachable": unreachable });
        args.finish(&result, || match Vec::from_iter(skipped.iter().map(|(first, last)| format!("{first}-{last}"))) {
            ranges if ranges.is_empty() => format!("Skipped nothing: {topic}-{index} was repaired."),
            ranges => format!("Skipped offsets {} of {topic}-{index}.", ranges.join(", ")),
        })
    }
}
