//! The typed broker configuration, with one plain struct per subsystem.
//!
//! A snapshot is immutable. A dynamic config change creates a new one (see [`LiveConfig`](super::LiveConfig)), so
//! readers always see a consistent set of values.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use goatq_auth::SecurityConfig;
use goatq_metadata::balance::BalanceSettings;
use goatq_metadata::silence::SilenceConfig;
use goatq_runtime::throttle::ThrottleConfig;
use goatq_text::host_port::HostPort;

use super::listener::Listener;
use super::scrub::ScrubConfig;

/// A snapshot of the node's effective configuration.
#[derive(Debug, Clone, PartialEq)]
pub struct BrokerConfig {
    /// Node identity.
    pub identity: IdentityConfig,
    /// The metadata quorum.
    pub quorum: QuorumConfig,
    /// Listeners, connections, request sizes.
    pub network: NetworkConfig,
    /// Topic defaults, auto-creation and deletion.
    pub topics: TopicDefaults,
    /// Log directories and background log maintenance.
    pub log: LogConfig,
    /// Compaction.
    pub cleaner: CleanerConfig,
    /// Fetch limits.
    pub fetch: FetchConfig,
    /// Replication between brokers.
    pub replication: ReplicationConfig,
    /// Balancer settings. The active controller reads dynamic overrides directly from the metadata.
    pub balance: BalanceSettings,
    /// Group limits.
    pub groups: GroupConfig,
    /// Committed offsets and the topic that holds them.
    pub offsets: OffsetsConfig,
    /// Transactions.
    pub transactions: TransactionConfig,
    /// Share group state storage.
    pub share_states: ShareStateConfig,
    /// Producer ids.
    pub producers: ProducerConfig,
    /// Authentication, encryption and authorization.
    pub security: SecurityConfig,
}

/// Node identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IdentityConfig {
    /// `node.id`, 0 or more.
    pub node_id: i32,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// `cluster.id`: the id for a new cluster. Existing data directories must match it. If `None`, it is generated on
    /// first start.
    pub cluster_id: Option<String>,
}

/// The metadata quorum and this node's role in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumConfig {
    /// Whether `process.roles` includes `broker`.
    pub is_broker: bool,
    /// Whether `process.roles` includes `controller`.
    pub is_controller: bool,
    /// The entries of `listeners` named in `controller.listener.names`.
    pub listeners: Vec<Listener>,
    /// Advertised controller endpoints by listener name, from `advertised.listeners` or the bound address.
    pub advertised: BTreeMap<String, Listener>,
    /// `controller.listener.names`, in upper case. The first is used to connect to controllers.
    pub listener_names: Vec<String>,
    /// `controller.quorum.voters`, by node id.
    pub voters: BTreeMap<i32, HostPort>,
    /// `controller.quorum.bootstrap.servers`, without this node itself.
    pub servers: Vec<HostPort>,
    /// `format.migration.lost.voters`.
    pub lost_voters: BTreeSet<i32>,
    /// `controller.quorum.auto.join.enable`.
    pub auto_join: bool,
    /// `controller.quorum.election.timeout.ms`.
    pub election_timeout: Duration,
    /// `controller.quorum.request.timeout.ms`: a connection is closed if it is silent this long with a response
    /// outstanding.
    pub request_timeout: Duration,
    /// `broker.heartbeat.interval.ms`.
    pub heartbeat_interval: Duration,
    /// `broker.session.timeout.ms`.
    pub session_timeout: Duration,
    /// `controlled.shutdown.enable`.
    pub controlled_shutdown: bool,
    /// How this node detects silent nodes, if it does.
    pub silence: Option<SilenceConfig>,
    /// `controlled.shutdown.dns.cache.ms`: how long after its restart a broker still counts as unreachable for clients.
    pub dns_cache_time: Duration,
    /// `controlled.shutdown.max.wait.ms`: how long a broker that was told to stop waits for its turn.
    pub max_stop_wait: Duration,
    /// `node.clock.skew.max.ms`; 0 turns the comparison of clocks off.
    pub max_clock_skew_ms: u64,
}

impl QuorumConfig {
    /// Returns whether the node is configured as the sole voter. Other voters may have been added since.
    pub fn is_sole_voter(&self, node_id: i32) -> bool {
        let others = self.voters.keys().any(|id| *id != node_id);
        self.is_controller && !others && self.servers.is_empty()
    }

    /// Returns the configured number of combined broker and controller nodes, including this one, or 0 if this node is
    /// not combined.
    pub fn peers(&self) -> usize {
        match self.is_broker && self.is_controller {
            true => self.voters.len().max(self.servers.len() + 1),
            false => 0,
        }
    }

