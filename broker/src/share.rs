//! Share groups at the leaders of partitions (KIP-932): members of a group fetch from the same partitions, and each record goes to one of them.
//!
//! - [`partition`]: who has which record, and what became of the others. Pure.
//! - [`runs`]: ranges of offsets that have the same told of them.
//! - [`session`]: who fetches what, from one request to the next. Pure.
//! - [`led`]: a partition as a group has it, with its way to the share coordinator.
//!
//! Membership is the business of `coordinator::group::share`, what is to survive that of `coordinator::share`.

pub(crate) mod led;
pub(crate) mod partition;
pub(crate) mod runs;
pub(crate) mod session;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytestring::ByteString;
use goatq_protocol::Uuid;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::clock::Clock;
use crate::config::group::ShareRules;
use crate::coordinator::share::ShareCoordinator;
use crate::coordinator::share::error::ShareStateError;
use crate::coordinator::share::state::ShareKey;
use crate::metrics::shares::ShareMetrics;
use crate::partition::Partition;
use led::Led;
use session::{Opened, SessionError, Sessions};

/// All that share groups have under way on this node.
pub(crate) struct Shares {
    coordinator: Arc<ShareCoordinator>,
    clock: Arc<dyn Clock>,
    tasks: TaskTracker,
    cancel: CancellationToken,
    pub(crate) metrics: Arc<ShareMetrics>,
    /// Partitions that somebody has fetched from, also while what is known of them is being read. As many as the share coordinator knows at most.
    led: Mutex<BTreeMap<ShareKey, Arc<OnceCell<Arc<Led>>>>>,
    sessions: Mutex<Sessions>,
}

impl Shares {
    /// Nothing under way, and `max_sessions` members at most.
    pub(crate) fn new(
        coordinator: Arc<ShareCoordinator>,
        clock: Arc<dyn Clock>,
        (tasks, cancel): (TaskTracker, CancellationToken),
        metrics: Arc<ShareMetrics>,
        max_sessions: usize,
    ) -> Self {
        let sessions = Mutex::new(Sessions::new(max_sessions));
        Self { coordinator, clock, tasks, cancel, metrics, led: Mutex::default(), sessions }
    }

    /// A partition as a group has it. The first who asks waits until the share coordinator has said what it knows.
    ///
    /// # Errors
    /// See [`ShareStateError`].
    pub(crate) async fn lead(
        self: &Arc<Self>,
        key: ShareKey,
        partition: &Arc<Partition>,
        rules: &ShareRules,
    ) -> Result<Arc<Led>, ShareStateError> {
        loop {
            let cell = self.led.lock().entry(key.clone()).or_default().clone();
            let found = cell.get_or_try_init(|| Led::load(self, key.clone(), partition, rules)).await;
            match found {
                Ok(led) if led.is_current(partition) => return Ok(led.clone()),
                Ok(_) => self.forget(&key, &cell),
                Err(error) => {
                    self.forget(&key, &cell);
                    return Err(error);
                }
            }
        }
    }

    /// The same, if somebody has fetched from it.
    pub(crate) fn get(&self, key: &ShareKey) -> Option<Arc<Led>> {
        self.led.lock().get(key)?.get().cloned()
    }

    /// Drops what is known of a partition, unless that was replaced meanwhile.
    fn forget(&self, key: &ShareKey, known: &Arc<OnceCell<Arc<Led>>>) {
        let mut all = self.led.lock();
        if all.get(key).is_some_and(|cell| Arc::ptr_eq(cell, known)) {
            all.remove(key);
        }
    }

    /// A member fetches: what it fetches from.
    pub(crate) fn open(&self, opened: Opened<'_>) -> Result<Vec<(Uuid, i32)>, SessionError> {
        self.sessions.lock().open(opened)
    }

    /// A member acknowledges without fetching.
    pub(crate) fn touch(&self, group: &ByteString, member: &ByteString, epoch: i32) -> Result<(), SessionError> {
        self.sessions.lock().touch(group, member, epoch)
    }

    /// A member has ended its session: others may have what it still has.
    pub(crate) fn end(self: &Arc<Self>, group: &ByteString, member: &ByteString) {
        if self.sessions.lock().end(group, member) {
            self.release(group, member);
        }
    }

    /// A connection is gone, and the sessions on it.
    fn hang_up(self: &Arc<Self>, connection: u64) {
        let ended = self.sessions.lock().hang_up(connection);
        ended.into_iter().for_each(|(group, member)| self.release(&group, &member));
    }

    fn release(self: &Arc<Self>, group: &ByteString, member: &ByteString) {
        let first = ShareKey { group: group.clone(), topic: Uuid::ZERO, partition: i32::MIN };
        let keys: Vec<ShareKey> =
            self.led.lock().range(first..).map(|(key, _)| key).take_while(|key| key.group == *group).cloned().collect();
        for key in keys {
            if let Some(led) = self.get(&key) {
                led.release(self, member);
            }
            self.evict_if_unused(&key);
        }
    }

    /// Drops a share partition whose group has no session on this node. It stays while a state write is in flight: the next
    /// member would otherwise load the delivery counts from before that write.
    fn evict_if_unused(&self, key: &ShareKey) {
        let sessions = self.sessions.lock();
        if !sessions.has_members(&key.group) && self.get(key).is_none_or(|led| !led.is_saving()) {
            self.led.lock().remove(key);
        }
    }
}

/// Kept by a connection on which somebody fetches for a share group.
pub(crate) struct Line {
    pub(crate) shares: Arc<Shares>,
    pub(crate) connection: u64,
}

impl Drop for Line {
    fn drop(&mut self) {
        self.shares.hang_up(self.connection);
    }
}
