//! Decides how much of each topic a reversed mirror keeps.
//!
//! A topic keeps the records that the source had copied at its promotion. Where that would not give it the source's
//! content, the whole topic becomes a recoverable deletion, and the mirror copies it anew.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytestring::ByteString;
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use goatq_metadata::decide::mirrors::MirrorChange;
use goatq_metadata::decide::mirrors::reversal::Reclaimed;
use goatq_metadata::decide::topics::{DeleteTopics, TopicReference};
use goatq_metadata::decide::undelete::HideTopics;
use goatq_metadata::image::{ConfigResource, TopicImage};
use goatq_metadata::record::MirrorRecord;
use goatq_protocol::Uuid;
use goatq_protocol::message::list_offsets::EARLIEST_TIMESTAMP;
use goatq_protocol::message::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use goatq_rpc::mirror::{
    BrokerReport, Diverged, EndOffsets, MirrorCall, MirrorError, PromotedMirror, PromotedTopic, Reversal,
};

use crate::Mirrors;
use crate::create::note;
use crate::link::Link;
use crate::source::{SourceMetadata, check};
use crate::topics::TOPICS_PER_REQUEST;

/// How long a topic that is set aside stays recoverable, at least.
const RECOVERABLE_MS: i64 = 7 * 24 * 3_600_000;
const PARALLEL_READS: usize = 16;

#[derive(Default)]
pub(super) struct Reclaiming {
    kept: Vec<Reclaimed>,
    set_aside: Vec<TopicReference>,
    /// The end offsets of the kept partitions.
    pub(super) ends: EndOffsets,
}

/// One partition in both clusters.
struct Logs {
    local: Range<i64>,
    /// The end of the records that this cluster has in its object store.
    tiered_end: i64,
    /// The end of the records that compaction has seen.
    cleaned_end: i64,
    /// The end of the records that the source had copied.
    fork: i64,
    /// `None` if the source lacks the partition.
    source_start: Option<i64>,
    /// The source's first record that has not expired, if it has to be known.
    first_unexpired: Option<i64>,
}

impl Logs {
    fn has_diverged(&self) -> bool {
        self.local.end > self.fork
    }

    fn can_rewind(&self, is_compacted: bool) -> bool {
        self.tiered_end <= self.fork && !(is_compacted && self.cleaned_end > self.fork)
    }

    /// Returns why the source's log cannot continue the local one.
    fn obstacle(&self, is_compacted: bool) -> Option<&'static str> {
        let Some(source_start) = self.source_start else { return Some("it has more partitions than on the source") };
        if source_start > self.fork.min(self.local.end) {
            Some("the source has deleted the common records")
        } else if self.local.start > self.first_unexpired.unwrap_or(source_start).min(self.fork) {
            Some("this cluster has deleted records that the source has")
        } else if self.tiered_end > self.fork {
            Some("diverged records are in the object store")
        } else {
            (is_compacted && self.has_diverged()).then_some("diverged records may have replaced common ones")
        }
    }
}

/// The source's start offsets, and the ends of the leader epochs before the promotion.
#[derive(Default)]
struct SourceOffsets {
    starts: BTreeMap<(ByteString, i32), i64>,
    epoch_ends: BTreeMap<(ByteString, i32), i64>,
}

