//! A minimal cluster client: node connections and a leader cache.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use goatq_protocol::client::{decode_correlated, response_length};
use goatq_protocol::frame::encode_request;
use goatq_protocol::message::metadata::{MetadataRequest, MetadataRequestTopic};
use goatq_protocol::wire::Request;
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

use super::client_env::{ClientEnv, Socket};
use super::history::PartitionKey;
use super::{Shared, random_sleep};

/// Timeout for each request.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Maximum response size.
const MAX_RESPONSE_BYTES: usize = 16 << 20;
const METADATA: i16 = 12;

/// A client.
pub struct Client {
    env: Rc<dyn ClientEnv>,
    nodes: Vec<i32>,
    connections: BTreeMap<i32, Connection>,
    first_correlation_id: i32,
    leaders: BTreeMap<PartitionKey, Leader>,
    /// The highest leader epochs seen. Metadata with older epochs is ignored (KIP-320).
    epochs: BTreeMap<PartitionKey, i32>,
    /// The client's random number generator.
    pub rng: StdRng,
}

/// A partition's leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leader {
    /// The node.
    pub node: i32,
    /// The epoch.
    pub epoch: i32,
}

struct Connection {
    stream: Box<dyn Socket>,
    /// That of the last request. It wraps to negative ids.
    correlation_id: i32,
}

impl Connection {
    async fn read_frame(&mut self) -> io::Result<Bytes> {
        let mut size = [0; 4];
        self.stream.read_exact(&mut size).await?;
        let mut frame = vec![0; response_length(size, MAX_RESPONSE_BYTES).map_err(io::Error::other)?];
        self.stream.read_exact(&mut frame).await?;
        Ok(frame.into())
    }
}

impl Client {
    /// Creates a client with no connections or metadata.
    pub fn new(shared: &Shared, rng: StdRng) -> Self {
        Self {
            env: shared.env.clone(),
            nodes: shared.config.nodes.clone(),
            connections: BTreeMap::new(),
            first_correlation_id: shared.counters.get().correlation_id,
            leaders: BTreeMap::new(),
            epochs: BTreeMap::new(),
            rng,
        }
    }

    /// Creates a client once the cluster has started and the workload's topics exist.
    pub async fn once_ready(shared: &Shared, rng: StdRng) -> Self {
        let mut client = Self::new(shared, rng);
        while !shared.ready.get() {
            random_sleep(&mut client.rng, 100).await;
        }
        client
    }

    /// Directs a new client to another cluster.
    pub fn with_nodes(self, nodes: Vec<i32>) -> Self {
        Self { nodes, ..self }
    }

    /// Picks a random node.
    pub fn random_node(&mut self) -> i32 {
        self.nodes[self.rng.random_range(0..self.nodes.len())]
    }

    /// Sends a request and waits for the response.
    ///
    /// # Errors
    /// Fails if there is no response. The request may still have been processed.
    pub async fn request<R: Request>(&mut self, node: i32, request: &R, version: i16) -> io::Result<R::Response> {
        self.request_within(REQUEST_TIMEOUT, node, request, version).await
    }

    /// Like [`Self::request`], with another timeout.
    pub async fn request_within<R: Request>(
        &mut self,
        limit: Duration,
        node: i32,
        request: &R,
        version: i16,
    ) -> io::Result<R::Response> {
        let response = timeout(limit, self.exchange(node, request, version)).await;
        let response = response.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        if response.is_err() {
            self.connections.remove(&node);
        }
        response
    }

    /// Sends requests on one connection, `pause` apart, and only then reads. Returns the responses that arrive.
    pub(super) async fn pipeline<R: Request>(
        &mut self,
        node: i32,
        requests: &[R],
        pause: Duration,
        version: i16,
    ) -> Vec<R::Response> {
        let mut responses = Vec::new();
        let exchange = async {
            let mut correlation_ids = Vec::new();
            for request in requests {
                if !correlation_ids.is_empty() {
                    sleep(pause).await;
                }
                correlation_ids.push(self.send(node, request, version).await.ok()?.correlation_id);
            }
            let connection = self.connections.get_mut(&node)?;
            for id in correlation_ids {
                responses.push(decode_correlated(connection.read_frame().await.ok()?, id, version).ok()?);
            }
            Some(())
        };
        if timeout(REQUEST_TIMEOUT, exchange).await.ok().flatten().is_none() {
            self.connections.remove(&node);
        }
        responses
    }

    /// Sends a request that has no response.
    ///
    /// # Errors
    /// Fails if the connection does.
    pub async fn send_one_way<R: Request>(&mut self, node: i32, request: &R, version: i16) -> io::Result<()> {
        let sent = timeout(REQUEST_TIMEOUT, self.send(node, request, version)).await;
        let sent = sent.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map(drop);
        if sent.is_err() {
            self.connections.remove(&node);
        }
        sent
    }

    async fn send<R: Request>(&mut self, node: i32, request: &R, version: i16) -> io::Result<&mut Connection> {
        let connection = match self.connections.entry(node) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let stream = self.env.connect(node).await?;
                new.insert(Connection { stream, correlation_id: self.first_correlation_id })
            }
        };
        connection.correlation_id = connection.correlation_id.wrapping_add(1);
        let chunks = encode_request(connection.correlation_id, Some(&"sim".into()), request, version)
            .map_err(io::Error::other)?;
        connection.stream.write_all(&chunks.concat()).await?;
        Ok(connection)
    }

    async fn exchange<R: Request>(&mut self, node: i32, request: &R, version: i16) -> io::Result<R::Response> {
        let connection = self.send(node, request, version).await?;
        let frame = connection.read_frame().await?;
        decode_correlated(frame, connection.correlation_id, version).map_err(io::Error::other)
    }

    /// Returns a partition's cached leader, or fetches it from a random node.
    pub async fn leader(&mut self, key: &PartitionKey) -> Option<Leader> {
        if let Some(leader) = self.leaders.get(key) {
            return Some(*leader);
        }
        let node = self.random_node();
        let topic = MetadataRequestTopic { name: Some(key.0.as_str().into()), ..MetadataRequestTopic::default() };
        let request = MetadataRequest { topics: Some(vec![topic]), ..MetadataRequest::default() };
        let response = self.request(node, &request, METADATA).await.ok()?;
        for topic in response.topics {
            for partition in topic.partitions.iter().filter(|partition| partition.leader_id > 0) {
                let leader = Leader { node: partition.leader_id, epoch: partition.leader_epoch };
                let key = (key.0.clone(), partition.partition_index);
                let newest = self.epochs.entry(key.clone()).or_insert(leader.epoch);
                if leader.epoch >= *newest {
                    *newest = leader.epoch;
                    self.leaders.insert(key, leader);
                }
            }
        }
        self.leaders.get(key).copied()
    }

    /// Drops a partition's cached leader.
    pub fn invalidate_leader(&mut self, key: &PartitionKey) {
        self.leaders.remove(key);
    }
}
