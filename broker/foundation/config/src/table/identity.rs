//! Node identity and the metadata quorum.

use super::{OWN_METADATA_LOG, OWN_RAFT, OWN_START};
use crate::key::Valid::{Any, AtLeast, ListOf};
use crate::key::keys;

keys! { pub(super) KEYS:
    "broker.heartbeat.interval.ms" Int Some("2000"), Medium ReadOnly Any, Honoured
        "Interval between broker heartbeats to the active controller.";
    "broker.id" Int Some("-1"), High ReadOnly Any, Honoured
        "Legacy name for node.id. If both are set, they must be equal.";
    "broker.rack" Text None, Medium ReadOnly Any, Honoured
        "Rack or zone of this node. Advertised to clients and used for rack-aware replica placement.";
    "broker.session.timeout.ms" Int Some("9000"), Medium ReadOnly Any, Honoured
        "A broker that sends no heartbeat for this long is fenced: it loses leadership and is no longer \
         advertised to clients. While this key is unset, node.silence.timeout.ms usually fences it sooner.";
    "cluster.id" Text None, Medium ReadOnly Any, Honoured
        "Cluster id: any text, usually a base64 UUID. Must match any existing data directory. A single-node \
         cluster generates one if unset; in a larger cluster, set the same id on every node.";
    "controller.listener.names" List Some("CONTROLLER"), High ReadOnly Any, Honoured
        "Names of the listeners that nodes use to reach the controllers. These are not used as client listeners.";
    "controller.performance.always.log.threshold.ms" Long Some("2000"), Medium ReadOnly AtLeast(0), Inert OWN_RAFT;
    "controller.performance.sample.period.ms" Long Some("60000"), Medium ReadOnly AtLeast(100), Inert OWN_RAFT;
    "controller.quorum.append.linger.ms" Int Some("25"), Medium ReadOnly AtLeast(0), Inert OWN_RAFT;
    "controller.quorum.auto.join.enable" Boolean Some("false"), Low ReadOnly Any, Honoured
        "Whether an observer controller automatically becomes a voter once it has caught up with the metadata \
         log (KIP-1186).";
    "controller.quorum.bootstrap.servers" List Some(""), High ReadOnly Any, Honoured
        "Controller addresses (host:port) used to discover the quorum; one reachable controller is enough. A \
         controller that sets this without controller.quorum.voters joins as an observer and can be promoted to \
         voter. Not needed if controller.quorum.voters is set.";
    "controller.quorum.election.backoff.max.ms" Int Some("1000"), High ReadOnly AtLeast(0), Inert OWN_RAFT;
    "controller.quorum.election.timeout.ms" Int Some("1000"), High ReadOnly AtLeast(0), Honoured
        "A voter starts an election after losing contact with the active controller for between three and four \
         times this timeout. While this key is unset, node.silence.timeout.ms usually starts it sooner.";
    "controller.quorum.fetch.max.bytes" Int Some("1048576"), Low ReadOnly AtLeast(1), Inert OWN_RAFT;
    "controller.quorum.fetch.snapshot.max.bytes" Int Some("1048576"), Low ReadOnly AtLeast(1), Inert OWN_RAFT;
    "controller.quorum.fetch.timeout.ms" Int Some("2000"), High ReadOnly AtLeast(0), Inert OWN_RAFT;
    "controller.quorum.request.timeout.ms" Int Some("2000"), Medium ReadOnly AtLeast(0), Honoured
        "How long a node waits for a quorum response before it closes the connection and reconnects.";
    "controller.quorum.retry.backoff.ms" Int Some("20"), Low ReadOnly AtLeast(0), Inert OWN_RAFT;
    "controller.quorum.voters" List Some(""), High ReadOnly Any, Honoured
        "The voters of the metadata quorum, usually 3 or 5, as id@host:port. Must be the same on all nodes. Leave \
         empty on a node that is the only controller.";
    "controller.quota.window.num" Int Some("11"), Low ReadOnly AtLeast(1), Honoured
        "Number of windows of controller_mutation_rate that a client may use in one burst.";
    "controller.quota.window.size.seconds" Int Some("1"), Low ReadOnly AtLeast(1), Honoured
        "Length of each window for controller mutation quotas, in seconds.";
    "controller.socket.timeout.ms" Int Some("30000"), Medium ReadOnly Any, Inert OWN_RAFT;
    "early.start.listeners" List None, High ReadOnly Any, Inert OWN_START;
    "format.migration.lost.voters" List Some(""), Low ReadOnly Any, Honoured
        "The ids of voters that are gone for good. A cluster below format level 5 then raises its level without \
         waiting for them. It is enough to set this on one running voter.";
    "initial.broker.registration.timeout.ms" Int Some("60000"), Medium ReadOnly Any, Inert
        "A broker that cannot reach the controllers logs a warning and retries indefinitely.";
    "internal.metadata.delete.delay.millis" Long Some("60000"), Low ReadOnly Any, Inert OWN_METADATA_LOG;
    "internal.metadata.log.segment.bytes" Int None, Low ReadOnly Any, Inert OWN_METADATA_LOG;
    "internal.metadata.max.batch.size.in.bytes" Int Some("8388608"), Low ReadOnly Any, Inert OWN_METADATA_LOG;
    "metadata.log.dir" Text None, High ReadOnly Any, Honoured
        "Directory of the metadata log; the first of log.dirs when unset.";
    "metadata.log.max.record.bytes.between.snapshots" Long Some("20971520"), High ReadOnly AtLeast(1),
        Inert OWN_METADATA_LOG;
    "metadata.log.max.snapshot.interval.ms" Long Some("3600000"), High ReadOnly AtLeast(0), Inert OWN_METADATA_LOG;
    "metadata.log.segment.bytes" Int Some("1073741824"), High ReadOnly AtLeast(8388608), Inert OWN_METADATA_LOG;
    "metadata.log.segment.ms" Long Some("604800000"), High ReadOnly Any, Inert OWN_METADATA_LOG;
    "metadata.max.idle.interval.ms" Int Some("500"), Low ReadOnly AtLeast(0), Inert OWN_METADATA_LOG;
    "metadata.max.retention.bytes" Long Some("104857600"), High ReadOnly Any, Inert OWN_METADATA_LOG;
    "metadata.max.retention.ms" Long Some("604800000"), High ReadOnly Any, Inert OWN_METADATA_LOG;
    "node.clock.skew.max.ms" Int Some("30000"), Low ReadOnly AtLeast(0), Honoured
        "A node whose clock differs from most nodes' by more than this is reported, deletes by the earlier of the \
         two times and takes its timestamps from the others; 0 disables this. A comparison can be off by 3 seconds on \
         a slow network.";
    "node.id" Int Some("1"), High ReadOnly AtLeast(0), Honoured
        "Unique, non-negative id of this node. Reuse a lost node's id only if that node never starts again.";
    "node.silence.timeout.ms" Int Some("1250"), Medium ReadOnly AtLeast(0), Honoured
        "A node from which most voters receive nothing for this long is fenced, and replaced as active controller; 0 \
         disables this. While this key is unset, setting broker.session.timeout.ms or broker.heartbeat.interval.ms \
         disables the fencing, and setting controller.quorum.election.timeout.ms or \
         controller.quorum.fetch.timeout.ms disables the replacement.";
    "process.roles" List Some("broker,controller"), High ReadOnly ListOf(&["broker", "controller"]), Honoured
        "Roles of this process: broker (serves clients), controller (runs the metadata quorum), or both.";
}
