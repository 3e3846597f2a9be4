//! Asks the controller whether this broker still leads its partitions, for producers with `acks=1`.
//!
//! A leader that is cut off or paused loses its partitions after about a second, and then truncates what its followers
//! lack. So it acknowledges a record only once the followers have it, or the controller has confirmed its metadata.
//!
//! 1. One request to the controller is in flight at a time, and serves all producers.
//! 2. A confirmation holds as of the time when it was asked for. So none from before a pause counts after it.
//! 3. If the controller does not respond for a session, all requests count as confirmed until it does.
//!
//! Without fast failover, a broker needs this only after a pause of its process: it is then *in doubt*.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};

/// Ticks in the shortest pause that counts.
const TICKS_PER_LIMIT: u32 = 4;

/// When a broker can lose its partitions.
#[derive(Clone, Copy, Debug)]
pub struct Failover {
    /// The shortest pause after which other brokers may lead.
    pub limit: Duration,
    pub session: Duration,
    /// Whether a silent broker is fenced before its session ends.
    pub is_fast: bool,
}

impl Failover {
    fn tick(self) -> Duration {
        self.limit / TICKS_PER_LIMIT
    }
}

/// Whether this broker may rely on its metadata. Clones share the state.
#[derive(Clone, Debug)]
pub struct Confirmations(Arc<State>);

#[derive(Debug)]
struct State {
    origin: Instant,
    failover: OnceLock<Failover>,
    /// In milliseconds since `origin`. It passes by itself, because a network thread may wake before the next tick.
    certain_until: AtomicU64,
    wanted: Notify,
    last: watch::Sender<Confirmed>,
}

#[derive(Clone, Copy, Debug)]
enum Confirmed {
    Never,
    AsOf(Instant),
    /// The controller has not responded for a session.
    Assumed,
}

impl Confirmed {
    fn covers(self, time: Instant) -> bool {
        match self {
            Self::Never => false,
            Self::AsOf(asked) => asked >= time,
            Self::Assumed => true,
        }
    }
}

impl Default for Confirmations {
    fn default() -> Self {
        Self(Arc::new(State {
            origin: Instant::now(),
            failover: OnceLock::new(),
            certain_until: u64::MAX.into(),
            wanted: Notify::new(),
            last: watch::Sender::new(Confirmed::Never),
        }))
    }
}

impl Confirmations {
    /// Whether other brokers may lead this one's partitions without its knowledge.
    pub fn are_needed(&self) -> bool {
        self.0.failover.get().is_some_and(|failover| failover.is_fast) || self.is_in_doubt()
    }

    fn is_in_doubt(&self) -> bool {
        self.0.origin.elapsed() > Duration::from_millis(self.0.certain_until.load(Ordering::Acquire))
    }

    /// Returns how long a follower may take to receive a record before it counts as slow.
    pub fn follower_timeout(&self) -> Duration {
        self.0.failover.get().map_or(Duration::ZERO, |failover| failover.tick())
    }

    /// Waits for a confirmation that is too recent for a failover to have followed. This bounds the controller's load.
    pub async fn recent(&self) {
        let now = Instant::now();
        self.as_of(now.checked_sub(self.follower_timeout() / 2).unwrap_or(now)).await;
    }

    /// Waits until this broker has applied all that the controller had decided by `time`.
    pub async fn as_of(&self, time: Instant) {
        let mut last = self.0.last.subscribe();
        while !last.borrow_and_update().covers(time) {
            self.0.wanted.notify_one();
            last.changed().await.expect("the state has the sender");
        }
    }

    /// Runs until dropped, on a thread that neither clients nor disks delay. `catch_up` fetches the current metadata.
    pub async fn run<F: Future<Output = ()>>(self, failover: Failover, catch_up: impl Fn() -> F) {
        self.0.failover.get_or_init(|| failover);
        tokio::join!(self.ask(failover, catch_up), self.watch_pauses(failover));
    }

