//! Promotes mirrored topics. The checks change nothing that mirroring would not, and the promotion is one metadata
//! entry, so an attempt can fail or be repeated at any point.
//!
//! A mirror cannot stop the source's clients. It requires that offsets stand still for [`QUIET_PERIOD`], and warns if
//! they have moved by the time the topics are writable.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all, try_join_all};
use goatq_config::schemas::TOPIC as SCHEMAS;
use goatq_metadata::decide::mirrors::MirrorChange;
use goatq_metadata::decide::mirrors::reversal::Circumstances;
use goatq_protocol::message::ListTransactionsRequest;
use goatq_protocol::message::list_offsets::{EARLIEST_TIMESTAMP, LATEST_TIMESTAMP};
use goatq_protocol::{ErrorCode, Uuid};
use goatq_rpc::mirror::{
    CopiedOffsets, MirrorCall, MirrorError, MirrorState, PartitionReport, Promote, Promotion, RISK,
};
use goatq_runtime::re2::Pattern;
use tokio::time::{sleep, timeout};

use super::link::{Link, locate, pattern, shortened};
use super::restore::{is_restore, unfinished};
use super::schemas::id_floor;
use super::source::{SourceMetadata, check};
use super::status::end_offsets;
use super::{Mirrors, PEER_WAIT, RETRY_BACKOFF, gaps, queues, reverse};

const QUIET_PERIOD: Duration = Duration::from_secs(1);
/// How long to wait for the leaders, and for the source, after the promotion.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// What prevents a promotion.
struct Blockers(Vec<String>);

impl From<MirrorError> for Blockers {
    fn from(error: MirrorError) -> Self {
        Self(vec![error.message])
    }
}

fn require_none(blockers: Vec<String>) -> Result<(), Blockers> {
    if blockers.is_empty() { Ok(()) } else { Err(Blockers(blockers)) }
}

fn about(report: &PartitionReport, message: &str) -> String {
    format!("{}-{}: {message}", report.status.topic, report.status.partition)
}

/// Returns how a copy differs from a source log with these start and end offsets.
fn difference(report: &PartitionReport, start: i64, end: i64) -> Option<String> {
    match report.status.end_offset {
        copied if copied < end => Some(format!("{} offset(s) behind the source", end - copied)),
        _ if report.log_end > end => Some(format!("ends at offset {}, but the source at {end}", report.log_end)),
        _ if report.log_start < start => Some("has records that the source has deleted".to_owned()),
        _ => None,
    }
}

/// One attempt to promote.
struct Attempt<'a> {
    mirrors: &'a Mirrors,
    link: &'a Link,
    only: Option<&'a Pattern>,
    /// The partitions to promote.
    partitions: Vec<PartitionReport>,
    warnings: Vec<String>,
    /// The gaps that are not consumed.
    gaps: Vec<String>,
    /// The topics that the source has deleted.
    deleted: BTreeSet<Uuid>,
}

impl Mirrors {
    /// Promotes topics if nothing prevents it now.
    pub fn promote<'a>(&'a self, options: &'a Promote) -> BoxFuture<'a, Result<Promotion, MirrorError>> {
        Box::pin(async move {
            let mirror = self.find(&options.name)?;
            if is_restore(&mirror) {
                return Err(MirrorError::invalid(unfinished(&mirror)));
            }
            let only = options.topics.as_deref().map(pattern).transpose()?;
            if let Some(only) = &only
                && !self.applied.image().topics.mirrors().topics_of(mirror.id).any(|topic| only.matches(&topic.name))
            {
                return Err(MirrorError::new(
                    ErrorCode::UnknownTopicOrPartition,
                    "No topic of the mirror matches --topics.",
                ));
            }
            if mirror.promoted {
                return Ok(Promotion { promoted: true, ..Promotion::default() });
            }
            let link = self.link(mirror.id)?;
            let mut attempt = Attempt {
                mirrors: self,
                link: &link,
                only: only.as_ref(),
                partitions: Vec::new(),
                warnings: Vec::new(),
                gaps: Vec::new(),
                deleted: BTreeSet::new(),
            };
            if options.force {
                attempt.accept_as_is().await;
            } else {
                let checked = timeout(PEER_WAIT, Box::pin(attempt.check(options.accept_gaps))).await;
                let timed_out = || vec!["the checks timed out: the source or a broker responds too slowly".to_owned()];
                if let Err(Blockers(blockers)) = checked.unwrap_or_else(|_| Err(Blockers(timed_out()))) {
                    return Ok(Promotion { blockers: shortened(blockers), gaps: attempt.gaps, ..Promotion::default() });
                }
            }
            let promoted = attempt.partitions.iter().map(|report| &*report.status.topic).collect();
            attempt.warnings.extend(queues::stranded(&self.applied.image(), mirror.id, &promoted));
            let topics = attempt.source_epochs();
            let count = topics.len();
            if !options.dry_run {
                self.change(mirror.id, attempt.promotion(topics, options.force)).await?;
                if timeout(CONFIRM_TIMEOUT, Box::pin(attempt.confirm(options.force))).await.is_err() {
                    attempt
                        .warnings
                        .push("a leader or the source did not confirm the end offsets after the promotion".to_owned());
                }
            }
            Ok(Promotion {
                promoted: !options.dry_run,
                topics: count,
                partitions: attempt.partitions.len(),
                aborted_transactions: attempt.open_producers().len(),
                blockers: Vec::new(),
                warnings: shortened([&attempt.gaps[..], &attempt.warnings].concat()),
                gaps: attempt.gaps,
            })
        })
    }
}

