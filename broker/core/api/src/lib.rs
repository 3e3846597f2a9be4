//! Kafka API handlers: one file per API in `api/`, dispatched through a single table.

mod access;
mod access_keys;
pub(crate) mod add_offsets_to_txn;
pub(crate) mod add_partitions_to_txn;
pub(crate) mod add_raft_voter;
pub(crate) mod alter_client_quotas;
pub(crate) mod alter_configs;
pub(crate) mod alter_partition_reassignments;
pub(crate) mod alter_replica_log_dirs;
pub(crate) mod alter_share_group_offsets;
pub(crate) mod alter_user_scram_credentials;
pub(crate) mod api_versions;
mod audit_events;
pub(crate) mod backup;
mod clients;
pub(crate) mod common;
pub(crate) mod consumer_group_describe;
pub(crate) mod consumer_group_heartbeat;
pub(crate) mod create_acls;
pub(crate) mod create_delegation_token;
pub(crate) mod create_partitions;
pub(crate) mod create_topics;
pub(crate) mod delete_acls;
pub(crate) mod delete_groups;
pub(crate) mod delete_records;
pub(crate) mod delete_share_group_offsets;
pub(crate) mod delete_share_group_state;
pub(crate) mod delete_topics;
pub(crate) mod describe_acls;
pub(crate) mod describe_activity;
pub(crate) mod describe_client_quotas;
pub(crate) mod describe_cluster;
pub(crate) mod describe_configs;
pub(crate) mod describe_delegation_token;
pub(crate) mod describe_groups;
pub(crate) mod describe_log_dirs;
pub(crate) mod describe_producers;
mod describe_queues;
pub(crate) mod describe_quorum;
pub(crate) mod describe_share_group_offsets;
pub(crate) mod describe_tiering;
pub(crate) mod describe_topic_partitions;
pub(crate) mod describe_transactions;
pub(crate) mod describe_user_scram_credentials;
pub(crate) mod elect_leaders;
pub(crate) mod end_txn;
pub(crate) mod expire_delegation_token;
pub(crate) mod fetch;
mod fetch_ahead;
pub(crate) mod find_coordinator;
pub mod forward;
pub(crate) mod get_telemetry_subscriptions;
mod guardrails;
pub(crate) mod heartbeat;
pub(crate) mod incremental_alter_configs;
pub(crate) mod init_producer_id;
pub(crate) mod initialize_share_group_state;
pub(crate) mod join_group;
pub(crate) mod leave_group;
pub(crate) mod list_config_resources;
pub(crate) mod list_groups;
pub(crate) mod list_offsets;
pub(crate) mod list_partition_reassignments;
mod list_share_partitions;
pub(crate) mod list_transactions;
pub(crate) mod metadata;
mod mirror;
pub(crate) mod offset_commit;
pub(crate) mod offset_delete;
pub(crate) mod offset_fetch;
pub(crate) mod offset_for_leader_epoch;
pub(crate) mod produce;
pub(crate) mod push_telemetry;
mod queue_backlog;
mod queue_messages;
mod queue_state;
mod read_replica;
pub(crate) mod read_share_group_state;
pub(crate) mod read_share_group_state_summary;
pub mod relay;
pub(crate) mod remove_raft_voter;
pub(crate) mod renew_delegation_token;
mod reset_group;
pub(crate) mod sasl_authenticate;
pub(crate) mod sasl_handshake;
mod schema_leader;
mod schema_registry;
mod scrub;
pub(crate) mod share_acknowledge;
pub(crate) mod share_fetch;
pub(crate) mod share_group_describe;
pub(crate) mod share_group_heartbeat;
pub(crate) mod streams_group_describe;
pub(crate) mod streams_group_heartbeat;
pub(crate) mod streams_group_topology_description_update;
pub(crate) mod sync_group;
pub(crate) mod table;
pub(crate) mod tiered_store;
pub(crate) mod txn_offset_commit;
pub(crate) mod undelete;
pub(crate) mod unregister_broker;
pub(crate) mod unregister_controller;
pub(crate) mod update_features;
mod write_dead_letters;
pub(crate) mod write_share_group_state;
pub(crate) mod write_txn_markers;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use goatq_auth::quotas::QuotaType;
use goatq_net::service::Peer;
use goatq_net::{Chunk, CloseReason, ConnectionInfo, Outcome, Reply, Service, Started};
use goatq_node::Node;
use goatq_protocol::ApiKey;
use goatq_protocol::frame::encode_response_parts;
use goatq_protocol::header::{HeaderError, RequestHeader};
use goatq_protocol::wire::{DECODED_FACTOR, EncodeError, Part, Response};
use goatq_rpc::PrivateApi;
use goatq_runtime::budget::Charge;
use goatq_runtime::resources::{Holder, Resource};
use goatq_runtime::telemetry::metrics::requests::Fetcher;
use goatq_runtime::telemetry::traffic::Usage;
use goatq_storage::log::FileRange;

