//! Builds the typed broker configuration from the layered string values.
//!
//! A build reads no file and looks up no name. So settings that were valid at the start stay valid.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use goatq_metadata::balance::BalanceSettings;
use goatq_metadata::silence::SilenceConfig;
use goatq_runtime::throttle::{ThrottleConfig, UNLIMITED};

use super::broker::{
    BrokerConfig, CleanerConfig, ConsumerGroupConfig, FetchConfig, GroupConfig, IdentityConfig, LogConfig,
    NetworkConfig, OffsetsConfig, ProducerConfig, QuorumConfig, ReplicationConfig, ShareGroupConfig, ShareStateConfig,
    TopicDefaults, TransactionConfig,
};
use super::check::{InvalidValue, list_items};
use super::layers::Layers;
use super::listener::{Listener, SecurityMap, SecurityProtocol};
use super::live::hosts::{self, Hosts, PER_IP_OVERRIDES};
use super::machine::Machine;
use super::quorum;
use super::table::RACK_AWARE_SELECTOR;

/// Cap on durations: effectively infinite, yet small enough that sums do not overflow.
const MAX_DURATION: Duration = Duration::from_secs(100 * 365 * 86_400);

/// Kafka takes any text as a cluster id. This limit keeps `meta.properties` and the quorum handshake small.
const MAX_CLUSTER_ID: usize = 1024;

/// Parses config values key by key. Errors name the offending key.
pub(super) struct ConfigBuilder<'a> {
    pub(super) layers: &'a Layers<'a>,
    machine: &'a Machine,
}

pub(super) type BuildResult<T> = Result<T, InvalidValue>;

/// Converts an integer to another type, saturating at `low` or `high` if it does not fit.
fn clamp<T: TryFrom<i64>>(number: i64, low: T, high: T) -> T {
    T::try_from(number).unwrap_or(if number < 0 { low } else { high })
}

/// The bound listeners, and their advertised endpoints by name.
type Listeners = (Vec<Listener>, BTreeMap<String, Listener>);

impl<'a> ConfigBuilder<'a> {
    pub(super) fn new(layers: &'a Layers<'a>, machine: &'a Machine) -> Self {
        Self { layers, machine }
    }

    pub(super) fn invalid(&self, key: &'static str, reason: impl ToString) -> InvalidValue {
        let value = self.layers.value(key).unwrap_or("null").to_owned();
        InvalidValue { key: key.to_owned(), value, why: reason.to_string() }
    }

    fn number(&self, key: &'static str) -> BuildResult<i64> {
        self.layers.get(key)
    }

    fn size(&self, key: &'static str) -> BuildResult<usize> {
        Ok(clamp(self.number(key)?, 0, usize::MAX))
    }

    fn unsigned(&self, key: &'static str) -> BuildResult<u64> {
        Ok(clamp(self.number(key)?, 0, u64::MAX))
    }

    fn int(&self, key: &'static str) -> BuildResult<i32> {
        Ok(clamp(self.number(key)?, i32::MIN, i32::MAX))
    }

    /// Parses a duration in milliseconds. Negative values, where Kafka permits them, mean "never".
    pub(super) fn ms(&self, key: &'static str) -> BuildResult<Duration> {
        let ms = self.number(key)?;
        Ok(u64::try_from(ms).map_or(MAX_DURATION, Duration::from_millis).min(MAX_DURATION))
    }

    pub(super) fn text(&self, key: &'static str) -> Option<String> {
        self.layers.value(key).map(str::trim).filter(|text| !text.is_empty()).map(str::to_owned)
    }

