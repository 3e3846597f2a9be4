//! Collects the state of mirrored partitions from their leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use goatq_metadata::decide::mirrors::Principals;
use goatq_metadata::image::MetadataImage;
use goatq_metadata::record::{MirrorRecord, MirrorTopicRecord};
use goatq_partition::Partition;
use goatq_protocol::Uuid;
use goatq_rpc::mirror::{
    BrokerReport, EndOffsets, MirrorCall, MirrorError, MirrorSelection, MirrorState, MirrorStatus, PartitionReport,
    PartitionStatus,
};
use tokio::time::timeout;

use super::link::{Link, shortened};
use super::restore::{is_restore, unfinished};
use super::source::READ_TIMEOUT;
use super::{Mirrors, gaps};

const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
const STALE: &str = "the source has not reported its end offset for 15 seconds";

/// Returns the high watermarks of the partitions that follow the source.
pub(crate) fn end_offsets(partitions: &[PartitionReport]) -> EndOffsets {
    let mut ends = EndOffsets::new();
    for status in partitions.iter().map(|report| &report.status).filter(|status| status.state == MirrorState::Mirroring)
    {
        ends.entry(status.topic.clone()).or_default().insert(status.partition, status.end_offset);
    }
    ends
}

/// Counts the partitions without a report, given how many each topic should have. The current metadata cannot tell,
/// because the mirror may have created a partition while the reports were on their way.
fn count_absent(mut expected: BTreeMap<&str, usize>, reports: &[PartitionReport]) -> i64 {
    for report in reports {
        if let Some(count) = expected.get_mut(&*report.status.topic) {
            *count = count.saturating_sub(1);
        }
    }
    i64::try_from(expected.values().sum::<usize>()).unwrap_or(i64::MAX)
}

/// Returns what the metadata says about a partition.
fn unreported(topic: &MirrorTopicRecord, partition: i32) -> PartitionReport {
    let (state, message) = match topic.stop_reason(partition) {
        _ if topic.promoted => (MirrorState::Promoted, None),
        Some(reason) => (MirrorState::Stopped, Some(reason.to_owned())),
        None => (MirrorState::Retrying, Some("the partition's leader in this cluster is unavailable".to_owned())),
    };
    let status =
        PartitionStatus { topic: topic.name.clone(), partition, state, end_offset: -1, message, ..Default::default() };
    PartitionReport { status, topic_id: topic.topic_id, ..PartitionReport::default() }
}

/// Returns the lowest log start offset in the ISR. A follower with a lower one revives deleted records when it leads,
/// and after a promotion no source corrects that.
fn in_sync_log_start(image: &MetadataImage, partition: &Partition) -> Option<i64> {
    let assigned = image.topics.by_id(&partition.topic_id())?.partition(partition.index())?;
    partition.low_watermark(|node| assigned.isr.contains(&node)).filter(|start| *start >= 0)
}

fn describe(
    image: &MetadataImage,
    link: Option<&Link>,
    topic: &MirrorTopicRecord,
    partition: &Partition,
) -> PartitionReport {
    let mut report = unreported(topic, partition.index());
    report.leader_epoch = partition.leader_epoch();
    (report.log_start, report.log_end) = (partition.log_start_offset(), partition.log_end_offset());
    let status = &mut report.status;
    let end = partition.high_watermark();
    status.end_offset = end;
    let gaps = link.filter(|_| !topic.promoted).and_then(|link| link.gaps(image, (topic.topic_id, partition.index())));
    status.gaps = gaps.unwrap_or_default();
    if let Some(ids) = image.topics.mirrors().producer_ids().filter(|_| partition.last_stable_offset() < end) {
        report.open_producers = partition.mirrored_transactions(ids).iter().map(|open| open.producer_id).collect();
    }
    if status.state == MirrorState::Retrying {
        let progress = link.and_then(|link| link.progress.lock().get(&(topic.topic_id, partition.index())).cloned());
        let progress = progress.filter(|progress| progress.leader_epoch == report.leader_epoch).unwrap_or_default();
        (status.state, status.message, status.source_end_offset) =
            (progress.state, progress.message, progress.source_end);
        status.lag = progress.source_end.map(|source_end| source_end.saturating_sub(end).max(0));
        report.source_epoch = progress.source_epoch;
        if status.state == MirrorState::Mirroring && partition.has_too_few_in_sync() {
            status.state = MirrorState::Retrying;
            status.message = Some("fewer replicas are in sync than min.insync.replicas requires".to_owned());
        }
        if status.state == MirrorState::Mirroring {
            report.log_start = in_sync_log_start(image, partition).unwrap_or(0);
        }
        if status.message.is_none() && progress.seen_at.is_some_and(|at| at.elapsed() > READ_TIMEOUT) {
            (status.state, status.message) = (MirrorState::Retrying, Some(STALE.to_owned()));
        }
        // Only a partition that follows the source can know that it lacks nothing.
        status.lag.take_if(|lag| *lag == 0 && status.state != MirrorState::Mirroring);
    }
    report
}

impl Mirrors {
    /// Returns the status of all mirrors in name order, or of the named one.
    pub fn status<'a>(&'a self, name: Option<&'a str>) -> BoxFuture<'a, Vec<MirrorStatus>> {
        Box::pin(async move {
            let image = self.applied.image();
            let mut mirrors: Vec<_> =
                image.topics.mirrors().iter().filter(|mirror| name.is_none_or(|name| mirror.name == name)).collect();
            mirrors.sort_by_key(|mirror| &mirror.name);
            join_all(mirrors.into_iter().map(|mirror| self.status_of(mirror))).await
        })
    }