impl SourceOffsets {
    async fn read(link: &Link, source: &SourceMetadata, promoted: &PromotedMirror) -> Result<Self, MirrorError> {
        let mut by_broker = BTreeMap::<_, (Vec<_>, BTreeMap<_, Vec<_>>)>::new();
        for PromotedTopic { origin, topic_id, .. } in promoted.topics.iter().filter(|it| it.topic_id.is_some()) {
            let name = &origin.name;
            let problem = |what| MirrorError::unavailable(format!("topic {name}: {what} on the source"));
            let listed = source.topics.get(name).filter(|listed| Some(listed.topic_id) == *topic_id);
            for partition in
                (0..).take(listed.ok_or_else(|| problem("the mirror may not describe it"))?.partitions.len())
            {
                let leader = source.leader(name, partition).ok_or_else(|| problem("a partition has no leader"));
                let (address, current_leader_epoch) = leader?;
                let (wanted, epochs) = by_broker.entry(address).or_default();
                wanted.push((name.clone(), partition, current_leader_epoch));
                let leader_epoch = origin.fork(partition).epoch - 1;
                epochs.entry(name.clone()).or_default().push(OffsetForLeaderPartition {
                    partition,
                    current_leader_epoch,
                    leader_epoch,
                });
            }
        }
        let mut found = Self::default();
        for (address, (wanted, epochs)) in by_broker {
            let topics =
                epochs.into_iter().map(|(topic, partitions)| OffsetForLeaderTopic { topic, partitions }).collect();
            for topic in
                link.source.send(address, &OffsetForLeaderEpochRequest { replica_id: -1, topics }, 4).await?.topics
            {
                for end in topic.partitions {
                    check(end.error_code, &topic.topic).map_err(MirrorError::unavailable)?;
                    found.epoch_ends.insert((topic.topic.clone(), end.partition), end.end_offset);
                }
            }
            // Read last, so that they show every deletion that has affected the epochs.
            let starts = link.source.list_offsets(address, &wanted, EARLIEST_TIMESTAMP).await?;
            for (name, partition, _) in wanted {
                let start = starts.get(&name).and_then(|topic| topic.get(&partition));
                let start = start.ok_or_else(|| {
                    MirrorError::unavailable(format!("the source did not return the offsets of {name}"))
                })?;
                found.starts.insert((name, partition), *start);
            }
        }
        Ok(found)
    }
}

/// Returns where the source's own records begin. An epoch whose records are deleted seems to end at the log start.
fn fork_offset(copied: i64, epoch_end: Option<i64>, source_start: Option<i64>) -> i64 {
    match epoch_end.filter(|end| *end >= 0) {
        Some(end) if Some(end) > source_start => end,
        end => copied.min(end.unwrap_or(copied)),
    }
}

impl Mirrors {
    pub(super) async fn plan_reclaiming(
        &self,
        link: &Link,
        source: &SourceMetadata,
        promoted: &PromotedMirror,
        report: &mut Reversal,
    ) -> Result<Reclaiming, MirrorError> {
        let image = self.applied.image();
        let offsets = SourceOffsets::read(link, source, promoted).await?;
        let mut plan = Reclaiming::default();
        let pairs = Vec::from_iter(promoted.topics.iter().filter_map(|copy| {
            Some((copy, image.topics.by_name(&copy.origin.name).filter(|it| it.id == copy.origin.source_topic_id)?))
        }));
        let mut all_logs = Vec::new();
        for pairs in pairs.chunks(PARALLEL_READS) {
            let reads = pairs.iter().map(|(copy, local)| self.read_logs(link, source, &offsets, copy, local));
            all_logs.extend(try_join_all(reads).await?);
        }
        for ((copy, local), logs) in pairs.into_iter().zip(all_logs) {
            let name = &copy.origin.name;
            let follows = image.topics.mirrors().topic(local.id).filter(|it| !it.promoted).map(|it| it.mirror_id);
            if follows.is_some_and(|mirror_id| mirror_id != link.mirror.id) {
                return Err(MirrorError::invalid(format!("Another mirror or a restore writes topic {name}.")));
            }
            let diverged = || (0..).zip(&logs).filter(|(_, log)| log.has_diverged());
            report.diverged.extend(diverged().map(|(partition, log)| Diverged {
                topic: name.clone(),
                partition,
                first_offset: log.fork,
                last_offset: log.local.end - 1,
            }));
            let is_compacted =
                copy.is_compacted || self.config.topic(image.config(&ConfigResource::topic(&**name))).compact;
            let obstacle = match copy.topic_id {
                None => Some("the source has deleted it"),
                Some(_) if copy.may_lack_tombstones => {
                    Some("the source may have removed tombstones since its promotion")
                }
                Some(_) => logs.iter().find_map(|log| log.obstacle(is_compacted)),
            };
            // An earlier pass may have reclaimed the topic. To hide it then would delete it for good.
            if let Some(obstacle) = obstacle.filter(|_| follows.is_none()) {
                report.set_aside.insert(name.clone(), obstacle.to_owned());
                plan.set_aside.push(TopicReference { name: None, id: local.id });
                continue;
            }
            if diverged().any(|(_, log)| !log.can_rewind(is_compacted)) {
                return Err(MirrorError::invalid(format!(
                    "Topic {name} got records during the reversal, which are compacted or tiered by now. Promote the \
                     mirror with --force, and reverse it again."
                )));
            }
            let is_due = follows.is_none() || diverged().next().is_some();
            report.kept.insert(name.clone());
            plan.ends.insert(name.clone(), (0..).zip(logs.iter().map(|log| log.fork.min(log.local.end))).collect());
            plan.kept.extend(copy.topic_id.filter(|_| is_due).map(|source_topic_id| Reclaimed {
                topic_id: local.id,
                source_topic_id,
                rewinds: diverged().map(|(partition, log)| (partition, log.fork)).collect(),
                behind_since_ms: is_compacted.then_some(copy.origin.promoted_ms),
            }));
        }
        report.diverged.sort_by_key(|it| (it.topic.clone(), it.partition));
        self.report_returning(link, promoted, report);
        self.report_other_topics(link, source, report);
        Ok(plan)
    }

