//! Topic config keys.

use super::UNCLEAN_ELECTION;
use crate::key::Valid::{Any, AnyOf, AtLeast, Between, GzipLevel, OneOf, Ratio, ThrottledReplicas};
use crate::key::keys;
use crate::queue::MAX_DELAY_MS;

const VALIDATIONS: &[&str] = &["none", "id", "payload"];
const STRATEGIES: &[&str] = &["topic", "record", "topic-record"];

keys! { pub(super) KEYS:
    "cleanup.policy" List Some("delete"), Medium Cluster AnyOf(&["compact", "delete"]), Honoured
        "Cleanup policy: delete (remove old segments by age and size), compact (keep the latest record per key), \
         or both.";
    "compression.gzip.level" Int Some("-1"), Medium Cluster GzipLevel, Honoured
        "Compression level when compression.type is gzip; -1 is the library default.";
    "compression.lz4.level" Int Some("9"), Medium Cluster Between(1, 17), Honoured
        "Compression level when compression.type is lz4.";
    "compression.type" Text Some("producer"),
        Medium Cluster OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), Honoured
        "Compression codec for stored batches. producer keeps the producer's codec; any other value recompresses \
         batches that use a different one.";
    "compression.zstd.level" Int Some("3"), Medium Cluster Between(-131072, 22), Honoured
        "Compression level when compression.type is zstd.";
    "delete.retention.ms" Long Some("86400000"), Medium Cluster AtLeast(0), Honoured
        "How long tombstones are retained after compaction.";
    "durability" Text Some("fsync"), Medium Cluster OneOf(&["fsync", "fsync-majority", "page-cache"]), Honoured
        "Durability of acknowledged records. fsync: records are synced to disk by group commit before they are \
         acknowledged, and survive power loss. fsync-majority: as fsync, but only a majority of the replicas must \
         have synced, so one slow disk delays no commit. page-cache: records survive only a process crash, and \
         flush.messages and flush.ms apply.";
    "errors.deadletterqueue.group.enable" Boolean Some("false"), Medium Cluster Any, Honoured
        "Whether share groups may use the topic as their dead-letter queue. Its retention.ms and retention.bytes then \
         default to -1.";
    "file.delete.delay.ms" Long Some("60000"), Medium Cluster AtLeast(0), Honoured
        "How long files of deleted segments stay on disk before they are removed.";
    "flush.messages" Long Some("9223372036854775807"), Medium Cluster AtLeast(1), Honoured
        "Number of records after which the log is synced to disk when durability is page-cache.";
    "flush.ms" Long Some("9223372036854775807"), Medium Cluster AtLeast(0), Honoured
        "Maximum time records remain unsynced when durability is page-cache.";
    "follower.replication.throttled.replicas" List Some(""), Medium Site ThrottledReplicas, Honoured
        "Replicas subject to follower.replication.throttled.rate, as partition:broker pairs, or * for all.";
    "index.interval.bytes" Int Some("4096"), Medium Cluster AtLeast(0), Honoured
        "Bytes of records between offset index entries.";
    "key.schema.validation" Text Some("none"), Medium Cluster OneOf(VALIDATIONS), Honoured
        "Like value.schema.validation, for keys.";
    "key.subject.name.strategy" Text Some("topic"), Low Cluster OneOf(STRATEGIES), Honoured
        "Like value.subject.name.strategy, for keys. With topic, the subject is TOPIC-key.";
    "leader.replication.throttled.replicas" List Some(""), Medium Site ThrottledReplicas, Honoured
        "Replicas subject to leader.replication.throttled.rate, as partition:broker pairs, or * for all.";
    "local.retention.bytes" Long Some("-2"), Medium Cluster AtLeast(-2), Honoured
        "Size above which a tiered partition deletes uploaded segments locally; -2 for retention.bytes.";
    "local.retention.ms" Long Some("-2"), Medium Cluster AtLeast(-2), Honoured
        "Age at which a tiered partition deletes an uploaded segment locally; -2 for retention.ms.";
    "max.compaction.lag.ms" Long Some("9223372036854775807"), Medium Cluster AtLeast(1), Honoured
        "Time after which a record is compacted even if the log is mostly clean.";
    "max.decompressed.message.bytes" Int Some("2147483639"), Medium Cluster Between(1, 2147483639), Honoured
        "Maximum decompressed size of a batch, enforced whenever the broker decompresses it.";
    "max.message.bytes" Int Some("1048588"), Medium Cluster AtLeast(0), Honoured
        "Maximum record batch size in bytes, after compression.";
    "message.timestamp.after.max.ms" Long Some("3600000"), Medium Cluster AtLeast(0), Honoured
        "How far a record's timestamp may be ahead of the broker's clock. Applies only to CreateTime.";
    "message.timestamp.before.max.ms" Long Some("9223372036854775807"), Medium Cluster AtLeast(0), Honoured
        "How far a record's timestamp may be behind the broker's clock. Applies only to CreateTime.";
    "message.timestamp.type" Text Some("CreateTime"), Medium Cluster OneOf(&["CreateTime", "LogAppendTime"]), Honoured
        "Whether records keep the producer's timestamp (CreateTime) or get the broker's append time \
         (LogAppendTime).";
    "min.cleanable.dirty.ratio" Double Some("0.5"), Medium Cluster Ratio(0.0, 1.0), Honoured
        "Minimum ratio of uncompacted to total bytes for the log to be eligible for compaction.";
    "min.compaction.lag.ms" Long Some("0"), Medium Cluster AtLeast(0), Honoured
        "Minimum time a record remains uncompacted.";
    "min.insync.replicas" Int Some("1"), Medium Cluster AtLeast(1), Honoured
        "Minimum number of in-sync replicas that must have an acks=all write. With a smaller ISR, the write is \
         rejected. Unless it is set here or for the cluster, it is 2 with three or more replicas.";
    "preallocate" Boolean Some("false"), Medium Cluster Any, Honoured
        "Whether to preallocate the full size of new segment files.";
    "preferred.leader.rack" Text Some(""), Medium Site Any, Honoured
        "The broker.rack that holds the preferred leader of each partition. Other racks lead while it cannot.";
    "queue.deduplication.max.records" Int Some("250000"), Low Cluster Between(1, 100_000_000), Honoured
        "Number of a partition's latest offsets that the deduplication window covers at most. It bounds the leader's \
         memory, and what a new leader reads.";
    "queue.deduplication.window.ms" Long Some("300000"), Medium Cluster Between(0, MAX_DELAY_MS), Honoured
        "How long after a record the leader drops others with the same goatq-message-id header from the partition; \
         0 turns deduplication off.";
    "queue.delivery.delay.ms" Long Some("0"), Medium Cluster Between(0, MAX_DELAY_MS), Honoured
        "Time from a record's timestamp until share groups receive it, unless its headers set a delay.";
    "queue.enable" Boolean Some("false"), Medium Cluster Any, Honoured
        "Whether the broker validates and applies the work queue headers: delay, expiry, priority and message id. \
         The topic's other queue configs need it.";
    "queue.message.ttl.ms" Long Some("-1"), Medium Cluster AtLeast(-1), Honoured
        "Time from when a record is due until it expires for share groups; -1 for no limit.";
    "queue.strict.headers" Boolean Some("false"), Medium Cluster Any, Honoured
        "Whether the broker refuses a record with an unknown header whose name starts with goatq- or goatq_.";
    "remote.copy.lag.bytes" Long Some("-1"), Medium Cluster AtLeast(-1), Honoured
        "Uploads a sealed segment once this many bytes follow it, or earlier for remote.copy.lag.ms. 0 uploads at once, \
         and -1 stands for local.retention.bytes.";
    "remote.copy.lag.ms" Long Some("0"), Medium Cluster AtLeast(-1), Honoured
        "Uploads a sealed segment once its newest record is this old, or earlier for remote.copy.lag.bytes. 0 uploads at \
         once, and -1 stands for local.retention.ms.";
    "remote.log.copy.disable" Boolean Some("false"), Medium Cluster Any, Honoured
        "Whether a tiered topic stops uploading. Its remote records stay readable until retention deletes them.";
    "remote.log.delete.on.disable" Boolean Some("false"), Medium Cluster Any, Honoured
        "Whether remote.storage.enable may be turned off, which deletes the remote records.";
    "remote.storage.enable" Boolean Some("false"), Medium Cluster Any, Honoured
        "Whether sealed segments are uploaded to the object store.";
    "retention.bytes" Long Some("-1"), Medium Cluster Any, Honoured
        "Size of a partition above which its oldest segments are deleted; -1 for no limit.";
    "retention.ms" Long Some("604800000"), Medium Cluster AtLeast(-1), Honoured
        "How long records are retained under the delete policy; -1 for no limit.";
    "segment.bytes" Int Some("1073741824"), Medium Cluster AtLeast(1048576), Honoured
        "Size in bytes at which the active segment rolls.";
    "segment.index.bytes" Int Some("10485760"), Medium Cluster AtLeast(4), Honoured
        "Maximum size of an index file. The segment rolls when its index is full.";
    "segment.jitter.ms" Long Some("0"), Medium Cluster AtLeast(0), Honoured
        "Maximum random jitter subtracted from segment.ms, so that segments do not all roll at once.";
    "segment.ms" Long Some("604800000"), Medium Cluster AtLeast(1), Honoured
        "Age at which the active segment rolls even if it is not full.";
    "unclean.leader.election.enable" Boolean Some("false"), Medium Cluster Any, Honoured UNCLEAN_ELECTION;
    "value.schema.validation" Text Some("none"), Medium Cluster OneOf(VALIDATIONS), Honoured
        "What the leader requires of produced values. id: each names a schema of its subject in the schema registry. \
         payload: each also decodes under that schema.";
    "value.subject.name.strategy" Text Some("topic"), Low Cluster OneOf(STRATEGIES), Honoured
        "The subject for value.schema.validation: TOPIC-value, the record's name, or TOPIC-NAME.";
}

