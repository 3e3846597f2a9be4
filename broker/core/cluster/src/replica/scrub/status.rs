//! What the scrubber and the repair task know, for metrics and commands. It waits for no disk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use goatq_partition::Partition;
use goatq_rpc::scrub::{ReplicaStatus, ScrubStatus};

use super::{Finding, FindingKind, ReplicaId, ScrubError, Scrubber, Selection};

/// The most replicas in a status, and the most ranges of each kind for a replica.
pub(super) const MAX_REPLICAS: usize = 1000;
const MAX_RANGES: usize = 100;
/// How long a replica may stay unchecked before that is reported. Every restart and leader change causes some.
const UNCHECKED_GRACE: Duration = Duration::from_secs(600);

impl Scrubber {
    /// Returns the node's figures, and the state of the selected replicas.
    pub fn status(&self, selection: &Selection) -> ScrubStatus {
        let mut findings = self.findings.lock().clone();
        findings.retain(|_, finding| match finding.kind {
            FindingKind::Damaged => false,
            FindingKind::Unchecked(_) => self.now() >= finding.since + UNCHECKED_GRACE,
            FindingKind::Outvoted | FindingKind::Tie(_) => true,
        });
        self.summarize(selection, self.replica_statuses(selection, &findings))
    }

    /// Returns the result of a run, in which a replica without an open log counts as unchecked.
    pub(super) fn result(&self, selection: &Selection, findings: &BTreeMap<ReplicaId, Finding>) -> ScrubStatus {
        let mut replicas = self.replica_statuses(selection, findings);
        let image = self.parts.applied.image();
        let topics = match selection.topics.is_empty() {
            true => Vec::from_iter(image.topics.iter()),
            false => selection.topics.iter().filter_map(|id| image.topics.by_id(id)).collect(),
        };
        for topic in topics {
            for (index, assigned) in (0..).zip(topic.partitions.iter()) {
                let id = ReplicaId { topic_id: topic.id, index };
                if assigned.replicas.contains(&self.parts.node_id)
                    && selection.contains(id)
                    && self.partition(id).is_none()
                {
                    let topic = topic.name.to_string();
                    let unchecked = Some(ScrubError::Offline.to_string());
                    replicas.push(ReplicaStatus { topic, partition: index, unchecked, ..Default::default() });
                }
            }
        }
        self.summarize(selection, replicas)
    }

    /// Returns the figures that need no look at the replicas.
    pub(super) fn totals(&self) -> ScrubStatus {
        let mut status = ScrubStatus {
            is_enabled: self.parts.config.current().log.scrub.rate > 0,
            interval_seconds: self.parts.config.current().log.scrub.interval.as_secs(),
            has_completed_pass: true,
            checked_bytes: self.checked_bytes.load(Ordering::Relaxed),
            ..ScrubStatus::default()
        };
        let replacements = self.replacements.lock();
        status.found = replacements.found;
        status.repaired = replacements.repaired;
        drop(replacements);
        for dir in &self.dirs {
            let counts = dir.log_dir.resources().damage_counts();
            status.found += counts.found;
            status.repaired += counts.repaired;
            status.skipped_offsets += counts.skipped_offsets;
            status.has_lost_start_offsets |= dir.log_dir.has_lost_start_offsets();
            let checkpoint = dir.checkpoint.lock();
            let age_ms =
                self.parts.clock.wall_ms().saturating_sub(checkpoint.completed_ms.unwrap_or(checkpoint.created_ms));
            status.age_seconds = status.age_seconds.max(u64::try_from(age_ms / 1000).unwrap_or(0));
            status.has_completed_pass &= checkpoint.completed_ms.is_some();
        }
        status
    }

    fn replica_statuses(&self, selection: &Selection, findings: &BTreeMap<ReplicaId, Finding>) -> Vec<ReplicaStatus> {
        let selected = self.selected(selection);
        selected.iter().filter_map(|it| replica_status(it, findings.get(&ReplicaId::of(it)))).collect()
    }

    /// Returns the selected replicas of this node.
    pub(super) fn selected(&self, selection: &Selection) -> Vec<Arc<Partition>> {
        let partitions = &self.parts.partitions;
        let mut selected = match selection.topics.is_empty() {
            true => partitions.all(),
            false => selection
                .topics
                .iter()
                .filter_map(|id| partitions.any_topic_by_id(*id))
                .flat_map(|it| it.all())
                .collect(),
        };
        selected.retain(|partition| selection.contains(ReplicaId::of(partition)));
        selected
    }

    fn summarize(&self, selection: &Selection, mut replicas: Vec<ReplicaStatus>) -> ScrubStatus {
        let count = |has: fn(&ReplicaStatus) -> bool| replicas.iter().filter(|it| has(it)).count() as u64;
        let mut status = ScrubStatus {
            damaged_partitions: count(|it| it.is_damaged),
            lost_partitions: count(|it| !it.lost.is_empty()),
            tied_partitions: count(|it| it.tie.is_some()),
            unchecked_partitions: count(|it| it.unchecked.is_some()),
            ..self.totals()
        };
        if *selection == Selection::default() {
            status.metadata_problems.clone_from(&self.metadata_problems.lock());
        }
        replicas.sort_by_key(|it| {
            (it.lost.is_empty(), it.tie.is_none(), !it.is_damaged, it.reports.is_empty(), it.unchecked.is_none())
        });
        replicas.truncate(MAX_REPLICAS);
        ScrubStatus { replicas, ..status }
    }
}

/// Returns `None` if there is nothing to report.
fn replica_status(partition: &Partition, finding: Option<&Finding>) -> Option<ReplicaStatus> {
    // In this order, a repair that has ended comes with its result.
    let is_damaged = partition.is_under_repair();
    let repair = partition.repair_status();
    let mut status = ReplicaStatus { is_damaged, skipped: repair.skipped, ..Default::default() };
    status.reports = partition.log().loss_reports().iter().map(ToString::to_string).collect();
    if status.is_damaged {
        status.lost = repair.lost;
        status.damaged = if partition.is_stalled() { Vec::new() } else { partition.log().damaged_offsets() };
    }
    match finding.map(|finding| &finding.kind) {
        Some(FindingKind::Damaged | FindingKind::Outvoted) => status.is_damaged = true,
        Some(FindingKind::Tie(tie)) => status.tie = Some(tie.clone()),
        Some(FindingKind::Unchecked(reason)) if !status.is_damaged => status.unchecked = Some(reason.clone()),
        Some(FindingKind::Unchecked(_)) | None => {}
    }
    status.repair_error = repair.error.filter(|_| status.is_damaged);
    for ranges in [&mut status.damaged, &mut status.lost, &mut status.skipped] {
        ranges.truncate(MAX_RANGES);
    }
    (status != ReplicaStatus::default()).then(|| ReplicaStatus {
        topic: partition.topic().to_owned(),
        partition: partition.index(),
        ..status
    })
}