    async fn status_of(&self, mirror: &MirrorRecord) -> MirrorStatus {
        let mut report = self.gather(mirror.id).await;
        report.problems.extend(is_restore(mirror).then(|| unfinished(mirror)));
        MirrorStatus {
            name: mirror.name.to_string(),
            source: mirror.source.to_string(),
            source_cluster_id: mirror.source_cluster_id.to_string(),
            state: if mirror.promoted { MirrorState::Promoted } else { MirrorState::Mirroring },
            lag: report.lag().saturating_add(self.absent_partitions(mirror, &report.partitions)),
            problems: report.problems,
            notes: report.notes,
            selection: MirrorSelection {
                topics: mirror.topics.clone(),
                excluded_topics: mirror.excluded_topics.clone(),
                groups: mirror.groups.clone(),
                acls: mirror.acls,
                principals: Principals::of(mirror).unwrap_or_default(),
            },
            partitions: report.partitions.into_iter().map(|report| report.status).collect(),
        }
    }

    /// Counts the source's partitions that the mirror should follow and `reports` lack, as far as this broker knows.
    fn absent_partitions(&self, mirror: &MirrorRecord, reports: &[PartitionReport]) -> i64 {
        let Ok(link) = self.link(mirror.id) else { return i64::from(!mirror.promoted) };
        let Some(source) = link.metadata.borrow().clone() else { return 1 };
        let image = self.applied.image();
        let known: BTreeMap<_, _> =
            image.topics.mirrors().topics_of(mirror.id).map(|topic| (&topic.name, topic)).collect();
        let followed = source.topics.iter().filter(|(name, topic)| match known.get(name) {
            Some(known) => !known.promoted,
            None => link.selects(name) && !topic.is_internal,
        });
        count_absent(followed.map(|(name, topic)| (&**name, topic.partitions.len())).collect(), reports)
    }

    /// Describes the partitions that this broker leads.
    pub fn report(&self, mirror_id: Uuid) -> BrokerReport {
        let image = self.applied.image();
        let link = self.link(mirror_id).ok();
        let mut report = BrokerReport::default();
        for topic in image.topics.mirrors().topics_of(mirror_id) {
            let count = image.topics.by_id(&topic.topic_id).map_or(0, |topic| topic.partition_count());
            let hosted = (0..count).filter_map(|index| self.partitions.get_by_id(topic.topic_id, index));
            let led = hosted.filter(|partition| partition.is_leader());
            report.partitions.extend(led.map(|partition| describe(&image, link.as_deref(), topic, &partition)));
        }
        if let Some(link) = link {
            report.problems = link.problems.lock().values().flatten().cloned().collect();
            let with_gaps = report.partitions.iter().filter(|report| !report.status.gaps.is_empty());
            report.problems.extend(shortened(with_gaps.map(|it| gaps::problem(&link.mirror.name, it)).collect()));
            report.notes = link.notes.lock().clone();
            report.bytes = link.bytes.load(Ordering::Relaxed);
        }
        report
    }

    /// Waits until this broker knows what the calling broker knew.
    pub async fn wait_applied(&self, index: i64) -> Result<(), MirrorError> {
        let is_applied = self.applied.wait_for(index).await;
        is_applied
            .then_some(())
            .ok_or_else(|| MirrorError::unavailable(format!("broker {} has stale metadata", self.node_id)))
    }

    /// Combines the reports of all brokers. The result has every partition of the mirror, by topic name and index.
    pub(crate) async fn gather(&self, mirror_id: Uuid) -> BrokerReport {
        let image = self.applied.image();
        let call = &MirrorCall::Report { mirror_id, applied_index: image.applied_index };
        let others: Vec<_> =
            image.brokers.unfenced().map(|broker| broker.id).filter(|id| *id != self.node_id).collect();
        let reports = join_all(others.into_iter().map(|broker| async move {
            let report = timeout(REPORT_TIMEOUT, self.call_peer(broker, call)).await;
            let report =
                report.unwrap_or_else(|_| Err(MirrorError::unavailable(format!("broker {broker} did not respond"))));
            report.unwrap_or_else(|error| BrokerReport { problems: vec![error.message], ..BrokerReport::default() })
        }))
        .await;
        let mut reported = BTreeMap::new();
        let mut problems = BTreeSet::new();
        let mut notes = Vec::new();
        for report in reports.into_iter().chain([self.report(mirror_id)]) {
            problems.extend(report.problems);
            notes.extend(report.notes);
            reported
                .extend(report.partitions.into_iter().map(|p| ((p.topic_id, p.status.partition, p.leader_epoch), p)));
        }
        let mut partitions = Vec::new();
        for local in image.topics.iter() {
            let Some(topic) = image.topics.mirrors().topic(local.id).filter(|topic| topic.mirror_id == mirror_id)
            else {
                continue;
            };
            partitions.extend((0..).zip(&local.partitions).map(|(index, partition)| {
                reported.remove(&(local.id, index, partition.leader_epoch)).unwrap_or_else(|| unreported(topic, index))
            }));
        }
        BrokerReport { partitions, problems: shortened(problems.into_iter().collect()), notes, bytes: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_counts_as_behind_until_a_report_has_it() {
        let absent = |topics: &[&str]| {
            let statuses = topics.iter().map(|topic| PartitionStatus { topic: (*topic).into(), ..Default::default() });
            let reports = Vec::from_iter(statuses.map(|status| PartitionReport { status, ..Default::default() }));
            count_absent(BTreeMap::from([("a", 2), ("b", 1)]), &reports)
        };
        assert_eq!(absent(&[]), 3);
        assert_eq!(absent(&["a", "b"]), 1);
        assert_eq!(absent(&["a", "a", "a", "deleted"]), 1);
        assert_eq!(absent(&["a", "a", "b"]), 0);
    }
}
