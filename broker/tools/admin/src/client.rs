//! Routes requests to brokers, reuses connections and retries transient failures.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;
use futures_util::future::{BoxFuture, join_all, select_ok};
use goatq_net::client::{Client, ClientError};
use goatq_net::pipelines::{Frame, Pipelines};
use goatq_net::pool::{ConnectionPool, Resend};
use goatq_protocol::ApiKey;
use goatq_protocol::client::ClientCodec;
use goatq_protocol::wire::Request;
use goatq_runtime::backoff::ExponentialBackoff;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::cluster::Broker;
use super::roles::RoleSupport;
use super::{AdminError, ErrorKind, Result, single};

/// The timeout that requests carry, in milliseconds.
pub(crate) const TIMEOUT_MS: i32 = 30_000;
/// Longer than [`TIMEOUT_MS`], so that the broker's own error arrives first.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(35);
/// How long one broker may delay a query that goes to all of them.
const QUERY_TIMEOUT: Duration = Duration::from_secs(15);
/// The same for a query that a healthy broker answers from memory.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a worker waits for one broker before it asks others about the cluster.
pub(crate) const HEDGE_DELAY: Duration = Duration::from_secs(1);
const MAX_HEDGES: usize = 3;
const BACKOFF: ExponentialBackoff = ExponentialBackoff::from_millis(25, 1_000);
const MAX_IDLE_PER_BROKER: usize = 4;
/// The connections per broker of a [pipelined](Admin::pipelined) client.
const PIPELINES: usize = 8;

/// Opens authenticated connections. It reports a rejected login as [`io::ErrorKind::PermissionDenied`].
pub trait Connector: Send + Sync {
    /// Connects to `broker`, or to a bootstrap broker.
    fn connect<'a>(&'a self, broker: Option<&'a Broker>) -> BoxFuture<'a, io::Result<Box<dyn Connection>>>;
}

/// A connection to a broker. It is dropped after an error or a cancellation.
pub trait Connection: Send {
    /// Sends a request frame, which includes its length prefix. Returns the response frame without the prefix.
    fn exchange(&mut self, request: Vec<Bytes>) -> BoxFuture<'_, io::Result<Bytes>>;

    /// Like [`Self::exchange`], but fails after `limit`. A connection that sees its progress lets a transfer go on.
    fn exchange_within(&mut self, request: Vec<Bytes>, limit: Duration) -> BoxFuture<'_, io::Result<Bytes>> {
        let exchange = self.exchange(request);
        Box::pin(async move { timeout(limit, exchange).await.map_err(|_| timed_out())? })
    }

    /// Like [`Self::exchange_within`], for several requests. A network connection does not send them in turn.
    fn exchange_all<'a>(&'a mut self, requests: &'a [Frame], limit: Duration) -> BoxFuture<'a, io::Result<Vec<Bytes>>> {
        Box::pin(async move {
            let mut responses = Vec::new();
            for request in requests {
                responses.push(self.exchange_within(request.clone(), limit).await?);
            }
            Ok(responses)
        })
    }
}

impl Connection for Client {
    fn exchange(&mut self, request: Vec<Bytes>) -> BoxFuture<'_, io::Result<Bytes>> {
        Box::pin(async move { self.call_encoded(request).await.map_err(to_io_error) })
    }

    fn exchange_within(&mut self, request: Vec<Bytes>, limit: Duration) -> BoxFuture<'_, io::Result<Bytes>> {
        // A restore sends megabytes in one request. Each gets the limit again.
        let mebibytes = request.iter().map(Bytes::len).sum::<usize>() >> 20;
        let send_limit = limit.saturating_mul(u32::try_from(1 + mebibytes).unwrap_or(u32::MAX));
        // This starts when the request has been sent.
        let silence = Box::pin(async move { sleep(limit).await });
        Box::pin(async move {
            self.long_poll(request, send_limit, silence).await.map_err(to_io_error)?.ok_or_else(timed_out)
        })
    }

    fn exchange_all<'a>(&'a mut self, requests: &'a [Frame], _: Duration) -> BoxFuture<'a, io::Result<Vec<Bytes>>> {
        // The client limits the time without progress.
        Box::pin(async move { self.call_pipelined(requests).await.map_err(to_io_error) })
    }
}