    pub(super) fn all(&self) -> BuildResult<BrokerConfig> {
        Ok(BrokerConfig {
            identity: self.identity()?,
            quorum: self.quorum()?,
            network: self.network()?,
            topics: self.topics()?,
            log: self.log()?,
            cleaner: self.cleaner()?,
            fetch: FetchConfig {
                max_bytes: self.size("fetch.max.bytes")?,
                session_slots: self.size("max.incremental.fetch.session.cache.slots")?,
                remote_list_offsets_timeout: self.ms("remote.list.offsets.request.timeout.ms")?,
                remote_max_wait: self.ms("remote.fetch.max.wait.ms")?,
                catch_up_rate: self.unsigned("fetch.catchup.max.bytes.per.second")?,
            },
            replication: ReplicationConfig {
                max_lag: self.ms("replica.lag.time.max.ms")?,
                fetch_backoff: self.ms("replica.fetch.backoff.ms")?,
                fetch_max_wait: self.ms("replica.fetch.wait.max.ms")?,
                fetch_min_bytes: self.int("replica.fetch.min.bytes")?,
                fetch_partition_bytes: self.int("replica.fetch.max.bytes")?,
                fetch_response_bytes: self.int("replica.fetch.response.max.bytes")?,
                socket_timeout: self.ms("replica.socket.timeout.ms")?,
                fetchers: clamp(self.number("num.replica.fetchers")?, 1, u32::MAX).max(1),
                checkpoint_interval: self
                    .ms("replica.high.watermark.checkpoint.interval.ms")?
                    .max(Duration::from_millis(100)),
                rack_aware: self
                    .text("replica.selector.class")
                    .filter(|class| !class.is_empty())
                    .map(|class| class == RACK_AWARE_SELECTOR),
                leader_throttle: self.replication_throttle("leader.replication.throttled.rate")?,
                follower_throttle: self.replication_throttle("follower.replication.throttled.rate")?,
                move_throttle: self.throttle(
                    "replica.alter.log.dirs.io.max.bytes.per.second",
                    "alter.log.dirs.replication.quota.window.num",
                    "alter.log.dirs.replication.quota.window.size.seconds",
                )?,
                moves_at_once: match self.text("num.replica.alter.log.dirs.threads") {
                    Some(_) => self.size("num.replica.alter.log.dirs.threads")?,
                    None => self.log()?.dirs.len(),
                },
            },
            balance: self.balance()?,
            groups: self.groups()?,
            offsets: self.offsets()?,
            transactions: self.transactions()?,
            share_states: self.share_states()?,
            producers: ProducerConfig {
                id_expiration_check_interval: self.ms("producer.id.expiration.check.interval.ms")?,
            },
            security: self.security_config()?,
        })
    }

    fn identity(&self) -> BuildResult<IdentityConfig> {
        let cluster_id = self.text("cluster.id");
        if cluster_id.as_ref().is_some_and(|id| id.len() > MAX_CLUSTER_ID) {
            return Err(self.invalid("cluster.id", format!("must be at most {MAX_CLUSTER_ID} bytes long")));
        }
        // Orchestrators pass an empty variable when they have no rack to supply.
        let rack = self.text("broker.rack").filter(|rack| !rack.is_empty());
        Ok(IdentityConfig { node_id: self.int("node.id")?, rack, cluster_id })
    }

    fn quorum(&self) -> BuildResult<QuorumConfig> {
        let (listener_names, security) = self.security()?;
        let (listeners, mut advertised) =
            self.listeners_where(&security, |listener| listener_names.contains(&listener.name))?;
        for listener in listeners.iter().filter(|listener| listener.is_wildcard()) {
            let with_host_name = Listener { host: self.machine.host_name.clone(), ..listener.clone() };
            advertised.entry(listener.name.clone()).or_insert(with_host_name);
        }
        let has_role = |role: &str| self.layers.list("process.roles").any(|given| given == role);
        let key = "controller.quorum.voters";
        let voters = quorum::voters(self.layers.list(key)).map_err(|reason| self.invalid(key, reason))?;
        let own_address = voters.get(&self.int("node.id")?);
        let key = "controller.quorum.bootstrap.servers";
        let mut servers = Vec::new();
        for item in self.layers.list(key) {
            let address = quorum::address(item).map_err(|reason| self.invalid(key, reason))?;
            let this_node = |listener: &Listener| quorum::is_own_address(listener, &address, &self.machine.host_name);
            if own_address != Some(&address) && !listeners.iter().chain(advertised.values()).any(this_node) {
                servers.push(address);
            }
        }
        Ok(QuorumConfig {
            is_broker: has_role("broker"),
            is_controller: has_role("controller"),
            voters,
            servers,
            listeners,
            advertised,
            listener_names,
            lost_voters: self.node_ids("format.migration.lost.voters")?,
            auto_join: self.layers.flag("controller.quorum.auto.join.enable")?,
            election_timeout: self.ms("controller.quorum.election.timeout.ms")?.max(Duration::from_millis(50)),
            request_timeout: self.ms("controller.quorum.request.timeout.ms")?.max(Duration::from_millis(100)),
            heartbeat_interval: self.ms("broker.heartbeat.interval.ms")?.max(Duration::from_millis(10)),
            session_timeout: self.ms("broker.session.timeout.ms")?,
            controlled_shutdown: self.layers.flag("controlled.shutdown.enable")?,
            max_clock_skew_ms: self.unsigned("node.clock.skew.max.ms")?,
            max_stop_wait: self.ms("controlled.shutdown.max.wait.ms")?,
            dns_cache_time: self.ms("controlled.shutdown.dns.cache.ms")?,
            silence: self.silence()?,
        })
    }

