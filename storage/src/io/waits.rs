//! A network thread does not wait for the disk, and neither does the holder of a lock that such a thread takes.
//!
//! In a debug build, every disk asserts this in its blocking calls. The holder is checked on any thread, so a test
//! need not make two threads meet. These calls are not checked, although the kernel can make them wait:
//!
//! | Call | Reason |
//! |---|---|
//! | A write to the page cache | It is usually a copy. Once the kernel pauses one, `page-cache` appends are staged. |
//! | Finding, opening or creating a file | It usually needs only caches. A roll without a file must fail its append. |
//! | A file's length and times, and the free space | The kernel has them in memory. |
//! | `sendfile` | The pages were cached a moment earlier. |
//!
//! [`AllowedWait`] lists the other exceptions.

use std::cell::Cell;
use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

/// Rare work that may wait for the disk anywhere. The variant only tells the reader of a call why.
#[derive(Clone, Copy, Debug)]
pub(crate) enum AllowedWait {
    /// Removes what a failed write or roll has left, before the next append can follow it.
    FailedWrite,
    /// Changes a log's anchors, once in 2^30 offsets. They must be durable before the append that needs them.
    OffsetJump,
    /// Allocates a new segment before its first append, for `preallocate`, which is off by default.
    Preallocation,
    /// Ends the check or rebuild of an index or of producer state. The long scan has come before. Appends must wait
    /// while the result catches up with them, and replaces the original.
    Rebuild,
}

thread_local! {
    /// The number of this thread's [`NoDiskWaits`].
    static BANS: Cell<usize> = const { Cell::new(0) };
    static IS_ALLOWED: Cell<bool> = const { Cell::new(false) };
}

impl AllowedWait {
    pub(crate) fn run<T>(self, work: impl FnOnce() -> T) -> T {
        let outer = IS_ALLOWED.replace(true);
        let result = work();
        IS_ALLOWED.set(outer);
        result
    }
}

/// Begins every call that waits for the disk.
#[track_caller]
pub(super) fn assert_may_wait() {
    debug_assert!(
        BANS.get() == 0 || IS_ALLOWED.get(),
        "a network thread, or the holder of a lock that it takes, waits for the disk"
    );
}

/// Forbids this thread to wait for the disk, until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct NoDiskWaits(PhantomData<*const ()>);

impl NoDiskWaits {
    /// Begins the ban.
    #[inline]
    pub fn begin() -> Self {
        if cfg!(debug_assertions) {
            BANS.set(BANS.get() + 1);
        }
        Self(PhantomData)
    }
}

impl Drop for NoDiskWaits {
    #[inline]
    fn drop(&mut self) {
        if cfg!(debug_assertions) {
            BANS.set(BANS.get() - 1);
        }
    }
}

/// A mutex whose holder does not wait for the disk.
#[derive(Debug)]
pub struct BriefMutex<T>(Mutex<T>);

/// Holds a [`BriefMutex`].
#[derive(Debug)]
pub struct BriefGuard<'a, T> {
    inner: MutexGuard<'a, T>,
    _ban: NoDiskWaits,
}

impl<T> BriefMutex<T> {
    /// Creates an unlocked mutex.
    pub fn new(value: T) -> Self {
        Self(Mutex::new(value))
    }

    /// Blocks until the mutex is free.
    pub fn lock(&self) -> BriefGuard<'_, T> {
        BriefGuard::new(self.0.lock())
    }

    /// Locks the mutex if it is free.
    pub fn try_lock(&self) -> Option<BriefGuard<'_, T>> {
        self.0.try_lock().map(BriefGuard::new)
    }

    /// Locks the mutex if it becomes free in time.
    pub fn try_lock_for(&self, timeout: Duration) -> Option<BriefGuard<'_, T>> {
        self.0.try_lock_for(timeout).map(BriefGuard::new)
    }
}

impl<'a, T> BriefGuard<'a, T> {
    fn new(inner: MutexGuard<'a, T>) -> Self {
        Self { inner, _ban: NoDiskWaits::begin() }
    }

    /// Unlocks the mutex until the signal. Returns false after `timeout`.
    pub(crate) fn wait_for(&mut self, signal: &Condvar, timeout: Duration) -> bool {
        !signal.wait_for(&mut self.inner, timeout).timed_out()
    }
}

impl<T> Deref for BriefGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.inner
    }
}

impl<T> DerefMut for BriefGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.inner
    }
}

#[cfg(all(test, debug_assertions))]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;
    use crate::io::{Disk, blocking::BlockingDisk, sim::SimDisk};

    #[test]
    fn the_holder_of_a_brief_lock_may_sync_only_as_an_exception() {
        let dir = tempfile::tempdir().unwrap();
        for disk in [&SimDisk::new(1) as &dyn Disk, &BlockingDisk::new(1)] {
            disk.create_dir_all(dir.path()).unwrap();
            let may_sync = || catch_unwind(AssertUnwindSafe(|| disk.sync_dir(dir.path()).unwrap())).is_ok();
            let mutex = BriefMutex::new(());
            let guard = mutex.lock();
            assert!(AllowedWait::OffsetJump.run(may_sync));
            assert!(!may_sync());
            drop(guard);
            assert!(may_sync());
        }
    }
}