    /// Returns whether the node is standalone: the sole voter, with no controller listener for others to join through.
    pub fn is_standalone(&self, node_id: i32) -> bool {
        self.is_sole_voter(node_id) && self.listeners.is_empty()
    }
}

/// Listeners, connections, request sizes.
#[derive(Debug, Clone, PartialEq)]
pub struct NetworkConfig {
    /// `listeners` without those named by `controller.listener.names`.
    pub listeners: Vec<Listener>,
    /// `advertised.listeners`, by listener name. A listener with no entry advertises its bound address.
    pub advertised: BTreeMap<String, Listener>,
    /// `inter.broker.listener.name`, or the first PLAINTEXT listener.
    pub inter_broker_listener: String,
    /// Sampling windows for client quotas.
    pub quota_windows: ThrottleConfig,
    /// `http.listener`: the `host:port` for metrics and health checks. `None` disables it.
    pub http_listener: Option<String>,
    /// `num.network.threads`: threads that serve connections, each with its own runtime. Defaults to one per core.
    pub threads: usize,
    /// `socket.request.max.bytes`: largest request frame.
    pub request_max_bytes: usize,
    /// `queued.max.request.bytes`: total memory for in-flight requests. Defaults to a quarter of the machine's memory.
    pub request_memory_bytes: u64,
    /// `max.in.flight.requests.per.connection`: pipelined requests processed concurrently before the broker stops
    /// reading.
    pub max_in_flight: usize,
    /// `max.connections`, capped by the process's open file limit.
    pub max_connections: usize,
    /// `max.connections.per.ip`.
    pub max_connections_per_ip: usize,
    /// `max.connections.per.ip.overrides`. A running node adds the addresses of its host names as they resolve.
    pub max_connections_per_ip_overrides: BTreeMap<IpAddr, usize>,
    /// `max.connection.creation.rate`: new connections per second.
    pub max_connection_creation_rate: u32,
    /// `connections.max.idle.ms`: a connection without a request for this long is closed.
    pub idle_timeout: Duration,
    /// `request.frame.timeout.ms`: how long an incomplete request may stall.
    pub frame_timeout: Duration,
    /// `response.send.timeout.ms`: a client that does not read its responses for this long is disconnected.
    pub send_timeout: Duration,
    /// `socket.send.buffer.bytes`; `None` (-1) uses the OS default.
    pub send_buffer: Option<usize>,
    /// `socket.receive.buffer.bytes`; `None` (-1) uses the OS default.
    pub receive_buffer: Option<usize>,
    /// `socket.listen.backlog.size`.
    pub backlog: u32,
    /// `request.timeout.ms`: how long to wait for the controller when the request specifies no timeout.
    pub controller_timeout: Duration,
    /// `socket.connection.setup.timeout.ms`: how long a listener allows for TLS and SASL, if that exceeds the default.
    pub setup_timeout: Duration,
    /// `max.in.flight.ms.per.connection`.
    pub max_in_flight_ms: u64,
    /// `network.thread.linger.us`.
    pub linger_us: u64,
    /// `network.thread.time.slice.us`.
    pub time_slice_us: u64,
    /// `telemetry.max.bytes`.
    pub telemetry_max_bytes: i32,
}

/// Topic defaults, auto-creation and deletion.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicDefaults {
    /// `auto.create.topics.enable`. Defaults to true only if all client listeners are on loopback.
    pub auto_create: bool,
    /// `delete.topic.enable`.
    pub delete_enable: bool,
    /// `num.partitions`.
    pub num_partitions: i32,
    /// `default.replication.factor`. If unset, the number of brokers is used, up to three.
    pub default_replication_factor: Option<i16>,
    /// `max.request.partition.size.limit`: maximum partitions per DescribeTopicPartitions response.
    pub max_request_partitions: usize,
}

