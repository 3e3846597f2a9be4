//! Copies queues: their group configs, and which of their records are finished.
//!
//! A copy is a registered queue, also if the source's is not. From a source that cannot export a queue's state, the
//! mirror copies the start offsets, so the records after them run again.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use futures_util::future::{join_all, try_join_all};
use goatq_config::queue::{GroupQueue, TopicQueue, pause, registry};
use goatq_coordinator::share::state::ShareKey;
use goatq_metadata::decide::mirrors::copied_settings;
use goatq_metadata::image::{ConfigKind, ConfigResource, MetadataImage, TopicImage};
use goatq_net::pipelines::WIDTH;
use goatq_protocol::{ErrorCode, Uuid};
use goatq_rpc::mirror::{EndOffsets, MirrorError};
use goatq_rpc::queue_backlog::{EXPORT, QueueBacklogRequest, QueueSnapshot, VERSION};
use goatq_text::host_port::HostPort;

use super::Mirrors;
use super::link::Link;
use super::offsets::{is_share_group, list_groups};
use super::share_groups::{GroupConfigs, Starts, read_configs, read_starts};
use super::source::{SourceMetadata, check};

type Values = BTreeMap<String, String>;

/// How many partitions of a queue are copied at once. The state of each may take megabytes.
const PARALLEL_EXPORTS: usize = 8;

/// A share group of the source.
struct SourceGroup {
    configs: Values,
    /// Whether the source is a goatQ release that knows QueueBacklog.
    exports: bool,
    /// By topic and partition. A partition that has not started has none.
    starts: Starts,
}

/// The source's queues.
#[derive(Default)]
pub(crate) struct SourceQueues {
    /// The configs that their copies should have.
    pub(crate) wanted: BTreeMap<ConfigResource, Values>,
    /// Whether the source has no other queues to copy.
    pub(crate) is_complete: bool,
    /// Why others are not copied.
    pub(crate) notes: Vec<String>,
}

/// Returns the queues that follow a mirror's source.
pub(crate) fn copied(image: &MetadataImage, mirror_id: Uuid) -> BTreeSet<String> {
    let groups = copied_settings(image, mirror_id).into_keys().filter(|it| it.kind == ConfigKind::Group);
    groups.map(|it| it.name).filter(|name| !GroupQueue::of(image, name).topics.is_empty()).collect()
}

/// Warns of the queues on the `promoted` topics whose dead-letter topics would stay read-only.
pub(crate) fn stranded(image: &MetadataImage, mirror_id: Uuid, promoted: &BTreeSet<&str>) -> Vec<String> {
    let warn = |name: String| {
        let GroupQueue { topics, dead_letters, .. } = GroupQueue::of(image, &name);
        let target = image.topics.by_name(&dead_letters?.topic)?;
        let stays = image.topics.mirrors().is_read_only(target.id) && !promoted.contains(&*target.name);
        (stays && topics.iter().any(|topic| promoted.contains(topic.as_str())))
            .then(|| format!("queue {name:.200} keeps its failed jobs until you also promote topic {}", target.name))
    };
    copied(image, mirror_id).into_iter().filter_map(warn).collect()
}

async fn read_group(link: &Link, coordinator: &HostPort, name: &ByteString) -> Result<SourceGroup, MirrorError> {
    let GroupConfigs { own, exports } = read_configs(link, coordinator, name).await?;
    let mut starts = read_starts(link, coordinator, name, None).await?;
    starts.values_mut().for_each(|partitions| partitions.retain(|_, start| *start >= 0));
    Ok(SourceGroup { configs: own, exports, starts })
}

impl SourceGroup {
    /// Returns the configs of a copy, or `None` for a plain share group.
    fn into_queue(mut self, image: &MetadataImage) -> Option<Values> {
        let settings = GroupQueue::build(&self.configs);
        if settings.topics.is_empty() {
            let started = self.starts.iter().filter(|(_, starts)| !starts.is_empty());
            let topics: Vec<_> = started.map(|(topic, _)| &**topic).collect();
            let is_queue = !settings.is_plain() || topics.iter().any(|topic| TopicQueue::of(image, topic).is_some());
            if topics.is_empty() || !is_queue {
                return None;
            }
            self.configs.insert(registry::TOPICS.to_owned(), topics.join(","));
        }
        Some(self.configs)
    }

    async fn snapshot(
        &self,
        (link, coordinator): (&Link, &HostPort),
        request: QueueBacklogRequest,
    ) -> Result<Option<QueueSnapshot>, MirrorError> {
        let start = self.starts.get(&request.topic).and_then(|starts| starts.get(&request.partition));
        let Some(&end_offset) = start else { return Ok(None) };
        if self.exports {
            let response = link.source.send_as(coordinator, &request, VERSION).await?;
            // The source is below format level 3.
            if response.error_code != ErrorCode::InvalidRequest.code() {
                return check(response.error_code, &request.topic).map(|()| response.snapshot);
            }
        }
        Ok(Some(QueueSnapshot { end_offset, ..QueueSnapshot::default() }))
    }
}

