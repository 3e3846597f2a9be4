//! A pooled client for coordinator requests to other brokers.

mod permits;

use std::collections::BTreeMap;
use std::sync::Arc;

use goatq_metadata::durability::CommitPolicy;
use goatq_metadata::image::MetadataImage;
use goatq_net::pool::{ConnectionPool, Resend};
use goatq_protocol::PartitionId;
use goatq_protocol::wire::Request;
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::peers::{PeerError, TcpConnection, TcpPeers};
use permits::Permits;

/// By default, the connections to a broker that all requests share. Its partitions may have as many of their own.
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
    permits: Mutex<BTreeMap<i32, Arc<Permits>>>,
    max_in_flight: usize,
}

impl InterBrokerClient {
    /// Creates a client that connects through `peers`.
    pub fn new(peers: TcpPeers) -> Self {
        Self::with_connections(peers, MAX_IN_FLIGHT)
    }

    /// Creates a client that shares up to `connections` to each broker.
    pub fn with_connections(peers: TcpPeers, connections: usize) -> Self {
        Self {
            peers,
            pool: ConnectionPool::new(2 * connections),
            permits: Mutex::default(),
            max_in_flight: connections,
        }
    }

    /// Sends a request and waits for the response. The request may be delivered twice, because it is retried if a
    /// pooled connection turns out to be closed.
    ///
    /// # Errors
    /// See [`PeerError`].
    pub async fn send<R: Request>(&self, broker: i32, request: &R, version: i16) -> Result<R::Response, PeerError> {
        self.send_for(broker, &[], request, version).await
    }

    /// Like [`Self::send`], for a request that waits for these partitions of the broker. If one of them is stuck, the
    /// requests for other partitions still get a connection.
    pub async fn send_for<R: Request>(
        &self,
        broker: i32,
        partitions: &[PartitionId],
        request: &R,
        version: i16,
    ) -> Result<R::Response, PeerError> {
        let new_permits = || Arc::new(Permits::new(self.max_in_flight));
        let permits = self.permits.lock().entry(broker).or_insert_with(new_permits).clone();
        let stuck = first_below_min_isr(&self.peers.applied.image(), partitions);
        let acquiring = async {
            match (stuck, partitions.first()) {
                (Some(stuck), _) => permits.own(stuck).await,
                (None, Some(first)) => permits.shared_or_own(*first).await,
                (None, None) => permits.shared().await,
            }
        };
        let _permit = timeout(self.peers.config.timeout, acquiring).await.map_err(|_| PeerError::Timeout)?;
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

/// Finds a partition that commits nothing.
fn first_below_min_isr(image: &MetadataImage, partitions: &[PartitionId]) -> Option<PartitionId> {
    partitions.iter().copied().find(|(topic_id, index)| {
        let Some(topic) = image.topics.any_by_id(topic_id) else { return false };
        let policy = CommitPolicy::of(image, &topic.name);
        topic.partition(*index).is_some_and(|partition| partition.isr.len() < policy.needed_in_sync(partition))
    })
}
