//! A pooled client for coordinator requests to other brokers.

use std::collections::BTreeMap;
use std::sync::Arc;

use goatq_protocol::wire::Request;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::peers::{PeerError, TcpConnection, TcpPeers};

/// Maximum concurrent requests per broker, each on its own connection.
const MAX_IN_FLIGHT: usize = 256;
/// Maximum idle connections kept per broker.
const MAX_IDLE_CONNECTIONS: usize = 8;

/// The connection pool for one broker.
struct Pool {
    permits: Arc<Semaphore>,
    idle: Vec<TcpConnection>,
}

impl Default for Pool {
    fn default() -> Self {
        Self { permits: Arc::new(Semaphore::new(MAX_IN_FLIGHT)), idle: Vec::new() }
    }
}

/// Why [`InterBrokerClient::send_once`] has no response.
#[derive(Debug)]
pub enum SendOnceError {
    NotSent(PeerError),
    /// The broker may have acted on the request.
    NoResponse(PeerError),
}

/// Sends requests to other brokers. Each request gets its own connection, which avoids head-of-line blocking.
pub struct InterBrokerClient {
    peers: TcpPeers,
    pools: Mutex<BTreeMap<i32, Pool>>,
}

impl InterBrokerClient {
    /// Creates a client that connects through `peers`.
    pub fn new(peers: TcpPeers) -> Self {
        Self { peers, pools: Mutex::default() }
    }

    /// Sends a request and waits for the response. The request may be delivered twice, because it is retried if a
    /// pooled connection turns out to be closed.
    ///
    /// # Errors
    /// See [`PeerError`].
    pub async fn send<R: Request>(&self, broker: i32, request: &R, version: i16) -> Result<R::Response, PeerError> {
        let permits = self.pools.lock().entry(broker).or_default().permits.clone();
        let acquired = timeout(self.peers.config.timeout, permits.acquire()).await;
        let _permit = acquired.map_err(|_| PeerError::Timeout)?;
        let idle = self.pools.lock().get_mut(&broker).and_then(|pool| pool.idle.pop());
        if let Some(mut connection) = idle {
            match connection.send_until(request, version, self.until_fenced(broker)).await {
                Ok(response) => {
                    self.return_to_pool(broker, connection);
                    return Ok(response);
                }
                Err(PeerError::Io(_)) => {}
                Err(error) => return Err(error),
            }
        }
        self.send_once(broker, request, version)
            .await
            .map_err(|(SendOnceError::NotSent(it) | SendOnceError::NoResponse(it))| it)
    }

    /// Sends a request on a new connection, so that it is delivered at most once. The caller bounds these requests.
    pub async fn send_once<R: Request>(
        &self,
        broker: i32,
        request: &R,
        version: i16,
    ) -> Result<R::Response, SendOnceError> {
        let connection = tokio::select! {
            biased;
            connection = self.peers.dial(broker) => connection,
            () = self.until_fenced(broker) => Err(PeerError::Timeout),
        };
        let mut connection = connection.map_err(SendOnceError::NotSent)?;
        let response = connection.send_until(request, version, self.until_fenced(broker)).await;
        let response = response.map_err(SendOnceError::NoResponse)?;
        self.return_to_pool(broker, connection);
        Ok(response)
    }

    /// Completes when the broker goes from unfenced to fenced. It may never respond, and its partitions have new leaders.
    async fn until_fenced(&self, broker: i32) {
        let mut images = self.peers.applied.watch();
        for fenced in [false, true] {
            let reached = images.wait_for(|image| image.brokers.get(broker).is_some_and(|it| it.fenced == fenced));
            let is_stopping = reached.await.is_err();
            if is_stopping {
                std::future::pending::<()>().await;
            }
        }
    }

    fn return_to_pool(&self, broker: i32, connection: TcpConnection) {
        if let Some(pool) = self.pools.lock().get_mut(&broker).filter(|pool| pool.idle.len() < MAX_IDLE_CONNECTIONS) {
            pool.idle.push(connection);
        }
    }
}
