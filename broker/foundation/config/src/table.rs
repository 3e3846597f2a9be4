//! The table of all config keys: Kafka 4.4's plus goatQ's own. It is the single source for names, types, defaults,
//! valid values, documentation and the schema.

mod automatic;
mod balancer;
mod cleaner;
mod group;
mod groups;
mod identity;
mod log;
mod network;
mod newer_groups;
mod process;
mod replication;
mod security;
mod tiering;
mod tls;
mod topic;
mod topics;
mod transactions;

use super::key::{Key, RowScope};
pub use automatic::automatic_default;

const ALWAYS_VERIFIED: &str = "Transactional writes are always verified with the coordinator, because a hanging transaction would block \
     read_committed consumers indefinitely.";
const BY_FEATURE: &str = "The finalized features (group.version, share.version, streams.version) determine which group protocols are \
 enabled.";
const UNCLEAN_ELECTION: &str = "Whether the controller elects an out-of-sync replica when no in-sync or eligible replica is alive. \
 Acknowledged records that the new leader lacks are lost.";
const NO_2PC: &str = "Two-phase commit (KIP-939) is not implemented.";
const ONE_ASSIGNOR: &str = "Share groups always use the simple assignor.";
const OWN_SHARE_INIT: &str = "Share partitions are initialized as soon as a member subscribes to them.";
const OWN_STATES: &str =
    "Every __share_group_state record is a full snapshot of a share partition, and the topic is compacted.";
const OWN_SUBSCRIPTIONS: &str = "Regex subscriptions are re-evaluated on every metadata change.";
const OWN_DIRECTORY_FAILURE: &str = "A log directory failure is reported to the active controller immediately and in every heartbeat, with no \
 timeout.";
const NO_JAVA: &str = "Names a Java class, which this broker cannot load.";
const NO_POLICY: &str = "Names a Java class, which this broker cannot load. `goatq guardrail` sets rules for topics.";
const NO_REPORTERS: &str = "Metrics reporters are Java classes, which this broker cannot load. Scrape /metrics on the HTTP listener \
 instead.";
const NO_WARMUP: &str = "The task assignor uses no warm-up tasks. Set streams.num.standby.replicas for fast failover.";
const STICKY_ONLY: &str = "Streams groups always use the sticky assignor.";
const NO_UNSTABLE: &str = "Unstable API and feature versions cannot be enabled.";
const OWN_BUFFERS: &str = "The log cleaner uses small fixed-size buffers.";
const OWN_CHECKPOINTS: &str = "A checkpoint is written within a second once 16 MiB or one minute of data has accumulated since the last one, \
 and whenever a log start offset advances.";
const OWN_METADATA_LOG: &str = "Metadata log segments and snapshots are managed automatically.";
const OWN_METRICS: &str =
    "Metrics are cumulative since startup and exposed at /metrics; there are no sample windows to configure.";
const OWN_LEADERS: &str = "The controller runs an enabled unclean election within a second of it becoming possible.";
const OWN_PURGATORY: &str = "Completed operations leave the purgatory immediately, so there is nothing to purge.";
const OWN_RAFT: &str = "The active controller pushes metadata to followers immediately; there is no fetching, lingering or sampling to \
 configure.";
const OWN_RUNTIME: &str = "Coordinators run on the network threads and rely on the log's group commit instead of their own linger and \
 buffers.";
const OWN_SOCKETS: &str =
    "Inter-broker connections use the OS socket defaults and time out after replica.socket.timeout.ms.";
const OWN_START: &str =
    "All listeners are bound at startup, and early requests wait until the node has opened its logs.";
const OWN_TIMEOUTS: &str = "Each transaction is aborted as soon as it times out, without a periodic scan.";
const OWN_THREADS: &str = "There is no such thread pool: the network thread that reads a request also processes it (see \
 num.network.threads), bounded by queued.max.request.bytes and max.in.flight.requests.per.connection.";

/// The `authorizer.class.name` value that enables ACLs.
const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// The `replica.selector.class` value that enables rack-aware fetching from followers.
pub(super) const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// All broker keys, grouped by subject.
const BROKER: &[(&str, &[Key])] = &[
    ("Identity and quorum", identity::KEYS),
    ("Network", network::KEYS),
    ("Creating and deleting topics", topics::KEYS),
    ("Logs and log directories", log::KEYS),
    ("Compaction", cleaner::KEYS),
    ("Fetch, classic groups and offsets", groups::KEYS),
    ("Producer ids and transactions", transactions::KEYS),
    ("Replication and quotas", replication::KEYS),
    ("Balancer", balancer::KEYS),
    ("Consumer, share and streams groups", newer_groups::KEYS),
    ("Authentication and authorization", security::KEYS),
    ("TLS", tls::KEYS),
    ("Tiered storage", tiering::KEYS),
    ("Metrics and other services", process::KEYS),
];