    /// The default timeout never shortens one that the operator has set.
    fn silence(&self) -> BuildResult<Option<SilenceConfig>> {
        const TIMEOUT: &str = "node.silence.timeout.ms";
        let precedes = |keys: [&str; 2]| self.is_set(TIMEOUT) || !keys.into_iter().any(|key| self.is_set(key));
        let timeout = self.ms(TIMEOUT)?;
        let fences = precedes(["broker.session.timeout.ms", "broker.heartbeat.interval.ms"]);
        let elects = precedes(["controller.quorum.election.timeout.ms", "controller.quorum.fetch.timeout.ms"]);
        Ok((!timeout.is_zero()).then_some(SilenceConfig { timeout, fences, elects }))
    }

    fn listener_list(&self, key: &'static str, security: &SecurityMap) -> BuildResult<Vec<Listener>> {
        let parse = |text| Listener::parse(text, security).map_err(|error| self.invalid(key, error));
        self.layers.list(key).map(parse).collect()
    }

    /// Returns the client listeners and their advertised endpoints.
    fn listeners(&self) -> BuildResult<Listeners> {
        let (controllers, security) = self.security()?;
        self.listeners_where(&security, |listener| !controllers.contains(&listener.name))
    }

    /// Returns the controller listener names in upper case, and the security protocol map.
    fn security(&self) -> BuildResult<(Vec<String>, SecurityMap)> {
        let controllers: Vec<_> = self.layers.list("controller.listener.names").map(str::to_ascii_uppercase).collect();
        let map = "listener.security.protocol.map";
        let security = SecurityMap::parse(self.layers.list(map), controllers.iter().map(String::as_str))
            .map_err(|error| self.invalid(map, error))?;
        Ok((controllers, security))
    }

    fn listeners_where(&self, security: &SecurityMap, predicate: impl Fn(&Listener) -> bool) -> BuildResult<Listeners> {
        let bound = self.listener_list("listeners", security)?.into_iter().filter(&predicate).collect::<Vec<_>>();
        let advertised = self.listener_list("advertised.listeners", security)?.into_iter().filter(&predicate);
        let mut advertised: BTreeMap<_, _> = advertised.map(|listener| (listener.name.clone(), listener)).collect();
        for listener in advertised.values_mut().filter(|listener| listener.host.is_empty()) {
            listener.host.clone_from(&self.machine.host_name);
        }
        // Kafka lets advertised.listeners omit a listener on 0.0.0.0.
        let is_partial = !advertised.is_empty();
        for listener in
            bound.iter().filter(|listener| listener.host.is_empty() || (is_partial && listener.is_wildcard()))
        {
            let with_host_name = Listener { host: self.machine.host_name.clone(), ..listener.clone() };
            advertised.entry(listener.name.clone()).or_insert(with_host_name);
        }
        Ok((bound, advertised))
    }

    /// Returns the inter-broker listener: the configured one, or else the first using `security.inter.broker.protocol`.
    fn inter_broker_listener(&self, listeners: &[Listener]) -> BuildResult<String> {
        if let Some(name) = self.text("inter.broker.listener.name") {
            return Ok(name.to_ascii_uppercase());
        }
        let protocol: SecurityProtocol = self.layers.get("security.inter.broker.protocol")?;
        let with_protocol = listeners.iter().find(|listener| listener.security == protocol);
        // If none matches, cross-key validation reports the problem.
        Ok(with_protocol.or(listeners.first()).map(|listener| listener.name.clone()).unwrap_or_default())
    }

