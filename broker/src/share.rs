//! Share groups on partition leaders (KIP-932): members fetch from the same partitions, and each record is delivered to
//! one member at a time.
//!
//! - [`partition`]: the pure state machine for record acquisition and acknowledgement.
//! - [`crate::coordinator::share::runs`]: a map from offset ranges to values.
//! - [`session`]: share sessions, also pure.
//! - [`loaded`]: a loaded share partition, persisted through the share coordinator.
//!
//! `coordinator::group::share` manages membership, and `coordinator::share` stores the durable state.

pub(crate) mod dead_letters;
pub(crate) mod loaded;
pub(crate) mod partition;
pub(crate) mod session;
pub(crate) mod stats;
#[cfg(test)]
mod tests;
pub(crate) mod wire;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytestring::ByteString;
use goatq_protocol::Uuid;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::config::group::ShareRules;
use crate::coordinator::share::ShareCoordinator;
use crate::coordinator::share::error::ShareStateError;
use crate::coordinator::share::state::ShareKey;
use crate::partition::Partition;
use crate::runtime::clock::Clock;
use crate::telemetry::metrics::queues::QueueOutcomes;
use crate::telemetry::metrics::shares::ShareMetrics;
use dead_letters::DeadLetters;
use loaded::LoadedSharePartition;
use session::{SessionError, Sessions, ShareSessionRequest};

/// Manages the share partitions and share sessions of this node.
pub(crate) struct Shares {
    coordinator: Arc<ShareCoordinator>,
    clock: Arc<dyn Clock>,
    tasks: TaskTracker,
    cancel: CancellationToken,
    pub(crate) metrics: Arc<ShareMetrics>,
    pub(crate) outcomes: Arc<QueueOutcomes>,
    pub(crate) dead_letters: DeadLetters,
    /// Share partitions that are loaded or loading. Bounded by the number that the share coordinator knows.
    partitions: Mutex<BTreeMap<ShareKey, Arc<OnceCell<Arc<LoadedSharePartition>>>>>,
    sessions: Mutex<Sessions>,
}

impl Shares {
    /// Creates an empty manager that allows up to `max_sessions` sessions.
    pub(crate) fn new(
        coordinator: Arc<ShareCoordinator>,
        clock: Arc<dyn Clock>,
        (tasks, cancel): (TaskTracker, CancellationToken),
        metrics: Arc<ShareMetrics>,
        max_sessions: usize,
        dead_letters: DeadLetters,
    ) -> Self {
        let sessions = Mutex::new(Sessions::new(max_sessions));
        Self {
            coordinator,
            clock,
            tasks,
            cancel,
            metrics,
            outcomes: dead_letters.outcomes.clone(),
            dead_letters,
            partitions: Mutex::default(),
            sessions,
        }
    }

    /// Returns a share partition, loading its state from the share coordinator on first use.
    ///
    /// # Errors
    /// See [`ShareStateError`].
    pub(crate) async fn get_or_load(
        self: &Arc<Self>,
        key: ShareKey,
        partition: &Arc<Partition>,
        rules: &ShareRules,
    ) -> Result<Arc<LoadedSharePartition>, ShareStateError> {
        loop {
            let cell = self.partitions.lock().entry(key.clone()).or_default().clone();
            let found = cell.get_or_try_init(|| LoadedSharePartition::load(self, key.clone(), partition, rules)).await;
            match found {
                Ok(loaded) if loaded.is_current(partition) => return Ok(loaded.clone()),
                Ok(_) => self.evict(&key, &cell),
                Err(error) => {
                    self.evict(&key, &cell);
                    return Err(error);
                }
            }
        }
    }

    /// Returns a share partition if it is already loaded.
    pub(crate) fn get(&self, key: &ShareKey) -> Option<Arc<LoadedSharePartition>> {
        self.partitions.lock().get(key)?.get().cloned()
    }

    /// Evicts a share partition, unless its entry has since been replaced.
    fn evict(&self, key: &ShareKey, known: &Arc<OnceCell<Arc<LoadedSharePartition>>>) {
        let mut all = self.partitions.lock();
        if all.get(key).is_some_and(|cell| Arc::ptr_eq(cell, known)) {
            all.remove(key);
        }
    }

    /// Applies a ShareFetch request to its session and returns the partitions to fetch.
    pub(crate) fn open(&self, request: ShareSessionRequest<'_>) -> Result<Vec<(Uuid, i32)>, SessionError> {
        self.sessions.lock().open(request)
    }

    /// Advances the session for a ShareAcknowledge request.
    pub(crate) fn touch(&self, group: &ByteString, member: &ByteString, epoch: i32) -> Result<(), SessionError> {
        self.sessions.lock().touch(group, member, epoch)
    }

    /// Closes a member's session and releases its acquired records.
    pub(crate) fn end(self: &Arc<Self>, group: &ByteString, member: &ByteString) {
        if self.sessions.lock().end(group, member) {
            self.release(group, member);
        }
    }

    /// Closes the sessions of a disconnected client and releases their records.
    fn on_disconnect(self: &Arc<Self>, connection: u64) {
        let ended = self.sessions.lock().on_disconnect(connection);
        ended.into_iter().for_each(|(group, member)| self.release(&group, &member));
    }

    fn release(self: &Arc<Self>, group: &ByteString, member: &ByteString) {
        let first = ShareKey { group: group.clone(), topic: Uuid::ZERO, partition: i32::MIN };
        let keys: Vec<ShareKey> = self
            .partitions
            .lock()
            .range(first..)
            .map(|(key, _)| key)
            .take_while(|key| key.group == *group)
            .cloned()
            .collect();
        for key in keys {
            if let Some(loaded) = self.get(&key) {
                loaded.release(self, member);
            }
            self.evict_if_unused(&key);
        }
    }

    /// Drops a share partition whose group has no session on this node. It stays while a state write is in flight: the
    /// next member would otherwise load the delivery counts from before that write.
    fn evict_if_unused(&self, key: &ShareKey) {
        let sessions = self.sessions.lock();
        if !sessions.has_members(&key.group) && self.get(key).is_none_or(|partitions| !partitions.is_saving()) {
            self.partitions.lock().remove(key);
        }
    }
}

/// Attached to a share consumer's connection; closes its sessions on drop.
pub(crate) struct SessionGuard {
    pub(crate) shares: Arc<Shares>,
    pub(crate) connection: u64,
}

impl Drop for SessionGuard {
    fn drop(&mut self) {
        self.shares.on_disconnect(self.connection);
    }
}