/// The broker keys that supply each topic key's default, in order of precedence, with their unit conversion factors.
pub(super) const SYNONYMS: &[(&str, &[(&str, i64)])] = &[
    ("cleanup.policy", &[("log.cleanup.policy", 1)]),
    ("compression.gzip.level", &[("compression.gzip.level", 1)]),
    ("compression.lz4.level", &[("compression.lz4.level", 1)]),
    ("compression.type", &[("compression.type", 1)]),
    ("compression.zstd.level", &[("compression.zstd.level", 1)]),
    ("delete.retention.ms", &[("log.cleaner.delete.retention.ms", 1)]),
    ("durability", &[("log.durability", 1)]),
    ("file.delete.delay.ms", &[("log.segment.delete.delay.ms", 1)]),
    ("flush.messages", &[("log.flush.interval.messages", 1)]),
    ("flush.ms", &[("log.flush.interval.ms", 1), ("log.flush.scheduler.interval.ms", 1)]),
    ("index.interval.bytes", &[("log.index.interval.bytes", 1)]),
    ("local.retention.bytes", &[("log.local.retention.bytes", 1)]),
    ("local.retention.ms", &[("log.local.retention.ms", 1)]),
    ("max.compaction.lag.ms", &[("log.cleaner.max.compaction.lag.ms", 1)]),
    ("max.decompressed.message.bytes", &[("max.decompressed.message.bytes", 1)]),
    ("max.message.bytes", &[("message.max.bytes", 1)]),
    ("message.timestamp.after.max.ms", &[("log.message.timestamp.after.max.ms", 1)]),
    ("message.timestamp.before.max.ms", &[("log.message.timestamp.before.max.ms", 1)]),
    ("message.timestamp.type", &[("log.message.timestamp.type", 1)]),
    ("min.cleanable.dirty.ratio", &[("log.cleaner.min.cleanable.ratio", 1)]),
    ("min.compaction.lag.ms", &[("log.cleaner.min.compaction.lag.ms", 1)]),
    ("min.insync.replicas", &[("min.insync.replicas", 1)]),
    ("preallocate", &[("log.preallocate", 1)]),
    ("remote.copy.lag.bytes", &[("log.remote.copy.lag.bytes", 1)]),
    ("remote.copy.lag.ms", &[("log.remote.copy.lag.ms", 1)]),
    ("retention.bytes", &[("log.retention.bytes", 1)]),
    ("retention.ms", &[("log.retention.ms", 1), ("log.retention.minutes", 60_000), ("log.retention.hours", 3_600_000)]),
    ("segment.bytes", &[("log.segment.bytes", 1)]),
    ("segment.index.bytes", &[("log.index.size.max.bytes", 1)]),
    ("segment.jitter.ms", &[("log.roll.jitter.ms", 1), ("log.roll.jitter.hours", 3_600_000)]),
    ("segment.ms", &[("log.roll.ms", 1), ("log.roll.hours", 3_600_000)]),
    ("unclean.leader.election.enable", &[("unclean.leader.election.enable", 1)]),
];
