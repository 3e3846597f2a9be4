//! Gaps: offsets that the source deleted before the mirror copied them.
//!
//! A leader records a gap before its log passes it, in the metadata. The gap is a
//! problem until it is *consumed* or an operator accepts it. It is consumed once the partition has a group, every group
//! has committed an offset beyond the gap on the source, and no group reads the copy.
//!
//! Compaction removes a tombstone `delete.retention.ms` after it has removed the key's values, at the earliest. A
//! mirror that stays behind for longer may have copied a value and never see its tombstone. Such a gap is never
//! consumed. A leader stores from time to time that it is caught up, so that its successor knows how long the copy of
//! a quiet partition has been behind.

use std::collections::BTreeMap;
use std::ops::Range;

use futures_util::future::BoxFuture;
use goatq_metadata::decide::mirrors::{CaughtUp, GapChange, Gaps, MirrorChange};
use goatq_metadata::image::MetadataImage;
use goatq_protocol::record::Batch;
use goatq_protocol::{PartitionId, Uuid};
use goatq_rpc::mirror::{MirrorError, PartitionReport};
use tokio::time::{sleep, timeout};

use super::link::{Link, pattern};
use super::{Mirrors, SYNC_INTERVAL};

const PARTITIONS_PER_REQUEST: usize = 1_000;
/// How often a leader stores that it is caught up, within `delete.retention.ms`. By default that is once an hour.
const STORES_PER_RETENTION: i64 = 24;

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

/// Returns for how long the source may have been compacting the records from `offset` on. `own_ms` is the time until
/// which the leader itself knows that the copy was not behind.
pub(crate) fn behind_for_ms(known: &Gaps, own_ms: Option<i64>, offset: i64, now_ms: i64) -> i64 {
    // The log may have lost records since, and the clock may have been ahead.
    let stored = known.caught_up().filter(|it| it.end_offset <= offset && it.time_ms <= now_ms);
    let since_ms = own_ms.max(known.began_ms()).max(stored.map(|it| it.time_ms));
    now_ms.saturating_sub(since_ms.unwrap_or(0))
}

/// Returns whether to replace the `stored` time. All partitions with one retention are due together, and so share a
/// write.
fn is_due(stored: Option<CaughtUp>, latest: CaughtUp, retention_ms: i64) -> bool {
    let interval_ms = (retention_ms / STORES_PER_RETENTION).max(SYNC_INTERVAL.as_millis() as i64);
    // With a shorter retention, the stored time would be too old to help.
    interval_ms < retention_ms && stored.is_none_or(|it| it.time_ms / interval_ms != latest.time_ms / interval_ms)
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

/// Records gaps and progress, and removes the consumed gaps, until the task is aborted.
pub(crate) async fn run(mirrors: &Mirrors, link: &Link) {
    loop {
        let result = async {
            mirrors.record_gaps(link).await?;
            mirrors.record_progress(link).await?;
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

    /// Stores when the compacted partitions that this broker leads were last caught up, as far as that is due.
    async fn record_progress(&self, link: &Link) -> Result<(), MirrorError> {
        let image = self.applied.image();
        let all: Vec<_> = link.progress.lock().iter().filter_map(|(id, it)| Some((*id, it.caught_up?))).collect();
        let mut changes = Vec::new();
        for ((topic_id, index), latest) in all {
            let Some(partition) = self.partitions.get_by_id(topic_id, index) else { continue };
            let config = partition.config();
            if !config.compact || !image.topics.mirrors().is_read_only(topic_id) {
                continue;
            }
            let stored = Gaps::recorded(&image, link.mirror.id, topic_id, index).and_then(|gaps| gaps.caught_up());
            if is_due(stored, latest, config.log.delete_retention_ms) {
                changes.push((topic_id, index, GapChange::Add(latest.into())));
            }
        }
        self.change_gaps(link, changes).await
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

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: i64 = 3_600_000;

    fn at(time_ms: i64) -> CaughtUp {
        CaughtUp { time_ms, end_offset: 10 }
    }

    #[test]
    fn a_stored_time_covers_only_the_records_that_followed_it() {
        for (case, stored_ms, own_ms, offset, expected) in [
            ("a restart", 900, Some(100), 10, 100),
            ("a long outage", 200, Some(100), 10, 800),
            ("the leader has caught up since", 900, Some(990), 10, 10),
            ("the log has lost records", 900, Some(100), 9, 900),
            ("the clock was ahead", 1_001, Some(100), 10, 900),
        ] {
            assert_eq!(behind_for_ms(&at(stored_ms).into(), own_ms, offset, 1_000), expected, "{case}");
        }
    }

    #[test]
    fn progress_is_stored_hourly_by_default() {
        let writes_per_day = |retention_ms| {
            let mut stored = None;
            let mut writes = 0;
            for latest in (0..24 * HOUR_MS).step_by(1_000).map(at) {
                if is_due(stored, latest, retention_ms) {
                    stored = Some(latest);
                    writes += 1;
                }
            }
            writes
        };
        assert_eq!([24 * HOUR_MS, i64::MAX, 60_000, 5_000, 0].map(writes_per_day), [24, 1, 17_280, 0, 0]);
        assert!(is_due(Some(at(9 * HOUR_MS)), at(0), 24 * HOUR_MS), "the clock was ahead");
    }
}
