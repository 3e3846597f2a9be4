//! Notices that this process was paused for so long that other brokers may lead its partitions now.
//!
//! Producers' requests have waited in its sockets meanwhile, beside the news of its fencing. With `acks=1` it would
//! acknowledge them, and then truncate them. So it is *in doubt* until it has current metadata, or for one session.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

/// Ticks in the shortest pause that counts.
const TICKS_PER_LIMIT: u32 = 4;

/// Whether this broker may rely on its metadata. Clones share the state.
#[derive(Clone, Debug)]
pub struct Pauses(Arc<State>);

#[derive(Debug)]
struct State {
    origin: Instant,
    /// In milliseconds since `origin`. It passes by itself, because a network thread may wake before the next tick.
    certain_until: AtomicU64,
    confirmed: Notify,
}

impl Default for Pauses {
    fn default() -> Self {
        Self(Arc::new(State { origin: Instant::now(), certain_until: u64::MAX.into(), confirmed: Notify::new() }))
    }
}

impl Pauses {
    /// Whether the broker has woken from a pause, and does not know yet what it leads.
    pub fn is_in_doubt(&self) -> bool {
        self.0.origin.elapsed() > Duration::from_millis(self.0.certain_until.load(Ordering::Acquire))
    }

    /// Waits until the broker is not in doubt.
    pub async fn until_certain(&self) {
        loop {
            let confirmed = self.0.confirmed.notified();
            if !self.is_in_doubt() {
                return;
            }
            confirmed.await;
        }
    }

    /// Runs until dropped, on a thread that neither clients nor disks delay. After a pause of `limit`, it waits up to
    /// `session` for `catch_up` to fetch the current metadata.
    pub async fn watch<F: Future<Output = ()>>(self, limit: Duration, session: Duration, catch_up: impl Fn() -> F) {
        let renew = |tick: Instant| {
            let until = (tick - self.0.origin).saturating_add(limit);
            self.0.certain_until.store(u64::try_from(until.as_millis()).unwrap_or(u64::MAX), Ordering::Release);
            self.0.confirmed.notify_waiters();
        };
        loop {
            let pause = next_pause(limit, renew).await;
            tracing::warn!(?pause, "this process was paused; acks=1 waits for followers until its metadata is current");
            loop {
                tokio::select! {
                    biased;
                    // A response from before another pause is outdated too.
                    _ = next_pause(limit, drop) => {}
                    _ = timeout(session, catch_up()) => break,
                }
            }
        }
    }
}

/// Ticks until two ticks are more than `limit` apart. Returns that time.
async fn next_pause(limit: Duration, on_tick: impl Fn(Instant)) -> Duration {
    let mut tick = Instant::now();
    loop {
        on_tick(tick);
        sleep(limit / TICKS_PER_LIMIT).await;
        let last = std::mem::replace(&mut tick, Instant::now());
        if tick - last > limit {
            return tick - last;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(1);
    const SESSION: Duration = Duration::from_secs(9);

    #[tokio::test(start_paused = true)]
    async fn doubt_lasts_from_a_pause_until_the_metadata_is_current_or_for_one_session() {
        for (catch_up, expected) in [(LIMIT * 2, LIMIT * 2), (SESSION * 10, SESSION)] {
            let pauses = Pauses::default();
            tokio::spawn(pauses.clone().watch(LIMIT, SESSION, move || sleep(catch_up)));
            sleep(SESSION).await;
            tokio::time::advance(LIMIT / 2).await;
            assert!(!pauses.is_in_doubt());
            tokio::time::advance(LIMIT * 3).await;
            assert!(pauses.is_in_doubt());
            let woken = Instant::now();
            pauses.until_certain().await;
            assert_eq!(woken.elapsed().as_secs(), expected.as_secs());
        }
    }
}
