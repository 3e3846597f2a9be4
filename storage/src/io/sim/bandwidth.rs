//! The write bandwidth of a simulated disk. Files share it equally, and each file's writes complete in order.
//!
//! A direct write costs its length, and a sync what was written through the page cache since the last one. Reads are
//! free. So are the writes of a caller that blocks, because its thread is also the one that lets time pass.

use std::{
    collections::{BTreeMap, VecDeque},
    path::{Path, PathBuf},
    task::Waker,
    time::Duration,
};

use super::SimDisk;
use crate::io::block_on::is_blocking;

#[derive(Default)]
pub(super) struct Bandwidth {
    pub(super) bytes_per_second: Option<u64>,
    queues: BTreeMap<PathBuf, VecDeque<Transfer>>,
}

struct Transfer {
    /// The operation's sequence number.
    number: u64,
    bytes_left: u64,
    waker: Option<Waker>,
}

impl Bandwidth {
    pub(super) fn enqueue(&mut self, number: u64, path: &Path, bytes: u64) {
        if self.bytes_per_second.is_some() && !is_blocking() {
            let transfer = Transfer { number, bytes_left: bytes, waker: None };
            self.queues.entry(path.to_owned()).or_default().push_back(transfer);
        }
    }

    /// Returns whether an operation may complete. If not, registers its waker.
    pub(super) fn may_complete(&mut self, number: u64, path: &Path, waker: &Waker) -> bool {
        match self.queues.get_mut(path).into_iter().flatten().find(|transfer| transfer.number == number) {
            Some(transfer) => {
                transfer.waker = Some(waker.clone());
                false
            }
            None => true,
        }
    }

    /// Transfers up to `budget` bytes, and returns the wakers of the operations that this completes.
    fn transfer(&mut self, mut budget: u64) -> Vec<Waker> {
        let mut completed = Vec::new();
        while budget > 0 && !self.queues.is_empty() {
            let share = budget.div_ceil(self.queues.len() as u64);
            self.queues.retain(|_, queue| {
                let Some(first) = queue.front_mut() else { return false };
                let bytes = first.bytes_left.min(share).min(budget);
                first.bytes_left -= bytes;
                budget -= bytes;
                if first.bytes_left == 0 {
                    completed.extend(queue.pop_front().and_then(|transfer| transfer.waker));
                }
                !queue.is_empty()
            });
        }
        completed
    }
}

impl SimDisk {
    /// Limits the rate of writes. With a limit, asynchronous syncs and direct writes wait for [`SimDisk::advance`].
    pub fn set_bandwidth(&self, bytes_per_second: Option<u64>) {
        self.shared.lock().bandwidth.bytes_per_second = bytes_per_second;
    }

    /// Lets the disk write for `time`. Returns whether it has more to write.
    pub fn advance(&self, time: Duration) -> bool {
        let mut state = self.shared.lock();
        let budget = state.bandwidth.bytes_per_second.map(|rate| u128::from(rate) * time.as_micros() / 1_000_000);
        let completed = state.bandwidth.transfer(budget.and_then(|bytes| bytes.try_into().ok()).unwrap_or(u64::MAX));
        let is_busy = !state.bandwidth.queues.is_empty();
        drop(state);
        completed.into_iter().for_each(Waker::wake);
        is_busy
    }
}
