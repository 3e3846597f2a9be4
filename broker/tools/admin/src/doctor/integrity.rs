//! Findings about corruption, for `cluster doctor` and `cluster verify`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use goatq_metadata::topic_name::is_hidden;
use goatq_rpc::scrub::{ReplicaStatus, ScrubStatus};

use super::Severity::{Critical, Skipped, Warning};
use super::{Finding, or_skipped};
use crate::scrub::Statuses;
use crate::topics::Topic;

pub(super) const CHECK: &str = "integrity";
const DAY_SECONDS: u64 = 86_400;
/// A pass is overdue after this time, or after two intervals if that is longer.
const OVERDUE_SECONDS: u64 = 30 * DAY_SECONDS;

pub fn replica_holders(topics: &[Topic]) -> BTreeSet<i32> {
    topics.iter().flat_map(|topic| &topic.partitions).flat_map(|partition| &partition.replicas).copied().collect()
}

/// Formats offsets as `--offsets` takes them.
pub fn inclusive(offsets: &Range<i64>) -> String {
    format!("{}-{}", offsets.start, offsets.end.saturating_sub(1))
}

/// Lists ranges, and returns the range that spans them.
fn describe(ranges: &[Range<i64>]) -> Option<(String, String)> {
    let span = ranges.iter().map(|it| it.start).min()?..ranges.iter().map(|it| it.end).max()?;
    Some((ranges.iter().map(inclusive).collect::<Vec<_>>().join(", "), inclusive(&span)))
}

fn responses(statuses: &Statuses) -> impl Iterator<Item = (i32, &ScrubStatus)> {
    statuses.iter().filter_map(|(id, status)| Some((*id, status.as_ref().ok()?)))
}

/// Finds what is damaged, and what was not checked.
pub fn findings(statuses: &Statuses) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (id, status) in statuses {
        let found = status.as_ref().map(|status| of_node(*id, status));
        findings.extend(or_skipped(
            CHECK,
            found.map_err(|error| error.clone().about(format_args!("node {id}: cannot check its logs"))),
        ));
    }
    // Every replica reports the same loss or tie.
    let mut seen = BTreeSet::new();
    findings.retain(|finding| seen.insert(finding.summary.clone()));
    findings.sort_by_key(|finding| finding.severity);
    findings
}

fn of_node(id: i32, status: &ScrubStatus) -> Vec<Finding> {
    let (mut findings, mut unchecked) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    for replica in &status.replicas {
        for mut finding in damage(id, replica).into_iter().chain(tie(id, replica)).chain(possible_loss(id, replica)) {
            if is_hidden(&replica.topic) {
                "The topic is deleted. Purge it, or undelete it and check again.".clone_into(&mut finding.remedy);
            }
            findings.push(finding);
        }
        if let Some(reason) = &replica.unchecked {
            unchecked.entry(reason).or_default().push(format!("{}-{}", replica.topic, replica.partition));
        }
    }
    for (reason, names) in unchecked {
        let summary = format!("node {id} could not check partitions ({reason})");
        let remedy = "Run `goatq cluster verify` when all replicas are in sync and upgraded.";
        findings.extend(Finding::new(Skipped, CHECK, summary, remedy).affecting(names.iter()));
    }
    let summary = format!("node {id} has a problem with its metadata log");
    let metadata = Finding::new(Critical, CHECK, summary, "See the node's log and docs/operate/recovery.md.");
    findings.extend(metadata.affecting(status.metadata_problems.iter()));
    let summary = format!("node {id} has set-aside records or loss reports of replicas that it no longer holds");
    let remedy = "Read the records with `goatq log dump --records`, and then delete the folders.";
    findings.extend(Finding::new(Warning, CHECK, summary, remedy).affecting(status.left_behind.iter()));
    findings
}

fn possible_loss(id: i32, ReplicaStatus { topic, partition, reports, .. }: &ReplicaStatus) -> Option<Finding> {
    let summary = format!("{topic}-{partition} may have lost records on node {id}");
    let remedy = format!(
        "See docs/operate/corruption.md, restore what you need, and run `goatq cluster acknowledge-loss {topic}`."
    );
    Finding::new(Warning, CHECK, summary, remedy).affecting(reports.iter())
}

