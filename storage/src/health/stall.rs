//! The evidence that a directory's disk may hang or be slow, and the verdicts. The broker samples the one and sets the
//! others, because this crate has no clock.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// Whether a directory's disk responds.
#[derive(Debug, Default)]
pub struct Stall {
    /// Unfinished work, in two generations. New work joins the `current` one.
    unfinished: [AtomicUsize; 2],
    current: AtomicBool,
    is_stalled: AtomicBool,
    is_suspended: AtomicBool,
    has_resumed: AtomicBool,
    has_appends: AtomicBool,
    is_slow: AtomicBool,
}

/// Counts as unfinished work on a disk until it is dropped.
#[derive(Debug)]
#[must_use = "the work ends when this is dropped"]
pub struct DiskWork<'a>(&'a AtomicUsize);

impl Drop for DiskWork<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Stall {
    /// Marks the start of work that waits for the disk if the disk hangs.
    pub fn begin_work(&self) -> DiskWork<'_> {
        let generation = &self.unfinished[usize::from(self.current.load(Ordering::Relaxed))];
        generation.fetch_add(1, Ordering::Relaxed);
        DiskWork(generation)
    }

    /// Returns whether work that began before the previous call is still unfinished. Supports a single caller.
    pub fn has_old_work(&self) -> bool {
        let older = !self.current.load(Ordering::Relaxed);
        let has_old_work = self.unfinished[usize::from(older)].load(Ordering::Relaxed) > 0;
        if !has_old_work {
            self.current.store(older, Ordering::Relaxed);
        }
        has_old_work
    }

    /// Returns whether the disk hangs now. A thread that must not block leaves the directory alone meanwhile.
    pub fn is_stalled(&self) -> bool {
        self.is_stalled.load(Ordering::Relaxed)
    }

    /// Returns whether the disk hangs or did so recently. Its replicas rejoin an ISR only if it needs them.
    pub fn is_suspended(&self) -> bool {
        self.is_suspended.load(Ordering::Relaxed)
    }

    /// Returns whether the directory is suspended and cannot work now, because of its own disk or another.
    pub fn is_unusable(&self) -> bool {
        self.is_suspended() && !self.has_resumed.load(Ordering::Relaxed)
    }

    /// Records whether a suspended directory works again.
    pub fn set_resumed(&self, has_resumed: bool) {
        self.has_resumed.store(has_resumed, Ordering::Relaxed);
    }

    pub(super) fn on_append(&self) {
        // Reading first lets the threads that append share the cache line.
        if !self.has_appends.load(Ordering::Relaxed) {
            self.has_appends.store(true, Ordering::Relaxed);
        }
    }

    /// Returns whether the directory has taken records since the previous call. Supports a single caller.
    pub fn take_has_appends(&self) -> bool {
        self.has_appends.swap(false, Ordering::Relaxed)
    }

    /// Returns whether the disk works, but often pauses. This is only reported.
    pub fn is_slow(&self) -> bool {
        self.is_slow.load(Ordering::Relaxed)
    }

    /// Sets [`Stall::is_slow`].
    pub fn set_slow(&self, is_slow: bool) {
        self.is_slow.store(is_slow, Ordering::Relaxed);
    }

    /// Sets [`Stall::is_stalled`].
    pub fn set_stalled(&self, is_stalled: bool) {
        self.is_stalled.store(is_stalled, Ordering::Relaxed);
    }

    /// Sets [`Stall::is_suspended`].
    pub fn set_suspended(&self, is_suspended: bool) {
        self.is_suspended.store(is_suspended, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_work_that_outlasts_a_sample_is_old() {
        let stall = Stall::default();
        for _ in 0..3 {
            let _short = stall.begin_work();
            assert!(!stall.has_old_work());
        }
        let hung = stall.begin_work();
        assert!(!stall.has_old_work());
        for _ in 0..3 {
            drop(stall.begin_work());
            assert!(stall.has_old_work(), "work that finishes does not hide the hung work");
        }
        drop(hung);
        assert!(!stall.has_old_work());
    }
}
