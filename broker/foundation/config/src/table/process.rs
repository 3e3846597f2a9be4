//! Metrics, telemetry and process-wide settings.

use super::{NO_REPORTERS, NO_UNSTABLE, OWN_METRICS, OWN_THREADS};
use crate::key::Valid::{Any, AtLeast};
use crate::key::keys;

keys! { pub(super) KEYS:
    "background.threads" Int Some("10"), High Cluster AtLeast(1), Inert OWN_THREADS;
    "config.providers" List Some(""), Low ReadOnly Any, Honoured
        "Names of the providers that resolve ${name:path:key} in values. Set config.providers.NAME.class to Kafka's \
         EnvVarConfigProvider, FileConfigProvider or DirectoryConfigProvider.";
    "kafka.metrics.polling.interval.secs" Int Some("10"), Low ReadOnly AtLeast(1), Inert OWN_METRICS;
    "kafka.metrics.reporters" List Some(""), Low ReadOnly Any, Inert NO_REPORTERS;
    "memory.limits" List Some(""), Medium Cluster Any, Honoured
        "Caps the memory that clients may make a node hold, as in groups:256MiB,producers:15%. The resources are \
         connections, requests, responses, replication, fetch-sessions, producers, groups, transactions, validation, \
         schemas and queues. Without a cap, each may take what the others leave of the node's budget.";
    "metric.reporters" List Some(""), Low Cluster Any, Inert NO_REPORTERS;
    "metrics.num.samples" Int Some("2"), Low ReadOnly AtLeast(1), Inert OWN_METRICS;
    "metrics.recording.level" Text Some("INFO"), Low ReadOnly Any, Inert OWN_METRICS;
    "metrics.sample.window.ms" Long Some("30000"), Low ReadOnly AtLeast(1), Inert OWN_METRICS;
    "server.max.startup.time.ms" Long Some("9223372036854775807"), Medium ReadOnly AtLeast(0), Inert OWN_THREADS;
    "telemetry.max.bytes" Int Some("1048576"), Low ReadOnly AtLeast(1), Honoured
        "Maximum size of the metrics in one client push (KIP-714), compressed and decompressed.";
    "unstable.api.versions.enable" Boolean Some("false"), High ReadOnly Any, Inert NO_UNSTABLE;
    "unstable.feature.versions.enable" Boolean Some("false"), High ReadOnly Any, Inert NO_UNSTABLE;
}