fn to_io_error(error: ClientError) -> io::Error {
    match error {
        ClientError::Io(error) => error,
        error => io::Error::other(error),
    }
}

fn timed_out() -> io::Error {
    to_io_error(ClientError::Timeout)
}

/// The recipient of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    Any,
    Broker(i32),
}

/// A client of one cluster. Its operations may run concurrently.
pub struct Admin {
    connector: Arc<dyn Connector>,
    client_id: ByteString,
    retry_for: Duration,
    /// The addresses from the latest responses.
    brokers: Mutex<BTreeMap<i32, Broker>>,
    /// The broker that gets the requests for [`Target::Any`], until one of them fails.
    preferred: Mutex<Option<i32>>,
    pool: ConnectionPool<Target, Box<dyn Connection>>,
    /// See [`Self::pipelined`].
    pipelines: Option<Pipelines<Target, AdminError>>,
    correlation_id: AtomicI32,
    /// How many requests have got a connection.
    sent: AtomicU64,
    /// See [`Self::look_up`].
    hedges: bool,
    /// See [`Self::portable`].
    pub(crate) is_portable: bool,
    /// See [`Self::role_support`].
    pub(crate) final_role_support: OnceLock<RoleSupport>,
}

impl Admin {
    /// Creates a client that connects on first use, and retries an operation's transient failures for `retry_for`.
    pub fn new(connector: Arc<dyn Connector>, client_id: &str, retry_for: Duration) -> Self {
        let (brokers, preferred) = Default::default();
        let pool = ConnectionPool::new(MAX_IDLE_PER_BROKER);
        Self {
            connector,
            client_id: client_id.into(),
            retry_for,
            brokers,
            preferred,
            pool,
            pipelines: None,
            correlation_id: AtomicI32::new(0),
            sent: AtomicU64::new(0),
            hedges: false,
            is_portable: false,
            final_role_support: OnceLock::new(),
        }
    }

    /// Returns a client of the same cluster with connections of its own, whose look-ups a frozen broker delays only once.
    pub(crate) fn for_worker(&self) -> Self {
        Self { hedges: true, ..Self::new(self.connector.clone(), &self.client_id, self.retry_for) }
    }

    /// Returns a client of the same cluster that reads topics, records and ACLs, and lists groups, in versions that
    /// every Kafka from 2.1 on serves. It learns neither topic ids, group types nor fenced brokers.
    pub fn portable(&self) -> Self {
        Self { is_portable: true, ..Self::new(self.connector.clone(), &self.client_id, self.retry_for) }
    }

    /// Returns a client of the same cluster whose concurrent requests share round trips; see [`Pipelines`]. It may
    /// send a request twice, and a request that a broker holds delays others.
    pub fn pipelined(&self) -> Self {
        self.pipelined_on(PIPELINES)
    }

    /// Like [`Self::pipelined`], with at most this many connections to each broker.
    pub fn pipelined_on(&self, connections: usize) -> Self {
        Self {
            pipelines: Some(Pipelines::new(connections)),
            pool: ConnectionPool::new(connections),
            brokers: self.brokers.lock().clone().into(),
            is_portable: self.is_portable,
            ..Self::new(self.connector.clone(), &self.client_id, self.retry_for)
        }
    }