/// Log directories and background log maintenance. Values that a topic can override are in
/// [`TopicConfig`](super::TopicConfig).
#[derive(Debug, Clone, PartialEq)]
pub struct LogConfig {
    /// `log.dirs`, else `log.dir`.
    pub dirs: Vec<PathBuf>,
    /// `cordoned.log.dirs`: directories that get no new partitions, as configured; `*` means all.
    pub cordoned_dirs: Vec<String>,
    /// `metadata.log.dir`, else the first of `dirs`.
    pub metadata_dir: PathBuf,
    /// `log.dir.reserve.bytes` and `log.dir.reserve.percent`: Produce is rejected when free space falls below the
    /// smaller of the two.
    pub reserve_bytes: u64,
    /// See `reserve_bytes`.
    pub reserve_percent: u8,
    /// `log.retention.check.interval.ms`.
    pub retention_check_interval: Duration,
    /// `log.initial.task.delay.ms`: pause before background work starts.
    pub initial_task_delay: Duration,
    /// `log.flush.scheduler.interval.ms`: how often page-cache logs are checked for `flush.ms`.
    pub flush_scheduler_interval: Duration,
    /// Total file descriptors available to logs, a fraction of the process limit.
    pub open_files: usize,
    /// `num.recovery.threads.per.data.dir`.
    pub recovery_threads: usize,
    /// `log.tail.cache.bytes`.
    pub tail_cache_bytes: u64,
    /// `log.journal.dir`.
    pub journal_dir: Option<PathBuf>,
    /// `log.journal.bytes`.
    pub journal_bytes: Option<u64>,
    /// `log.journal.bypass.enable`, if it is set.
    pub journal_bypass: Option<bool>,
    /// `log.group.commit.interval.us`, if it is set.
    pub commit_interval: Option<Duration>,
    /// `log.dir.stall.timeout.ms`.
    pub stall_timeout: Duration,
    /// The scrubber.
    pub scrub: ScrubConfig,
}

/// Compaction.
#[derive(Debug, Clone, PartialEq)]
pub struct CleanerConfig {
    /// `log.cleaner.enable`.
    pub enabled: bool,
    /// `log.cleaner.threads`: logs compacted at the same time.
    pub threads: usize,
    /// `log.cleaner.dedupe.buffer.size`: total bytes for the offset maps of all cleaner threads.
    pub dedupe_buffer_bytes: u64,
    /// `log.cleaner.io.buffer.load.factor`: maximum load factor of the offset map.
    pub load_factor: f64,
    /// `log.cleaner.io.max.bytes.per.second`: reads and writes together.
    pub max_bytes_per_second: f64,
    /// `log.cleaner.backoff.ms`: pause when nothing needs compaction.
    pub backoff: Duration,
}

/// Fetch limits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchConfig {
    /// `fetch.max.bytes`: caps the response size regardless of the client's limit. At least one batch is always
    /// returned.
    pub max_bytes: usize,
    /// `max.incremental.fetch.session.cache.slots`.
    pub session_slots: usize,
    /// `fetch.catchup.max.bytes.per.second`; 0 means no limit.
    pub catch_up_rate: u64,
    /// `remote.fetch.max.wait.ms`.
    pub remote_max_wait: Duration,
    /// `remote.list.offsets.request.timeout.ms`.
    pub remote_list_offsets_timeout: Duration,
}

/// Replication between brokers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicationConfig {
    /// `replica.lag.time.max.ms`: a follower that has not caught up for this long is removed from the ISR.
    pub max_lag: Duration,
    /// `replica.fetch.backoff.ms`: a follower's maximum backoff after an error.
    pub fetch_backoff: Duration,
    /// `replica.fetch.wait.max.ms`: how long the leader may hold a follower fetch; less than `max_lag`.
    pub fetch_max_wait: Duration,
    /// `replica.fetch.min.bytes`.
    pub fetch_min_bytes: i32,
    /// `replica.fetch.max.bytes`: limit per partition in a fetch response.
    pub fetch_partition_bytes: i32,
    /// `replica.fetch.response.max.bytes`: limit for the whole fetch response.
    pub fetch_response_bytes: i32,
    /// `replica.socket.timeout.ms`.
    pub socket_timeout: Duration,
    /// `replica.high.watermark.checkpoint.interval.ms`.
    pub checkpoint_interval: Duration,
    /// Whether `replica.selector.class` is `RackAwareReplicaSelector`, so consumers fetch from their own rack.
    /// `None` leaves that to the format level.
    pub rack_aware: Option<bool>,
    /// `leader.replication.throttled.rate` and its sampling windows.
    pub leader_throttle: ThrottleConfig,
    /// `follower.replication.throttled.rate` and its sampling windows.
    pub follower_throttle: ThrottleConfig,
    /// `replica.alter.log.dirs.io.max.bytes.per.second`, with the windows of `alter.log.dirs.replication.quota`.
    pub move_throttle: ThrottleConfig,
    /// `num.replica.alter.log.dirs.threads`.
    pub moves_at_once: usize,
    /// `num.replica.fetchers`.
    pub fetchers: u32,
}

/// Group limits. They apply to classic groups unless noted otherwise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupConfig {
    /// `group.min.session.timeout.ms`.
    pub min_session_timeout: Duration,
    /// `group.max.session.timeout.ms`.
    pub max_session_timeout: Duration,
    /// `group.initial.rebalance.delay.ms`: how long an empty group waits for more members after the first joins.
    pub initial_rebalance_delay: Duration,
    /// `group.max.size`: maximum members per group.
    pub max_size: usize,
    /// Consumer group limits (KIP-848).
    pub consumers: ConsumerGroupConfig,
    /// Share group limits (KIP-932).
    pub shares: ShareGroupConfig,
    /// `group.coordinator.background.threads`.
    pub background_threads: usize,
}