/// Per-request context passed to a handler.
///
/// Handlers are `pub(crate) async fn handle(cx: &RequestContext, request: XRequest) -> XResponse` in `api/<name>.rs`.
/// They run on the connection's thread and must not block it.
#[derive(Clone)]
pub(crate) struct RequestContext {
    /// The node handling the request.
    pub(crate) node: Arc<Node>,
    /// The connection the request arrived on.
    pub(crate) connection: Arc<ConnectionInfo>,
    /// Request version, within the range the API table lists for its key.
    pub(crate) api_version: i16,
    /// Correlation id chosen by the client.
    pub(crate) correlation_id: i32,
    /// The client id. Arbitrary text of up to 32 KB, so never use it directly as a metric label.
    pub(crate) client_id: Option<ByteString>,
    /// Request size in bytes.
    pub(crate) size: u64,
}

impl RequestContext {
    /// Returns whether the request arrived on a controller listener.
    fn is_controller_listener(&self) -> bool {
        self.node.config.current().quorum.listener_names.contains(&self.connection.listener)
    }

    /// Records traffic against the client's quota and returns the `throttle_time_ms` for the response. If the quota is
    /// exceeded, the connection is muted for that long after the response is sent.
    fn record_quota_usage(&self, key: ApiKey, flow: QuotaType, bytes: impl FnOnce() -> u64) -> i32 {
        if !self.node.quotas.are_set() {
            return 0;
        }
        let throttle_time = self.node.quotas.record(flow, self.quota_client(), bytes(), self.node.clock.monotonic());
        self.throttle(key, throttle_time.max(self.request_throttle_time()))
    }

    /// Returns the principal and client id, which select the client's quotas.
    fn quota_client(&self) -> (&str, &str) {
        (self.connection.login.principal(), self.client_id.as_deref().unwrap_or_default())
    }

    /// Returns the client in whose name the node holds memory for this request.
    pub(crate) fn holder(&self) -> Holder {
        self.connection.holder(self.client_id.as_deref().unwrap_or_default())
    }

    /// Mutes the connection after the response, and returns the time as `throttle_time_ms`.
    fn throttle(&self, key: ApiKey, throttle_time: Duration) -> i32 {
        let millis = i32::try_from(throttle_time.as_millis()).unwrap_or(i32::MAX);
        if !throttle_time.is_zero() {
            self.measure(None, Usage { throttled_ms: millis.unsigned_abs().into(), ..Usage::default() });
            self.connection.throttle_time.request(throttle_time);
            self.node.metrics.requests.record_throttle(key, throttle_time);
        }
        millis
    }

    /// Bytes that the client's quota allows it to fetch now: 0 while that is overdrawn, `i32::MAX` without a quota.
    /// A reader that `has_backlog` can also get 0 while only the reserve is left.
    fn fetch_quota_bytes(&self, has_backlog: bool) -> i32 {
        if !self.node.quotas.are_set() {
            return i32::MAX;
        }
        let bytes = self.node.quotas.fetch_allowance(self.quota_client(), has_backlog, self.node.clock.monotonic());
        i32::try_from(bytes).unwrap_or(i32::MAX)
    }

    /// Encodes `response` as a reply.
    fn reply<R: Response>(&self, response: &R) -> Outcome {
        self.reply_with_files(response, Vec::new(), None)
    }

    /// Encodes `response` as a reply whose zero-copy parts are sent from `files`, in order. `charge` is the reply's
    /// share of the response memory budget.
    fn reply_with_files<R: Response>(&self, response: &R, files: Vec<FileRange>, charge: Option<Charge>) -> Outcome {
        self.node.metrics.requests.record_error_codes(response, self.api_version);
        let mut files = files.into_iter();
        let chunk = |part| match part {
            Part::Bytes(bytes) => Ok(Chunk::Memory(bytes)),
            Part::Elsewhere(len) => {
                let file = files.next().filter(|file| file.len() == len as u64);
                file.map(Chunk::File).ok_or(EncodeError::Elsewhere(len))
            }
        };
        let parts = encode_response_parts(self.correlation_id, response, self.api_version);
        match parts.and_then(|parts| parts.into_iter().map(chunk).collect::<Result<Vec<_>, _>>()) {
            Ok(chunks) => {
                self.measure_response(response, || chunks.iter().map(Chunk::len).sum());
                Outcome::Reply(Reply { chunks, charge, cold: false })
            }
            Err(error) => Outcome::Close(CloseReason::Encode(format!("{}: {error}", R::KEY))),
        }
    }
}

