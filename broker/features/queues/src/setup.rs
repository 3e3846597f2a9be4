//! Starts registered queues on their topics' partitions, whether or not they have workers.
//!
//! The broker that coordinates a queue's group does so. One change of the group's configs therefore creates a queue.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use futures_util::{StreamExt, stream};
use goatq_cluster::auto_create::AutoCreate;
use goatq_config::internal_topic::InternalTopic;
use goatq_config::queue::{GroupQueue, TopicQueue, registry};
use goatq_coordinator::group::consumer::Partitions;
use goatq_coordinator::group::error::GroupError;
use goatq_coordinator::group::share::request::{ShareGroupDescription, ShareGroupRequest, ShareGroupResponse};
use goatq_coordinator::share::state::{ADDED_PARTITION_EPOCH, ShareKey, UNINITIALIZED_START_OFFSET};
use goatq_metadata::image::{MetadataImage, TopicImage};
use tokio::sync::Mutex;

use super::Shares;
use goatq_coordinator_host::group::GroupCoordinator;
use goatq_coordinator_host::placement::Coordinator;

pub(crate) const CONCURRENT_PARTITIONS: usize = 16;
/// A queue that is being deleted has no topic for a moment.
const DELETION_TIME: Duration = Duration::from_secs(2);

/// What it takes to start queues.
pub struct QueueSetup {
    pub groups: Arc<GroupCoordinator>,
    pub auto_create: AutoCreate,
    /// Held while a queue is started or deleted, so that a deleted one does not start again.
    pub lock: Mutex<()>,
}

impl Shares {
    /// Returns whether the coordinators' topics exist now. `auto_create` logs a failure.
    pub(crate) async fn create_internal_topics(&self, image: &MetadataImage) -> bool {
        for topic in [InternalTopic::ConsumerOffsets, InternalTopic::ShareGroupState] {
            if image.topics.by_name(topic.name()).is_none() && self.setup.auto_create.internal(topic).await.is_err() {
                return false;
            }
        }
        true
    }

    pub(crate) fn coordinates(&self, group: &str) -> bool {
        self.setup.groups.placement().is_local(self.setup.groups.partition_of(group))
    }

    /// Starts what is missing of the queues that this broker coordinates. Returns what an operator has to mend.
    pub(crate) async fn set_up_queues(&self, image: &MetadataImage) -> Vec<String> {
        let mut problems = Vec::new();
        if registry::all(image).next().is_some() && !self.create_internal_topics(image).await {
            return problems;
        }
        let local: Vec<_> = registry::all(image).filter(|(group, _)| self.coordinates(group)).collect();
        let now = self.clock.monotonic();
        let missed_before = std::mem::take(&mut *self.missing_topics.lock());
        let mut missing = BTreeMap::new();
        for (group, name) in local {
            let Some(topic) = image.topics.by_name(name) else {
                let since = *missing.entry(name.to_owned()).or_insert(missed_before.get(name).copied().unwrap_or(now));
                problems.extend((now >= since + DELETION_TIME).then(|| format!(
                    "queue {group:.249} has no topic {name}; run `goatq queue create` again, or `goatq queue delete`"
                )));
                continue;
            };
            if TopicQueue::of(image, name).is_none() {
                problems.push(format!(
                    "queue {group:.249} ignores delays, and retention can delete its jobs; set queue.enable=true on topic {name}"
                ));
            }
            match self.start_queue(&group.into(), topic).await {
                Err(GroupError::GroupNotFound) => {
                    problems
                        .push(format!("queue {group:.249} cannot start, because a group of another type has its name"));
                }
                Err(error) => tracing::debug!(group, topic = name, %error, "failed to start a queue; retrying"),
                Ok(_) => {}
            }
        }
        *self.missing_topics.lock() = missing;
        problems
    }

    /// Creates a registered queue's group and its state in each partition of a topic, as far as they are missing.
    /// Returns whether the group has members.
    pub async fn start_queue(&self, group: &ByteString, topic: &TopicImage) -> Result<bool, GroupError> {
        let _setup = self.setup.lock.lock().await;
        let image = self.images.borrow().clone();
        if !GroupQueue::of(&image, group).reads(&topic.name) {
            return Err(GroupError::NotAvailable);
        }
        let ShareGroupDescription { epoch, states, members, .. } = self.describe_or_create(group).await?;
        let known = states.partitions().find(|(id, ..)| *id == topic.id).map(|(.., all)| all);
        let missing: BTreeSet<_> =
            (0..topic.partition_count()).filter(|index| known.is_none_or(|all| !all.contains(index))).collect();
        if missing.is_empty() {
            return Ok(!members.is_empty());
        }
        // As for a member's heartbeat, an added partition starts at offset 0. Existing state stays either way.
        let (epoch, start) = known.map_or((epoch, UNINITIALIZED_START_OFFSET), |_| (ADDED_PARTITION_EPOCH, 0));
        let key = |partition| ShareKey { group: group.clone(), topic: topic.id, partition };
        let starts = missing.into_iter().map(|partition| (key(partition), start)).collect();
        self.initialize(group, epoch, starts).await.map(|()| !members.is_empty())
    }

    /// Initializes share partitions at their start offsets, and then records them in their group.
    pub(crate) async fn initialize(
        &self,
        group: &ByteString,
        epoch: i32,
        starts: Vec<(ShareKey, i64)>,
    ) -> Result<(), GroupError> {
        let mut partitions = Partitions::new();
        for (key, _) in &starts {
            partitions.entry(key.topic).or_default().insert(key.partition);
        }
        let started = stream::iter(starts).map(|(key, start)| self.coordinator.initialize(key, epoch, start));
        let started: Vec<_> = started.buffer_unordered(CONCURRENT_PARTITIONS).collect().await;
        if started.iter().any(Result::is_err) {
            return Err(GroupError::NotAvailable);
        }
        let image = self.images.borrow().clone();
        let request = ShareGroupRequest::Initialized { group: group.clone(), partitions, image };
        self.setup.groups.share(group, request).await.map(drop)
    }

    pub(crate) async fn describe_or_create(&self, group: &ByteString) -> Result<ShareGroupDescription, GroupError> {
        let describe = || self.setup.groups.share(group, ShareGroupRequest::Describe(group.clone()));
        let described = match describe().await {
            Err(GroupError::GroupNotFound) => {
                self.setup.groups.share(group, ShareGroupRequest::ResetOffsets(group.clone())).await?;
                describe().await?
            }
            described => described?,
        };
        if let ShareGroupResponse::Described(found) = described { Ok(found) } else { Err(GroupError::Unexpected) }
    }
}
