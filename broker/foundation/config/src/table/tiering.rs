//! Tiered storage (KIP-405).

use crate::key::Valid::{Any, AtLeast, Ratio};
use crate::key::keys;

const NO_PLUGIN: &str = "Tiered storage needs no plugin. Name the bucket in remote.log.storage.url.";
const OWN_CACHE: &str = "Remote indexes are cached in memory, within remote.log.cache.bytes.";
const OWN_MANIFEST: &str = "The metadata quorum keeps the list of remote segments.";
const OWN_TASKS: &str = "Tiered storage runs as asynchronous tasks with fixed limits.";

keys! { pub(super) KEYS:
    "follower.fetch.last.tiered.offset.enable" Boolean Some("false"), Medium Cluster Any, Honoured
        "Whether a new replica of a tiered partition starts after the uploaded records, instead of copying the \
         leader's local log. Replicas of queues always copy it.";
    "log.local.retention.bytes" Long Some("-2"), Medium Cluster AtLeast(-2), Honoured
        "Size above which a tiered partition deletes uploaded segments locally; -2 for retention.bytes.";
    "log.local.retention.ms" Long Some("-2"), Medium Cluster AtLeast(-2), Honoured
        "Age at which a tiered partition deletes an uploaded segment locally; -2 for retention.ms.";
    "log.remote.copy.lag.bytes" Long Some("-1"), Medium Cluster AtLeast(-1), Honoured
        "The default of remote.copy.lag.bytes, which delays uploads.";
    "log.remote.copy.lag.ms" Long Some("0"), Medium Cluster AtLeast(-1), Honoured
        "The default of remote.copy.lag.ms, which delays uploads.";
    "remote.fetch.max.wait.ms" Int Some("500"), Medium Cluster AtLeast(1), Honoured
        "How long a fetch with no other records waits for the object store, if its own wait is shorter.";
    "remote.list.offsets.request.timeout.ms" Long Some("30000"), Medium Cluster AtLeast(1), Honoured
        "Timeout of ListOffsets on tiered partitions, unless the request has its own.";
    "remote.log.cache.bytes" Long Some("67108864"), Medium ReadOnly AtLeast(1_048_576), Honoured
        "Memory for records and indexes that were read from the object store.";
    "remote.log.check.bytes.per.second" Long Some("4194304"), Medium Cluster AtLeast(0), Honoured
        "Rate at which a broker checks stored objects in the background; 0 for no checks.";
    "remote.log.index.file.cache.total.size.bytes" Long Some("1073741824"), Low Cluster AtLeast(1), Inert OWN_CACHE;
    "remote.log.index.file.cache.ttl.ms" Long Some("900000"), Low ReadOnly AtLeast(-1), Inert OWN_CACHE;
    "remote.log.manager.copier.thread.pool.size" Int Some("10"), Medium Cluster AtLeast(1), Honoured
        "Most upload requests in flight on a broker. Each holds 8 MiB, and one segment uses up to four.";
    "remote.log.manager.copy.max.bytes.per.second" Long Some("9223372036854775807"), Medium Cluster AtLeast(1), Honoured
        "Rate limit of a broker's uploads.";
    "remote.log.manager.copy.quota.window.num" Int Some("11"), Medium ReadOnly AtLeast(1), Honoured
        "Number of windows over which the rate of uploads is measured.";
    "remote.log.manager.copy.quota.window.size.seconds" Int Some("1"), Medium ReadOnly AtLeast(1), Honoured
        "Length of a window in which the rate of uploads is measured.";
    "remote.log.manager.expiration.thread.pool.size" Int Some("10"), Medium Cluster AtLeast(1), Inert OWN_TASKS;
    "remote.log.manager.fetch.max.bytes.per.second" Long Some("9223372036854775807"), Medium Cluster AtLeast(1), Honoured
        "Rate limit of a broker's remote reads.";
    "remote.log.manager.fetch.quota.window.num" Int Some("11"), Medium ReadOnly AtLeast(1), Honoured
        "Number of windows over which the rate of remote reads is measured.";
    "remote.log.manager.fetch.quota.window.size.seconds" Int Some("1"), Medium ReadOnly AtLeast(1), Honoured
        "Length of a window in which the rate of remote reads is measured.";
    "remote.log.manager.follower.thread.pool.size" Int Some("2"), Medium Cluster AtLeast(1), Inert OWN_TASKS;
    "remote.log.manager.task.interval.ms" Long Some("30000"), Low ReadOnly AtLeast(1), Honoured
        "How often a tiered partition uploads segments and applies retention.";
    "remote.log.manager.task.retry.backoff.max.ms" Long Some("30000"), Low ReadOnly AtLeast(1), Honoured
        "Longest delay before a failed upload or deletion is retried.";
    "remote.log.manager.task.retry.backoff.ms" Long Some("500"), Low ReadOnly AtLeast(1), Honoured
        "First delay before a failed upload or deletion is retried.";
    "remote.log.manager.task.retry.jitter" Double Some("0.2"), Low ReadOnly Ratio(0.0, 0.5), Inert OWN_TASKS;
    "remote.log.manager.thread.pool.size" Int Some("2"), Medium ReadOnly AtLeast(1), Inert OWN_TASKS;
    "remote.log.metadata.custom.metadata.max.bytes" Int Some("128"), Low ReadOnly AtLeast(0), Inert OWN_MANIFEST;
    "remote.log.metadata.manager.class.name" Text None, Medium ReadOnly Any, Inert OWN_MANIFEST;
    "remote.log.metadata.manager.class.path" Text None, Medium ReadOnly Any, Inert OWN_MANIFEST;
    "remote.log.metadata.manager.impl.prefix" Text Some("rlmm.config."), Medium ReadOnly Any, Inert OWN_MANIFEST;
    "remote.log.metadata.manager.listener.name" Text None, Medium ReadOnly Any, Inert OWN_MANIFEST;
    "remote.log.reader.max.pending.tasks" Int Some("100"), Medium ReadOnly AtLeast(1), Inert OWN_TASKS;
    "remote.log.reader.threads" Int Some("10"), Medium Cluster AtLeast(1), Inert OWN_TASKS;
    "remote.log.storage.manager.class.name" Text None, Medium ReadOnly Any, Inert NO_PLUGIN;
    "remote.log.storage.manager.class.path" Text None, Medium ReadOnly Any, Inert NO_PLUGIN;
    "remote.log.storage.manager.impl.prefix" Text Some("rsm.config."), Medium ReadOnly Any, Inert NO_PLUGIN;
    "remote.log.storage.options" Password None, Medium ReadOnly Any, Honoured
        "Endpoint, region and credentials of the object store, as NAME=VALUE pairs separated by commas.";
    "remote.log.storage.system.enable" Boolean Some("false"), Medium ReadOnly Any, Honoured
        "Whether topics may use tiered storage. Defaults to true if remote.log.storage.url is set.";
    "remote.log.storage.url" Text None, Medium ReadOnly Any, Honoured
        "Object store that all nodes share for tiered storage: s3://BUCKET/PREFIX, gs://, az:// or a directory. Defaults \
         to the folder remote-storage in the first log directory.";
}