/// Whether a broker that is fenced but gets no metadata still handles a request. Clients need these to find the other
/// brokers, and operators to find the fault.
fn is_served_while_fenced(api_key: ApiKey, version: i16) -> bool {
    use ApiKey::{ApiVersions, DescribeCluster, DescribeConfigs, DescribeLogDirs, DescribeQuorum, Envelope, Metadata};
    matches!(api_key, ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate | Metadata)
        || (api_key == Envelope && !PrivateApi::from_version(version).is_some_and(PrivateApi::acts_on_partitions))
        || matches!(api_key, DescribeCluster | DescribeConfigs | DescribeLogDirs | DescribeQuorum)
}

/// Dispatches request frames from all of a node's connections: `listeners.serve(config, workers,
/// Arc::new(Dispatcher::new(node)), ..)`.
pub struct Dispatcher {
    node: Arc<Node>,
    /// Whether this dispatcher serves controller listeners, which support only a subset of the APIs.
    of_controller: bool,
}

impl Dispatcher {
    /// Creates a dispatcher for the broker listeners of `node`.
    pub fn new(node: Arc<Node>) -> Self {
        Self { node, of_controller: false }
    }

    /// Creates a dispatcher for the controller listeners of `node`.
    pub fn of_controller(node: Arc<Node>) -> Self {
        Self { node, of_controller: true }
    }

    /// Refuses a request that could outgrow the whole request pool when it is decoded. Records are not decoded.
    fn check_decoded_size(&self, api_key: ApiKey, size: usize) -> Result<(), CloseReason> {
        const ALWAYS_ALLOWED: usize = 8 << 20;
        let pool = self.node.metrics.resources.pool(Resource::Requests);
        let decoded = size.saturating_mul(DECODED_FACTOR);
        if size <= ALWAYS_ALLOWED
            || matches!(api_key, ApiKey::Produce | ApiKey::Envelope)
            || decoded <= pool.limits().hard
        {
            return Ok(());
        }
        Err(CloseReason::InvalidRequest(format!("{api_key} of {size} bytes: {}", pool.refuse(decoded))))
    }

    fn start(&self, connection: &Arc<ConnectionInfo>, frame: Bytes) -> Result<Started, CloseReason> {
        if connection.login.expects_raw_token() {
            let step = sasl_authenticate::handle_raw_token(Arc::clone(&self.node), Arc::clone(connection), frame);
            return Ok(Started::Alone(Box::pin(step)));
        }
        let size = frame.len() as u64;
        let (header, body) = RequestHeader::decode(frame).map_err(|error| match error {
            HeaderError::UnknownApiKey(key) => CloseReason::UnknownApi(key),
            HeaderError::Malformed(error) => CloseReason::InvalidRequest(error.to_string()),
        })?;
        let RequestHeader { api_key, api_version, correlation_id, client_id } = header;
        self.node.sasl.admit(connection, api_key)?;
        self.check_decoded_size(api_key, body.len())?;
        if !self.of_controller && self.node.is_fenced_unaware() && !is_served_while_fenced(api_key, api_version) {
            // Clients react to a closed connection by asking for metadata, whatever the request.
            return Err(CloseReason::Shutdown);
        }
        let node = Arc::clone(&self.node);
        let connection = Arc::clone(connection);
        let mut cx = RequestContext { node, connection, api_version, correlation_id, client_id, size };
        cx.measure(None, Usage { requests: 1, bytes_in: size, ..Usage::default() });
        if api_key == ApiKey::Envelope && !self.of_controller {
            let api = PrivateApi::from_version(api_version).ok_or(CloseReason::UnknownApi(api_key.code()))?;
            return Ok(common::request_quota::start_private(table::private(api), cx, body));
        }
        let api = table::find(api_key.code()).filter(|api| !self.of_controller || api.is_on_controllers());
        let api = api.ok_or(CloseReason::UnknownApi(api_key.code()))?;
        if api.versions.contains(api_version) {
            return Ok(common::request_quota::start(api, cx, body));
        }
        if api_key == ApiKey::ApiVersions {
            // The client cannot know the supported versions yet, so respond with version 0 (KIP-511).
            cx.api_version = 0;
            return Ok(Started::Done(cx.reply(&api_versions::unsupported())));
        }
        if api_version < api.versions.min {
            common::old_clients::log(&cx, api_key, api.versions.min);
        }
        Err(CloseReason::UnsupportedVersion { key: api_key.code(), version: api_version })
    }
}