    fn per_ip_overrides(&self) -> BuildResult<BTreeMap<IpAddr, usize>> {
        let malformed = |item| self.invalid(PER_IP_OVERRIDES, format!("{item:?} is not host:number"));
        hosts::limits(self.layers, &Hosts::new()).map_err(malformed)
    }

    fn buffer(&self, key: &'static str) -> BuildResult<Option<usize>> {
        Ok(usize::try_from(self.number(key)?).ok())
    }

    fn network(&self) -> BuildResult<NetworkConfig> {
        let (listeners, advertised) = self.listeners()?;
        let inter_broker_listener = self.inter_broker_listener(&listeners)?;
        let request_memory = self.number("queued.max.request.bytes")?;
        let quota_windows = ThrottleConfig {
            rate: UNLIMITED,
            windows: self.size("quota.window.num")?,
            window: Duration::from_secs(clamp(self.number("quota.window.size.seconds")?, 1, u64::MAX)),
        };
        Ok(NetworkConfig {
            quota_windows,
            listeners,
            advertised,
            inter_broker_listener,
            http_listener: self.text("http.listener"),
            threads: self.size("num.network.threads")?,
            request_max_bytes: self.size("socket.request.max.bytes")?,
            request_memory_bytes: u64::try_from(request_memory)
                .ok()
                .filter(|bytes| *bytes > 0)
                .unwrap_or(goatq_runtime::resources::budget_bytes(self.machine.memory as usize) as u64 / 2),
            max_in_flight: self.size("max.in.flight.requests.per.connection")?,
            max_connections: self.size("max.connections")?.min(self.machine.shared_descriptors().max(64)),
            max_connections_per_ip: self.size("max.connections.per.ip")?,
            max_connections_per_ip_overrides: self.per_ip_overrides()?,
            max_connection_creation_rate: clamp(self.number("max.connection.creation.rate")?, 0, u32::MAX),
            idle_timeout: self.ms("connections.max.idle.ms")?,
            frame_timeout: self.ms("request.frame.timeout.ms")?,
            send_timeout: self.ms("response.send.timeout.ms")?,
            send_buffer: self.buffer("socket.send.buffer.bytes")?,
            receive_buffer: self.buffer("socket.receive.buffer.bytes")?,
            backlog: clamp(self.number("socket.listen.backlog.size")?, 1, u32::MAX),
            controller_timeout: self.ms("request.timeout.ms")?,
            telemetry_max_bytes: self.int("telemetry.max.bytes")?,
            time_slice_us: self.unsigned("network.thread.time.slice.us")?,
            linger_us: self.unsigned("network.thread.linger.us")?,
            max_in_flight_ms: self.unsigned("max.in.flight.ms.per.connection")?,
            setup_timeout: self.ms("socket.connection.setup.timeout.ms")?,
        })
    }

    fn is_set(&self, key: &str) -> bool {
        self.layers.settings.get(key).is_some()
    }

    fn topics(&self) -> BuildResult<TopicDefaults> {
        let replicas: i64 = self.number("default.replication.factor")?;
        Ok(TopicDefaults {
            auto_create: self.layers.flag("auto.create.topics.enable")?,
            delete_enable: self.layers.flag("delete.topic.enable")?,
            num_partitions: self.int("num.partitions")?,
            default_replication_factor: self.is_set("default.replication.factor").then_some(clamp(
                replicas,
                i16::MIN,
                i16::MAX,
            )),
            max_request_partitions: self.size("max.request.partition.size.limit")?,
        })
    }

