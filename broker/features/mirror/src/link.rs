//! One mirror on one broker: its state, and the loops that assign partitions to fetchers and copy metadata.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use futures_util::future::try_join_all;
use goatq_config::internal_topic::is_brokers_own;
use goatq_metadata::decide::mirrors::{CaughtUp, Gaps, MirrorChange, Principals};
use goatq_metadata::image::MetadataImage;
use goatq_metadata::record::{MirrorRecord, MirrorTopicRecord, StoppedPartition};
use goatq_protocol::{PartitionId, Uuid};
use goatq_rpc::mirror::{Exported, MirrorError, MirrorState};
use goatq_runtime::backoff::ExponentialBackoff;
use goatq_runtime::re2::{Alphabet, Pattern};
use goatq_text::host_port::HostPort;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::access::Copied;
use super::fetcher::{Assigned, Assignment, Fetcher};
use super::source::{Source, SourceMetadata};
use super::{Mirrors, RETRY_BACKOFF, SYNC_INTERVAL, gaps, reverse, spread};

/// Most messages in one list of problems.
const MAX_MESSAGES: usize = 100;
const PARALLEL_CHANGES: usize = 16;

/// Compiles a pattern that must match a whole name.
pub fn pattern(text: &str) -> Result<Pattern, MirrorError> {
    Pattern::new(text, Alphabet::Unicode)
        .map_err(|error| MirrorError::invalid(format!("Invalid pattern {text:.200}: {error}.")))
}

/// Cuts a list of messages to [`MAX_MESSAGES`].
pub(crate) fn shortened(mut messages: Vec<String>) -> Vec<String> {
    if messages.len() > MAX_MESSAGES {
        let more = messages.drain(MAX_MESSAGES - 1..).count();
        messages.push(format!("and {more} more"));
    }
    messages
}

/// What a leader last learned about its source partition.
#[derive(Debug, Clone, Default)]
pub(crate) struct Progress {
    /// The local leader epoch that this applies to.
    pub(crate) leader_epoch: i32,
    pub(crate) state: MirrorState,
    pub(crate) message: Option<String>,
    pub(crate) source_epoch: i32,
    pub(crate) source_end: Option<i64>,
    /// When the source reported `source_end`.
    pub(crate) seen_at: Option<Instant>,
    /// When the copy last had all of the source's records.
    pub(crate) caught_up: Option<CaughtUp>,
}

/// The state of one mirror on this broker.
pub(crate) struct Link {
    pub(crate) mirror: Arc<MirrorRecord>,
    pub(crate) source: Source,
    topics: Pattern,
    excluded_topics: Pattern,
    pub(crate) groups: Pattern,
    pub(crate) principals: Principals,
    pub(crate) metadata: watch::Sender<Option<Arc<SourceMetadata>>>,
    /// Notified when the source's metadata appears to be out of date.
    pub(crate) stale: Notify,
    /// One entry per partition that this broker leads.
    pub(crate) progress: Mutex<BTreeMap<PartitionId, Progress>>,
    /// Stopped partitions that the metadata does not record yet, with the reasons.
    pub(crate) stops: Mutex<BTreeMap<PartitionId, String>>,
    /// Gaps that the metadata does not record yet. An entry without ranges says that the copy has begun.
    pub(crate) unrecorded_gaps: Mutex<BTreeMap<PartitionId, Gaps>>,
    /// Notified after an entry is added to them.
    pub(crate) gap_noted: Notify,
    /// The failures in the last round of each activity.
    pub(crate) problems: Mutex<BTreeMap<&'static str, Vec<String>>>,
    /// Where this cluster's ACLs and settings differ from the source's on purpose.
    pub(crate) notes: Mutex<Vec<String>>,
    /// The users, quotas and group configs that the source sent last.
    pub(crate) exported: Mutex<Option<Arc<Exported>>>,
    /// Held while groups' offsets are read and written, so that older ones cannot overwrite newer ones.
    pub(crate) copying_offsets: tokio::sync::Mutex<()>,
    pub(crate) bytes: AtomicU64,
    /// The number of running fetchers.
    pub(crate) fetchers: AtomicUsize,
    /// Whether the source has withheld a response. Several fetchers would then starve each other of its quota.
    pub(crate) has_met_quota: AtomicBool,
}