impl Service for Dispatcher {
    fn is_pipelined(&self, frame: &[u8]) -> bool {
        let key = frame.first_chunk().map(|key| i16::from_be_bytes(*key));
        key.and_then(table::find).is_some_and(|api| api.pipelined)
    }

    fn waits_for_memory(&self, frame: &[u8]) -> bool {
        frame.starts_with(&ApiKey::Produce.code().to_be_bytes())
    }

    fn on_open(&self, connection: &Arc<ConnectionInfo>) {
        self.node.connections.add(connection);
    }

    fn identify(&self, connection: &Arc<ConnectionInfo>, frame: &[u8]) -> Option<Peer> {
        let client_id = common::peer::client_id(frame)?;
        if !connection.login.is_done() {
            return None;
        }
        connection.holder(client_id);
        let node = Arc::clone(&self.node);
        let connection = Arc::clone(connection);
        let client_id = Some(client_id.into());
        Some(RequestContext { node, connection, api_version: 0, correlation_id: 0, client_id, size: 0 }.peer())
    }

    fn call(&self, connection: &Arc<ConnectionInfo>, frame: Bytes) -> Started {
        self.start(connection, frame).unwrap_or_else(|reason| Started::Done(Outcome::Close(reason)))
    }
}

/// The result of the first, synchronous stage of a two-stage handler.
pub(crate) enum Stage<F> {
    /// The request completed without waiting.
    Completed(Outcome),
    /// The request has to wait.
    Waiting(F),
    /// The request has to wait, and blocks later requests on the connection until it completes. That is rare, and
    /// its state must not add to the size of `F`.
    Exclusive(BoxFuture<'static, Outcome>),
}

/// Times a request. Time before it first waits counts as processing time, the remainder as wait time.
struct Stopwatch {
    node: Arc<Node>,
    key: ApiKey,
    version: i16,
    started_at: Duration,
    fetcher: Option<Fetcher>,
}

impl Stopwatch {
    fn start(cx: &RequestContext, key: ApiKey) -> Self {
        Self {
            node: Arc::clone(&cx.node),
            key,
            version: cx.api_version,
            started_at: cx.node.clock.monotonic(),
            fetcher: None,
        }
    }

    fn sent_by(self, fetcher: Fetcher) -> Self {
        Self { fetcher: Some(fetcher), ..self }
    }

    fn record(&self, worked: Duration, waited: Duration) {
        let requests = &self.node.metrics.requests;
        requests.record_times(self.key, self.version, worked, waited);
        if let Some(fetcher) = self.fetcher {
            requests.record_fetch_times(fetcher, self.version, worked, waited);
        }
    }

    fn worked(&self) -> Duration {
        self.node.clock.monotonic().saturating_sub(self.started_at)
    }

    /// Records a request that completed without waiting.
    fn record_completed(&self) {
        self.record(self.worked(), Duration::ZERO);
    }

    /// Records the time so far as processing time and the time spent in `remaining` as wait time.
    fn waiting(self, remaining: impl Future<Output = Outcome>) -> impl Future<Output = Outcome> {
        let worked = self.worked();
        // An `async fn` would hold `remaining` twice.
        remaining.map(move |outcome| {
            self.record(worked, self.worked().saturating_sub(worked));
            outcome
        })
    }

    /// Runs a handler, counting its first poll as processing time.
    async fn run(self, handler: impl Future<Output = Outcome>) -> Outcome {
        let mut handler = pin!(handler);
        let mut worked = None;
        let outcome = poll_fn(|cx| {
            let poll = handler.as_mut().poll(cx);
            if worked.is_none() && poll.is_pending() {
                worked = Some(self.worked());
            }
            poll
        })
        .await;
        let total = self.worked();
        let worked = worked.unwrap_or(total);
        self.record(worked, total.saturating_sub(worked));
        outcome
    }
}