    fn log(&self) -> BuildResult<LogConfig> {
        let dirs_key = if self.text("log.dirs").is_some() { "log.dirs" } else { "log.dir" };
        let dirs: Vec<PathBuf> = self.layers.list(dirs_key).map(PathBuf::from).collect();
        let first = dirs.first().cloned().ok_or_else(|| self.invalid("log.dirs", "must name a directory"))?;
        Ok(LogConfig {
            metadata_dir: self.text("metadata.log.dir").map_or(first, PathBuf::from),
            dirs,
            cordoned_dirs: self.layers.list("cordoned.log.dirs").map(str::to_owned).collect(),
            reserve_bytes: self.unsigned("log.dir.reserve.bytes")?,
            reserve_percent: clamp(self.number("log.dir.reserve.percent")?, 0, 100),
            retention_check_interval: self.ms("log.retention.check.interval.ms")?,
            initial_task_delay: self.ms("log.initial.task.delay.ms")?,
            flush_scheduler_interval: self.ms("log.flush.scheduler.interval.ms")?,
            open_files: usize::try_from(self.machine.open_files).unwrap_or(usize::MAX) / 10,
            recovery_threads: self.size("num.recovery.threads.per.data.dir")?,
            scrub: self.scrub()?,
            stall_timeout: self.ms("log.dir.stall.timeout.ms")?,
            commit_interval: self.layers.get("log.group.commit.interval.us").ok().map(Duration::from_micros),
            journal_bypass: self.layers.flag("log.journal.bypass.enable").ok(),
            journal_bytes: self.layers.get("log.journal.bytes").ok(),
            journal_dir: self.text("log.journal.dir").map(PathBuf::from),
            tail_cache_bytes: self.unsigned("log.tail.cache.bytes")?,
        })
    }

    fn cleaner(&self) -> BuildResult<CleanerConfig> {
        Ok(CleanerConfig {
            enabled: self.layers.flag("log.cleaner.enable")?,
            threads: self.size("log.cleaner.threads")?,
            dedupe_buffer_bytes: self.unsigned("log.cleaner.dedupe.buffer.size")?,
            load_factor: self.layers.get("log.cleaner.io.buffer.load.factor")?,
            max_bytes_per_second: self.layers.get("log.cleaner.io.max.bytes.per.second")?,
            backoff: self.ms("log.cleaner.backoff.ms")?,
        })
    }

    fn node_ids(&self, key: &'static str) -> BuildResult<BTreeSet<i32>> {
        let id = |item: &str| {
            let id = item.parse().ok().filter(|id| *id >= 0);
            id.ok_or_else(|| self.invalid(key, format!("{item:?} is not a valid broker id")))
        };
        self.layers.list(key).map(id).collect()
    }

    fn balance(&self) -> BuildResult<BalanceSettings> {
        let seconds = self.number("leader.imbalance.check.interval.seconds")?;
        Ok(BalanceSettings {
            mode: self.layers.get("balancer.mode")?,
            repair_delay: self.ms("balancer.repair.delay.ms")?,
            interval: self.ms("balancer.interval.ms")?,
            moves_per_broker: self.size("balancer.moves.per.broker")?,
            drain: self.node_ids("balancer.drain")?,
            restore_leaders: self.layers.flag("auto.leader.rebalance.enable")?,
            leader_interval: Duration::from_secs(clamp(seconds, 1, u64::MAX)).min(MAX_DURATION),
        })
    }

    fn throttle(
        &self,
        rate: &'static str,
        windows: &'static str,
        seconds: &'static str,
    ) -> BuildResult<ThrottleConfig> {
        let seconds = self.number(seconds)?;
        Ok(ThrottleConfig {
            rate: clamp(self.number(rate)?, 0, u64::MAX),
            windows: self.size(windows)?,
            window: Duration::from_secs(clamp(seconds, 1, u64::MAX)),
        })
    }

    fn replication_throttle(&self, rate: &'static str) -> BuildResult<ThrottleConfig> {
        self.throttle(rate, "replication.quota.window.num", "replication.quota.window.size.seconds")
    }

    fn groups(&self) -> BuildResult<GroupConfig> {
        Ok(GroupConfig {
            background_threads: self.size("group.coordinator.background.threads")?,
            min_session_timeout: self.ms("group.min.session.timeout.ms")?,
            max_session_timeout: self.ms("group.max.session.timeout.ms")?,
            initial_rebalance_delay: self.ms("group.initial.rebalance.delay.ms")?,
            max_size: self.size("group.max.size")?,
            consumers: self.consumer_groups()?,
            shares: ShareGroupConfig {
                session_timeout: self.ms("group.share.session.timeout.ms")?,
                max_sharers: self.size("group.share.max.size")?,
                max_sessions: self.size("group.share.max.share.sessions")?,
            },
        })
    }