impl Attempt<'_> {
    async fn gather(&self) -> Vec<PartitionReport> {
        let mut partitions = self.mirrors.gather(self.link.mirror.id).await.partitions;
        partitions.retain(|report| self.only.is_none_or(|only| only.matches(&report.status.topic)));
        partitions
    }

    async fn select(&mut self) {
        self.partitions = self.gather().await;
        self.partitions.retain(|report| report.status.state != MirrorState::Promoted);
    }

    fn open_producers(&self) -> BTreeSet<i64> {
        self.partitions.iter().flat_map(|report| &report.open_producers).copied().collect()
    }

    /// Returns the highest source leader epoch that this broker or the partition's leader has seen.
    fn source_epochs(&self) -> Vec<(Uuid, Vec<i32>)> {
        let source = self.link.metadata.borrow().clone();
        let mut topics: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
        for PartitionReport { status, topic_id, source_epoch, .. } in &self.partitions {
            let known = source.as_ref().and_then(|source| source.partition(&status.topic, status.partition));
            topics.entry(*topic_id).or_default().push(known.map_or(0, |known| known.leader_epoch).max(*source_epoch));
        }
        topics.into_iter().collect()
    }

    fn promotion(&self, topics: Vec<(Uuid, Vec<i32>)>, force: bool) -> MirrorChange {
        let whole = self.only.is_none();
        let mut copied: BTreeMap<Uuid, Vec<_>> = BTreeMap::new();
        for PartitionReport { status, topic_id, .. } in &self.partitions {
            let end = (status.state != MirrorState::Stopped).then_some(status.end_offset.max(0));
            copied.entry(*topic_id).or_default().push(end);
        }
        let now_ms = self.mirrors.clock.wall_ms();
        let has_registry = self.link.selects(SCHEMAS) && self.only.is_none_or(|only| only.matches(SCHEMAS));
        let may_lack_ids = has_registry && (force || reverse::has_dropped_schemas(&self.link.mirror));
        let schema_id_floor = may_lack_ids.then(|| id_floor(now_ms));
        let circumstances = Circumstances { now_ms, is_forced: force, schema_id_floor, copied };
        MirrorChange::PromoteReversibly { topics, whole, circumstances }
    }

    /// Finds the topics that the source has deleted. They have nothing left to copy.
    async fn find_deleted(&mut self, source: &SourceMetadata) -> Result<(), Blockers> {
        let unlisted = self.partitions.iter().filter(|report| !source.topics.contains_key(&report.status.topic));
        let ids: BTreeMap<_, _> = unlisted.map(|report| (report.status.topic.clone(), report.topic_id)).collect();
        for name in self.link.source.deleted_topics(source, ids.keys().cloned().collect()).await? {
            self.deleted.extend(ids.get(&name));
            self.warnings
                .push(format!("the source has deleted topic {name}; to do the same, run `goatq topic delete {name}`"));
        }
        Ok(())
    }

    /// Iterates over the partitions that the source still has.
    fn following(&self) -> impl Iterator<Item = &PartitionReport> {
        self.partitions.iter().filter(|report| !self.deleted.contains(&report.topic_id))
    }

    async fn accept_as_is(&mut self) {
        self.select().await;
        self.warnings.extend(self.mirrors.gather(self.link.mirror.id).await.notes);
        let level = self.link.metadata.borrow().as_ref().and_then(|source| source.format_level);
        let idle = self.mirrors.idle_copies(self.link, level, &self.mirrors.applied.image());
        let names: BTreeSet<_> = self.partitions.iter().map(|report| &report.status.topic).collect();
        self.warnings.extend(names.into_iter().filter_map(|it| Some(format!("{RISK}topic {it}: {}", idle.stops(it)?))));
        self.warnings.extend(reverse::incomplete_copies(&self.mirrors.applied.image(), self.link, &self.partitions));
        self.warnings.extend(self.partitions.iter().filter_map(|report| match report.status.lag {
            _ if report.status.state == MirrorState::Stopped => Some(about(report, report.status.message.as_deref()?)),
            Some(0) => None,
            Some(lag) => Some(about(report, &format!("{lag} offset(s) behind when the source last responded"))),
            None => Some(about(report, "its lag is unknown")),
        }));
        self.gaps = self.partitions.iter().filter(|report| !report.status.gaps.is_empty()).map(gaps::missing).collect();
    }

    async fn check(&mut self, accept_gaps: bool) -> Result<(), Blockers> {
        require_none(Vec::from_iter(reverse::unfinished(&self.link.mirror)))?;
        let (source, _) = self.copy_metadata().await?;
        self.select().await;
        self.find_deleted(&source).await?;
        self.compare_logs(&source).await?;
        self.copy_offsets().await?;
        sleep(QUIET_PERIOD).await;
        let (source, notes) = self.copy_metadata().await?;
        self.warnings.extend(notes);
        // Before the last comparison, which then finds the markers of any transaction that ended in between.
        self.check_transactions(&source).await?;
        let CopiedOffsets { changed, active, .. } = self.copy_offsets().await?;
        require_none(
            changed
                .iter()
                .map(|group| format!("group {group} still commits offsets on the source; stop its consumers"))
                .collect(),
        )?;
        self.warnings.extend(
            active
                .iter()
                .map(|group| format!("group {group} has members on the source; their later commits are not copied")),
        );
        self.check_gaps(accept_gaps).await?;
        self.compare_logs(&source).await
    }

    /// Requires that every gap is consumed or accepted.
    async fn check_gaps(&mut self, accept: bool) -> Result<(), Blockers> {
        let unconsumed = match self.mirrors.split_by_consumed(&self.partitions).await {
            Ok([_, unconsumed]) => unconsumed,
            Err(_) if accept => self.partitions.iter().filter(|report| !report.status.gaps.is_empty()).collect(),
            Err(error) => return Err(error.into()),
        };
        let problems = unconsumed.iter().map(|report| gaps::problem(&self.link.mirror.name, report)).collect();
        self.gaps = unconsumed.into_iter().map(gaps::missing).collect();
        require_none(if accept { Vec::new() } else { problems })
    }

    /// Also returns where the ACLs and settings differ from the source's on purpose, and the risks of pins.
    async fn copy_metadata(&self) -> Result<(Arc<SourceMetadata>, Vec<String>), Blockers> {
        let source = self.link.refresh().await?;
        let access = self.mirrors.copy_access(self.link, &source).await;
        require_none(access.problems.clone())?;
        let topics = self.mirrors.copy_topics(self.link, &source, self.only, &access).await?;
        require_none(topics.problems)?;
        Ok((source, [topics.risks, access.defects, access.notes].concat()))
    }

    /// Requires that each leader has compared its log with the source's current leader, and has committed all of it.
    async fn compare_logs(&self, source: &SourceMetadata) -> Result<(), Blockers> {
        let image = self.mirrors.applied.image();
        let (mut blockers, mut by_broker) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for report in self.following() {
            let Some(topic) = image.topics.mirrors().topic(report.topic_id) else { continue };
            match locate(source, topic, report.status.partition) {
                Ok((address, epoch))
                    if report.status.state == MirrorState::Mirroring && report.source_epoch == epoch =>
                {
                    by_broker.entry(address).or_default().push(report);
                }
                Ok(_) => blockers.push(about(
                    report,
                    report.status.message.as_deref().unwrap_or("not compared with the source yet"),
                )),
                Err((_, message)) => blockers.push(about(report, message)),
            }
        }
        let mut comparisons = Vec::new();
        for (address, reports) in by_broker {
            comparisons.push(async move {
                let wanted: Vec<_> =
                    reports.iter().map(|r| (r.status.topic.clone(), r.status.partition, r.source_epoch)).collect();
                let starts = self.link.source.list_offsets(address, &wanted, EARLIEST_TIMESTAMP).await?;
                let ends = self.link.source.list_offsets(address, &wanted, LATEST_TIMESTAMP).await?;
                let differences = reports.iter().filter_map(|report| {
                    match [&starts, &ends]
                        .map(|offsets| offsets.get(&report.status.topic)?.get(&report.status.partition))
                    {
                        [Some(start), Some(end)] => Some(about(report, &difference(report, *start, *end)?)),
                        _ => Some(about(report, "the source did not return its offsets")),
                    }
                });
                Ok::<Vec<_>, MirrorError>(differences.collect())
            });
        }
        blockers.extend(try_join_all(comparisons).await?.concat());
        require_none(blockers)
    }

    /// Requires that the source has not decided any transaction that is open here. Aborting one that it is committing
    /// would drop acknowledged records.
    async fn check_transactions(&self, source: &SourceMetadata) -> Result<(), Blockers> {
        let mut unexplained = self.open_producers();
        let ids = self.mirrors.applied.image().topics.mirrors().producer_ids();
        let Some(ids) = ids.filter(|_| !unexplained.is_empty()) else { return Ok(()) };
        let request = ListTransactionsRequest { state_filters: vec!["Ongoing".into()], ..Default::default() };
        for response in join_all(source.brokers.values().map(|it| self.link.source.send(it, &request, 0))).await {
            let response = match response {
                Err(error) if error.code == ErrorCode::UnsupportedVersion.code() => continue,
                response => response?,
            };
            check(response.error_code, "its transactions")?;
            for id in response.transaction_states.iter().filter_map(|txn| ids.stored_id(txn.producer_id)) {
                unexplained.remove(&id);
            }
        }
        let open = self.following().filter(|report| report.open_producers.iter().any(|id| unexplained.contains(id)));
        let message =
            "has an open transaction that the source does not list as ongoing; wait until it ends, or abort it there";
        require_none(open.map(|report| about(report, message)).collect())
    }

    /// Has every broker copy the offsets of its groups.
    async fn copy_offsets(&self) -> Result<CopiedOffsets, Blockers> {
        let mirrors = self.mirrors;
        let mirror_id = self.link.mirror.id;
        let image = self.mirrors.applied.image();
        let applied_index = image.applied_index;
        let ends = &end_offsets(&self.partitions);
        let brokers: Vec<_> = image.brokers.unfenced().map(|broker| broker.id).collect();
        let results = join_all(brokers.into_iter().map(|broker| async move {
            match broker == mirrors.node_id {
                true => mirrors.copy_final_offsets(mirror_id, applied_index, ends.clone()).await,
                false => {
                    mirrors
                        .call_peer(broker, &MirrorCall::CopyOffsets { mirror_id, applied_index, ends: ends.clone() })
                        .await
                }
            }
        }))
        .await;
        let mut all = CopiedOffsets::default();
        for copied in results {
            let copied = copied?;
            all.shards.extend(copied.shards);
            all.changed.extend(copied.changed);
            all.active.extend(copied.active);
            all.problems.extend(copied.problems);
        }
        all.problems.extend(mirrors.require_all_shards(&all.shards).err().map(|error| error.message));
        require_none(std::mem::take(&mut all.problems)).map(|()| all)
    }

    /// Waits until the leaders accept writes and have aborted the open transactions, then checks the source once more.
    async fn confirm(&mut self, force: bool) {
        let is_ready = |report: &PartitionReport| report.status.end_offset >= 0 && report.open_producers.is_empty();
        while !self.gather().await.iter().all(is_ready) {
            sleep(RETRY_BACKOFF).await;
        }
        let source = self.link.metadata.borrow().clone();
        if let Some(source) = source.filter(|_| !force)
            && let Err(Blockers(changes)) = self.compare_logs(&source).await
        {
            self.warnings
                .extend(changes.iter().map(|change| format!("the source changed during the promotion: {change}")));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_with_records_that_the_source_has_deleted_blocks_the_promotion() {
        let mut report = PartitionReport { log_start: 3, log_end: 9, ..PartitionReport::default() };
        report.status.end_offset = 9;
        assert_eq!(difference(&report, 3, 9), None);
        assert_eq!(difference(&report, 4, 9).as_deref(), Some("has records that the source has deleted"));
    }
}