impl Link {
    pub(crate) fn new(mirrors: &Mirrors, mirror: Arc<MirrorRecord>) -> Result<Self, MirrorError> {
        Ok(Self {
            source: Source::new(mirror.clone(), mirrors)?,
            topics: pattern(&mirror.topics)?,
            excluded_topics: pattern(&mirror.excluded_topics)?,
            groups: pattern(&mirror.groups)?,
            principals: Principals::of(&mirror)
                .map_err(|error| MirrorError::invalid(format!("Invalid principals: {error}.")))?,
            mirror,
            metadata: watch::Sender::new(None),
            stale: Notify::new(),
            progress: Mutex::default(),
            stops: Mutex::default(),
            unrecorded_gaps: Mutex::default(),
            gap_noted: Notify::new(),
            problems: Mutex::default(),
            notes: Mutex::default(),
            exported: Mutex::default(),
            copying_offsets: tokio::sync::Mutex::default(),
            bytes: AtomicU64::new(0),
            fetchers: AtomicUsize::new(0),
            has_met_quota: AtomicBool::new(false),
        })
    }

    /// Returns whether the mirror copies a topic of this name.
    pub(crate) fn selects(&self, topic: &str) -> bool {
        !is_brokers_own(topic) && self.topics.matches(topic) && !self.excluded_topics.matches(topic)
    }

    /// Reads the source's metadata and publishes it to the loops.
    pub(crate) async fn refresh(&self) -> Result<Arc<SourceMetadata>, MirrorError> {
        let metadata = Arc::new(self.source.metadata().await?);
        self.metadata.send_replace(Some(metadata.clone()));
        Ok(metadata)
    }

    /// Records why a partition is not being copied.
    pub(crate) fn set_fault(&self, id: PartitionId, leader_epoch: i32, state: MirrorState, message: String) {
        let mut all = self.progress.lock();
        let progress = all.entry(id).or_default();
        if state == MirrorState::Stopped && progress.state != state {
            tracing::error!(mirror = &*self.mirror.name, topic_id = %id.0, partition = id.1, reason = message, "mirrored partition stopped");
        }
        (progress.leader_epoch, progress.state, progress.message) = (leader_epoch, state, Some(message));
    }

    /// Records an end offset that the source reported outside a fetch.
    pub(crate) fn set_source_end(&self, id: PartitionId, leader_epoch: i32, end: i64) {
        let mut all = self.progress.lock();
        let progress = all.entry(id).or_default();
        if progress.leader_epoch < leader_epoch {
            *progress = Progress { leader_epoch, ..Progress::default() };
        }
        // A fetch response may have overtaken this one.
        (progress.source_end, progress.seen_at) = (progress.source_end.max(Some(end)), Some(Instant::now()));
    }

    /// Records the problems of one round of an activity, and logs the new ones.
    pub(crate) fn set_problems(&self, activity: &'static str, result: Result<Vec<String>, MirrorError>) {
        let problems = shortened(result.unwrap_or_else(|error| vec![format!("cannot {activity}: {error}")]));
        let before = self.problems.lock().insert(activity, problems.clone()).unwrap_or_default();
        for problem in problems.iter().filter(|problem| !before.contains(problem)) {
            tracing::warn!(mirror = &*self.mirror.name, problem, "mirroring failed; retrying");
        }
    }

    async fn latest_metadata(&self) -> Option<Arc<SourceMetadata>> {
        self.metadata.subscribe().wait_for(Option::is_some).await.ok().and_then(|metadata| metadata.clone())
    }
}

