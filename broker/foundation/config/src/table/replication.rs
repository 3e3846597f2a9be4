//! Replication and quotas.

use super::{NO_JAVA, OWN_LEADERS, OWN_SOCKETS};
use crate::key::Valid::{Any, AtLeast, OneOf};
use crate::key::keys;
use crate::table::RACK_AWARE_SELECTOR;

/// The Kafka replica selector classes that have built-in equivalents.
const REPLICA_SELECTORS: &[&str] = &["", RACK_AWARE_SELECTOR, "org.apache.kafka.common.replica.LeaderSelector"];

keys! { pub(super) KEYS:
    "alter.log.dirs.replication.quota.window.num" Int Some("11"), Low ReadOnly AtLeast(1), Honoured
        "Number of sample windows for the log directory move throttle.";
    "alter.log.dirs.replication.quota.window.size.seconds" Int Some("1"), Low ReadOnly AtLeast(1), Honoured
        "Length of each sample window for the log directory move throttle, in seconds.";
    "auto.leader.rebalance.enable" Boolean Some("true"), High ReadOnly Any, Honoured
        "Whether leadership automatically returns to preferred replicas that are online and in sync.";
    "client.quota.callback.class" Class None, Low ReadOnly Any, Refused NO_JAVA;
    "controlled.shutdown.dns.cache.ms" Int Some("0"), Low ReadOnly AtLeast(0), Honoured
        "With controlled.shutdown.max.wait.ms, a broker also waits until the other replicas have been back for this \
         long. Set it to the DNS cache time if brokers get a new address when they restart.";
    "controlled.shutdown.enable" Boolean Some("true"), Medium ReadOnly Any, Honoured
        "Whether a broker hands over partition leadership before shutting down.";
    "controlled.shutdown.max.wait.ms" Int Some("0"), Medium ReadOnly AtLeast(0), Honoured
        "After SIGTERM, a broker keeps serving for up to this long while another replica of one of its partitions is \
         stopping, down or out of sync. It does not wait if all brokers are stopping. 0 disables the wait.";
    "follower.replication.throttled.rate" Long Some("9223372036854775807"), Medium Cluster AtLeast(0), Honoured
        "Maximum bytes per second this broker fetches for the replicas in \
         follower.replication.throttled.replicas.";
    "leader.imbalance.check.interval.seconds" Long Some("300"), High ReadOnly AtLeast(1), Honoured
        "How often the controller moves leadership back to preferred replicas. See auto.leader.rebalance.enable.";
    "leader.replication.throttled.rate" Long Some("9223372036854775807"), Medium Cluster AtLeast(0), Honoured
        "Maximum bytes per second this broker sends to out-of-sync followers of the replicas in \
         leader.replication.throttled.replicas.";
    "mirror.allowed.credentials" List Some(""), Low ReadOnly Any, Honoured
        "Keystore paths, keytab paths, OAuth URLs and config provider references (as provider:path:key) that a mirror \
         may use for its source. Add GSSAPI to allow Kerberos, and AWS_MSK_IAM to allow the node's AWS credentials. \
         ENTRY@HOST allows an entry only for that host.";
    "num.replica.alter.log.dirs.threads" Int None, High ReadOnly AtLeast(1), Honoured
        "Number of replicas moved between log directories concurrently. Defaults to the number of log \
         directories.";
    "num.replica.fetchers" Int Some("1"), High Cluster AtLeast(1), Honoured
        "Number of fetchers per leader broker. Each has its own connection, and they share the network threads. \
         Replicas outside the ISR get as many again, and the internal topics get one.";
    "quota.window.num" Int Some("11"), Low ReadOnly AtLeast(1), Honoured
        "Number of sample windows for client quotas.";
    "quota.window.size.seconds" Int Some("1"), Low ReadOnly AtLeast(1), Honoured
        "Length of each sample window for client quotas, in seconds.";
    "replica.alter.log.dirs.io.max.bytes.per.second" Long Some("9223372036854775807"), Medium Cluster AtLeast(0), Honoured
        "Maximum bytes per second copied when moving replicas between log directories.";
    "replica.fetch.backoff.ms" Int Some("1000"), Medium ReadOnly AtLeast(0), Honoured
        "Maximum backoff after a follower fetch error. Earlier retries wait less.";
    "replica.fetch.max.bytes" Int Some("1048576"), Medium ReadOnly AtLeast(0), Honoured
        "Maximum bytes per partition in a follower fetch.";
    "replica.fetch.min.bytes" Int Some("1"), High ReadOnly Any, Honoured
        "Minimum bytes the leader waits for before responding to a follower fetch.";
    "replica.fetch.response.max.bytes" Int Some("10485760"), Medium ReadOnly AtLeast(0), Honoured
        "Maximum bytes across all partitions in a follower fetch.";
    "replica.fetch.wait.max.ms" Int Some("500"), High ReadOnly Any, Honoured
        "Maximum time the leader holds a follower fetch while waiting for data.";
    "replica.high.watermark.checkpoint.interval.ms" Long Some("5000"), High ReadOnly Any, Honoured
        "How often high watermarks are checkpointed to disk.";
    "replica.lag.time.max.ms" Long Some("30000"), High ReadOnly AtLeast(1), Honoured
        "A follower that lags behind its leader by this much time is removed from the ISR.";
    "replica.selector.class" Text None, Medium ReadOnly OneOf(REPLICA_SELECTORS), Honoured
        "Selects the replica consumers fetch from. RackAwareReplicaSelector picks a replica in the consumer's rack \
         (client.rack). LeaderSelector picks the leader. Custom classes cannot be loaded.";
    "replica.socket.receive.buffer.bytes" Int Some("65536"), High ReadOnly Any, Inert OWN_SOCKETS;
    "replica.socket.timeout.ms" Int Some("30000"), High ReadOnly Any, Honoured
        "The longest time that a follower waits for a silent leader before it reconnects.";
    "replication.quota.window.num" Int Some("11"), Low ReadOnly AtLeast(1), Honoured
        "Number of sample windows for replication throttles.";
    "replication.quota.window.size.seconds" Int Some("1"), Low ReadOnly AtLeast(1), Honoured
        "Length of each sample window for replication throttles, in seconds.";
    "unclean.leader.election.interval.ms" Long Some("300000"), Medium ReadOnly AtLeast(1), Inert OWN_LEADERS;
}
