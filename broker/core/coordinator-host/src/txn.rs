//! [`TxnCoordinator`] routes each request to the transactional id's shard: the `__transaction_state` partition that the
//! id hashes to.
//!
//! A transaction's outcome is final once it is in the log. The marker sender then writes a marker to each of its
//! partitions, retrying indefinitely. It uses [`markers`] for local partitions and the inter-broker client for remote
//! ones.

mod marker_sender;
pub mod markers;

use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_cluster::inter_broker::InterBrokerClient;
use goatq_config::broker::TransactionConfig;
use goatq_config::internal_topic::InternalTopic;
use goatq_coordinator::runtime::background::Background;
use goatq_coordinator::runtime::shard::ShardLimits;
use goatq_coordinator::runtime::{Runtime, RuntimeParts};
use goatq_coordinator::txn::error::TxnError;
use goatq_coordinator::txn::memory::TxnMemory;
use goatq_coordinator::txn::request::{AddRequest, InitRequest, ListedTxn, TxnFilter, TxnRequest, TxnResponse};
use goatq_coordinator::txn::shard::{TxnRules, TxnShard};
use goatq_coordinator::txn::state::{EndRequest, Txn, TxnState};
use goatq_metadata::image::MetadataImage;
use goatq_protocol::PartitionId;
use goatq_runtime::clock::Clock;
use goatq_runtime::resources::{Holder, Pool};
use goatq_storage::transaction::ProducerEpoch;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::placement::{Coordinator, Placement};
use super::producer_ids::ProducerIds;
use marker_sender::MarkerSender;
use markers::Markers;

/// Maximum pending calls per shard.
const MAX_CALLS: usize = 100_000;
/// How long a response may wait for a commit.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// The transaction coordinator's dependencies.
pub struct TxnParts {
    /// `node.id`.
    pub node_id: i32,
    /// Transaction limits.
    pub config: TransactionConfig,
    /// The memory for transactional ids.
    pub memory: Pool,
    /// Source of time.
    pub clock: Arc<dyn Clock>,
    /// Metadata image updates.
    pub images: watch::Receiver<Arc<MetadataImage>>,
    /// Source of producer ids.
    pub producer_ids: Arc<ProducerIds>,
    /// Writes markers to partitions this node leads.
    pub markers: Arc<Markers>,
    /// Client for requests to other brokers.
    pub inter_broker: Arc<InterBrokerClient>,
    /// Tracks the coordinator's tasks.
    pub tasks: TaskTracker,
    /// Stops the coordinator.
    pub cancel: CancellationToken,
}

/// Coordinates the transactional ids whose `__transaction_state` partition this node leads.
pub struct TxnCoordinator {
    placement: Placement,
    runtime: Runtime<TxnShard>,
    parts: TxnParts,
    /// Number of transactions whose markers have all been written.
    completed: watch::Sender<u64>,
}

impl TxnCoordinator {
    /// Creates a coordinator with no shards; [`follow`](super::placement::follow) loads them.
    pub fn new(parts: TxnParts) -> Self {
        let config = &parts.config;
        let rules = Arc::new(TxnRules {
            memory: TxnMemory::new(parts.memory.clone()),
            id_expiration_ms: i64::try_from(config.id_lifetime.as_millis()).unwrap_or(i64::MAX),
            expiry_interval: config.expiry_interval,
        });
        let limits =
            ShardLimits { write_timeout: WRITE_TIMEOUT, max_calls: MAX_CALLS, load_bytes: config.load_buffer_bytes };
        let runtime = Runtime::new(RuntimeParts {
            name: "transaction",
            background: Background::inline(),
            clock: parts.clock.clone(),
            limits,
            tasks: parts.tasks.clone(),
            cancel: parts.cancel.clone(),
            make: Arc::new(move |_, epoch| TxnShard::new(rules.clone(), epoch)),
        });
        let placement = Placement {
            node_id: parts.node_id,
            topic: InternalTopic::TransactionState,
            partitions: config.partitions,
            images: parts.images.clone(),
        };
        Self { placement, runtime, parts, completed: watch::Sender::new(0) }
    }

