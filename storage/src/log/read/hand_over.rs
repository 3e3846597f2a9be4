//! Hands batches that many lagging readers want over from the tail cache to the page cache.
//!
//! The kernel copies the tail cache into a socket for each reader, but sends the page cache without a copy. A background
//! task therefore reads such a log's cached batches from their segments, and then evicts them. Readers use the tail
//! cache until then, so none waits for the disk. The task gives up when producers need the disk, or memory is short.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::cache::direct_reads::MAX_READ_BYTES;
use crate::log::{Log, LogResources};
use crate::segment::reader::Range;

/// Further logs stay in the tail cache.
const MAX_WAITING_LOGS: usize = 256;
/// A hand-over goes on while the disk reads this many bytes for each byte that producers append.
const MIN_READ_BYTES_PER_APPENDED: u64 = 8;

/// The logs of one directory that wait for a hand-over.
#[derive(Debug, Default)]
pub(in crate::log) struct HandOvers {
    waiting: Mutex<VecDeque<Weak<Log>>>,
    requested: Notify,
}

impl HandOvers {
    pub(super) fn request(&self, log: &Arc<Log>) {
        let mut waiting = self.waiting.lock();
        if waiting.len() < MAX_WAITING_LOGS && !waiting.iter().any(|other| other.as_ptr() == Arc::as_ptr(log)) {
            waiting.push_back(Arc::downgrade(log));
            self.requested.notify_one();
        }
    }

    async fn next(&self) -> Arc<Log> {
        loop {
            let next = self.waiting.lock().pop_front();
            match next.map(|log| log.upgrade()) {
                Some(Some(log)) => return log,
                Some(None) => {}
                None => self.requested.notified().await,
            }
        }
    }
}

impl LogResources {
    /// Runs the requested hand-overs, one at a time. Never returns.
    pub(crate) async fn hand_over_loop(&self) {
        let mut resume_at = 0;
        loop {
            let log = self.hand_overs.next().await;
            if self.tails.front() >= resume_at && !self.tails.is_squeezed() && !log.hand_over().await {
                // Back off until the content of the tail cache has been replaced.
                resume_at = self.tails.front() + self.tails.limit();
            }
        }
    }
}

impl Log {
    /// Returns false if it gave up.
    async fn hand_over(self: &Arc<Self>) -> bool {
        let (first, end) = {
            let state = self.state.lock();
            (state.tail.first_offset().map(|first| first.max(state.start)), state.written)
        };
        let Some(mut offset) = first else { return true };
        let tails = &self.resources.tails;
        let (front, mut read_bytes) = (tails.front(), 0);
        while offset < end && (tails.front() - front) * MIN_READ_BYTES_PER_APPENDED <= read_bytes {
            let range = Range { offset, upper_bound: end, max_bytes: MAX_READ_BYTES, min_one_batch: true };
            let Ok(pending) = self.clone().plan_disk_read(range) else { break };
            match pending.fill_page_cache().await {
                Ok(Some((next_offset, len))) => (offset, read_bytes) = (next_offset, read_bytes + len),
                Ok(None) => break,
                Err(error) => {
                    pending.report(&error);
                    break;
                }
            }
        }
        let mut state = self.state.lock();
        // A truncation may have replaced these offsets by batches that no file has yet.
        let stored = offset.min(state.pinned());
        state.tail.drop_before(stored);
        offset >= end
    }
}
