//! Topic creation and deletion.

use super::{NO_POLICY, UNCLEAN_ELECTION};
use crate::key::Valid::{Any, AtLeast};
use crate::key::keys;

keys! { pub(super) KEYS:
    "alter.config.policy.class.name" Class None, Low ReadOnly Any, Refused NO_POLICY;
    "auto.create.topics.enable" Boolean Some("true"), High ReadOnly Any, Honoured
        "Whether unknown topics are created with the broker's defaults when a client requests them. Defaults to \
         false if a client listener is reachable from other machines.";
    "create.topic.policy.class.name" Class None, Low ReadOnly Any, Refused NO_POLICY;
    "default.replication.factor" Int Some("1"), Medium ReadOnly Any, Honoured
        "Default replication factor for new topics. If unset, the number of brokers is used, up to three.";
    "delete.topic.enable" Boolean Some("true"), High ReadOnly Any, Honoured
        "Whether topics can be deleted; otherwise DeleteTopics is refused.";
    "deleted.topic.retention.ms" Long Some("0"), Medium Cluster AtLeast(0), Honoured
        "How long a deleted topic stays recoverable with `goatq topic undelete`, unless a disk runs short of space. \
         With 0, a deletion is final. If the brokers differ, the longest applies.";
    "max.metadata.bytes" Long Some("-1"), Low Cluster AtLeast(-1), Honoured
        "Memory that topics, ACLs, configs, users and tokens may take on each node. Beyond it, the active controller \
         refuses to add any. -1 means an eighth of that node's memory.";
    "max.replicas.per.broker" Int Some("-1"), Medium Cluster AtLeast(-1), Honoured
        "The active controller refuses new partitions that would give a broker more replicas than this. -1 means one \
         for every 16 KiB of that node's memory if it is a broker too, and otherwise no limit.";
    "max.request.partition.size.limit" Int Some("2000"), Medium ReadOnly AtLeast(1), Honoured
        "Maximum number of partitions in a DescribeTopicPartitions response.";
    "min.insync.replicas" Int Some("1"), High Cluster AtLeast(1), Honoured
        "Minimum number of in-sync replicas that must have an acks=all write. With a smaller ISR, the write is \
         rejected.";
    "num.partitions" Int Some("1"), Medium ReadOnly AtLeast(1), Honoured
        "Default number of partitions for new topics. The active controller's value applies, but a broker that sets \
         it uses its own for the topics that it creates automatically.";
    "unclean.leader.election.enable" Boolean Some("false"), High Cluster Any, Honoured UNCLEAN_ELECTION;
    "undeleted.topic.grace.ms" Long Some("3600000"), Low Cluster AtLeast(0), Honoured
        "How long a topic ignores retention.ms after `goatq topic undelete`, so that there is time to raise it.";
}
