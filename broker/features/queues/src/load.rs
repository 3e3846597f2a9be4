//! Loads a share partition on its leader, as a plain one or as a queue.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_config::group::ShareRules;
use goatq_config::queue::{GroupQueue, TopicQueue, lookahead_records, pause};
use goatq_config::table::group_key;
use goatq_coordinator::own::own;
use goatq_coordinator::share::error::ShareStateError;
use goatq_coordinator::share::runs::Run;
use goatq_coordinator::share::state::ShareKey;
use goatq_metadata::image::ConfigResource;
use goatq_partition::{Partition, PartitionReadError};
use goatq_rpc::queue_backlog::ProposedConfig;
use goatq_rpc::queue_state::{QueueChange, QueueHead};
use goatq_runtime::resources::Exhausted;
use tokio::sync::OnceCell;

use super::loaded::{AcknowledgeError, LoadedSharePartition, initial_offset};
use super::partition::AcknowledgeType;
use super::queue::{Preview, Queue};
use super::scheduler::ledger::Ledger;
use super::scheduler::{Holder, QueueRules};
use super::{Shares, memory};

/// How often a plain share partition that is to become a queue is checked for the end of its last write.
const CONVERSION_POLL: Duration = Duration::from_millis(5);

/// Why a share partition is not loaded.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error(transparent)]
    State(#[from] ShareStateError),
    #[error(transparent)]
    Memory(#[from] Exhausted),
}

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
            Self::Queue(queue) => queue.acknowledge(Holder::of(member), acks).await,
        }
    }
}