/// Runs a mirror until the task is aborted.
pub(crate) async fn run(mirrors: Arc<Mirrors>, link: Arc<Link>) {
    if let Some(problem) = reverse::unfinished(&link.mirror) {
        link.problems.lock().insert("reverse", vec![problem]);
        return;
    }
    tokio::join!(
        Box::pin(refresh_metadata(&mirrors, &link)),
        Box::pin(run_fetchers(&mirrors, &link)),
        Box::pin(copy_topics_and_acls(&mirrors, &link)),
        Box::pin(copy_offsets(&mirrors, &link)),
        Box::pin(gaps::run(&mirrors, &link)),
    );
}

async fn refresh_metadata(mirrors: &Mirrors, link: &Link) {
    let mut backoff = ExponentialBackoff::new(RETRY_BACKOFF, SYNC_INTERVAL);
    loop {
        link.set_problems("record stopped partitions", record_stops(mirrors, link).await.map(|()| Vec::new()));
        link.set_problems("read the source's metadata", link.refresh().await.map(|_| Vec::new()));
        let delay = backoff.next_delay();
        sleep(delay).await;
        if timeout(SYNC_INTERVAL.saturating_sub(delay), link.stale.notified()).await.is_err() {
            backoff.reset();
        }
    }
}

async fn record_stops(mirrors: &Mirrors, link: &Link) -> Result<(), MirrorError> {
    let image = mirrors.applied.image();
    let mut topics: BTreeMap<Uuid, Vec<_>> = BTreeMap::new();
    link.stops.lock().retain(|&(topic_id, partition), reason| {
        let topic = image.topics.mirrors().topic(topic_id);
        let is_new = topic.is_some_and(|topic| !topic.promoted && topic.stop_reason(partition).is_none());
        if is_new {
            topics.entry(topic_id).or_default().push(StoppedPartition { partition, reason: reason.clone().into() });
        }
        is_new
    });
    let mut changes = topics.into_iter().map(|(topic_id, partitions)| MirrorChange::Stop(topic_id, partitions));
    while changes.len() > 0 {
        try_join_all(changes.by_ref().take(PARALLEL_CHANGES).map(|change| mirrors.change(link.mirror.id, change)))
            .await?;
    }
    Ok(())
}

/// Copies topics and ACLs while this broker has the lowest id.
async fn copy_topics_and_acls(mirrors: &Mirrors, link: &Link) {
    // Kept while the source is unreachable, for a forced promotion.
    let mut risks = Vec::new();
    while let Some(metadata) = link.latest_metadata().await {
        let mut topics = Ok(Vec::new());
        let mut access = Copied::default();
        if mirrors.applied.image().brokers.unfenced().map(|broker| broker.id).min() == Some(mirrors.node_id) {
            access = mirrors.copy_access(link, &metadata).await;
            topics = mirrors.copy_topics(link, &metadata, None, &access).await.map(|copied| {
                risks = copied.risks;
                copied.problems
            });
        } else {
            risks.clear();
        }
        link.set_problems("copy topics", topics);
        link.set_problems("copy ACLs", Ok([access.problems, access.defects].concat()));
        *link.notes.lock() = shortened([risks.clone(), access.notes].concat());
        sleep(SYNC_INTERVAL).await;
    }
}

async fn copy_offsets(mirrors: &Mirrors, link: &Link) {
    while let Some(metadata) = link.latest_metadata().await {
        let copied = mirrors.copy_offsets(link, &metadata, None).await;
        link.set_problems("copy group offsets", copied.map(|copied| copied.problems));
        sleep(SYNC_INTERVAL).await;
    }
}

type RunningFetcher = (watch::Sender<Assignment>, AbortOnDropHandle<()>);