/// The scopes of all rows.
const SCOPES: &[&[(&str, RowScope)]] = &[
    balancer::SCOPES,
    cleaner::SCOPES,
    group::SCOPES,
    groups::SCOPES,
    identity::SCOPES,
    log::SCOPES,
    network::SCOPES,
    newer_groups::SCOPES,
    process::SCOPES,
    replication::SCOPES,
    security::SCOPES,
    tiering::SCOPES,
    tls::SCOPES,
    topic::SCOPES,
    topics::SCOPES,
    transactions::SCOPES,
    crate::client_metrics::SCOPES,
];

/// Groups of broker keys that express one setting in different units. The first one that is set wins.
const UNIT_SYNONYMS: &[&[&str]] = &[
    &["log.retention.ms", "log.retention.minutes", "log.retention.hours"],
    &["log.roll.ms", "log.roll.hours"],
    &["log.roll.jitter.ms", "log.roll.jitter.hours"],
    &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"],
];

/// Keys from other Kafka versions or from plugins, with migration advice.
const REMOVED_KEYS: &[(&str, &str)] = &[
    ("zookeeper.connect", "There is no ZooKeeper; remove the line."),
    ("inter.broker.protocol.version", "Protocol versions are negotiated through features; remove the line."),
    ("log.message.format.version", "Only one record format is supported; remove the line."),
    ("log.message.downconversion.enable", "Legacy record formats are not implemented; remove the line."),
    (
        "log.message.timestamp.difference.max.ms",
        "Use log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms.",
    ),
    ("quota.consumer.default", "Run `goatq quota set --default-client-id consumer_byte_rate=RATE`."),
    ("quota.producer.default", "Run `goatq quota set --default-client-id producer_byte_rate=RATE`."),
    ("broker.id.generation.enable", "Set the id with node.id; remove the line."),
    ("reserved.broker.max.id", "Set the id with node.id; remove the line."),
    ("advertised.host.name", "Use advertised.listeners."),
    ("advertised.port", "Use advertised.listeners."),
    ("host.name", "Use listeners."),
    ("port", "Use listeners."),
    ("auto.include.jmx.reporter", "Metrics are exposed at /metrics on the HTTP listener; remove the line."),
    ("group.coordinator.new.enable", BY_FEATURE),
    ("group.share.enable", BY_FEATURE),
];

/// Returns all broker keys.
pub fn broker_keys() -> impl Iterator<Item = &'static Key> {
    BROKER.iter().flat_map(|(_, keys)| *keys)
}

/// Returns the title of each subject, with its broker keys.
pub fn broker_subjects() -> &'static [(&'static str, &'static [Key])] {
    BROKER
}

/// Looks up a broker key by name.
pub fn broker_key(name: &str) -> Option<&'static Key> {
    BROKER.iter().find_map(|(_, keys)| keys.binary_search_by(|key| key.name.cmp(name)).ok().map(|index| &keys[index]))
}

/// Returns whether a dynamic config belongs to its cluster, so that no backup, mirror or comparison covers it.
pub fn is_site_key(name: &str) -> bool {
    SCOPES.iter().copied().flatten().any(|(key, scope)| *scope == RowScope::Site && *key == name)
}

/// Returns all topic keys, sorted by name.
pub fn topic_keys() -> impl Iterator<Item = &'static Key> {
    topic::KEYS.iter()
}

/// Looks up a topic key by name.
pub fn topic_key(name: &str) -> Option<&'static Key> {
    topic::KEYS.binary_search_by(|key| key.name.cmp(name)).ok().map(|index| &topic::KEYS[index])
}

/// Returns all group keys, sorted by name.
pub fn group_keys() -> impl Iterator<Item = &'static Key> {
    group::KEYS.iter()
}

/// Looks up a group key by name.
pub fn group_key(name: &str) -> Option<&'static Key> {
    group::KEYS.binary_search_by(|key| key.name.cmp(name)).ok().map(|index| &group::KEYS[index])
}

/// Returns the broker keys that set a group key's default and bounds, if any.
pub fn group_bounds(name: &str) -> Option<&'static group::Bounds> {
    group::BOUNDS.iter().find(|bounds| bounds.group == name)
}

/// Returns the broker keys that supply a topic key's default, in order of precedence, each with its unit conversion
/// factor.
pub fn topic_synonyms(name: &str) -> &'static [(&'static str, i64)] {
    topic::SYNONYMS.iter().find(|(topic, _)| *topic == name).map_or(&[], |(_, synonyms)| synonyms)
}

/// Returns this key and its synonyms in other units, in order of precedence.
pub fn broker_synonyms(name: &'static str) -> Vec<&'static str> {
    UNIT_SYNONYMS.iter().find(|units| units.contains(&name)).map_or_else(|| vec![name], |units| units.to_vec())
}

/// Returns migration advice for a Kafka key that is not in the table.
pub fn former_key(name: &str) -> Option<&'static str> {
    REMOVED_KEYS.iter().find(|(former, _)| *former == name).map(|(_, advice)| *advice)
}

/// Returns the known name most similar to `name`, if any is close enough.
pub fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    known
        .map(|candidate| (strsim::jaro_winkler(name, candidate), candidate))
        .filter(|(similarity, _)| *similarity > 0.85)
        .max_by(|(a, _), (b, _)| a.total_cmp(b))
        .map(|(_, candidate)| candidate)
}