/// Consumer group limits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerGroupConfig {
    /// `group.consumer.session.timeout.ms`.
    pub session_timeout: Duration,
    /// `group.consumer.max.size`: maximum members per group.
    pub max_size: usize,
    /// `group.consumer.assignors`, by name. The first is the default.
    pub assignors: Vec<String>,
    /// Whether `group.consumer.migration.policy` lets a non-empty classic group upgrade when a consumer protocol member
    /// joins.
    pub upgrades: bool,
    /// Whether the same policy lets the group downgrade when the last consumer protocol member leaves.
    pub downgrades: bool,
}

/// Share group limits. Per-group configs are in [`GroupSettings`](super::GroupSettings).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareGroupConfig {
    /// `group.share.session.timeout.ms`.
    pub session_timeout: Duration,
    /// `group.share.max.size`: maximum members per group.
    pub max_sharers: usize,
    /// `group.share.max.share.sessions`.
    pub max_sessions: usize,
}

/// Settings for `__share_group_state`, which stores share groups' record delivery states.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareStateConfig {
    /// `share.coordinator.state.topic.num.partitions`; fixed once the topic exists.
    pub partitions: i32,
    /// `share.coordinator.state.topic.replication.factor`, if it is set.
    pub replication_factor: Option<i16>,
    /// `share.coordinator.state.topic.min.isr`.
    pub min_in_sync: i32,
    /// `share.coordinator.state.topic.segment.bytes`.
    pub segment_bytes: i32,
    /// `share.coordinator.state.topic.compression.codec`: Kafka's codec id, 0 (none) to 4 (zstd).
    pub compression_codec: i8,
    /// `share.coordinator.load.buffer.size`: bytes read at a time while a coordinator loads.
    pub load_buffer_bytes: usize,
    /// `share.coordinator.write.timeout.ms`.
    pub write_timeout: Duration,
}

/// Committed offsets and the topic that holds them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetsConfig {
    /// `offsets.topic.num.partitions`; fixed once `__consumer_offsets` exists.
    pub partitions: i32,
    /// `offsets.topic.replication.factor`. If unset, the number of brokers is used, up to three.
    pub replication_factor: Option<i16>,
    /// `offsets.topic.segment.bytes`.
    pub segment_bytes: i32,
    /// `offsets.topic.compression.codec`: Kafka's codec id, 0 (none) to 4 (zstd).
    pub compression_codec: i8,
    /// `offsets.retention.minutes`: how long offsets are retained after their group becomes empty.
    pub retention: Duration,
    /// `offsets.retention.check.interval.ms`.
    pub retention_check_interval: Duration,
    /// `offset.metadata.max.bytes`.
    pub metadata_max_bytes: usize,
    /// `offsets.commit.timeout.ms`: how long a commit may wait to be durable.
    pub commit_timeout: Duration,
    /// `offsets.load.buffer.size`: bytes read at a time while a coordinator loads.
    pub load_buffer_bytes: usize,
}

/// Settings for transactions and the `__transaction_state` topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionConfig {
    /// `transaction.max.timeout.ms`: the maximum transaction timeout a producer may request.
    pub max_timeout: Duration,
    /// `transactional.id.expiration.ms`: an unused transactional id expires after this time.
    pub id_lifetime: Duration,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`.
    pub expiry_interval: Duration,
    /// `add.partitions.to.txn.retry.backoff.max.ms`: how long a request may wait for the previous transaction to
    /// complete.
    pub longest_retry: Duration,
    /// `add.partitions.to.txn.retry.backoff.ms`: how often to recheck the previous transaction if no notification
    /// arrives.
    pub retry_pause: Duration,
    /// `transaction.state.log.num.partitions`; fixed once the topic exists.
    pub partitions: i32,
    /// `transaction.state.log.replication.factor`, if it is set.
    pub replication_factor: Option<i16>,
    /// `transaction.state.log.min.isr`.
    pub min_in_sync: i32,
    /// `transaction.state.log.segment.bytes`.
    pub segment_bytes: i32,
    /// `transaction.state.log.load.buffer.size`: bytes read at a time while a coordinator loads.
    pub load_buffer_bytes: usize,
}

/// Producer ids.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerConfig {
    /// `producer.id.expiration.check.interval.ms`.
    pub id_expiration_check_interval: Duration,
}