    /// Sends a request that any broker answers from its metadata. If a worker's broker is slow, the worker also asks
    /// others, and stays with the first that responds.
    pub(crate) async fn look_up<R: Request>(&self, request: &R, version: i16) -> Result<R::Response> {
        let others = async {
            let brokers = if self.hedges { self.known_brokers() } else { Vec::new() };
            if !brokers.is_empty() {
                sleep(HEDGE_DELAY).await;
                let ask = |id| async move { self.send(Target::Broker(id), request, version).await.map(|it| (id, it)) };
                if let Ok((first, _)) = select_ok(brokers.into_iter().take(MAX_HEDGES).map(ask).map(Box::pin)).await {
                    return first;
                }
            }
            std::future::pending().await
        };
        tokio::select! {
            biased;
            response = self.send(Target::Any, request, version) => response,
            (id, response) = others => {
                self.prefer(id);
                Ok(response)
            }
        }
    }

    /// Sends a request once. The caller checks the error codes in the response.
    pub async fn send<R: Request>(&self, target: Target, request: &R, version: i16) -> Result<R::Response> {
        let version = if self.is_portable { version.min(portable_version(R::KEY)) } else { version };
        let previous_id = self.correlation_id.fetch_add(1, Ordering::Relaxed);
        let mut codec = ClientCodec::new(self.client_id.clone()).after(previous_id);
        let invalid = |error| AdminError::new(ErrorKind::Invalid, format!("invalid {} request: {error}", R::KEY));
        let frame = self.exchange(target, codec.encode(request, version).map_err(invalid)?).await?;
        let malformed = |error| AdminError::new(ErrorKind::Failed, format!("invalid {} response: {error}", R::KEY));
        codec.decode(frame, version).map_err(malformed)
    }

    /// Sends a request and converts its response with `read`, retrying transient failures of both.
    pub(crate) async fn call<R: Request, T>(
        &self,
        target: Target,
        request: &R,
        version: i16,
        read: impl Fn(R::Response) -> Result<T>,
    ) -> Result<T> {
        self.call_as(is_change(R::KEY), target, request, version, read).await
    }

    /// Like [`Self::call`], for a request whose API does not tell whether it is a [change](Self::changing).
    pub(crate) async fn call_as<R: Request, T>(
        &self,
        is_change: bool,
        target: Target,
        request: &R,
        version: i16,
        read: impl Fn(R::Response) -> Result<T>,
    ) -> Result<T> {
        let attempt =
            || async { self.send(target, request, version).await.and_then(&read).map_err(|it| it.in_api(R::KEY)) };
        self.repeat(is_change, attempt).await
    }

    /// Sends each broker its read-only request, concurrently and once.
    pub(crate) async fn query_each<R: Request>(
        &self,
        requests: Vec<(i32, R)>,
        version: i16,
    ) -> Vec<(i32, Result<R::Response>)> {
        self.query_each_within(requests, version, QUERY_TIMEOUT).await
    }

    /// Like [`Admin::query_each`], with another time limit.
    pub(crate) async fn query_each_within<R: Request>(
        &self,
        requests: Vec<(i32, R)>,
        version: i16,
        limit: Duration,
    ) -> Vec<(i32, Result<R::Response>)> {
        let queries = requests
            .into_iter()
            .map(|(id, request)| async move { (id, self.query(id, &request, version, limit).await) });
        join_all(queries).await
    }

    /// Sends a broker a read-only request once, and waits at most `limit` for the response.
    pub(crate) async fn query<R: Request>(
        &self,
        id: i32,
        request: &R,
        version: i16,
        limit: Duration,
    ) -> Result<R::Response> {
        let response = timeout(limit, self.send(Target::Broker(id), request, version)).await;
        response.map_err(|_| AdminError::new(ErrorKind::Unreachable, format!("broker {id} does not respond"))).flatten()
    }

    /// Repeats `attempt` while it fails with a transient error and the retry period lasts.
    pub async fn retrying<T, F: Future<Output = Result<T>>>(&self, attempt: impl Fn() -> F) -> Result<T> {
        self.repeat(false, attempt).await
    }

    /// Like [`Self::retrying`], for a change. The error says so if any attempt may have made it.
    pub(crate) async fn changing<T, F: Future<Output = Result<T>>>(&self, attempt: impl Fn() -> F) -> Result<T> {
        self.repeat(true, attempt).await
    }

