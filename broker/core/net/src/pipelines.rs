//! Sends concurrent requests for one broker together, on a few connections. Hundreds of small requests then take one
//! round trip, also in versions that name only one group.
//!
//! No task runs here: one of the waiting callers carries the others' requests. So a caller must poll its future until
//! it completes or is dropped. A request is sent again if its carrier is dropped.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};

const MAX_REQUESTS_PER_CONNECTION: usize = 256;
/// How many concurrent requests are worth making. It also bounds the responses that their caller holds.
pub const WIDTH: usize = 512;

/// The chunks of an encoded request.
pub type Frame = Vec<Bytes>;
type Waiting<E> = (Frame, oneshot::Sender<Result<Bytes, E>>);

pub struct Pipelines<K, E> {
    queues: Mutex<BTreeMap<K, Arc<Queue<E>>>>,
    connections: usize,
}

struct Queue<E> {
    waiting: Mutex<VecDeque<Waiting<E>>>,
    connections: Semaphore,
}

impl<K: Ord + Clone, E: Clone> Pipelines<K, E> {
    /// Uses up to `connections` per broker. Kafka works on one request of a connection at a time.
    pub fn new(connections: usize) -> Self {
        Self { queues: Mutex::default(), connections }
    }

    /// Returns the response to a request. `exchange` sends requests on one connection and returns their responses in
    /// order. Its error is that of all these requests.
    pub async fn send<F>(&self, broker: &K, request: Frame, exchange: impl Fn(Vec<Frame>) -> F) -> Result<Bytes, E>
    where
        F: Future<Output = Result<Vec<Bytes>, E>>,
    {
        let queue = self.queue(broker);
        loop {
            let (sender, mut receiver) = oneshot::channel();
            queue.waiting.lock().push_back((request.clone(), sender));
            // Lets the other callers of this task join in.
            tokio::task::yield_now().await;
            let received = loop {
                let connection = tokio::select! {
                    biased;
                    received = &mut receiver => break received,
                    connection = queue.connections.acquire() => connection,
                };
                let (requests, senders): (Vec<_>, Vec<_>) = queue.take().into_iter().unzip();
                if requests.is_empty() {
                    drop(connection);
                    break receiver.await;
                }
                match exchange(requests).await {
                    Ok(responses) => senders.into_iter().zip(responses).for_each(|(to, it)| _ = to.send(Ok(it))),
                    Err(error) => senders.into_iter().for_each(|to| _ = to.send(Err(error.clone()))),
                }
            };
            if let Ok(response) = received {
                return response;
            }
        }
    }

    fn queue(&self, broker: &K) -> Arc<Queue<E>> {
        let mut queues = self.queues.lock();
        queues.retain(|_, queue| Arc::strong_count(queue) > 1);
        let new = || Arc::new(Queue { waiting: Mutex::default(), connections: Semaphore::new(self.connections) });
        queues.entry(broker.clone()).or_insert_with(new).clone()
    }
}

impl<E> Queue<E> {
    /// Takes one connection's share, and leaves as much for each free one.
    fn take(&self) -> Vec<Waiting<E>> {
        let mut waiting = self.waiting.lock();
        waiting.retain(|(_, sender)| !sender.is_closed());
        let share = waiting.len().div_ceil(self.connections.available_permits() + 1);
        waiting.drain(..share.min(MAX_REQUESTS_PER_CONNECTION)).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::future::join_all;
    use tokio::time::{Instant, sleep, timeout};

    use super::*;

    const CONNECTIONS: usize = 8;
    const ROUND_TRIP: Duration = Duration::from_millis(40);

    /// The broker returns each request, and closes the connection on an empty one.
    async fn echo(pipelines: &Pipelines<i32, ()>, text: String) -> Result<Bytes, ()> {
        let exchange = async |requests: Vec<Frame>| {
            sleep(ROUND_TRIP).await;
            let responses = requests.concat();
            if responses.iter().any(Bytes::is_empty) { Err(()) } else { Ok(responses) }
        };
        pipelines.send(&1, vec![text.into()], exchange).await
    }

    #[tokio::test(start_paused = true)]
    async fn concurrent_requests_share_a_round_trip() {
        let pipelines = Pipelines::new(CONNECTIONS);
        let started = Instant::now();
        let responses = join_all((0..WIDTH).map(|number| echo(&pipelines, number.to_string()))).await;
        assert_eq!(responses, Vec::from_iter((0..WIDTH).map(|number| Ok(number.to_string().into()))));
        assert_eq!(started.elapsed(), ROUND_TRIP);
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_reaches_the_requests_of_its_connection() {
        let pipelines = Pipelines::new(CONNECTIONS);
        let responses = join_all((0..2 * CONNECTIONS).map(|length| echo(&pipelines, "x".repeat(length)))).await;
        assert_eq!(responses.iter().filter(|response| response.is_err()).count(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_outlasts_its_carrier() {
        let pipelines = Pipelines::new(CONNECTIONS);
        let limits = (0..4 * CONNECTIONS).map(|at| if at < CONNECTIONS { ROUND_TRIP / 2 } else { 4 * ROUND_TRIP });
        let results = join_all(limits.map(|limit| timeout(limit, echo(&pipelines, "x".into())))).await;
        assert!(results[..CONNECTIONS].iter().all(Result::is_err));
        assert!(results[CONNECTIONS..].iter().all(|result| matches!(result, Ok(Ok(_)))));
    }
}