    fn report_returning(&self, link: &Link, promoted: &PromotedMirror, report: &mut Reversal) {
        let image = self.applied.image();
        let is_returning = |copy: &&PromotedTopic| {
            let id = copy.origin.source_topic_id;
            copy.topic_id.is_some() && image.topics.by_id(&id).is_none() && link.mirror.id.is_zero()
        };
        let returning: Vec<_> = promoted.topics.iter().filter(is_returning).map(|copy| &copy.origin.name).collect();
        report.warnings.extend(note(
            "topics that were deleted here return from the source",
            &returning,
            "delete them there first",
        ));
    }

    /// Plans once more, when every broker refuses producers.
    pub(super) async fn plan_again(
        &self,
        mirror: Arc<MirrorRecord>,
        promoted: &PromotedMirror,
        report: &mut Reversal,
    ) -> Result<Reclaiming, MirrorError> {
        let image = self.controller.image();
        self.wait_applied(image.applied_index).await?;
        let call = MirrorCall::Report { mirror_id: mirror.id, applied_index: image.applied_index };
        let others: Vec<_> =
            image.brokers.unfenced().map(|broker| broker.id).filter(|id| *id != self.node_id).collect();
        for broker in others {
            self.call_peer::<BrokerReport>(broker, &call).await?;
        }
        let link = Link::new(self, mirror)?;
        let source = link.refresh().await?;
        self.plan_reclaiming(&link, &source, promoted, report).await
    }

    fn report_other_topics(&self, link: &Link, source: &SourceMetadata, report: &mut Reversal) {
        let image = self.applied.image();
        let is_free = |name: &ByteString| image.topics.by_name(name).is_none() || report.set_aside.contains_key(name);
        report.copied = source.topics.keys().filter(|name| link.selects(name) && is_free(name)).cloned().collect();
        let names = image.topics.iter().map(|topic| &topic.name);
        let unrelated = names.filter(|name| link.selects(name) && !report.kept.contains(*name) && !is_free(name));
        let (taken, own): (Vec<_>, Vec<_>) = unrelated.partition(|name| source.topics.contains_key(*name));
        report.not_copied.extend(note(
            "topics whose names other topics have here",
            &taken,
            "delete those if nobody needs them",
        ));
        report.warnings.extend(note("topics that the source never had", &own, "they stay writable"));
    }

