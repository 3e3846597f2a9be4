//! The lock on writing a log's staged data, with priority inheritance.
//!
//! Evenly loaded logs become due for write-back together, and each holds its lock while it queues for the disk. A file
//! commit needs that lock, so it would wait for the write-back of all the others.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::{Either, select};
use tokio::sync::{Mutex, MutexGuard, Notify, TryLockError};

use crate::io::scheduler::{IoClass, IoScheduler, Permit};

#[derive(Default)]
pub(super) struct WriteLock {
    mutex: Mutex<()>,
    /// A log has one file commit at a time.
    has_waiting_commit: AtomicBool,
    commit_arrived: Notify,
}

impl WriteLock {
    pub(super) async fn lock(&self) -> MutexGuard<'_, ()> {
        self.mutex.lock().await
    }

    pub(super) fn try_lock(&self) -> Result<MutexGuard<'_, ()>, TryLockError> {
        self.mutex.try_lock()
    }

    /// Gives the writers ahead of the caller the priority of commits.
    pub(super) async fn lock_for_commit(&self) -> MutexGuard<'_, ()> {
        self.has_waiting_commit.store(true, Ordering::SeqCst);
        self.commit_arrived.notify_waiters();
        let guard = self.mutex.lock().await;
        self.has_waiting_commit.store(false, Ordering::SeqCst);
        guard
    }

    /// Waits for the holder's turn at the disk: in its own class, until a commit waits for the lock.
    pub(super) async fn acquire_permit(&self, scheduler: &Arc<IoScheduler>, class: IoClass, bytes: u64) -> Permit {
        let commit_arrived = pin!(self.commit_arrived.notified());
        if class != IoClass::Commit
            && !self.has_waiting_commit.load(Ordering::SeqCst)
            && let Either::Left((permit, _)) = select(scheduler.acquire(class, bytes), commit_arrived).await
        {
            return permit;
        }
        scheduler.acquire(IoClass::Commit, bytes).await
    }
}