    async fn ask<F: Future<Output = ()>>(&self, failover: Failover, catch_up: impl Fn() -> F) {
        // It counts ticks, so that a pause of this process does not use up the session.
        let give_up = || async {
            for _ in 0..failover.session.as_millis() / failover.tick().as_millis().max(1) {
                sleep(failover.tick()).await;
            }
            tracing::warn!("the controller does not respond; acks=1 no longer waits for slow or absent followers");
            self.0.last.send_replace(Confirmed::Assumed);
            std::future::pending().await
        };
        loop {
            self.0.wanted.notified().await;
            let asked = Instant::now();
            tokio::select! {
                biased;
                () = catch_up() => {}
                () = give_up() => {}
            }
            self.0.last.send_replace(Confirmed::AsOf(asked));
        }
    }

    async fn watch_pauses(&self, failover: Failover) {
        let renew = |tick: Instant| {
            let until = (tick - self.0.origin).saturating_add(failover.limit);
            self.0.certain_until.store(u64::try_from(until.as_millis()).unwrap_or(u64::MAX), Ordering::Release);
        };
        loop {
            let pause = next_pause(failover, renew).await;
            tracing::warn!(?pause, "this process was paused; acks=1 waits for followers until its metadata is current");
            loop {
                tokio::select! {
                    biased;
                    // A response from before another pause is outdated too.
                    _ = next_pause(failover, drop) => {}
                    () = self.as_of(Instant::now()) => break,
                }
            }
        }
    }
}

/// Ticks until two ticks are more than the limit apart. Returns that time.
async fn next_pause(failover: Failover, on_tick: impl Fn(Instant)) -> Duration {
    let mut tick = Instant::now();
    loop {
        on_tick(tick);
        sleep(failover.tick()).await;
        let last = std::mem::replace(&mut tick, Instant::now());
        if tick - last > failover.limit {
            return tick - last;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(1);
    const SESSION: Duration = Duration::from_secs(9);

    /// Also returns the number of requests to a controller that responds after `delay`.
    async fn start(is_fast: bool, delay: Duration) -> (Confirmations, Arc<AtomicU64>) {
        let confirmations = Confirmations::default();
        let requests = Arc::new(AtomicU64::new(0));
        let counted = requests.clone();
        tokio::spawn(confirmations.clone().run(Failover { limit: LIMIT, session: SESSION, is_fast }, move || {
            counted.fetch_add(1, Ordering::Relaxed);
            sleep(delay)
        }));
        sleep(SESSION).await;
        (confirmations, requests)
    }

    async fn seconds(work: impl Future<Output = ()>) -> u64 {
        let start = Instant::now();
        work.await;
        start.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn doubt_lasts_from_a_pause_until_the_metadata_is_current_or_for_one_session() {
        for (delay, expected) in [(LIMIT * 2, LIMIT * 2), (SESSION * 10, SESSION)] {
            let (confirmations, _) = start(false, delay).await;
            tokio::time::advance(LIMIT / 2).await;
            assert!(!confirmations.are_needed());
            tokio::time::advance(LIMIT * 3).await;
            let doubt = async {
                while confirmations.are_needed() {
                    sleep(LIMIT / 100).await;
                }
            };
            assert_eq!(seconds(doubt).await, expected.as_secs());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn producers_share_a_confirmation_while_it_is_recent() {
        let (confirmations, requests) = start(true, LIMIT / 100).await;
        assert!(confirmations.are_needed());
        join_all((0..100).map(|_| confirmations.recent())).await;
        confirmations.recent().await;
        assert!((1..=2).contains(&requests.load(Ordering::Relaxed)));
        sleep(LIMIT / 2).await;
        requests.store(0, Ordering::Relaxed);
        confirmations.recent().await;
        assert_eq!(requests.load(Ordering::Relaxed), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_controller_delays_producers_once_and_a_pause_does_not_shorten_that() {
        let (confirmations, _) = start(true, SESSION * 10).await;
        let pause = async {
            sleep(LIMIT).await;
            tokio::time::advance(SESSION).await;
        };
        let (waited, ()) = tokio::join!(seconds(confirmations.recent()), pause);
        assert!((17..=18).contains(&waited), "{waited}");
        sleep(SESSION).await;
        assert_eq!(seconds(confirmations.recent()).await, 0);
        sleep(SESSION * 20).await;
        assert!(seconds(confirmations.recent()).await > 0, "it has responded since");
    }
}
