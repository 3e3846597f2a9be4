//! Transactions: several partitions, and the offsets of groups, change together or not at all (KIP-98, KIP-447, KIP-890).
//!
//! [`TxnCoordinator`] is what the APIs talk to. It finds the shard of a transactional id, which is the partition of
//! `__transaction_state` that the id hashes to. A shard is a pure state machine: `state` has the rules of one id, `shard` says which
//! event goes where, `records` is the format of the log.
//!
//! A transaction has ended once that is in the log. Then its `courier` has a marker written into each of its partitions, by
//! [`markers`] where this node leads and through [`colleagues`] elsewhere, for as long as it takes.

pub(crate) mod colleagues;
mod courier;
pub(crate) mod error;
pub(crate) mod markers;
mod records;
pub(crate) mod request;
mod shard;
pub(crate) mod state;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use futures_util::future::join_all;
use goatq_controller::image::MetadataImage;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::placement::{Coordinator, Placement};
use super::runtime::shard::ShardLimits;
use super::runtime::{Runtime, RuntimeParts};
use crate::clock::Clock;
use crate::config::broker::TransactionConfig;
use crate::partition::ProducerEpoch;
use crate::producer_ids::ProducerIds;
use crate::topics::auto_create::InternalTopic;
use colleagues::Colleagues;
use courier::Courier;
use error::TxnError;
use markers::Markers;
use request::{AddRequest, InitRequest, ListedTxn, TxnFilter, TxnRequest, TxnResponse};
use shard::{TxnRules, TxnShard};
use state::{EndRequest, Txn};

/// Transactional ids of one shard.
const MAX_IDS: usize = 1_000_000;
/// Calls that wait in one shard.
const MAX_CALLS: usize = 100_000;
/// How long an answer may wait for a commit.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// What a transaction coordinator is made of.
pub(crate) struct TxnParts {
    /// `node.id`.
    pub(crate) node_id: i32,
    /// Limits of transactions.
    pub(crate) config: TransactionConfig,
    /// Source of time.
    pub(crate) clock: Arc<dyn Clock>,
    /// Which topics there are, and who leads them.
    pub(crate) images: watch::Receiver<Arc<MetadataImage>>,
    /// Source of producer ids.
    pub(crate) producer_ids: Arc<ProducerIds>,
    /// Writes markers where this node leads.
    pub(crate) markers: Arc<Markers>,
    /// The way to other brokers.
    pub(crate) colleagues: Arc<Colleagues>,
    /// Where its tasks run.
    pub(crate) tasks: TaskTracker,
    /// Ends it.
    pub(crate) cancel: CancellationToken,
}

/// The transactional ids whose partitions this node leads.
pub(crate) struct TxnCoordinator {
    placement: Placement,
    runtime: Runtime<TxnShard>,
    parts: TxnParts,
    /// How many transactions have got all their markers.
    ended: watch::Sender<u64>,
}