fn damage(id: i32, replica: &ReplicaStatus) -> Option<Finding> {
    let ReplicaStatus { topic, partition, .. } = replica;
    let skip = |span| format!("`goatq cluster skip-lost {topic}:{partition} --offsets {span}`");
    if let Some((offsets, span)) = describe(&replica.lost) {
        let summary = format!("no replica of {topic}-{partition} has a good copy of offsets {offsets}");
        let remedy = format!("Consumers stop there. To go on without these records, run {}.", skip(span));
        return Some(Finding::new(Critical, CHECK, summary, remedy));
    }
    let (offsets, span) = describe(&replica.damaged).unzip();
    let place = offsets.map(|offsets| format!(" at offsets {offsets}")).unwrap_or_default();
    let Some(error) = &replica.repair_error else {
        let summary = format!("node {id} is repairing {topic}-{partition}{place}");
        return replica.is_damaged.then(|| Finding::new(Warning, CHECK, summary, "Check the health of its disk."));
    };
    let summary = format!("node {id} cannot repair {topic}-{partition}{place} ({error})");
    let last_resort = span.map(|span| format!(" If they are gone for good, run {}.", skip(span))).unwrap_or_default();
    let remedy = format!("The node keeps trying. Check its disk, and bring the other replicas back.{last_resort}");
    Some(Finding::new(Critical, CHECK, summary, remedy))
}

fn tie(id: i32, ReplicaStatus { topic, partition, tie, .. }: &ReplicaStatus) -> Option<Finding> {
    let tie = tie.as_ref()?;
    let brokers: BTreeSet<_> = tie.brokers.iter().chain([&id]).collect();
    let brokers = brokers.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let summary =
        format!("{topic}-{partition} differs at offset {} on brokers {brokers}, with no majority", tie.offset);
    let remedy = format!(
        "Start any replica that is down. Otherwise compare the copies with `goatq log dump`, and keep one with \
         `goatq cluster pick-replica {topic}:{partition} --broker ID`."
    );
    Some(Finding::new(Critical, CHECK, summary, remedy))
}

/// Finds scrubbers that are off or overdue.
pub(super) fn schedules(statuses: &Statuses) -> impl Iterator<Item = Finding> {
    let remedy = "Raise log.scrub.bytes.per.second, or run `goatq cluster verify` regularly.";
    responses(statuses).filter_map(move |(id, status)| {
        if status.age_seconds > OVERDUE_SECONDS.max(status.interval_seconds.saturating_mul(2)) {
            let summary = format!("node {id} has not checked all its logs for {}", age(status.age_seconds));
            return Some(Finding::new(Warning, CHECK, summary, remedy));
        }
        let is_verified = status.has_completed_pass && status.age_seconds <= status.interval_seconds;
        let summary = format!("node {id} does not check its logs, because its scrubber is off");
        (!status.is_enabled && !is_verified).then(|| Finding::new(Skipped, CHECK, summary, remedy))
    })
}

/// Finds nodes that may serve trimmed records again.
pub(super) fn revivals(statuses: &Statuses) -> impl Iterator<Item = Finding> {
    responses(statuses).filter(|(_, status)| status.has_lost_start_offsets).map(|(id, _)| {
        let summary = format!("node {id} has lost its log start offsets, so trimmed records may be readable again");
        Finding::new(
            Warning,
            CHECK,
            summary,
            "Repeat `goatq topic trim` where that matters. A restart clears this warning.",
        )
    })
}

fn age(seconds: u64) -> String {
    match seconds {
        ..120 => format!("{seconds} s"),
        120..7200 => format!("{} minutes", seconds / 60),
        _ if seconds < 2 * DAY_SECONDS => format!("{} hours", seconds / 3600),
        _ => format!("{} days", seconds / DAY_SECONDS),
    }
}

/// Describes the age of the oldest pass, and each node's findings and repairs.
pub(super) fn activity(statuses: &Statuses) -> Vec<String> {
    let oldest = responses(statuses).max_by_key(|(_, status)| (!status.has_completed_pass, status.age_seconds));
    let oldest = oldest.map(|(id, status)| {
        if status.has_completed_pass {
            format!("The oldest scrub ended {} ago, on node {id}.", age(status.age_seconds))
        } else {
            format!("Node {id} has not completed its first scrub.")
        }
    });
    let repairs = responses(statuses).filter(|(_, it)| it.found > 0 || it.repaired > 0).map(|(id, it)| {
        format!("Damaged segments on node {id} since its start: {} found, {} repaired.", it.found, it.repaired)
    });
    oldest.into_iter().chain(repairs).collect()
}

/// Describes the skipped offsets, and the partitions that have nothing to be compared with.
pub fn notes(statuses: &Statuses, topics: &[Topic]) -> Vec<String> {
    let skips = responses(statuses).flat_map(|(_, status)| &status.replicas).filter_map(|it| {
        Some(format!("Offsets {} of {}-{} were lost and skipped.", describe(&it.skipped)?.0, it.topic, it.partition))
    });
    let single = topics.iter().flat_map(|topic| &topic.partitions).filter(|it| it.replicas.len() == 1).count();
    let single =
        (single > 0).then(|| format!("Partitions with one replica, and so no copy to compare with: {single}."));
    skips.collect::<BTreeSet<_>>().into_iter().chain(single).collect()
}
