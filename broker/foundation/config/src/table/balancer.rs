//! Balancer keys, all specific to goatQ.

use crate::key::Valid::{Any, AtLeast, OneOf};
use crate::key::keys;

keys! { pub(super) KEYS:
    "balancer.drain" List Some(""), Medium Site Any, Honoured
        "Ids of brokers to drain: they get no new replicas, and their existing replicas move to other brokers. \
         Set by goatq cluster drain.";
    "balancer.interval.ms" Long Some("300000"), Low Cluster AtLeast(1), Honoured
        "How often the active controller checks whether replicas, disk usage and leaders are balanced across \
         brokers.";
    "balancer.maintenance" List Some(""), Medium Site Any, Honoured
        "Ids of brokers in maintenance: they lead only partitions that have no other in-sync replica, and keep their \
         replicas however long they are down. Set by goatq cluster maintenance.";
    "balancer.mode" Text Some("even"), Medium Cluster OneOf(&["off", "repair", "even"]), Honoured
        "Automatic reassignment by the active controller. repair: replace the replicas of lost brokers, drain \
         the brokers in balancer.drain, and reorder replicas for preferred.leader.rack. even: also keep brokers \
         balanced. off: disabled.";
    "balancer.moves.per.broker" Int Some("10"), Low Cluster AtLeast(1), Honoured
        "Maximum number of replicas the balancer moves onto one broker concurrently.";
    "balancer.repair.delay.ms" Long Some("600000"), Medium Cluster AtLeast(0), Honoured
        "How long a broker can be offline before it is considered lost and its replicas are reassigned.";
}