    fn consumer_groups(&self) -> BuildResult<ConsumerGroupConfig> {
        let session_timeout = self.ms("group.consumer.session.timeout.ms")?;
        let heartbeat_interval = self.ms("group.consumer.heartbeat.interval.ms")?;
        if heartbeat_interval >= session_timeout {
            let reason = "must be less than group.consumer.session.timeout.ms";
            return Err(self.invalid("group.consumer.heartbeat.interval.ms", reason));
        }
        let max_size = self.size("group.consumer.max.size")?;
        let assignors = self.layers.list("group.consumer.assignors").map(str::to_owned).collect();
        let policy = self.text("group.consumer.migration.policy").unwrap_or_default().to_ascii_uppercase();
        let upgrades = matches!(&*policy, "UPGRADE" | "BIDIRECTIONAL");
        let downgrades = matches!(&*policy, "DOWNGRADE" | "BIDIRECTIONAL");
        Ok(ConsumerGroupConfig { session_timeout, max_size, assignors, upgrades, downgrades })
    }

    fn transactions(&self) -> BuildResult<TransactionConfig> {
        const KEY: &str = "transaction.state.log.replication.factor";
        Ok(TransactionConfig {
            max_timeout: self.ms("transaction.max.timeout.ms")?,
            id_lifetime: self.ms("transactional.id.expiration.ms")?,
            expiry_interval: self.ms("transaction.remove.expired.transaction.cleanup.interval.ms")?,
            longest_retry: self.ms("add.partitions.to.txn.retry.backoff.max.ms")?,
            retry_pause: self.ms("add.partitions.to.txn.retry.backoff.ms")?,
            partitions: self.int("transaction.state.log.num.partitions")?,
            replication_factor: self.is_set(KEY).then_some(clamp(self.number(KEY)?, 1, i16::MAX)),
            min_in_sync: self.int("transaction.state.log.min.isr")?,
            segment_bytes: self.int("transaction.state.log.segment.bytes")?,
            load_buffer_bytes: self.size("transaction.state.log.load.buffer.size")?,
        })
    }

    fn share_states(&self) -> BuildResult<ShareStateConfig> {
        const KEY: &str = "share.coordinator.state.topic.replication.factor";
        Ok(ShareStateConfig {
            partitions: self.int("share.coordinator.state.topic.num.partitions")?,
            replication_factor: self.is_set(KEY).then_some(clamp(self.number(KEY)?, 1, i16::MAX)),
            min_in_sync: self.int("share.coordinator.state.topic.min.isr")?,
            segment_bytes: self.int("share.coordinator.state.topic.segment.bytes")?,
            compression_codec: clamp(self.number("share.coordinator.state.topic.compression.codec")?, 0, i8::MAX),
            load_buffer_bytes: self.size("share.coordinator.load.buffer.size")?,
            write_timeout: self.ms("share.coordinator.write.timeout.ms")?,
        })
    }

    fn offsets(&self) -> BuildResult<OffsetsConfig> {
        const KEY: &str = "offsets.topic.replication.factor";
        let minutes = self.number("offsets.retention.minutes")?;
        Ok(OffsetsConfig {
            partitions: self.int("offsets.topic.num.partitions")?,
            replication_factor: self.is_set(KEY).then_some(clamp(self.number(KEY)?, 1, i16::MAX)),
            segment_bytes: self.int("offsets.topic.segment.bytes")?,
            compression_codec: clamp(self.number("offsets.topic.compression.codec")?, 0, i8::MAX),
            retention: Duration::from_secs(clamp::<u64>(minutes, 0, u64::MAX).saturating_mul(60)).min(MAX_DURATION),
            retention_check_interval: self.ms("offsets.retention.check.interval.ms")?,
            metadata_max_bytes: self.size("offset.metadata.max.bytes")?,
            commit_timeout: self.ms("offsets.commit.timeout.ms")?,
            load_buffer_bytes: self.size("offsets.load.buffer.size")?,
        })
    }
}

/// Returns whether every listener in the list is on loopback. Usable before the config layers are complete.
pub(super) fn listener_hosts_are_loopback(listeners: &str) -> bool {
    let names: Vec<_> = list_items(listeners).filter_map(|item| item.split_once("://")).map(|(name, _)| name).collect();
    let plain = SecurityMap::parse(std::iter::empty(), names.into_iter()).unwrap_or_default();
    list_items(listeners).all(|item| Listener::parse(item, &plain).is_ok_and(|listener| listener.is_loopback()))
}
