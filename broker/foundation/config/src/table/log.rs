//! Logs and log directories.

use super::{OWN_CHECKPOINTS, OWN_DIRECTORY_FAILURE};
use crate::key::Valid::{Any, AtLeast, Between, GzipLevel, OneOf};
use crate::key::keys;

keys! { pub(super) KEYS:
    "compression.gzip.level" Int Some("-1"), Medium Cluster GzipLevel, Honoured
        "Compression level when the broker compresses with gzip; -1 is the library default.";
    "compression.lz4.level" Int Some("9"), Medium Cluster Between(1, 17), Honoured
        "Compression level when the broker compresses with lz4.";
    "compression.type" Text Some("producer"),
        High Cluster OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), Honoured
        "Compression codec for stored batches. producer keeps the producer's codec; any other value recompresses \
         batches that use a different one.";
    "compression.zstd.level" Int Some("3"), Medium Cluster Between(-131072, 22), Honoured
        "Compression level when the broker compresses with zstd.";
    "cordoned.log.dirs" List Some(""), Medium Site Any, Honoured
        "Log directories that receive no new partitions. * cordons all of them, so new partitions are placed on \
         other brokers (KIP-1066).";
    "log.dir" List Some("goatq-data"), High ReadOnly Any, Honoured
        "Data directory, used when log.dirs is not set.";
    "log.dir.failure.timeout.ms" Long Some("30000"), Low ReadOnly AtLeast(1), Inert OWN_DIRECTORY_FAILURE;
    "log.dir.reserve.bytes" Long Some("1073741824"), Medium ReadOnly AtLeast(0), Honoured
        "Free space in bytes below which a log directory rejects Produce requests, so that deletion, offset \
         commits and metadata writes can continue. Writes resume automatically when space is freed.";
    "log.dir.reserve.percent" Int Some("5"), Medium ReadOnly Between(0, 50), Honoured
        "Free space reserve as a percentage of the disk. The smaller of this and log.dir.reserve.bytes applies.";
    "log.dir.stall.timeout.ms" Int Some("5000"), Medium ReadOnly AtLeast(0), Honoured
        "A log directory whose disk takes this long to sync a small file is stalled: in-sync replicas take over its \
         partitions until it has been well for twice this time. A disk that completes other writes gets four times \
         as long. 0 turns the check off.";
    "log.dirs" List None, High ReadOnly Any, Honoured
        "Comma-separated data directories. Each partition is stored in one of them.";
    "log.durability" Text Some("fsync"), High Cluster OneOf(&["fsync", "fsync-majority", "page-cache"]), Honoured
        "Durability of acknowledged records. fsync: records are synced to disk by group commit before they are \
         acknowledged, and survive power loss. fsync-majority: as fsync, but only a majority of the replicas must \
         have synced, so one slow disk delays no commit. page-cache: records survive only a process crash, as with \
         Apache Kafka's defaults, and log.flush.interval.messages and log.flush.interval.ms apply.";
    "log.flush.interval.messages" Long Some("9223372036854775807"), High Cluster AtLeast(1), Honoured
        "Number of records after which a page-cache log is synced to disk. With log.durability=fsync, logs are \
         synced before every acknowledgement.";
    "log.flush.interval.ms" Long None, High Cluster Any, Honoured
        "Maximum time records in a page-cache log remain unsynced. If unset, log.flush.scheduler.interval.ms is \
         used.";
    "log.flush.offset.checkpoint.interval.ms" Int Some("60000"), High ReadOnly AtLeast(0), Inert OWN_CHECKPOINTS;
    "log.flush.scheduler.interval.ms" Long Some("9223372036854775807"), High ReadOnly Any, Honoured
        "How often logs are checked against log.flush.interval.ms. Also the default for that key.";
    "log.flush.start.offset.checkpoint.interval.ms" Int Some("60000"), High ReadOnly AtLeast(0),
        Inert OWN_CHECKPOINTS;
    "log.group.commit.interval.us" Int None, Low Cluster Between(0, 100_000), Honoured
        "Minimum microseconds between the group commits of a log directory. Saves disk operations and CPU time, and \
         adds up to as much produce latency. 0 never waits. Durability is unchanged.";
    "log.index.interval.bytes" Int Some("4096"), Medium Cluster AtLeast(0), Honoured
        "Bytes of records between offset index entries.";
    "log.index.size.max.bytes" Int Some("10485760"), Medium Cluster AtLeast(4), Honoured
        "Maximum size of an index file. The segment rolls when its index is full.";
    "log.initial.task.delay.ms" Long Some("30000"), Low ReadOnly AtLeast(0), Honoured
        "Delay after startup before background log tasks begin.";
    "log.journal.bypass.enable" Boolean None, Low Cluster Any, Honoured
        "Whether writes of 8 to 128 KiB skip the journal. That saves disk bandwidth, and takes more disk operations. \
         Durability is unchanged.";
    "log.journal.bytes" Long None, Low ReadOnly Between(33554432, 17179869184), Honoured
        "Largest size of each log directory's journal, which grows only under load. A larger journal needs fewer syncs \
         with many partitions, but a start after a crash takes longer.";
    "log.journal.dir" Text None, Medium ReadOnly Any, Honoured
        "Directory on another disk for the journals; each is in its log directory when unset. After a crash, a log \
         directory does not open without its journal.";
    "log.message.timestamp.after.max.ms" Long Some("3600000"), Medium Cluster AtLeast(0), Honoured
        "How far a record's timestamp may be ahead of the broker's clock. Applies only to CreateTime.";
    "log.message.timestamp.before.max.ms" Long Some("9223372036854775807"), Medium Cluster AtLeast(0), Honoured
        "How far a record's timestamp may be behind the broker's clock. Applies only to CreateTime.";
    "log.message.timestamp.type" Text Some("CreateTime"),
        Medium Cluster OneOf(&["CreateTime", "LogAppendTime"]), Honoured
        "Whether records keep the producer's timestamp (CreateTime) or get the broker's append time \
         (LogAppendTime).";
    "log.preallocate" Boolean Some("false"), Medium Cluster Any, Honoured
        "Whether to preallocate the full size of new segment files.";
    "log.retention.bytes" Long Some("-1"), High Cluster Any, Honoured
        "Size of a partition above which its oldest segments are deleted; -1 for no limit.";
    "log.retention.check.interval.ms" Long Some("300000"), Medium ReadOnly AtLeast(1), Honoured
        "How often retention checks for segments to delete.";
    "log.retention.hours" Int Some("168"), High ReadOnly Any, Honoured
        "Retention time in hours, used if log.retention.ms and log.retention.minutes are unset.";
    "log.retention.minutes" Int None, High ReadOnly Any, Honoured
        "Retention time in minutes, used if log.retention.ms is unset. If also unset, log.retention.hours is \
         used.";
    "log.retention.ms" Long None, High Cluster Any, Honoured
        "How long records are retained under the delete policy; -1 for no limit. If unset, log.retention.minutes \
         is used.";
    "log.roll.hours" Int Some("168"), High ReadOnly AtLeast(1), Honoured
        "Same as log.roll.ms, in hours; used when that is unset.";
    "log.roll.jitter.hours" Int Some("0"), High ReadOnly AtLeast(0), Honoured
        "Same as log.roll.jitter.ms, in hours; used when that is unset.";
    "log.roll.jitter.ms" Long None, High Cluster Any, Honoured
        "Maximum random jitter subtracted from log.roll.ms, so that segments do not all roll at once. If unset, \
         log.roll.jitter.hours is used.";
    "log.roll.ms" Long None, High Cluster Any, Honoured
        "Age at which the active segment rolls even if it is not full. If unset, log.roll.hours is used.";
    "log.scrub.bytes.per.second" Long Some("4194304"), Medium Cluster AtLeast(0), Honoured
        "How fast a broker reads its logs in the background to find corruption, including what other replicas read \
         for comparison; 0 turns the scrubber off.";
    "log.scrub.interval.ms" Long Some("86400000"), Low Cluster AtLeast(1), Honoured
        "Least time from the start of one pass of the scrubber to the start of the next.";
    "log.segment.bytes" Int Some("1073741824"), High Cluster AtLeast(1048576), Honoured
        "Size in bytes at which the active segment rolls.";
    "log.segment.delete.delay.ms" Long Some("60000"), High Cluster AtLeast(0), Honoured
        "How long files of deleted segments and partitions stay on disk before they are removed.";
    "log.tail.cache.bytes" Long None, Medium ReadOnly AtLeast(0), Honoured
        "Most memory for recent records, divided among the log directories. Records stay for up to 10 minutes, while \
         a quarter of the memory is free. Readers of older records share another eighth of this amount.";
    "max.decompressed.message.bytes" Int Some("2147483639"), Medium Cluster Between(1, 2147483639), Honoured
        "Largest decompressed size of a batch, bytes. The broker decompresses every produced batch to validate it.";
    "message.max.bytes" Int Some("1048588"), High Cluster AtLeast(0), Honoured
        "Maximum record batch size in bytes, after compression.";
    "num.recovery.threads.per.data.dir" Int Some("2"), High Cluster AtLeast(1), Honoured
        "Log recovery parallelism per directory at startup. Eight times this many logs are opened concurrently, \
         because recovery mostly waits for I/O.";
}
