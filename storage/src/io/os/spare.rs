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
pub(super) const RESERVE_SIZE: usize = 32;
/// The file that the reserved descriptors refer to.
const PLACEHOLDER_PATH: &str = "/dev/null";
/// A warning is logged once per this many uses of the reserve.
const WARN_EVERY: usize = 1_000;

/// The descriptor reserve; see the module documentation.
#[derive(Debug)]
pub(super) struct FdReserve {
    reserved: Mutex<Vec<File>>,
    /// The number of reserved descriptors, readable without the lock.
    count: AtomicUsize,
    /// The number of times the reserve was needed.
    used: AtomicUsize,
}

impl FdReserve {
    /// Creates the reserve and fills it as far as possible.
    pub(super) fn new() -> FdReserve {
        let reserve = FdReserve { reserved: Mutex::default(), count: AtomicUsize::new(0), used: AtomicUsize::new(0) };
        (0..RESERVE_SIZE).for_each(|_| reserve.refill_one());
        reserve
    }

    /// Runs a call that needs a descriptor, drawing on the reserve if no other is free.
    pub(super) fn open<T>(&self, call: impl Fn() -> io::Result<T>) -> io::Result<T> {
        match call() {
            Err(error) if is_out_of_descriptors(&error) => self.open_from_reserve(call, error),
            opened => {
                self.refill_one();
                opened
            }
        }
    }

    fn open_from_reserve<T>(&self, call: impl Fn() -> io::Result<T>, mut error: io::Error) -> io::Result<T> {
        let mut reserved = self.reserved.lock();
        let times = self.used.fetch_add(1, Ordering::Relaxed);
        if times.is_multiple_of(WARN_EVERY) {
            let left = reserved.len();
            let times = times + 1;
            tracing::warn!(%error, left, times, "too many open files; using reserved file descriptors for disk I/O. Raise the limit on open files \
             (ulimit -n)");
        }
        while let Some(descriptor) = reserved.pop() {
            self.count.store(reserved.len(), Ordering::Relaxed);
            drop(descriptor);
            match call() {
                // Another thread took the freed descriptor, or its number is above the current limit.
                Err(retry_error) if is_out_of_descriptors(&retry_error) => error = retry_error,
                opened => return opened,
            }
        }
        Err(error)
    }

    /// Adds one descriptor if the reserve is not full and one is free.
    fn refill_one(&self) {
        if self.count.load(Ordering::Relaxed) >= RESERVE_SIZE {
            return;
        }
        let mut reserved = self.reserved.lock();
        if reserved.len() < RESERVE_SIZE
            && let Ok(descriptor) = OpenOptions::new().read(true).open(PLACEHOLDER_PATH)
        {
            reserved.push(descriptor);
            self.count.store(reserved.len(), Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use rustix::io::Errno;

    use super::*;

    #[test]
    fn an_open_at_the_limit_uses_the_reserve() {
        let reserve = FdReserve::new();
        let left = || reserve.reserved.lock().len();
        assert_eq!(left(), RESERVE_SIZE);
        let fails = Cell::new(3_u32);
        let call = || match fails.replace(fails.get().saturating_sub(1)) {
            0 => Ok(7),
            _ => Err(io::Error::from(Errno::MFILE)),
        };
        assert_eq!(reserve.open(call).unwrap(), 7);
        assert_eq!(left(), RESERVE_SIZE - 3);
        let error = reserve.open(|| Err::<(), _>(io::Error::from(Errno::NFILE))).unwrap_err();
        assert!(is_out_of_descriptors(&error));
        assert_eq!(left(), 0);
        for _ in 0..2 * RESERVE_SIZE {
            reserve.open(|| Ok(())).unwrap();
        }
        assert_eq!(left(), RESERVE_SIZE);
    }

    #[test]
    fn other_errors_do_not_use_the_reserve() {
        let reserve = FdReserve::new();
        let error = reserve.open(|| Err::<(), _>(io::Error::from(Errno::NOENT))).unwrap_err();
        assert_eq!((error.kind(), reserve.reserved.lock().len()), (io::ErrorKind::NotFound, RESERVE_SIZE));
    }
}
