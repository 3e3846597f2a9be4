//! Fetch, classic groups and committed offsets.

use super::{OWN_PURGATORY, OWN_RUNTIME};
use crate::key::Valid::{Any, AtLeast, ListOf};
use crate::key::keys;

keys! { pub(super) KEYS:
    "delete.records.purgatory.purge.interval.requests" Int Some("1"), Medium ReadOnly Any, Inert OWN_PURGATORY;
    "fetch.catchup.max.bytes.per.second" Long Some("0"), Low Cluster AtLeast(0), Honoured
        "Limits each consumer connection that reads from disk, to protect the latency of other clients. Followers are \
         exempt, and a response is delayed by at most a second. 0 means no limit.";
    "fetch.max.bytes" Int Some("57671680"), Medium ReadOnly AtLeast(1024), Honoured
        "Maximum bytes of records in a Fetch response. A single larger batch is still returned.";
    "fetch.purgatory.purge.interval.requests" Int Some("1000"), Medium ReadOnly Any, Inert OWN_PURGATORY;
    "group.coordinator.append.linger.ms" Int Some("-1"), Medium ReadOnly AtLeast(-1), Inert OWN_RUNTIME;
    "group.coordinator.background.threads" Int Some("2"), High ReadOnly AtLeast(1), Honoured
        "Maximum threads that compute large assignments and check regular expressions at a time.";
    "group.coordinator.cached.buffer.max.bytes" Int Some("1048588"), Medium Cluster AtLeast(524288), Inert OWN_RUNTIME;
    "group.coordinator.rebalance.protocols" List Some("classic,consumer,streams"),
        Medium ReadOnly ListOf(&["consumer", "classic", "share", "streams"]),
        Honoured "Group protocols that this broker serves. Leave out consumer or streams to turn that protocol off. \
         Classic and share groups do not depend on this list.";
    "group.coordinator.threads" Int Some("4"), High ReadOnly AtLeast(1), Inert OWN_RUNTIME;
    "group.initial.rebalance.delay.ms" Int Some("3000"), Medium ReadOnly Any, Honoured
        "How long an empty classic group waits for more members when the first one joins.";
    "group.max.session.timeout.ms" Int Some("1800000"), Medium ReadOnly Any, Honoured
        "Maximum session timeout a classic group member may request.";
    "group.max.size" Int Some("2147483647"), Medium ReadOnly AtLeast(1), Honoured
        "Maximum number of members in a classic group.";
    "group.min.session.timeout.ms" Int Some("6000"), Medium ReadOnly Any, Honoured
        "Minimum session timeout a classic group member may request.";
    "max.incremental.fetch.session.cache.slots" Int Some("1000"), Medium ReadOnly AtLeast(0), Honoured
        "Maximum number of cached incremental fetch sessions.";
    "offset.metadata.max.bytes" Int Some("4096"), High ReadOnly Any, Honoured
        "Maximum size of the metadata committed with an offset.";
    "offsets.commit.timeout.ms" Int Some("5000"), High ReadOnly AtLeast(1), Honoured
        "How long an offset commit may wait to become durable before it times out.";
    "offsets.load.buffer.size" Int Some("5242880"), High ReadOnly AtLeast(1), Honoured
        "Read size in bytes when the group coordinator loads offsets and groups.";
    "offsets.retention.check.interval.ms" Long Some("600000"), High ReadOnly AtLeast(1), Honoured
        "How often the group coordinator checks for expired offsets.";
    "offsets.retention.minutes" Int Some("10080"), High ReadOnly AtLeast(1), Honoured
        "How long offsets are retained after their group becomes empty or, for standalone consumers, after they \
         are committed.";
    "offsets.topic.compression.codec" Int Some("0"), High ReadOnly Any, Honoured
        "Compression codec for __consumer_offsets: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.";
    "offsets.topic.num.partitions" Int Some("50"), High ReadOnly AtLeast(1), Honoured
        "Number of partitions in __consumer_offsets. Do not change it after the topic is created.";
    "offsets.topic.replication.factor" Short Some("3"), High ReadOnly AtLeast(1), Honoured
        "Replication factor of __consumer_offsets. The topic is not created until this many brokers are \
         available. If unset, the number of brokers is used, up to three.";
    "offsets.topic.segment.bytes" Int Some("104857600"), High ReadOnly AtLeast(1), Honoured
        "Segment size of __consumer_offsets, in bytes.";
    "producer.purgatory.purge.interval.requests" Int Some("1000"), Medium ReadOnly Any, Inert OWN_PURGATORY;
}
