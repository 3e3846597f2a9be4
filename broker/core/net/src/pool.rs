//! Keeps outgoing connections between requests. Each request has a connection to itself.
//!
//! A broker may close an idle connection at any time, and the client notices only when a request on it fails. The
//! broker may still have acted on that request, so the caller chooses whether it is sent again: see [`Resend`].

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// While a broker gets requests, the pool closes the connections to it that it has not needed for this long.
const MAX_IDLE_TIME: Duration = Duration::from_secs(60);

/// What happens to a request that fails on a reused connection. A failure on a new connection is always final.
pub enum Resend<E> {
    Never,
    /// After such an error, the request is sent once more on a new connection. The broker may get it twice.
    If(fn(&E) -> bool),
}

/// The idle connections of each broker.
pub struct ConnectionPool<K, C> {
    /// With the time of their last use, oldest first.
    idle: Mutex<BTreeMap<K, Vec<(Instant, C)>>>,
    max_idle_per_broker: usize,
}

impl<K: Ord + Clone, C> ConnectionPool<K, C> {
    pub fn new(max_idle_per_broker: usize) -> Self {
        Self { idle: Mutex::default(), max_idle_per_broker }
    }

    /// Runs `exchange` on an idle connection, or else on one from `connect`. Only a successful exchange returns its
    /// connection, so an error or a cancellation closes it.
    pub async fn send<T, E, Connect, Exchange>(
        &self,
        broker: &K,
        resend: Resend<E>,
        connect: impl FnOnce() -> Connect,
        exchange: impl Fn(C) -> Exchange,
    ) -> Result<T, E>
    where
        Connect: Future<Output = Result<C, E>>,
        Exchange: Future<Output = Result<(T, C), E>>,
    {
        let idle = self.idle.lock().get_mut(broker).and_then(Vec::pop);
        if let Some((_, connection)) = idle {
            match (exchange(connection).await, resend) {
                // The other idle connections are at least as old.
                (Err(error), Resend::If(applies)) if applies(&error) => self.retain(|other| other != broker),
                (result, _) => return result.map(|exchanged| self.keep(broker, exchanged)),
            }
        }
        let connection = connect().await?;
        exchange(connection).await.map(|exchanged| self.keep(broker, exchanged))
    }

    /// Closes the idle connections of the brokers for which `keeps` is false.
    pub fn retain(&self, keeps: impl Fn(&K) -> bool) {
        self.idle.lock().retain(|broker, _| keeps(broker));
    }

    /// Adds an idle connection, and closes those that are too old or too many.
    fn keep<T>(&self, broker: &K, (response, connection): (T, C)) -> T {
        let mut brokers = self.idle.lock();
        let idle = brokers.entry(broker.clone()).or_default();
        idle.push((Instant::now(), connection));
        let expired = idle.partition_point(|(used, _)| used.elapsed() > MAX_IDLE_TIME);
        idle.drain(..expired.max(idle.len().saturating_sub(self.max_idle_per_broker)));
        response
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    const NEW: u32 = 100;

    fn pool_of(connections: u32, limit: usize) -> ConnectionPool<i32, u32> {
        let pool = ConnectionPool::new(limit);
        (0..connections).for_each(|connection| pool.keep(&1, ((), connection)));
        pool
    }

    fn idle(pool: &ConnectionPool<i32, u32>) -> Vec<u32> {
        pool.idle.lock().values().flatten().map(|(_, connection)| *connection).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn the_connections_of_a_burst_stay_until_they_expire() {
        let pool = pool_of(5, 3);
        assert_eq!(idle(&pool), [2, 3, 4]);
        tokio::time::advance(MAX_IDLE_TIME * 2).await;
        let used = pool.send(&1, Resend::<()>::Never, || ready(Ok(NEW)), |it| ready(Ok((it, it)))).await;
        assert_eq!((used, idle(&pool)), (Ok(4), vec![4]));
    }

    #[tokio::test]
    async fn a_request_is_sent_again_only_as_its_rule_says_and_only_once() {
        let attempts = async |connections, resend, new_works: bool| {
            let (pool, used) = (pool_of(connections, 3), Mutex::new(Vec::new()));
            let exchange = |connection| {
                used.lock().push(connection);
                ready(if new_works && connection == NEW { Ok(((), connection)) } else { Err(()) })
            };
            let result = pool.send(&1, resend, || ready(Ok(NEW)), exchange).await;
            (result, used.into_inner(), idle(&pool))
        };
        assert_eq!(attempts(2, Resend::Never, true).await, (Err(()), vec![1], vec![0]));
        assert_eq!(attempts(2, Resend::If(|()| false), true).await, (Err(()), vec![1], vec![0]));
        assert_eq!(attempts(2, Resend::If(|()| true), true).await, (Ok(()), vec![1, NEW], vec![NEW]));
        assert_eq!(attempts(2, Resend::If(|()| true), false).await, (Err(()), vec![1, NEW], vec![]));
        assert_eq!(attempts(0, Resend::If(|()| true), false).await, (Err(()), vec![NEW], vec![]));
    }
}