impl TxnCoordinator {
    /// A coordinator that holds no shard yet; see [`follow`](super::placement::follow).
    pub(crate) fn new(parts: TxnParts) -> Self {
        let config = &parts.config;
        let rules = Arc::new(TxnRules {
            max_ids: MAX_IDS,
            id_expiration_ms: i64::try_from(config.id_lifetime.as_millis()).unwrap_or(i64::MAX),
            expiry_interval: config.expiry_interval,
        });
        let limits =
            ShardLimits { write_timeout: WRITE_TIMEOUT, max_calls: MAX_CALLS, load_bytes: config.load_buffer_bytes };
        let runtime = Runtime::new(RuntimeParts {
            name: "transaction",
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
        Self { placement, runtime, parts, ended: watch::Sender::new(0) }
    }

    /// Whether the durable state of each shard that has nothing under way is the replay of its log, with partition and leader epoch.
    pub(crate) async fn audit(&self) -> Vec<(i32, i32, bool)> {
        self.runtime.audit(|live, replayed| live.durable() == replayed.durable()).await
    }

    /// Ends all calls that wait and drops all shards; the log has what is to stay.
    pub(crate) fn shut_down(&self) {
        self.runtime.shut_down();
    }

    /// The partition of `__transaction_state` that a transactional id belongs to.
    pub(crate) fn partition_of(&self, id: &str) -> i32 {
        self.placement.partition_of(id)
    }

    /// The broker that coordinates a transactional id, if there is one at present.
    pub(crate) fn coordinator_of(&self, id: &str) -> Option<i32> {
        self.placement.leader_of(self.partition_of(id))
    }

    /// InitProducerId with a transactional id. A transaction that is under way is aborted first.
    pub(crate) async fn init(
        &self,
        id: &ByteString,
        timeout_ms: i32,
        was: Option<ProducerEpoch>,
    ) -> Result<ProducerEpoch, TxnError> {
        let mut patience = self.patience();
        loop {
            let ask = |fresh| TxnRequest::Init(InitRequest { id: id.clone(), timeout_ms, was, fresh });
            let result = self.with_producer_id(id, ask).await;
            if !patience.asks_again(result.as_ref().err()).await {
                return result;
            }
        }
    }

    /// EndTxn. Who the producer is from now on.
    pub(crate) async fn end(&self, id: &ByteString, end: EndRequest) -> Result<ProducerEpoch, TxnError> {
        let mut patience = self.patience();
        loop {
            let ask = |fresh| TxnRequest::End { id: id.clone(), end: EndRequest { fresh, ..end } };
            let result = self.with_producer_id(id, ask).await;
            if !patience.asks_again(result.as_ref().err()).await {
                return result;
            }
        }
    }

    /// Takes partitions into the transaction of a producer.
    pub(crate) async fn add(&self, request: AddRequest) -> Result<(), TxnError> {
        let mut patience = self.patience();
        loop {
            let result = match self.call(&request.id, TxnRequest::Add(request.clone())).await? {
                TxnResponse::Added(result) => result,
                _ => Err(TxnError::Unexpected),
            };
            if !patience.asks_again(result.as_ref().err()).await {
                return result;
            }
        }
    }

    /// Whether each of these partitions is in the transaction of the producer.
    pub(crate) async fn verify(&self, request: AddRequest) -> Result<Vec<bool>, TxnError> {
        let id = request.id.clone();
        match self.call(&id, TxnRequest::Verify(request)).await? {
            TxnResponse::Verified(result) => result,
            _ => Err(TxnError::Unexpected),
        }
    }

    /// DescribeTransactions, for one transactional id.
    pub(crate) async fn describe(&self, id: &ByteString) -> Result<Box<Txn>, TxnError> {
        match self.call(id, TxnRequest::Describe(id.clone())).await? {
            TxnResponse::Described(txn) => txn.ok_or(TxnError::NotFound),
            _ => Err(TxnError::Unexpected),
        }
    }

    /// ListTransactions: those of this node.
    pub(crate) async fn list(&self, filter: &TxnFilter) -> Result<Vec<ListedTxn>, TxnError> {
        let partitions = self.runtime.partitions();
        let calls = partitions.iter().map(|(partition, _)| {
            let request = TxnRequest::List(filter.clone());
            async move { self.runtime.call(*partition, request).await.map_err(TxnError::from) }
        });
        let mut listed = Vec::new();
        for result in join_all(calls).await {
            match result {
                Ok(TxnResponse::Listed(txns)) => listed.extend(txns),
                Ok(_) => return Err(TxnError::Unexpected),
                // They went elsewhere while we looked.
                Err(TxnError::NotCoordinator) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(listed)
    }

    /// Asks again, if it takes one, with a producer id that nobody has had.
    async fn with_producer_id(
        &self,
        id: &ByteString,
        ask: impl Fn(Option<i64>) -> TxnRequest,
    ) -> Result<ProducerEpoch, TxnError> {
        let mut fresh = None;
        loop {
            match self.call(id, ask(fresh)).await? {
                TxnResponse::Producer(result) => return result,
                TxnResponse::NeedsProducerId if fresh.is_none() => {
                    let next = self.parts.producer_ids.next().await;
                    fresh = Some(next.map_err(|error| {
                        tracing::warn!(%error, "no producer id to give out");
                        TxnError::Loading
                    })?);
                }
                _ => return Err(TxnError::Unexpected),
            }
        }
    }

    fn patience(&self) -> Patience {
        Patience {
            ended: self.ended.subscribe(),
            until: Instant::now() + self.parts.config.longest_retry,
            pause: self.parts.config.retry_pause,
        }
    }

    async fn call(&self, id: &str, request: TxnRequest) -> Result<TxnResponse, TxnError> {
        if id.is_empty() {
            return Err(TxnError::EmptyId);
        }
        Ok(self.ask(id, request).await?)
    }
}

/// Asks again while the transaction before is being ended, for a moment: clients would have to do it, and rest longer in between.
struct Patience {
    ended: watch::Receiver<u64>,
    until: Instant,
    pause: Duration,
}

impl Patience {
    /// Waits for the end of a transaction if that is what was missing. False when the answer stands.
    async fn asks_again(&mut self, refusal: Option<&TxnError>) -> bool {
        if refusal != Some(&TxnError::Concurrent) || Instant::now() >= self.until {
            return false;
        }
        // It may have been another's that has ended.
        let next = (Instant::now() + self.pause).min(self.until);
        let _ = tokio::time::timeout_at(next, self.ended.changed()).await;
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
        let courier = Courier { coordinator: self.clone(), partition, epoch };
        let cancel = self.parts.cancel.clone();
        self.parts.tasks.spawn(async move { cancel.run_until_cancelled(courier.run()).await });
    }
}