    /// Checks each idle shard's durable state against a replay of its log. Returns the partition, the leader epoch and
    /// whether they match.
    pub async fn audit(&self) -> Vec<(i32, i32, bool)> {
        self.runtime.audit(|live, replayed| live.durable() == replayed.durable()).await
    }

    /// Fails all pending calls and unloads all shards. Durable state remains in the log.
    pub fn shut_down(&self) {
        self.runtime.shut_down();
    }

    /// Returns the `__transaction_state` partition that owns a transactional id.
    pub fn partition_of(&self, id: &str) -> i32 {
        self.placement.partition_of(id)
    }

    /// Like [`Self::partition_of`], with the topic's id. Returns `None` until the topic exists.
    pub fn partition_id_of(&self, id: &str) -> Option<PartitionId> {
        self.placement.partition_id_of(id)
    }

    /// Returns the broker that currently coordinates a transactional id, if any.
    pub fn coordinator_of(&self, id: &str) -> Option<i32> {
        self.placement.leader_of(self.partition_of(id))
    }

    /// Handles InitProducerId for a transactional id, first aborting any ongoing transaction.
    pub async fn init(
        &self,
        holder: &Holder,
        id: &ByteString,
        timeout_ms: i32,
        previous: Option<ProducerEpoch>,
    ) -> Result<ProducerEpoch, TxnError> {
        let mut new_retry = self.new_retry();
        loop {
            let make_request = |new_producer_id| {
                TxnRequest::Init(InitRequest {
                    holder: holder.clone(),
                    id: id.clone(),
                    timeout_ms,
                    previous,
                    new_producer_id,
                })
            };
            let result = self.with_producer_id(id, make_request).await;
            if !new_retry.should_retry(result.as_ref().err()).await {
                return result;
            }
        }
    }

    /// Handles EndTxn. Returns the producer id and epoch to use next.
    pub async fn end(&self, id: &ByteString, end: EndRequest) -> Result<ProducerEpoch, TxnError> {
        let mut new_retry = self.new_retry();
        loop {
            let make_request =
                |new_producer_id| TxnRequest::End { id: id.clone(), end: EndRequest { new_producer_id, ..end } };
            let result = self.with_producer_id(id, make_request).await;
            if !new_retry.should_retry(result.as_ref().err()).await {
                return result;
            }
        }
    }

    /// Adds partitions to a producer's transaction.
    pub async fn add(&self, request: AddRequest) -> Result<(), TxnError> {
        let mut new_retry = self.new_retry();
        loop {
            let result = match self.call(&request.id, TxnRequest::Add(request.clone())).await? {
                TxnResponse::Added(result) => result,
                _ => Err(TxnError::Unexpected),
            };
            if !new_retry.should_retry(result.as_ref().err()).await {
                return result;
            }
        }
    }

    /// Returns whether each partition is in the producer's transaction.
    pub async fn verify(&self, request: AddRequest) -> Result<Vec<bool>, TxnError> {
        let id = request.id.clone();
        match self.call(&id, TxnRequest::Verify(request)).await? {
            TxnResponse::Verified(result) => result,
            _ => Err(TxnError::Unexpected),
        }
    }

    /// Handles DescribeTransactions for one transactional id.
    pub async fn describe(&self, id: &ByteString) -> Result<Box<Txn>, TxnError> {
        match self.call(id, TxnRequest::Describe(id.clone())).await? {
            TxnResponse::Described(txn) => txn.ok_or(TxnError::NotFound),
            _ => Err(TxnError::Unexpected),
        }
    }