impl Shares {
    /// Returns a share partition, loading its state from the share coordinator on first use.
    ///
    /// # Errors
    /// See [`LoadError`].
    pub async fn get_or_load(
        self: &Arc<Self>,
        key: ShareKey,
        partition: &Arc<Partition>,
        rules: &ShareRules,
    ) -> Result<Loaded, LoadError> {
        loop {
            let cell = self.partitions.lock().entry(key.clone()).or_default().clone();
            let found = cell.get_or_try_init(|| Box::pin(self.load(&key, partition, rules, None))).await;
            let loaded = found.inspect_err(|_| self.evict(&key, &cell))?;
            let is_current = match loaded {
                Loaded::Plain(plain) if self.has_queue_settings(&key.group, partition) => {
                    while plain.is_saving() && !self.cancel.is_cancelled() {
                        tokio::time::sleep(CONVERSION_POLL).await;
                    }
                    if plain.is_current(partition) {
                        let load = || Box::pin(self.load(&key, partition, rules, Some(plain)));
                        let successor = plain.successor.get_or_try_init(load).await?;
                        self.replace(&key, &cell, successor.clone());
                        plain.notify();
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

    /// Returns a queue that is loaded and current, without the cost of resolving its settings.
    pub fn running_queue(&self, key: &ShareKey, partition: &Arc<Partition>) -> Option<Arc<Queue>> {
        let Loaded::Queue(queue) = self.get(key)? else { return None };
        queue.is_current(partition).then_some(queue)
    }

    pub(crate) fn queue_rules(&self, group: &str, partition: &Partition) -> QueueRules {
        self.rules_after(group, partition, &[])
    }

    fn rules_after(&self, group: &str, partition: &Partition, changes: &[ProposedConfig]) -> QueueRules {
        let image = self.images.borrow().clone();
        let stored = |resource| image.config(&resource).cloned().unwrap_or_default();
        let (mut own, mut topic): (BTreeMap<_, _>, _) =
            (stored(ConfigResource::group(group)), stored(ConfigResource::topic(partition.topic())));
        for ProposedConfig { name, value } in changes {
            let overrides = if group_key(name).is_some() { &mut own } else { &mut topic };
            overrides.remove(&**name);
            overrides.extend(value.as_ref().map(|value| (name.to_string(), value.to_string())));
        }
        let group = GroupQueue::build(&own);
        QueueRules {
            share: self.config.group(Some(&own)).share,
            topic: TopicQueue::for_group(TopicQueue::build(&topic), &group),
            lookahead: lookahead_records(Some(&own)),
            is_registered: group.reads(partition.topic()),
            broker: self.config.current().identity.node_id,
            group,
        }
    }

    /// Returns what a change of configs would do to the backlog of a queue.
    pub async fn preview(
        &self,
        (group, partition): (&str, &Partition),
        queue: &Queue,
        changes: &[ProposedConfig],
    ) -> Result<Preview, PartitionReadError> {
        queue.preview(self.rules_after(group, partition, changes)).await
    }

    /// Returns whether the group reads the partition as a queue.
    pub fn has_queue_settings(&self, group: &str, partition: &Partition) -> bool {
        let image = self.images.borrow().clone();
        TopicQueue::of(&image, partition.topic()).is_some() || !GroupQueue::of(&image, group).is_plain()
    }

    pub(crate) fn is_paused(&self, group: &str) -> bool {
        pause::is_paused(&self.images.borrow(), group)
    }

    /// A queue continues the locks of its `predecessor`.
    async fn load(
        self: &Arc<Self>,
        key: &ShareKey,
        partition: &Arc<Partition>,
        rules: &ShareRules,
        predecessor: Option<&LoadedSharePartition>,
    ) -> Result<Loaded, LoadError> {
        let epoch = partition.leader_epoch();
        if partition.check_leader(epoch).is_err() || self.cancel.is_cancelled() {
            return Err(ShareStateError::FencedLeader.into());
        }
        let is_queue = self.has_queue_settings(&key.group, partition);
        let (mut stored, mut queue) = self.coordinator.read_state(key, epoch, is_queue).await?;
        // One that has started must go on under every leader.
        if stored.start_offset < 0 {
            memory::admit(self.pool(), key)?;
        }
        let start =
            if stored.start_offset < 0 { initial_offset(self, partition, rules).await } else { stored.start_offset };
        if stored.start_offset < 0 && start > partition.log_start_offset() {
            self.note_skipped(key, epoch, start).await?;
            (stored, queue) = self.coordinator.read_state(key, epoch, is_queue).await?;
        }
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
            return Err(ShareStateError::Unexpected.into());
        };
        let locks = predecessor.map(LoadedSharePartition::retire).unwrap_or_default();
        Ok(Loaded::Queue(Queue::start(self, key, (partition, epoch), ledger, &locks)))
    }

    /// Starts a group after the log start offset. If it becomes a queue later, it can then take in what it has skipped.
    async fn note_skipped(&self, key: &ShareKey, epoch: i32, start_offset: i64) -> Result<(), ShareStateError> {
        let (stored, queue) = self.coordinator.read_state(key, epoch, true).await?;
        let Some(head) = queue.head.filter(|_| stored.start_offset < 0) else { return Ok(()) };
        let head = QueueHead { end_offset: start_offset, skipped_end: start_offset, ..head };
        let change = QueueChange { state_epoch: stored.state_epoch, head, start_offset, ..QueueChange::default() };
        self.coordinator.write_queue(key.clone(), epoch, change).await
    }

    /// Replaces a share partition, unless another caller has replaced or evicted it.
    fn replace(&self, key: &ShareKey, known: &Arc<OnceCell<Loaded>>, successor: Loaded) {
        if let Some(cell) = self.partitions.lock().get_mut(key).filter(|cell| Arc::ptr_eq(cell, known)) {
            *cell = Arc::new(OnceCell::from(successor));
        }
    }

    /// Evicts a share partition, unless its entry has since been replaced.
    fn evict(&self, key: &ShareKey, known: &Arc<OnceCell<Loaded>>) {
        let mut all = self.partitions.lock();
        if all.get(key).is_some_and(|cell| Arc::ptr_eq(cell, known)) {
            all.remove(key);
        }
    }
}
