//! Gaps: offsets that the source deleted before the mirror copied them.
//!
//! A leader records a gap before its log passes it, in the metadata. The gap is a
//! problem until it is *consumed* or an operator accepts it. It is consumed once the partition has a group, every group
//! has committed an offset beyond the gap on the source, and no group reads the copy.
//!
//! Compaction removes a tombstone `delete.retention.ms` after it has removed the key's values, at the earliest. A
//! mirror that stays behind for longer may have copied a value and never see its tombstone. Such a gap is never
//! consumed.

use std::collections::BTreeMap;
use std::ops::Range;

use futures_util::future::BoxFuture;
use goatq_metadata::decide::mirrors::{GapChange, Gaps, MirrorChange};
use goatq_metadata::image::MetadataImage;
use goatq_protocol::record::Batch;
use goatq_protocol::{PartitionId, Uuid};
use goatq_rpc::mirror::{MirrorError, PartitionReport};
use tokio::time::{sleep, timeout};

use super::link::{Link, pattern};
use super::{Mirrors, SYNC_INTERVAL};

const PARTITIONS_PER_REQUEST: usize = 1_000;

/// Says what a partition lacks.
pub(crate) fn missing(report: &PartitionReport) -> String {
    let status = &report.status;
    format!("{}-{}: the source {} before the mirror copied them", status.topic, status.partition, status.gaps)
}

/// Says what a partition lacks, and what to do.
pub(crate) fn problem(mirror: &str, report: &PartitionReport) -> String {
    let remedy = match report.status.gaps.may_lack_tombstones() {
        true => "the copy may have keys that the source deleted, so delete the topic here to copy it anew, or",
        false => "check its consumers, then",
    };
    format!("{}; {remedy} run `goatq mirror accept-gaps {mirror}`", missing(report))
}

/// Returns the first and last offsets from `from` on at which compaction has removed records, as one range.
pub(crate) fn compacted(batches: &[Batch], from: i64) -> Option<Range<i64>> {
    let mut next = from;
    let mut found = None::<Range<i64>>;
    for header in batches.iter().map(Batch::header).filter(|header| header.next_offset() > from) {
        let end =
            if header.record_count <= header.last_offset_delta { header.next_offset() } else { header.base_offset };
        if next < end {
            found.get_or_insert(next..end).end = end;
        }
        next = header.next_offset();
    }
    found
}

fn id(report: &PartitionReport) -> PartitionId {
    (report.topic_id, report.status.partition)
}

impl Link {
    /// Returns a partition's gaps, or `None` if the mirror has neither seen a gap nor noted the copy's beginning.
    pub(crate) fn gaps(&self, image: &MetadataImage, id: PartitionId) -> Option<Gaps> {
        let mut gaps = Gaps::recorded(image, self.mirror.id, id.0, id.1);
        if let Some(unrecorded) = self.unrecorded_gaps.lock().get(&id) {
            gaps.get_or_insert_default().merge(unrecorded);
        }
        gaps
    }
}

/// Records gaps and removes the consumed ones, until the task is aborted.
pub(crate) async fn run(mirrors: &Mirrors, link: &Link) {
    loop {
        let result = async {
            mirrors.record_gaps(link).await?;
            mirrors.remove_consumed_gaps(link).await
        };
        let result = result.await;
        if result.is_ok() {
            link.set_problems("track gaps", Ok(Vec::new()));
            let _ = timeout(SYNC_INTERVAL, link.gap_noted.notified()).await;
        } else {
            link.set_problems("track gaps", result.map(|()| Vec::new()));
            sleep(SYNC_INTERVAL).await;
        }
    }
}

impl Mirrors {
    /// Moves the gaps from memory into the metadata.
    pub(crate) async fn record_gaps(&self, link: &Link) -> Result<(), MirrorError> {
        let image = self.applied.image();
        link.unrecorded_gaps.lock().retain(|id, _| image.topics.mirrors().is_read_only(id.0));
        let all = link.unrecorded_gaps.lock().clone();
        self.change_gaps(link, all.iter().map(|(id, gaps)| (id.0, id.1, GapChange::Add(gaps.clone()))).collect())
            .await?;
        link.unrecorded_gaps.lock().retain(|id, gaps| all.get(id) != Some(gaps));
        Ok(())
    }

    async fn change_gaps(&self, link: &Link, changes: Vec<(Uuid, i32, GapChange)>) -> Result<(), MirrorError> {
        for changes in changes.chunks(PARTITIONS_PER_REQUEST) {
            self.change(link.mirror.id, MirrorChange::Gaps(changes.to_vec())).await?;
        }
        Ok(())
    }

    async fn remove_gaps(&self, link: &Link, reports: &[&PartitionReport]) -> Result<(), MirrorError> {
        let mut changes = Vec::new();
        for (report, end) in reports.iter().filter_map(|report| Some((report, report.status.gaps.end()?))) {
            link.unrecorded_gaps.lock().entry(id(report)).and_modify(|gaps| gaps.remove_up_to(end));
            changes.push((report.topic_id, report.status.partition, GapChange::RemoveUpTo(end)));
        }
        self.change_gaps(link, changes).await
    }

    /// Returns the partitions that have gaps: first those whose gaps are all consumed, then the others.
    pub(crate) async fn split_by_consumed<'a>(
        &self,
        reports: &'a [PartitionReport],
    ) -> Result<[Vec<&'a PartitionReport>; 2], MirrorError> {
        let with_gaps: Vec<_> = reports.iter().filter(|report| !report.status.gaps.is_empty()).collect();
        let readers = self.readers(with_gaps.iter().map(|report| report.status.topic.clone()).collect()).await?;
        let mut lowest = BTreeMap::new();
        for (topic, partitions) in readers.groups.values().flatten() {
            for (partition, &offset) in partitions {
                lowest.entry((topic, *partition)).and_modify(|low| *low = offset.min(*low)).or_insert(offset);
            }
        }
        let (consumed, others) = with_gaps.into_iter().partition(|report| {
            let status = &report.status;
            !status.gaps.may_lack_tombstones()
                && lowest.get(&(&status.topic, status.partition)).copied() >= status.gaps.end()
        });
        Ok([consumed, others])
    }

    async fn remove_consumed_gaps(&self, link: &Link) -> Result<(), MirrorError> {
        let led = self.report(link.mirror.id).partitions;
        let [consumed, _] = self.split_by_consumed(&led).await?;
        self.remove_gaps(link, &consumed).await?;
        for report in consumed {
            tracing::info!(
                mirror = &*link.mirror.name,
                gap = missing(report),
                "every group has consumed a gap on the source"
            );
        }
        Ok(())
    }

    /// Accepts the current gaps of a mirror's topics, or of those that match a pattern. Returns a line per partition.
    pub fn accept_gaps<'a>(
        &'a self,
        name: &'a str,
        topics: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Vec<String>, MirrorError>> {
        Box::pin(async move {
            let link = self.link(self.find(name)?.id)?;
            let only = topics.map(pattern).transpose()?;
            let reports = self.gather(link.mirror.id).await.partitions;
            let accepted = reports.iter().filter(|report| {
                !report.status.gaps.is_empty() && only.as_ref().is_none_or(|only| only.matches(&report.status.topic))
            });
            let accepted: Vec<_> = accepted.collect();
            self.remove_gaps(&link, &accepted).await?;
            Ok(accepted.into_iter().map(missing).collect())
        })
    }
}