    /// Handles ListTransactions across this node's shards.
    pub async fn list(&self, filter: &TxnFilter) -> Result<Vec<ListedTxn>, TxnError> {
        let mut listed = Vec::new();
        for result in self.runtime.call_all(|| TxnRequest::List(filter.clone())).await {
            match result.map_err(TxnError::from) {
                Ok(TxnResponse::Listed(txns)) => listed.extend(txns),
                Ok(_) => return Err(TxnError::Unexpected),
                // The shard moved to another broker during the listing.
                Err(TxnError::NotCoordinator) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(listed)
    }

    /// Returns this node's shards, if they have written the markers of all transactions decided by `time_ms`.
    pub async fn completed_by(&self, time_ms: i64) -> Result<Vec<i32>, TxnError> {
        let states = [TxnState::PrepareCommit, TxnState::PrepareAbort].into();
        let filter = TxnFilter { states, updated_by_ms: Some(time_ms), ..TxnFilter::default() };
        let mut shards = Vec::new();
        for (partition, _) in self.runtime.partitions() {
            match self.runtime.call(partition, TxnRequest::List(filter.clone())).await? {
                TxnResponse::Listed(pending) if pending.is_empty() => shards.push(partition),
                _ => return Err(TxnError::Concurrent),
            }
        }
        Ok(shards)
    }

    /// Sends a request, and resends it with a newly allocated producer id if the shard needs one.
    async fn with_producer_id(
        &self,
        id: &ByteString,
        make_request: impl Fn(Option<i64>) -> TxnRequest,
    ) -> Result<ProducerEpoch, TxnError> {
        let mut new_producer_id = None;
        loop {
            match self.call(id, make_request(new_producer_id)).await? {
                TxnResponse::Producer(result) => return result,
                TxnResponse::NeedsProducerId if new_producer_id.is_none() => {
                    let next = self.parts.producer_ids.next().await;
                    new_producer_id = Some(next.map_err(|error| {
                        tracing::warn!(%error, "failed to allocate a producer id; returning COORDINATOR_LOAD_IN_PROGRESS so the client \
                         retries");
                        TxnError::Loading
                    })?);
                }
                _ => return Err(TxnError::Unexpected),
            }
        }
    }

    fn new_retry(&self) -> ConcurrentTxnRetry {
        ConcurrentTxnRetry {
            completed: self.completed.subscribe(),
            deadline: Instant::now() + self.parts.config.longest_retry,
            backoff: self.parts.config.retry_pause,
        }
    }

    async fn call(&self, id: &str, request: TxnRequest) -> Result<TxnResponse, TxnError> {
        if id.is_empty() {
            return Err(TxnError::EmptyId);
        }
        let response = self.call_shard(id, request).await?;
        if response.is_fatal() {
            // A deposed coordinator has stale state. It cannot commit a write, so the producer gets a retriable error.
            self.call_shard(id, TxnRequest::ConfirmLeadership).await?;
        }
        Ok(response)
    }
}

/// Briefly retries a request while the previous transaction completes. Otherwise the client would retry, with a longer
/// backoff.
struct ConcurrentTxnRetry {
    completed: watch::Receiver<u64>,
    deadline: Instant,
    backoff: Duration,
}

impl ConcurrentTxnRetry {
    /// After a concurrent transaction error, waits for a transaction to complete and returns true. Returns false if the
    /// result is final.
    async fn should_retry(&mut self, error: Option<&TxnError>) -> bool {
        if error != Some(&TxnError::Concurrent) || Instant::now() >= self.deadline {
            return false;
        }
        // The wakeup may be for a different transaction, in which case the retry waits again.
        let next = (Instant::now() + self.backoff).min(self.deadline);
        let _ = tokio::time::timeout_at(next, self.completed.changed()).await;
        true
    }
}

impl Coordinator for TxnCoordinator {
    type Machine = TxnShard;

    fn placement(&self) -> &Placement {
        &self.placement
    }

    fn runtime(&self) -> &Runtime<TxnShard> {
        &self.runtime
    }

    fn on_elected(self: &Arc<Self>, partition: i32, epoch: i32) {
        let sender = MarkerSender { coordinator: self.clone(), partition, epoch };
        let cancel = self.parts.cancel.clone();
        self.parts.tasks.spawn(async move { cancel.run_until_cancelled(sender.run()).await });
    }
}
