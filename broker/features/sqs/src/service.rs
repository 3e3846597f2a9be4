//! The state that all of a broker's SQS requests share.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aws_lc_rs::hmac;
use goatq_api::relay::Relay;
use goatq_auth::access_keys::RECEIPT_CONTEXT;
use goatq_cluster::inter_broker::InterBrokerClient;
use goatq_cluster::peers::TcpPeers;
use goatq_controller::service::calls::LeaderRequest;
use goatq_metadata::decide::sqs::{SqsSubject, SwapError, SwapSqsValue};
use goatq_metadata::decide::undelete::PurgeTopics;
use goatq_node::Node;
use goatq_runtime::resources::{Pool, Resource};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::error::{OVER_LIMIT, Result, UNAVAILABLE};
use crate::metrics::{SqsCollector, SqsMetrics};
use crate::mover;
use crate::queue::{Queue, QueueCache};
use crate::waiting::Rooms;

/// The connections to each other broker that all queues share.
const MAX_FORWARDED: usize = 256;
/// The queues for which a broker waits at each other broker. The long polls of further queues ask less often.
const MAX_WATCHED: usize = 1_024;
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(5);
const RECEIPT_KEY: &str = "key";

/// The dependencies of [`Sqs`].
pub struct SqsParts {
    pub node: Arc<Node>,
    /// Connections for requests, and for waiting until a queue has messages.
    pub peers: [TcpPeers; 2],
    pub tasks: TaskTracker,
    pub cancel: CancellationToken,
}

pub struct Sqs {
    pub(crate) node: Arc<Node>,
    pub(crate) relay: Arc<Relay>,
    pub(crate) watch_relay: Arc<Relay>,
    pub(crate) rooms: Rooms,
    pub(crate) metrics: Arc<SqsMetrics>,
    pub(crate) account_id: String,
    queues: QueueCache,
    receipt_key: OnceLock<hmac::Key>,
    tasks: TaskTracker,
    pub(crate) cancel: CancellationToken,
}

impl Sqs {
    /// Starts what every broker needs, with or without a listener: a move task runs where its source is led.
    pub fn start(SqsParts { node, peers: [requests, watches], tasks, cancel }: SqsParts) -> Arc<Self> {
        let listener = node.config.current().network.inter_broker_listener.clone();
        let relay =
            |peers, limit| Arc::new(Relay::new(InterBrokerClient::with_connections(peers, limit), listener.clone()));
        let sqs = Arc::new(Self {
            relay: relay(requests, MAX_FORWARDED),
            watch_relay: relay(watches, MAX_WATCHED),
            rooms: Rooms::default(),
            metrics: Arc::default(),
            account_id: node.config.sqs().map(|config| config.account_id).unwrap_or_default(),
            queues: QueueCache::default(),
            receipt_key: OnceLock::new(),
            node,
            tasks,
            cancel,
        });
        sqs.node.metrics.collect_from(SqsCollector(sqs.metrics.clone()));
        sqs.spawn(mover::run(sqs.clone()));
        sqs
    }

    /// Runs work on this thread until it ends or the node stops, whether or not its client stays.
    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(self.cancel.clone().run_until_cancelled_owned(Box::pin(work)));
    }

    pub(crate) fn pool(&self, resource: Resource) -> &Pool {
        self.node.metrics.resources.pool(resource)
    }

    pub(crate) fn random<const N: usize>(&self) -> [u8; N] {
        self.node.sasl.users.random()
    }

    pub(crate) fn queue(&self, name: &str) -> Option<Arc<Queue>> {
        self.queues.get(&self.node.image(), &self.node.config, name)
    }

    /// Waits until this broker knows the changes that were made through other brokers, by way of an empty command.
    pub(crate) async fn catch_up(&self) -> Result<()> {
        self.submit(PurgeTopics::default()).await.map(drop)
    }

    /// Returns false if the value was not the expected one.
    pub(crate) async fn swap(&self, command: SwapSqsValue) -> Result<bool> {
        match self.submit(command).await? {
            Ok(()) => Ok(true),
            Err(SwapError::Changed) => Ok(false),
            Err(error @ SwapError::Full) => Err(OVER_LIMIT.because(error.to_string())),
        }
    }

    async fn submit<C: LeaderRequest>(&self, command: C) -> Result<C::Answer> {
        match tokio::time::timeout(CONTROLLER_TIMEOUT, Box::pin(self.node.submit(command))).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(error)) => Err(UNAVAILABLE.because(format!("The controller is unavailable: {error}."))),
            Err(_) => Err(UNAVAILABLE.because("The controller does not respond.")),
        }
    }

    /// Returns the cluster's key for receipt handles. The first broker that needs it creates it.
    pub(crate) async fn receipt_key(&self) -> Result<&hmac::Key> {
        if let Some(key) = self.receipt_key.get() {
            return Ok(key);
        }
        let subject = SqsSubject::ReceiptKey;
        let keyring = self.node.config.keyring();
        let unavailable = |error| UNAVAILABLE.because(format!("The broker has no key for receipt handles: {error}."));
        if subject.get(&self.node.image(), RECEIPT_KEY).is_none() {
            let value = Some(keyring.protect(RECEIPT_CONTEXT, &hex::encode(self.random::<32>())).map_err(unavailable)?);
            self.swap(SwapSqsValue { subject, key: RECEIPT_KEY.to_owned(), expected: None, value }).await?;
        }
        let image = self.node.image();
        let secret = subject.get(&image, RECEIPT_KEY);
        let secret = secret.ok_or_else(|| UNAVAILABLE.because("The broker has no key for receipt handles yet."))?;
        let secret = keyring.reveal(RECEIPT_CONTEXT, secret).map_err(unavailable)?;
        Ok(self.receipt_key.get_or_init(|| hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes())))
    }
}
