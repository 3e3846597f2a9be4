//! Persists a queue's ledger and its dead letters.

use std::sync::atomic::Ordering;
use std::time::Duration;

use goatq_coordinator::share::error::ShareStateError;
use goatq_runtime::backoff::ExponentialBackoff;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::Queue;

/// The longest time between writes. They persist the scan's progress, and find out if the group was reset or deleted.
const WRITE_INTERVAL: Duration = Duration::from_secs(2);
/// The first delay after a failed write. It doubles up to [`WRITE_INTERVAL`].
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// Dead letters per write.
const MAX_LETTERS: usize = 1_000;

impl Queue {
    /// Waits until the ledger as it is now is durable.
    pub(super) async fn flush(&self) -> Result<(), ShareStateError> {
        let (sender, written) = oneshot::channel();
        self.flushing.lock().push(sender);
        self.wake_ledger.notify_one();
        tokio::select! {
            biased;
            Ok(result) = written => result,
            () = self.stopped.cancelled() => Err(ShareStateError::FencedLeader),
        }
    }

    /// Writes the ledger's changes to the share coordinator, until that fences the queue.
    pub(super) async fn write_ledger(&self) {
        let mut backoff = ExponentialBackoff::new(RETRY_BACKOFF, WRITE_INTERVAL);
        let mut waiters = Vec::new();
        loop {
            let pause = async {
                if self.is_failing.load(Ordering::Acquire) {
                    sleep(backoff.next_delay()).await;
                } else {
                    backoff.reset();
                    let _ = timeout(WRITE_INTERVAL, self.wake_ledger.notified()).await;
                }
            };
            tokio::select! {
                biased;
                () = self.write_at_once.notified() => {}
                () = pause => {}
            }
            waiters.append(&mut self.flushing.lock());
            let change = self.update(|scheduler, _| scheduler.next_write());
            let writing = self.shares.coordinator.write_queue(self.key.clone(), self.leader_epoch, change.clone());
            let result = tokio::select! {
                biased;
                result = writing => result,
                // A write that is slow to commit must not keep a drain's write from reaching the coordinator before
                // the next leader does. The later sequence fences this one.
                () = self.write_at_once.notified() => {
                    self.scheduler.lock().ledger.on_write_failed(&change);
                    self.write_at_once.notify_one();
                    continue;
                }
            };
            if let Err(error) = result {
                tracing::debug!(partition = %self.key.text(), %error, "failed to persist queue state");
                if error.is_fenced() {
                    return;
                }
                self.scheduler.lock().ledger.on_write_failed(&change);
            }
            if self.is_failing.swap(result.is_err(), Ordering::AcqRel) {
                self.wake_fetches();
            }
            for waiter in waiters.drain(..) {
                // The waiter may have been cancelled.
                let _ = waiter.send(result);
            }
        }
    }

    /// Writes dead letters. The ledger goes first, so that no later leader delivers a record that has one.
    pub(super) async fn write_dead_letters(&self) {
        loop {
            let letters = self.scheduler.lock().dead_letters(MAX_LETTERS);
            if letters.is_empty() {
                self.wake_dead_letters.notified().await;
                continue;
            }
            // The scheduler's rules may be older.
            let rules = self.shares.queue_rules(&self.key.group, &self.partition);
            if rules.group.dead_letters.is_none() {
                self.call(|scheduler, now| scheduler.on_dead_letter_topic_removed(rules.share.max_deliveries, now));
                tokio::task::yield_now().await;
            } else if self.flush().await.is_ok() {
                match self.shares.dead_letters.write(&self.key.group, &self.partition, &letters).await {
                    Ok(written) => self.call(|scheduler, now| scheduler.on_dead_lettered(&letters[..written], now)),
                    Err(error) => self.on_read_failed(letters[0].offset, &error).await,
                }
            } else {
                sleep(RETRY_BACKOFF).await;
            }
        }
    }
}
