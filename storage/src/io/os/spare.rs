//! File descriptors reserved for disk I/O.
//!
//! When the process reaches its open file limit, usually because of connections, it could neither roll a segment nor
//! sync a directory, although the disk is healthy. It therefore holds some descriptors in reserve. An open that hits
//! the limit closes one of them and retries, and the reserve is refilled when descriptors become free. The reserve is
//! opened early, so its descriptor numbers stay usable even if the limit is lowered at run time.

use std::{
    fs::{File, OpenOptions},
    io,
    sync::atomic::{AtomicUsize, Ordering},
};

use parking_lot::Mutex;

use crate::io::is_out_of_descriptors;

/// Size of the reserve: enough for a few segment rolls while the node is out of descriptors.
pub(super) const KEPT: usize = 32;
/// The file that the reserved descriptors refer to.
const NOTHING: &str = "/dev/null";
/// A warning is logged once per this many uses of the reserve.
const QUIET: usize = 1_000;

/// The descriptor reserve; see the module documentation.
#[derive(Debug)]
pub(super) struct Spare {
    kept: Mutex<Vec<File>>,
    /// The number of reserved descriptors, readable without the lock.
    count: AtomicUsize,
    /// The number of times the reserve was needed.
    used: AtomicUsize,
}

impl Spare {
    /// Creates the reserve and fills it as far as possible.
    pub(super) fn new() -> Spare {
        let spare = Spare { kept: Mutex::default(), count: AtomicUsize::new(0), used: AtomicUsize::new(0) };
        (0..KEPT).for_each(|_| spare.fill_up());
        spare
    }

    /// Runs a call that needs a descriptor, drawing on the reserve if no other is free.
    pub(super) fn open<T>(&self, call: impl Fn() -> io::Result<T>) -> io::Result<T> {
        match call() {
            Err(error) if is_out_of_descriptors(&error) => self.open_in_place(call, error),
            opened => {
                self.fill_up();
                opened
            }
        }
    }

    fn open_in_place<T>(&self, call: impl Fn() -> io::Result<T>, mut error: io::Error) -> io::Result<T> {
        let mut kept = self.kept.lock();
        let times = self.used.fetch_add(1, Ordering::Relaxed);
        if times.is_multiple_of(QUIET) {
            let (left, times) = (kept.len(), times + 1);
            tracing::warn!(%error, left, times, "too many open files; using reserved file descriptors for disk I/O. Raise the limit on open files \
             (ulimit -n)");
        }
        while let Some(one) = kept.pop() {
            self.count.store(kept.len(), Ordering::Relaxed);
            drop(one);
            match call() {
                // Another thread took the freed descriptor, or its number is above the current limit.
                Err(again) if is_out_of_descriptors(&again) => error = again,
                opened => return opened,
            }
        }
        Err(error)
    }

    /// Adds one descriptor if the reserve is not full and one is free.
    fn fill_up(&self) {
        if self.count.load(Ordering::Relaxed) >= KEPT {
            return;
        }
        let mut kept = self.kept.lock();
        if kept.len() < KEPT
            && let Ok(one) = OpenOptions::new().read(true).open(NOTHING)
        {
            kept.push(one);
            self.count.store(kept.len(), Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use rustix::io::Errno;

    use super::*;

    #[test]
    fn what_finds_no_descriptor_takes_one_that_was_kept() {
        let spare = Spare::new();
        let left = || spare.kept.lock().len();
        assert_eq!(left(), KEPT);
        let fails = Cell::new(3_u32);
        let call = || match fails.replace(fails.get().saturating_sub(1)) {
            0 => Ok(7),
            _ => Err(io::Error::from(Errno::MFILE)),
        };
        assert_eq!(spare.open(call).unwrap(), 7);
        assert_eq!(left(), KEPT - 3);
        let error = spare.open(|| Err::<(), _>(io::Error::from(Errno::NFILE))).unwrap_err();
        assert!(is_out_of_descriptors(&error));
        assert_eq!(left(), 0);
        for _ in 0..2 * KEPT {
            spare.open(|| Ok(())).unwrap();
        }
        assert_eq!(left(), KEPT);
    }

    #[test]
    fn other_errors_take_none() {
        let spare = Spare::new();
        let error = spare.open(|| Err::<(), _>(io::Error::from(Errno::NOENT))).unwrap_err();
        assert_eq!((error.kind(), spare.kept.lock().len()), (io::ErrorKind::NotFound, KEPT));
    }
}
