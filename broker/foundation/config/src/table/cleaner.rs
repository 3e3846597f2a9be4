//! Compaction.

use super::OWN_BUFFERS;
use crate::key::Valid::{Any, AnyOf, AtLeast, Ratio};
use crate::key::keys;

keys! { pub(super) KEYS:
    "log.cleaner.backoff.ms" Long Some("15000"), Medium Cluster AtLeast(0), Honoured
        "How long the log cleaner sleeps when no log needs compaction.";
    "log.cleaner.dedupe.buffer.size" Long Some("134217728"), Medium Cluster Any, Honoured
        "Total memory for key deduplication across all cleaner threads, in bytes.";
    "log.cleaner.delete.retention.ms" Long Some("86400000"), Medium Cluster AtLeast(0), Honoured
        "How long tombstones are retained after compaction.";
    "log.cleaner.enable" Boolean Some("true"), Medium ReadOnly Any, Honoured
        "Whether log compaction is enabled.";
    "log.cleaner.io.buffer.load.factor" Double Some("0.9"), Medium Cluster Any, Honoured
        "Maximum load factor of the cleaner's deduplication buffer, from 0 to 1.";
    "log.cleaner.io.buffer.size" Int Some("524288"), Medium Cluster AtLeast(0), Inert OWN_BUFFERS;
    "log.cleaner.io.max.bytes.per.second" Double Some("1.7976931348623157E308"), Medium Cluster Any, Honoured
        "Limit on the log cleaner's combined read and write rate, in bytes per second.";
    "log.cleaner.max.compaction.lag.ms" Long Some("9223372036854775807"), Medium Cluster AtLeast(1), Honoured
        "Time after which a record is compacted even if the log is mostly clean.";
    "log.cleaner.min.cleanable.ratio" Double Some("0.5"), Medium Cluster Ratio(0.0, 1.0), Honoured
        "Minimum ratio of uncompacted to total bytes for a log to be eligible for compaction.";
    "log.cleaner.min.compaction.lag.ms" Long Some("0"), Medium Cluster AtLeast(0), Honoured
        "Minimum time a record remains uncompacted.";
    "log.cleaner.threads" Int Some("1"), Medium Cluster AtLeast(0), Honoured
        "Number of logs compacted concurrently.";
    "log.cleanup.policy" List Some("delete"), Medium Cluster AnyOf(&["compact", "delete"]), Honoured
        "Default cleanup policy: delete (remove old segments by age and size), compact (keep the latest record \
         per key), or both.";
}