    async fn repeat<T, F: Future<Output = Result<T>>>(&self, is_change: bool, attempt: impl Fn() -> F) -> Result<T> {
        let mut backoff = self.backoff();
        let mut is_in_doubt = false;
        loop {
            let sent = self.sent.load(Ordering::Relaxed);
            let error = match attempt().await {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            is_in_doubt |= is_change && error.leaves_doubt() && self.sent.load(Ordering::Relaxed) > sent;
            backoff.after(error).await.map_err(|error| if is_in_doubt { error.in_doubt() } else { error })?;
        }
    }

    pub fn backoff(&self) -> Backoff {
        Backoff { retry_for: self.retry_for, first_failure: None, delays: BACKOFF }
    }

    pub(crate) fn remember_brokers(&self, brokers: impl Iterator<Item = Broker>) {
        self.brokers.lock().extend(brokers.map(|broker| (broker.id, broker)));
    }

    /// Returns the ids of the brokers that earlier responses listed.
    pub fn known_brokers(&self) -> Vec<i32> {
        self.brokers.lock().keys().copied().collect()
    }

    /// Sends the requests for [`Target::Any`] to this broker instead of a bootstrap broker.
    pub(crate) fn prefer(&self, broker: i32) {
        *self.preferred.lock() = Some(broker);
    }

    /// The future is boxed because looking up a broker's address sends a request in turn.
    fn exchange(&self, target: Target, request: Vec<Bytes>) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(async move {
            let preferred = self.preferred.lock().map(Target::Broker);
            let target = preferred.filter(|_| target == Target::Any).unwrap_or(target);
            let broker = match target {
                Target::Any => None,
                Target::Broker(id) => Some(self.broker(id).await?),
            };
            let exchange = |requests| self.exchange_with(target, broker.as_ref(), requests);
            match &self.pipelines {
                Some(pipelines) => pipelines.send(&target, request, exchange).await,
                None => single(exchange(vec![request]).await?),
            }
        })
    }

    async fn exchange_with(&self, target: Target, broker: Option<&Broker>, requests: Vec<Frame>) -> Result<Vec<Bytes>> {
        let requests = &requests[..];
        let exchange = |mut connection: Box<dyn Connection>| async move {
            self.sent.fetch_add(1, Ordering::Relaxed);
            let responses = match requests {
                [request] => vec![connection.exchange_within(request.clone(), REQUEST_TIMEOUT).await?],
                _ => connection.exchange_all(requests, REQUEST_TIMEOUT).await?,
            };
            Ok((responses, connection))
        };
        let connect = || async { timeout(REQUEST_TIMEOUT, self.connect(broker)).await.map_err(|_| timed_out())? };
        self.pool.send(&target, Resend::Never, connect, exchange).await.map_err(|error| {
            self.pool.retain(|other| *other != target);
            self.preferred.lock().take_if(|id| target == Target::Broker(*id));
            connection_error(target, &error)
        })
    }

    /// Connects, and falls back to the other known brokers when the bootstrap brokers are gone.
    async fn connect(&self, broker: Option<&Broker>) -> io::Result<Box<dyn Connection>> {
        let error = match self.connector.connect(broker).await {
            Err(error) if broker.is_none() && error.kind() != io::ErrorKind::PermissionDenied => error,
            result => return result,
        };
        let others: Vec<_> = self.brokers.lock().values().filter(|broker| !broker.fenced).cloned().collect();
        for other in &others {
            if let Ok(connection) = self.connector.connect(Some(other)).await {
                return Ok(connection);
            }
        }
        Err(error)
    }

    async fn broker(&self, id: i32) -> Result<Broker> {
        if !self.brokers.lock().contains_key(&id) {
            self.cluster().await?;
        }
        let broker = self.brokers.lock().get(&id).cloned();
        broker.ok_or_else(|| AdminError::new(ErrorKind::NotFound, format!("broker {id} is not registered")))
    }
}

