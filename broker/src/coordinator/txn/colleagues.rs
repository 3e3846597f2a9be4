//! A pooled client for coordinator requests to other brokers.

use std::collections::BTreeMap;
use std::sync::Arc;

use goatq_protocol::wire::Request;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::fetcher::peers::{PeerError, TcpConnection, TcpPeers};

/// Maximum concurrent requests per broker, each on its own connection.
const AT_A_TIME: usize = 256;
/// Maximum idle connections kept per broker.
const IDLE: usize = 8;

/// The connection pool for one broker.
struct Way {
    room: Arc<Semaphore>,
    idle: Vec<TcpConnection>,
}

impl Default for Way {
    fn default() -> Self {
        Self { room: Arc::new(Semaphore::new(AT_A_TIME)), idle: Vec::new() }
    }
}

/// Sends requests to other brokers. Each request gets its own connection, which avoids head-of-line blocking.
pub(crate) struct Colleagues {
    peers: TcpPeers,
    ways: Mutex<BTreeMap<i32, Way>>,
}

impl Colleagues {
    /// Creates a client that connects through `peers`.
    pub(crate) fn new(peers: TcpPeers) -> Self {
        Self { peers, ways: Mutex::default() }
    }

    /// Sends a request and waits for the response. The request may be delivered twice, because it is retried if a
    /// pooled connection turns out to be closed.
    ///
    /// # Errors
    /// See [`PeerError`].
    pub(crate) async fn ask<R: Request>(
        &self,
        broker: i32,
        request: &R,
        version: i16,
    ) -> Result<R::Response, PeerError> {
        let room = self.ways.lock().entry(broker).or_default().room.clone();
        let waited = timeout(self.peers.config.timeout, room.acquire()).await;
        let _place = waited.map_err(|_| PeerError::Timeout)?;
        let idle = self.ways.lock().get_mut(&broker).and_then(|way| way.idle.pop());
        if let Some(mut connection) = idle {
            match connection.ask(request, version).await {
                Ok(response) => {
                    self.keep(broker, connection);
                    return Ok(response);
                }
                Err(PeerError::Io(_)) => {}
                Err(error) => return Err(error),
            }
        }
        let mut connection = self.peers.dial(broker).await?;
        let response = connection.ask(request, version).await?;
        self.keep(broker, connection);
        Ok(response)
    }

    fn keep(&self, broker: i32, connection: TcpConnection) {
        if let Some(way) = self.ways.lock().get_mut(&broker).filter(|way| way.idle.len() < IDLE) {
            way.idle.push(connection);
        }
    }
}
