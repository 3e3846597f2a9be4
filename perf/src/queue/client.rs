//! What the `queue` command needs from a server's client.

use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;

use crate::args::QueueArgs;

/// The most unacknowledged messages per consumer: the default of Kafka's `max.poll.records`.
pub(super) const PREFETCH: u16 = 500;
/// How long a consumer waits on an empty queue. SQS's shortest wait is a second.
pub(super) const MAX_WAIT: Duration = Duration::from_millis(100);

pub(super) struct Message {
    pub(super) value: Bytes,
    /// The due time in milliseconds since the Unix epoch. Only share groups get one.
    pub(super) deliver_at_ms: Option<i64>,
}

/// One queue on disk. Each publisher and consumer opens its own connection.
pub(super) trait Queue: Sized {
    async fn create(name: &str, args: &QueueArgs) -> Result<Self>;
    async fn publisher(&self) -> Result<impl Publisher>;
    async fn consumer(&self, index: usize) -> Result<impl Consumer>;
    async fn delete(&self) -> Result<()>;
}

pub(super) trait Publisher {
    /// Sends the messages and waits until the server has confirmed them all.
    async fn publish(&mut self, messages: Vec<Message>) -> Result<()>;
}

pub(super) trait Consumer {
    /// Returns the next values, or none after [`MAX_WAIT`]. Acknowledges them by the end of the next call.
    async fn receive(&mut self) -> Result<Vec<Bytes>>;
}

/// Returns the deliveries that have arrived, waiting up to [`MAX_WAIT`] for the first. Takes at most half of the
/// prefetch, so that the server can send more while these are acknowledged.
#[cfg(feature = "peers")]
pub(super) async fn ready_deliveries<T, E: std::error::Error + Send + Sync + 'static>(
    stream: &mut (impl futures_util::Stream<Item = Result<T, E>> + Unpin),
) -> Result<Vec<T>> {
    use futures_util::StreamExt;
    match tokio::time::timeout(MAX_WAIT, stream.ready_chunks(usize::from(PREFETCH / 2)).next()).await {
        Ok(Some(deliveries)) => Ok(deliveries.into_iter().collect::<Result<_, E>>()?),
        Ok(None) => anyhow::bail!("the server cancelled the consumer"),
        Err(_elapsed) => Ok(Vec::new()),
    }
}
