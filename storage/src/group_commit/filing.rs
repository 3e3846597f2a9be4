//! File commits: a log with enough staged data gets its own write and sync, which run concurrently with the commit
//! rounds.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use futures_util::{
    StreamExt,
    future::{join_all, select},
    pin_mut,
    stream::FuturesUnordered,
};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{GroupCommit, Shared, Slot, What, turn::Member};

/// The logs whose file commit is queued or running. Each log appears at most once, which bounds the queue.
#[derive(Default)]
pub(super) struct Filing {
    next: Mutex<Vec<Member>>,
    asked: Notify,
    /// The number of queued and running file commits.
    logs: AtomicUsize,
}

/// Guards a log's file commit. When the commit completes or is cancelled, the log takes part in rounds again. It joins
/// the next round only if it was marked dirty meanwhile: retrying a failed write immediately would fail again.
struct Entry<'a> {
    shared: &'a Shared,
    slot: Arc<Slot>,
}

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        self.slot.filing.store(false, Ordering::Release);
        self.shared.filing.logs.fetch_sub(1, Ordering::AcqRel);
        if self.slot.passed.swap(false, Ordering::AcqRel) {
            self.slot.queued.store(false, Ordering::Release);
            self.shared.mark(&self.slot);
        }
        // The commit loop may be waiting for this to shut down.
        self.shared.health.wake();
    }
}

impl Filing {
    pub(super) fn is_idle(&self) -> bool {
        self.logs.load(Ordering::Acquire) == 0
    }
}

impl Shared {
    /// Queues file commits for these logs. A log joins no round until its file commit ends.
    pub(super) fn file(&self, logs: Vec<Member>) {
        if logs.is_empty() {
            return;
        }
        logs.iter().for_each(|member| member.slot.filing.store(true, Ordering::Release));
        self.filing.logs.fetch_add(logs.len(), Ordering::AcqRel);
        self.filing.next.lock().extend(logs);
        self.filing.asked.notify_one();
    }
}

impl GroupCommit {
    /// Runs file commits as they are queued. Never returns.
    pub(super) async fn keep_filing(&self) {
        let mut under_way = FuturesUnordered::new();
        loop {
            let next = std::mem::take(&mut *self.shared.filing.next.lock());
            under_way.extend(next.into_iter().map(|log| {
                let entry = Entry { shared: &self.shared, slot: Arc::clone(&log.slot) };
                self.file(log, entry)
            }));
            let asked = self.shared.filing.asked.notified();
            if under_way.is_empty() {
                asked.await;
            } else {
                pin_mut!(asked);
                select(asked, under_way.next()).await;
            }
        }
    }

    async fn file(&self, log: Member, _until_it_ends: Entry<'_>) {
        let committed = self.commit_files(vec![log]).await;
        self.shared.turns.fetch_add(committed as u64, Ordering::Relaxed);
    }

    /// Makes logs durable without the journal: writes their staged data to their files, then syncs unless the write was
    /// already durable. Returns the number of logs committed.
    pub(super) async fn commit_files(&self, logs: Vec<Member>) -> usize {
        let written = join_all(logs.iter().map(|member| self.write_out(&member.slot, What::All))).await;
        if self.shared.health.is_poisoned() {
            return 0;
        }
        let mut durable = 0;
        let mut asked = Vec::with_capacity(logs.len());
        for (Member { slot, log, .. }, written) in logs.into_iter().zip(written) {
            match log.begin_files() {
                Some(batch) => asked.push(Member { slot, log, batch }),
                None => durable += usize::from(written),
            }
        }
        self.shared.commits.fetch_add(durable as u64, Ordering::Relaxed);
        durable + self.sync_files(asked).await
    }
}
