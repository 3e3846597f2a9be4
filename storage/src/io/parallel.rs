//! Runs blocking work in parallel, for the recovery, checkpointing and shutdown of many logs.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

use futures_util::future::join_all;
use parking_lot::Mutex;

use super::DiskFile;
use super::block_on::block_on;

/// Number of files synced concurrently.
const MAX_CONCURRENT_SYNCS: usize = 64;

/// Syncs files in concurrent groups, lazily as the iterator is consumed. Results are in input order. Blocks.
pub(crate) fn sync_all(files: &[Arc<dyn DiskFile>]) -> impl Iterator<Item = io::Result<()>> {
    files.chunks(MAX_CONCURRENT_SYNCS).flat_map(|files| block_on(join_all(files.iter().map(|file| file.sync()))))
}

/// Calls `work` on every item, using the calling thread and up to `threads - 1` scoped threads. Results are in input
/// order. With one thread, so are the calls.
pub(crate) fn map<T: Send, R: Send>(threads: usize, items: Vec<T>, work: impl Fn(T) -> R + Sync) -> Vec<R> {
    if threads <= 1 || items.len() <= 1 {
        return items.into_iter().map(work).collect();
    }
    let next = AtomicUsize::new(0);
    let slots: Vec<Mutex<(Option<T>, Option<R>)>> =
        items.into_iter().map(|item| Mutex::new((Some(item), None))).collect();
    let run = || {
        while let Some(slot) = slots.get(next.fetch_add(1, Ordering::Relaxed)) {
            let item = slot.lock().0.take();
            let result = item.map(&work);
            slot.lock().1 = result;
        }
    };
    thread::scope(|scope| {
        for index in 1..threads.min(slots.len()) {
            // A failed spawn only makes the work take longer.
            let builder = thread::Builder::new().name(format!("log-dir-{index}"));
            if builder.spawn_scoped(scope, run).is_err() {
                break;
            }
        }
        run();
    });
    slots.into_iter().filter_map(|slot| slot.into_inner().1).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn results_keep_the_order_of_the_items() {
        for threads in [0, 1, 3, 100] {
            assert_eq!(
                map(threads, (0..50).collect(), |item| item * 2),
                (0..50).map(|item| item * 2).collect::<Vec<_>>()
            );
        }
        assert_eq!(map(4, Vec::<u8>::new(), |item| item), []);
    }

    #[test]
    fn items_are_processed_concurrently() {
        // Would hang if one thread did both.
        let barrier = Barrier::new(2);
        assert_eq!(map(2, vec![1, 2], |item| (barrier.wait(), item).1), [1, 2]);
    }
}
