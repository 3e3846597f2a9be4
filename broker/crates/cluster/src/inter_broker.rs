//! A pooled client for coordinator requests to other brokers.

use std::collections::BTreeMap;
use std::sync::Arc;

use goatq_net::pool::{ConnectionPool, Resend};
use goatq_protocol::wire::Request;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::peers::{PeerError, TcpConnection, TcpPeers};

/// By default, the maximum concurrent requests per broker, each on its own connection.
const MAX_IN_FLIGHT: usize = 256;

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
    pool: ConnectionPool<i32, TcpConnection>,
    permits: Mutex<BTreeMap<i32, Arc<Semaphore>>>,
    max_in_flight: usize,
}

impl InterBrokerClient {
    /// Creates a client that connects through `peers`.
    pub fn new(peers: TcpPeers) -> Self {
        Self::with_connections(peers, MAX_IN_FLIGHT)
    }

    /// Creates a client that keeps up to `connections` to each broker.
    pub fn with_connections(peers: TcpPeers, connections: usize) -> Self {
        Self { peers, pool: ConnectionPool::new(connections), permits: Mutex::default(), max_in_flight: connections }
    }

    /// Sends a request and waits for the response. The request may be delivered twice, because it is retried if a
    /// pooled connection turns out to be closed.
    ///
    /// # Errors
    /// See [`PeerError`].
    pub async fn send<R: Request>(&self, broker: i32, request: &R, version: i16) -> Result<R::Response, PeerError> {
        let new_permits = || Arc::new(Semaphore::new(self.max_in_flight));
        let permits = self.permits.lock().entry(broker).or_insert_with(new_permits).clone();
        let acquired = timeout(self.peers.config.timeout, permits.acquire()).await;
        let _permit = acquired.map_err(|_| PeerError::Timeout)?;
        let exchange = |mut connection: TcpConnection| async move {
            let response = connection.send_until(request, version, self.until_fenced(broker)).await?;
            Ok((response, connection))
        };
        let resend = Resend::If(|error| matches!(error, PeerError::Io(_)));
        self.pool.send(&broker, resend, || self.connect(broker), exchange).await
    }

    /// Sends a request on a new connection, so that it is delivered at most once. The caller bounds these requests.
    pub async fn send_once<R: Request>(
        &self,
        broker: i32,
        request: &R,
        version: i16,
    ) -> Result<R::Response, SendOnceError> {
        let mut connection = self.connect(broker).await.map_err(SendOnceError::NotSent)?;
        connection.send_until(request, version, self.until_fenced(broker)).await.map_err(SendOnceError::NoResponse)
    }

    async fn connect(&self, broker: i32) -> Result<TcpConnection, PeerError> {
        tokio::select! {
            biased;
            connection = self.peers.dial(broker) => connection,
            () = self.until_fenced(broker) => Err(PeerError::Timeout),
        }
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
}
