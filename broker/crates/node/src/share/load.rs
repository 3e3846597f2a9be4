//! Loads a share partition on its leader, as a plain one or as a queue.

use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_config::group::ShareRules;
use goatq_config::queue::{GroupQueue, TopicQueue, lookahead_records};
use goatq_controller::format::BASE_FORMAT_LEVEL;
use goatq_controller::image::ConfigResource;
use goatq_coordinator::own::own;
use goatq_coordinator::share::error::ShareStateError;
use goatq_coordinator::share::runs::Run;
use goatq_coordinator::share::state::ShareKey;
use goatq_partition::Partition;
use tokio::sync::OnceCell;

use super::Shares;
use super::loaded::{AcknowledgeError, LoadedSharePartition, initial_offset};
use super::partition::AcknowledgeType;
use super::queue::Queue;
use super::scheduler::QueueRules;
use super::scheduler::ledger::Ledger;

/// How often a plain share partition that is to become a queue is checked for the end of its last write.
const CONVERSION_POLL: Duration = Duration::from_millis(5);

/// A share partition on its leader.
#[derive(Clone)]
pub enum Loaded {
    /// Behaves as in Kafka.
    Plain(Arc<LoadedSharePartition>),
    /// Has queue settings, or unfinished records from when it had them.
    Queue(Arc<Queue>),
}

impl Loaded {
    pub fn plain(&self) -> Option<&Arc<LoadedSharePartition>> {
        if let Self::Plain(plain) = self { Some(plain) } else { None }
    }

    /// Applies a member's acknowledgements and waits until they are persisted.
    pub async fn acknowledge(
        &self,
        shares: &Arc<Shares>,
        member: &ByteString,
        acks: &[Run<AcknowledgeType>],
        rules: &ShareRules,
    ) -> Result<(), AcknowledgeError> {
        match self {
            Self::Plain(plain) => plain.acknowledge(shares, member, acks, rules).await,
            Self::Queue(queue) => queue.acknowledge(member, acks).await,
        }
    }
}

impl Shares {
    /// Returns a share partition, loading its state from the share coordinator on first use.
    ///
    /// # Errors
    /// See [`ShareStateError`].
    pub async fn get_or_load(
        self: &Arc<Self>,
        key: ShareKey,
        partition: &Arc<Partition>,
        rules: &ShareRules,
    ) -> Result<Loaded, ShareStateError> {
        loop {
            let cell = self.partitions.lock().entry(key.clone()).or_default().clone();
            let found = cell.get_or_try_init(|| Box::pin(self.load(&key, partition, rules))).await;
            let loaded = found.inspect_err(|_| self.evict(&key, &cell))?;
            let is_current = match loaded {
                Loaded::Plain(plain) if self.has_queue_settings(&key.group, partition) => {
                    while plain.is_saving() && !self.cancel.is_cancelled() {
                        tokio::time::sleep(CONVERSION_POLL).await;
                    }
                    false
                }
                Loaded::Plain(plain) => plain.is_current(partition),
                Loaded::Queue(queue) => {
                    queue.check_for_reset().await;
                    queue.is_current(partition)
                }
            };
            // A failed load evicts the cell, which a caller that was waiting for it may still fill.
            if is_current && self.partitions.lock().get(&key).is_some_and(|known| Arc::ptr_eq(known, &cell)) {
                return Ok(loaded.clone());
            }
            self.evict(&key, &cell);
        }
    }

    pub(super) fn queue_rules(&self, group: &str, partition: &Partition) -> QueueRules {
        let image = self.images.borrow().clone();
        let overrides = image.config(&ConfigResource::group(group));
        QueueRules {
            share: self.config.group(overrides).share,
            group: GroupQueue::of(&image, group),
            topic: TopicQueue::of(&image, partition.topic()),
            lookahead: lookahead_records(overrides),
        }
    }

    pub(super) fn has_queue_settings(&self, group: &str, partition: &Partition) -> bool {
        let image = self.images.borrow().clone();
        (TopicQueue::of(&image, partition.topic()).is_some() || !GroupQueue::of(&image, group).is_plain())
            && image.features.format_level() > BASE_FORMAT_LEVEL
    }

    async fn load(
        self: &Arc<Self>,
        key: &ShareKey,
        partition: &Arc<Partition>,
        rules: &ShareRules,
    ) -> Result<Loaded, ShareStateError> {
        let epoch = partition.leader_epoch();
        if partition.check_leader(epoch).is_err() || self.cancel.is_cancelled() {
            return Err(ShareStateError::FencedLeader);
        }
        let is_queue = self.has_queue_settings(&key.group, partition);
        let (stored, queue) = self.coordinator.read_state(key, epoch, is_queue).await?;
        let start =
            if stored.start_offset < 0 { initial_offset(self, partition, rules).await } else { stored.start_offset };
        let key = ShareKey { group: own(&key.group), ..key.clone() };
        let is_drained = queue.pages.is_empty() && queue.head.is_none_or(|head| head.end_offset <= stored.start_offset);
        if is_drained && !is_queue {
            return Ok(Loaded::Plain(LoadedSharePartition::start(
                self,
                key,
                (partition, epoch),
                (&stored, start),
                rules,
            )));
        }
        let Some(ledger) = self.offload.run(move || Ledger::restore(&stored, &queue, start)).await else {
            tracing::error!(group = ?key.group, ?partition, "the stored state of a queue is malformed; reset the share group's offsets");
            return Err(ShareStateError::Unexpected);
        };
        Ok(Loaded::Queue(Queue::start(self, key, (partition, epoch), ledger)))
    }

    /// Evicts a share partition, unless its entry has since been replaced.
    fn evict(&self, key: &ShareKey, known: &Arc<OnceCell<Loaded>>) {
        let mut all = self.partitions.lock();
        if all.get(key).is_some_and(|cell| Arc::ptr_eq(cell, known)) {
            all.remove(key);
        }
    }
}