impl Mirrors {
    pub(crate) async fn survey_queues(&self, link: &Link, source: &SourceMetadata) -> SourceQueues {
        let image = self.applied.image();
        let mut found = SourceQueues::default();
        let mut problems = Vec::new();
        // The copying of offsets reports these problems.
        let mut groups = list_groups(link, source, &mut problems).await;
        found.is_complete = problems.is_empty();
        groups.retain(|(_, group)| is_share_group(group));
        let mut read = Vec::new();
        for groups in groups.chunks(WIDTH) {
            let reads = groups.iter().map(|(coordinator, group)| read_group(link, coordinator, &group.group_id));
            read.extend(join_all(reads).await.into_iter().map(|group| group.map(|group| group.into_queue(&image))));
        }
        for ((_, group), configs) in groups.iter().zip(read) {
            let name = &*group.group_id;
            let configs = match configs {
                Ok(configs) => configs,
                Err(error) => {
                    found.is_complete = false;
                    found.notes.push(format!("cannot tell whether share group {name:.200} is a queue: {error}"));
                    continue;
                }
            };
            let Some(mut configs) = configs else { continue };
            let settings = GroupQueue::build(&configs);
            if !settings.topics.iter().any(|topic| link.selects(topic)) {
                continue;
            }
            if settings.is_paused
                && let Err(refusal) = pause::require_level(image.features.format_level())
            {
                configs.remove(pause::PAUSED);
                found.notes.push(format!("queue {name:.200} is paused only in the source. {refusal}"));
            }
            match self.check_queue(link, &image, name, &settings) {
                Ok(()) => found.wanted.extend([(ConfigResource::group(name), configs)]),
                Err(reason) => {
                    found.is_complete = false;
                    found.notes.push(format!("queue {name:.200} does not follow the source: {reason}"));
                }
            }
        }
        found
    }

    /// The source must not direct a queue to this cluster's own topics, nor replace the state of one that uses them.
    fn check_queue(&self, link: &Link, image: &MetadataImage, name: &str, queue: &GroupQueue) -> Result<(), String> {
        let is_ours = |topic: &TopicImage| {
            image.topics.mirrors().topic(topic.id).is_some_and(|copy| copy.mirror_id == link.mirror.id)
        };
        // The source may have only the start offsets of a former primary's queue, and not its finished jobs.
        let local_letters = GroupQueue::of(image, name).dead_letters;
        let letters = queue.dead_letters.iter().chain(local_letters.iter().filter(|it| !link.selects(&it.topic)));
        for topic in queue.topics.iter().chain(letters.map(|letters| &letters.topic)) {
            if !link.selects(topic) || image.topics.by_name(topic).is_some_and(|local| !is_ours(local)) {
                return Err(format!("the mirror does not copy its topic {topic}; add that to --topics"));
            }
        }
        self.owners.check_mirrored_queue(image, &link.mirror, name).map_err(|denial| denial.to_string())
    }

    /// Copies the state of a queue that this broker coordinates, in the topics of `ends`. Returns whether it differed.
    pub(crate) async fn copy_queue(
        &self,
        link: &Link,
        (coordinator, group): (&HostPort, &ByteString),
        ends: &EndOffsets,
    ) -> Result<bool, MirrorError> {
        let image = self.applied.image();
        let mut changed = false;
        let source = read_group(link, coordinator, group).await?;
        let follows = |id| self.applied.image().topics.mirrors().is_read_only(id);
        for name in GroupQueue::of(&image, group).topics {
            let (Some(topic), Some(ends)) = (image.topics.by_name(&name), ends.get(name.as_str())) else { continue };
            if !follows(topic.id) {
                continue;
            } else if self.shares.start_queue(group, topic).await.map_err(MirrorError::unavailable)? {
                return Err(MirrorError::unavailable("it has workers in this cluster; stop them until the promotion"));
            }
            let source = &source;
            let copy = |(&partition, &end): (&i32, &i64)| async move {
                let key = ShareKey { group: group.clone(), topic: topic.id, partition };
                let group = group.clone();
                let name = topic.name.clone();
                let request =
                    QueueBacklogRequest { operation: EXPORT, group, topic: name, partition, ..Default::default() };
                match source.snapshot((link, coordinator), request).await?.filter(|_| follows(topic.id)) {
                    Some(snapshot) => self.shares.import(key, snapshot, end).await.map_err(MirrorError::unavailable),
                    None => Ok(false),
                }
            };
            for partitions in Vec::from_iter(ends).chunks(PARALLEL_EXPORTS) {
                changed |= try_join_all(partitions.iter().copied().map(copy)).await?.contains(&true);
            }
        }
        Ok(changed)
    }
}
