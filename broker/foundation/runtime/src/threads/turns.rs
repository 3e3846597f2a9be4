//! Turns: how long a thread runs one task before it serves the next.
//!
//! A network thread runs its ready connections one after another, and only then looks for new input. Fifty connections
//! with long turns would delay every request by fifty turns. So a connection whose turns exceed the time slice
//! takes its next turns in a queue, and the thread serves all other connections after each slice of queued turns. A new
//! connection starts in a second queue, because its handshakes and first requests are its most expensive.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The queued turns of a new connection, and the short turns that make up for a long one. One request can take several.
const QUEUED_TURNS: u8 = 4;
/// How often [`LongestTurn::sample`] checks that its thread runs.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// A thread's longest turn in the current and the previous window.
#[derive(Debug, Default)]
pub struct LongestTurn {
    current_us: AtomicU64,
    previous_us: AtomicU64,
}

impl LongestTurn {
    fn record(&self, turn: Duration) {
        self.current_us.fetch_max(u64::try_from(turn.as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> Duration {
        Duration::from_micros(self.current_us.load(Ordering::Relaxed).max(self.previous_us.load(Ordering::Relaxed)))
    }

    /// Starts a new window.
    pub(crate) fn rotate(&self) {
        self.previous_us.store(self.current_us.swap(0, Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Measures the caller's thread by how late a timer fires, which also covers the tasks of libraries.
    pub(crate) async fn sample(&self) {
        loop {
            let due = Instant::now() + SAMPLE_INTERVAL;
            tokio::time::sleep_until(due).await;
            self.record(due.elapsed());
        }
    }
}

/// Serves its waiters in order. It holds the time that they have used since the thread last looked for input.
type Queue = tokio::sync::Mutex<Duration>;

/// The turns of one network thread.
#[derive(Debug, Default)]
pub struct Turns {
    pub longest: Arc<LongestTurn>,
    /// `network.thread.time.slice.us`. Zero turns the queue off.
    slice_us: AtomicU64,
    new: Queue,
    busy: Queue,
    /// Each connection that waits in a queue holds a clone.
    queued: Arc<()>,
    /// The turns that connections have taken outside the queues.
    direct_turns: AtomicU64,
    started: Mutex<Option<Instant>>,
}

impl Turns {
    pub fn set_slice_us(&self, slice_us: u64) {
        self.slice_us.store(slice_us, Ordering::Relaxed);
    }

    fn exceeds_slice(&self, turn: Duration) -> bool {
        let slice = Duration::from_micros(self.slice_us.load(Ordering::Relaxed));
        !slice.is_zero() && turn > slice
    }

    /// Returns whether the running task has used up its time slice, and should yield.
    pub fn is_over(&self) -> bool {
        self.started.lock().is_some_and(|started| self.exceeds_slice(started.elapsed()))
    }

    fn timed<T>(&self, poll: impl FnOnce() -> T) -> (T, Duration) {
        let started = Instant::now();
        *self.started.lock() = Some(started);
        let result = poll();
        let turn = started.elapsed();
        self.longest.record(turn);
        (result, turn)
    }

    /// Counts the connections that wait for this thread, on which it must run. The runtime does not tell how many tasks
    /// are ready, so this lets them go first and counts their turns.
    pub async fn waiting_connections(&self) -> u64 {
        let before = self.direct_turns.load(Ordering::Relaxed);
        tokio::task::yield_now().await;
        let queued = Arc::strong_count(&self.queued) - 1;
        self.direct_turns.load(Ordering::Relaxed) - before + queued as u64
    }

    /// Runs a task of the node itself, which is measured but never queues.
    pub(crate) async fn measure<F: Future>(&self, task: F) -> F::Output {
        let mut task = pin!(task);
        poll_fn(|cx| self.timed(|| task.as_mut().poll(cx)).0).await
    }

    /// Runs a connection's task. `on_turn` gets the length of each turn, and returns whether the peer is a client.
    pub async fn share<F: Future + Unpin>(&self, mut task: F, mut on_turn: impl FnMut(Duration) -> bool) -> F::Output {
        let mut new_turns = if self.slice_us.load(Ordering::Relaxed) == 0 { 0 } else { QUEUED_TURNS };
        let mut debt = 0;
        loop {
            // One long turn is forgiven, because the kernel may have interrupted it.
            let queue = if new_turns > 0 { Some(&self.new) } else { (debt > QUEUED_TURNS).then_some(&self.busy) };
            let mut place = None;
            if let Some(queue) = queue {
                let _queued = Arc::clone(&self.queued);
                let used = place.insert(queue.lock().await);
                if self.exceeds_slice(**used) {
                    **used = Duration::ZERO;
                    // This returns after the thread has looked for input.
                    tokio::task::yield_now().await;
                }
            }
            let (poll, turn) = poll_fn(|cx| Poll::Ready(self.timed(|| pin!(&mut task).poll(cx)))).await;
            if let Some(mut used) = place {
                *used += turn;
            } else {
                self.direct_turns.fetch_add(1, Ordering::Relaxed);
            }
            let is_client = on_turn(turn);
            new_turns = if is_client { new_turns.saturating_sub(1) } else { 0 };
            let is_long = is_client && self.exceeds_slice(turn);
            debt = if is_long { (debt + QUEUED_TURNS).min(2 * QUEUED_TURNS) } else { debt.saturating_sub(1) };
            match poll {
                Poll::Ready(output) => return output,
                Poll::Pending => next_wake_up().await,
            }
        }
    }
}

/// Returns when the task is next polled. The caller has already registered its waker.
async fn next_wake_up() {
    let mut is_woken = false;
    poll_fn(|_| if std::mem::replace(&mut is_woken, true) { Poll::Ready(()) } else { Poll::Pending }).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the most turns that 20 busy connections take between two turns of another node's connection.
    async fn longest_wait(slice_us: u64) -> u64 {
        let (turns, taken) = (Arc::new(Turns::default()), Arc::new(AtomicU64::new(0)));
        turns.set_slice_us(slice_us);
        let mut busy = tokio::task::JoinSet::new();
        for _ in 0..20 {
            let (turns, taken) = (turns.clone(), taken.clone());
            let work = Box::pin(async move {
                while taken.fetch_add(1, Ordering::Relaxed) < u64::MAX {
                    super::super::tuning::sleep(Duration::from_micros(50));
                    tokio::task::yield_now().await;
                }
            });
            busy.spawn(async move { turns.share(work, |_| true).await });
        }
        let light = Box::pin(async move {
            let mut longest = 0;
            for _ in 0..200 {
                taken.store(0, Ordering::Relaxed);
                tokio::task::yield_now().await;
                longest = longest.max(taken.load(Ordering::Relaxed));
            }
            longest
        });
        let measured = turns.longest.clone();
        let longest = tokio::spawn(async move { turns.share(light, |_| false).await }).await.unwrap();
        assert!(measured.get() >= Duration::from_micros(50));
        longest
    }

    #[tokio::test]
    async fn others_are_served_between_long_turns() {
        assert!(longest_wait(0).await >= 20);
        assert!((1..=4).contains(&longest_wait(10).await));
    }

    #[tokio::test]
    async fn only_connections_with_work_count_as_waiting() {
        let turns = Arc::new(Turns::default());
        let connect = || {
            let turns = turns.clone();
            tokio::spawn(async move { turns.share(std::future::pending::<()>(), |_| true).await });
        };
        (0..5).for_each(|_| connect());
        assert_eq!(turns.waiting_connections().await, 5);
        assert_eq!(turns.waiting_connections().await, 0);

        turns.set_slice_us(1);
        let _ahead_in_the_queue = turns.new.lock().await;
        (0..3).for_each(|_| connect());
        assert_eq!(turns.waiting_connections().await, 3);
    }

    #[test]
    fn the_longest_turn_lasts_for_two_windows() {
        let longest = LongestTurn::default();
        longest.record(Duration::from_secs(2));
        longest.rotate();
        longest.record(Duration::from_secs(1));
        assert_eq!(longest.get(), Duration::from_secs(2));
        longest.rotate();
        assert_eq!(longest.get(), Duration::from_secs(1));
    }
}