    async fn read_logs(
        &self,
        link: &Link,
        source: &SourceMetadata,
        offsets: &SourceOffsets,
        copy: &PromotedTopic,
        topic: &TopicImage,
    ) -> Result<Vec<Logs>, MirrorError> {
        let reads = stream::iter(0..topic.partition_count()).map(|index| async move {
            let name = &topic.name;
            let local = self.read_local(topic, index, i64::MAX).await;
            let local = local.map_err(|error| MirrorError::unavailable(format!("{name}-{index}: {error}")))?;
            let key = (name.clone(), index);
            let source_start = offsets.starts.get(&key).copied();
            let mut first_unexpired = None;
            if source_start.is_some_and(|start| start < local.log_start_offset)
                && let Some((time_ms, (address, epoch))) = copy.expired_before_ms.zip(source.leader(name, index))
            {
                let found = link.source.list_offsets(address, &[(name.clone(), index, epoch)], time_ms).await?;
                first_unexpired = found.get(name).and_then(|topic| topic.get(&index)).copied();
            }
            Ok(Logs {
                local: local.log_start_offset..local.log_end_offset,
                tiered_end: self
                    .applied
                    .image()
                    .topics
                    .remote_logs()
                    .get(topic.id, index)
                    .map_or(0, |it| it.end_offset()),
                cleaned_end: local.first_dirty_offset,
                fork: fork_offset(copy.origin.fork(index).copied, offsets.epoch_ends.get(&key).copied(), source_start),
                source_start,
                first_unexpired,
            })
        });
        reads.buffered(PARALLEL_READS).try_collect().await
    }

    pub(super) async fn reclaim(&self, mirror_id: Uuid, plan: &Reclaiming) -> Result<(), MirrorError> {
        let retention_ms = self.config.deleted_topic_retention_ms(&self.applied.image()).max(RECOVERABLE_MS);
        for topics in plan.set_aside.chunks(TOPICS_PER_REQUEST) {
            let delete = DeleteTopics { topics: topics.to_vec() };
            let hidden =
                self.controller.submit(HideTopics { delete, now_ms: self.clock.wall_ms(), retention_ms }).await?;
            hidden.topics.into_iter().try_for_each(|(_, result)| result.map_err(MirrorError::unavailable))?;
        }
        for topics in plan.kept.chunks(TOPICS_PER_REQUEST) {
            self.change(mirror_id, MirrorChange::Reclaim(topics.to_vec())).await.map_err(MirrorError::unavailable)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fork_is_the_end_of_the_copied_epochs_while_the_source_has_it() {
        assert_eq!(fork_offset(40, Some(50), Some(10)), 50);
        assert_eq!(fork_offset(40, Some(30), Some(10)), 30, "an unclean election");
        assert_eq!(fork_offset(40, Some(70), Some(70)), 40, "retention");
        assert_eq!(fork_offset(0, Some(-1), Some(0)), 0, "a new or stopped partition");
    }

    #[test]
    fn a_log_is_kept_only_if_the_source_continues_it() {
        let usual = || Logs {
            local: 10..60,
            tiered_end: 50,
            cleaned_end: 51,
            fork: 50,
            source_start: Some(10),
            first_unexpired: None,
        };
        assert_eq!([false, true].map(|is_compacted| usual().can_rewind(is_compacted)), [true, false]);
        for (number, (logs, kept)) in [
            (usual(), [true, false]),
            (Logs { local: 0..50, source_start: Some(50), ..usual() }, [true, true]),
            (Logs { local: 20..50, first_unexpired: Some(20), ..usual() }, [true, true]),
            (Logs { local: 20..50, first_unexpired: Some(19), ..usual() }, [false, false]),
            (Logs { local: 55..60, first_unexpired: Some(70), ..usual() }, [false, false]),
            (Logs { source_start: Some(51), ..usual() }, [false, false]),
            (Logs { source_start: None, ..usual() }, [false, false]),
            (Logs { tiered_end: 51, ..usual() }, [false, false]),
        ]
        .into_iter()
        .enumerate()
        {
            assert_eq!([false, true].map(|is_compacted| logs.obstacle(is_compacted).is_none()), kept, "{number}");
        }
    }
}