/// Keeps fetchers running for each source broker that leads a partition which this broker leads here.
async fn run_fetchers(mirrors: &Arc<Mirrors>, link: &Arc<Link>) {
    let mut images = mirrors.applied.watch();
    let mut sources = link.metadata.subscribe();
    let mut fetchers: BTreeMap<(HostPort, u8), RunningFetcher> = BTreeMap::new();
    loop {
        let (image, source) = (images.borrow_and_update().clone(), sources.borrow_and_update().clone());
        if let (Some(source), Some(ids)) = (source, image.topics.mirrors().producer_ids()) {
            let count = if link.has_met_quota.load(Ordering::Relaxed) { 1 } else { spread::FETCHERS };
            let mut assignments = BTreeMap::new();
            for (address, partitions) in assign(mirrors, link, &image, &source) {
                let shares = spread::divide(partitions, count, |number, id| {
                    fetchers.get(&(address.clone(), number)).is_some_and(|(sender, _)| sender.borrow().contains_key(id))
                });
                assignments.extend(shares.into_iter().map(|(number, share)| ((address.clone(), number), share)));
            }
            fetchers.retain(|key, _| assignments.contains_key(key));
            link.fetchers.store(assignments.len(), Ordering::Relaxed);
            for ((address, number), assignment) in assignments {
                let (sender, _) = fetchers.entry((address.clone(), number)).or_insert_with(|| {
                    let (sender, assignments) = watch::channel(Assignment::new());
                    let fetcher = Fetcher {
                        mirrors: mirrors.clone(),
                        link: link.clone(),
                        ids,
                        address,
                        aside: watch::Sender::default(),
                    };
                    (sender, AbortOnDropHandle::new(tokio::spawn(Arc::new(fetcher).run(assignments))))
                });
                sender.send_replace(assignment);
            }
        }
        tokio::select! {
            changed = images.changed() => if changed.is_err() { return },
            _ = sources.changed() => {}
        }
    }
}

fn assign(
    mirrors: &Mirrors,
    link: &Link,
    image: &MetadataImage,
    source: &SourceMetadata,
) -> BTreeMap<HostPort, Assignment> {
    let led = |&(topic_id, index): &PartitionId| {
        image.topics.by_id(&topic_id)?.partition(index).filter(|partition| partition.leader == mirrors.node_id)
    };
    link.progress.lock().retain(|id, _| led(id).is_some());
    let mut assignments: BTreeMap<HostPort, Assignment> = BTreeMap::new();
    let idle = mirrors.idle_copies(link, source.format_level, image);
    for topic in image.topics.mirrors().read_only_topics_of(link.mirror.id) {
        let denial = idle.stops(&topic.name);
        let count = image.topics.by_id(&topic.topic_id).map_or(0, |topic| topic.partition_count());
        for id in (0..count).map(|index| (topic.topic_id, index)) {
            let Some(leader_epoch) = led(&id).map(|partition| partition.leader_epoch) else { continue };
            let Some(partition) = mirrors.partitions.get_by_id(id.0, id.1) else { continue };
            if topic.stop_reason(id.1).is_some() || link.stops.lock().contains_key(&id) {
                continue;
            }
            if let Some(denial) = &denial {
                link.set_fault(id, leader_epoch, MirrorState::Retrying, denial.clone());
                continue;
            }
            match locate(source, topic, id.1) {
                Ok((address, source_epoch)) => {
                    let assigned = Assigned { partition, topic: topic.clone(), leader_epoch, source_epoch };
                    assignments.entry(address.clone()).or_default().insert(id, assigned);
                }
                Err((state, message)) => {
                    link.set_fault(id, leader_epoch, state, message.to_owned());
                    link.stale.notify_one();
                }
            }
        }
    }
    assignments
}

/// Returns the address and epoch of a partition's leader in the source, or why it cannot be followed.
pub(crate) fn locate<'a>(
    source: &'a SourceMetadata,
    topic: &MirrorTopicRecord,
    index: i32,
) -> Result<(&'a HostPort, i32), (MirrorState, &'static str)> {
    let missing = "the source does not list the topic: it was deleted, or the mirror may not describe it";
    let found = source.topics.get(&topic.name).ok_or((MirrorState::Retrying, missing))?;
    if found.topic_id != topic.source_topic_id && !found.topic_id.is_zero() && !topic.source_topic_id.is_zero() {
        return Err((MirrorState::Stopped, "the topic was deleted and created again on the source"));
    }
    source.leader(&topic.name, index).ok_or((MirrorState::Retrying, "the partition has no leader on the source"))
}