fn is_change(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::AddRaftVoter
            | ApiKey::AlterClientQuotas
            | ApiKey::AlterPartitionReassignments
            | ApiKey::AlterReplicaLogDirs
            | ApiKey::AlterUserScramCredentials
            | ApiKey::CreateAcls
            | ApiKey::CreatePartitions
            | ApiKey::DeleteAcls
            | ApiKey::DeleteTopics
            | ApiKey::ElectLeaders
            | ApiKey::RemoveRaftVoter
            | ApiKey::UnregisterBroker
    )
}

/// Returns the newest version that a [portable](Admin::portable) client sends.
fn portable_version(key: ApiKey) -> i16 {
    match key {
        ApiKey::Fetch => 10,
        ApiKey::Metadata => 7,
        ApiKey::ListOffsets => 4,
        ApiKey::ListGroups | ApiKey::DescribeConfigs => 2,
        ApiKey::DescribeAcls => 1,
        // Sent only to a cluster that has share groups. Kafka 4.1 has no later version.
        ApiKey::DescribeShareGroupOffsets => 0,
        _ => i16::MAX,
    }
}

fn connection_error(target: Target, error: &io::Error) -> AdminError {
    let closed =
        |message: &str| AdminError { is_connection_closed: true, ..AdminError::new(ErrorKind::Unreachable, message) };
    let error = match error.kind() {
        io::ErrorKind::PermissionDenied => AdminError::new(ErrorKind::Unauthenticated, error.to_string()),
        io::ErrorKind::UnexpectedEof if error.get_ref().is_none() => closed("the broker closed the connection"),
        // A connector reports this if the broker closes the connection on its probe.
        io::ErrorKind::ConnectionAborted => closed(&error.to_string()),
        _ => AdminError::new(ErrorKind::Unreachable, error.to_string()),
    };
    match target {
        Target::Any => error,
        Target::Broker(id) => error.about(format_args!("broker {id}")),
    }
}

/// The pauses between the attempts of one operation.
pub struct Backoff {
    retry_for: Duration,
    /// The period starts here, so that a request that timed out is retried too.
    first_failure: Option<Instant>,
    delays: ExponentialBackoff,
}

impl Backoff {
    /// Pauses before the next attempt, or returns the error if it is permanent or the time is up.
    pub async fn after(&mut self, error: AdminError) -> Result<()> {
        if !error.is_transient() || self.first_failure.get_or_insert_with(Instant::now).elapsed() >= self.retry_for {
            return Err(error);
        }
        sleep(self.delays.next_delay()).await;
        Ok(())
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Never completes a connection.
    pub(crate) struct Silent;

    impl Connector for Silent {
        fn connect<'a>(&'a self, _: Option<&'a Broker>) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
            Box::pin(std::future::pending())
        }
    }

    #[test]
    fn a_closed_connection_is_told_from_other_failures() {
        for target in [Target::Any, Target::Broker(1)] {
            let is_closed = |error: io::Error| connection_error(target, &error).is_connection_closed;
            assert!(is_closed(io::ErrorKind::UnexpectedEof.into()));
            assert!(is_closed(io::Error::new(io::ErrorKind::ConnectionAborted, "host:9092: closed")));
            assert!(!is_closed(io::Error::new(io::ErrorKind::UnexpectedEof, "tls handshake eof")));
            assert!(!is_closed(io::ErrorKind::ConnectionReset.into()));
            assert!(!is_closed(timed_out()));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_timeout_longer_than_the_retry_period_is_retried_once() {
        let (admin, started) = (Admin::new(Arc::new(Silent), "test", REQUEST_TIMEOUT / 2), Instant::now());
        assert_eq!(admin.cluster().await.unwrap_err().kind, ErrorKind::Unreachable);
        assert_eq!(started.elapsed().as_secs(), 2 * REQUEST_TIMEOUT.as_secs());
    }
}
