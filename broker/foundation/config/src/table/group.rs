//! Group config keys, and the broker keys that set their defaults and bounds.

use super::{NO_WARMUP, STICKY_ONLY};
use crate::key::Valid::{Any, AtLeast, Between, OneOf, Ratio, ShareStart};
use crate::key::keys;
use crate::queue::MAX_DELAY_MS;

keys! { pub(super) KEYS:
    "consumer.assignment.interval.ms" Int Some("1000"), Medium Cluster AtLeast(0), Honoured
        "Minimum time between two assignments of the consumer group.";
    "consumer.heartbeat.interval.ms" Int Some("5000"), Medium Cluster AtLeast(1), Honoured
        "Heartbeat interval for members of the consumer group.";
    "consumer.session.timeout.ms" Int Some("45000"), Medium Cluster AtLeast(1), Honoured
        "A member that sends no heartbeat for this long is removed from the consumer group.";
    "errors.deadletterqueue.copy.record.enable" Boolean Some("false"), Medium Cluster Any, Honoured
        "Whether a dead letter has the key, value and headers of its record, besides the record's position.";
    "errors.deadletterqueue.topic.name" Text Some(""), Medium Cluster Any, Honoured
        "Topic for the share group's records that are rejected, expire or reach the delivery limit; empty for none.";
    "queue.delay.ms" Long Some("-1"), Medium Cluster Between(-1, MAX_DELAY_MS), Honoured
        "Time from a record's timestamp until this share group receives it, unless its headers set a delay; -1 for \
         the topic's queue.delivery.delay.ms.";
    "queue.fairness.header" Text Some(""), Medium Cluster Any, Honoured
        "Header whose value names a record's tenant. The share group serves tenants in turn.";
    "queue.filter" Text Some(""), Medium Cluster Any, Honoured
        "Comma-separated conditions on headers, such as region=eu, kind!=test, urgent or !draft. The share group \
         skips records that fail any of them.";
    "queue.lookahead.records" Int Some("20000"), Low Cluster Between(10, 1_000_000), Honoured
        "Unfinished records per partition among which priorities and key order choose. Each takes about 200 \
         bytes of memory.";
    "queue.max.depth" Long Some("-1"), Medium Cluster AtLeast(-1), Honoured
        "Number of unfinished records in one partition at which queue.overflow applies; -1 for no limit.";
    "queue.ordering" Text Some("none"), Medium Cluster OneOf(&["none", "key"]), Honoured
        "With key, the share group receives the records of each key in order, and different keys in parallel.";
    "queue.overflow" Text Some("reject"), Medium Cluster OneOf(&["reject", "dead-letter"]), Honoured
        "What happens when the backlog reaches queue.max.depth or the topic's retention.bytes: the broker rejects \
         producers, or dead-letters the oldest records.";
    "queue.paused" Boolean Some("false"), Medium Cluster Any, Honoured
        "Whether the share group's members get no new records. Producers go on, and members can finish the records \
         that they hold. Needs format level 6.";
    "queue.retry.backoff.jitter" Double Some("0.2"), Low Cluster Ratio(0.0, 1.0), Honoured
        "Largest fraction of the retry backoff that the broker adds at random.";
    "queue.retry.backoff.max.ms" Long Some("900000"), Medium Cluster Between(0, MAX_DELAY_MS), Honoured
        "Value at which the retry backoff stops growing, before jitter.";
    "queue.retry.backoff.ms" Long Some("0"), Medium Cluster Between(0, MAX_DELAY_MS), Honoured
        "Time between a record's first failed delivery and its second delivery; 0 always redelivers at once.";
    "queue.retry.backoff.multiplier" Double Some("2.0"), Low Cluster Ratio(1.0, 100.0), Honoured
        "Factor by which the retry backoff grows with each further failed delivery.";
    "queue.single.active.consumer" Boolean Some("false"), Medium Cluster Any, Honoured
        "Whether only one member of the share group at a time receives the records of a partition.";
    "queue.sqs.created.ms" Long Some("-1"), Low Cluster AtLeast(-1), Honoured
        "When the SQS API created the queue, in Unix milliseconds. That API deletes only such queues.";
    "queue.sqs.deduplication.by.content" Boolean Some("false"), Low Cluster Any, Honoured
        "SQS's ContentBasedDeduplication: whether a hash of the body is the default deduplication id in a FIFO queue.";
    "queue.sqs.deduplication.scope" Text Some("queue"), Low Cluster OneOf(&["queue", "messageGroup"]), Honoured
        "SQS's DeduplicationScope: whether a deduplication id applies to the whole FIFO queue or to one message group.";
    "queue.sqs.hide.received" Boolean Some("true"), Low Cluster Any, Honoured
        "With false, SQS's default VisibilityTimeout is 0 instead of share.record.lock.duration.ms.";
    "queue.sqs.max.message.bytes" Int Some("1048576"), Low Cluster Between(1_024, 1_048_576), Honoured
        "SQS's MaximumMessageSize. It does not apply to Kafka producers.";
    "queue.sqs.modified.ms" Long Some("-1"), Low Cluster AtLeast(-1), Honoured
        "When the SQS API last changed the queue's attributes, in Unix milliseconds.";
    "queue.sqs.receive.wait.ms" Int Some("0"), Low Cluster Between(0, 20_000), Honoured
        "How long SQS's ReceiveMessage waits for a message by default.";
    "queue.sqs.redrive.allow.policy" Text Some(""), Low Cluster Any, Honoured
        "SQS's RedriveAllowPolicy, in JSON: which queues may name this one in their RedrivePolicy.";
    "queue.sqs.tags" List Some(""), Low Cluster Any, Honoured
        "The queue's tags in the SQS API, as percent-encoded KEY=VALUE pairs.";
    "queue.sqs.throughput.limit" Text Some("perQueue"), Low Cluster OneOf(&["perQueue", "perMessageGroupId"]), Honoured
        "The FifoThroughputLimit that the SQS API reports. The broker applies no such limit.";
    "queue.topics" Text Some(""), Medium Cluster Any, Honoured
        "Comma-separated topics that the share group reads as a queue, whether or not it has members. Setting it \
         needs Read on them.";
    "queue.ttl.ms" Long Some("-1"), Medium Cluster AtLeast(-1), Honoured
        "Time from when a record is due until it expires for this share group; -1 for the topic's \
         queue.message.ttl.ms.";
    "share.assignment.interval.ms" Int Some("1000"), Medium Cluster AtLeast(0), Honoured
        "Minimum time between two assignments of the share group.";
    "share.auto.offset.reset" Text Some("latest"), Medium Cluster ShareStart, Honoured
        "The share group's initial position in a partition: latest, earliest, or by_duration:PnDTnHnMn.nS before \
         the current time. A partition that is added to a topic which the group already reads starts at offset 0.";
    "share.delivery.count.limit" Int Some("5"), Medium Cluster AtLeast(2), Honoured
        "Maximum number of delivery attempts before the share group archives a record. With queue.topics, it can be \
         1, or 32767 for no limit.";
    "share.heartbeat.interval.ms" Int Some("5000"), Medium Cluster AtLeast(1), Honoured
        "Heartbeat interval for members of the share group.";
    "share.isolation.level" Text Some("read_uncommitted"), Medium Cluster OneOf(&["read_committed", "read_uncommitted"]),
        Honoured "Isolation level of the share group. With read_committed, transactional records are delivered only after \
         they commit.";
    "share.partition.max.record.locks" Int Some("2000"), Medium Cluster AtLeast(100), Honoured
        "Maximum number of in-flight records per partition for the share group. With queue.topics, the default and \
         the maximum are 100,000.";
    "share.record.lock.duration.ms" Int Some("30000"), Medium Cluster AtLeast(1000), Honoured
        "How long a member holds a record's acquisition lock before the record can be redelivered. With \
         queue.topics, it can be 1 second to 12 hours.";
    "share.renew.acknowledge.enable" Boolean Some("true"), Medium Cluster Any, Honoured
        "Whether members of the share group may renew acquisition locks.";
    "share.session.timeout.ms" Int Some("45000"), Medium Cluster AtLeast(1), Honoured
        "A member that sends no heartbeat for this long is removed from the share group.";
    "streams.acceptable.recovery.lag" Long Some("10000"), Medium Cluster AtLeast(0), Inert NO_WARMUP;
    "streams.assignment.interval.ms" Int Some("1000"), Medium Cluster AtLeast(0), Honoured
        "Minimum time between two task assignments of a streams group.";
    "streams.assignor.name" Text Some("sticky"), Medium Cluster OneOf(&["sticky"]), Inert STICKY_ONLY;
    "streams.heartbeat.interval.ms" Int Some("5000"), Medium Cluster AtLeast(1), Honoured
        "Heartbeat interval for streams group members.";
    "streams.initial.rebalance.delay.ms" Int Some("3000"), Medium Cluster AtLeast(0), Honoured
        "Time that a streams group waits for more members before its first assignment.";
    "streams.num.standby.replicas" Int Some("0"), Medium Cluster AtLeast(0), Honoured
        "Number of standby tasks for each stateful task.";
    "streams.num.warmup.replicas" Int Some("2"), Medium Cluster AtLeast(0), Inert NO_WARMUP;
    "streams.rack.aware.assignment.tags" List Some(""), Low Cluster Any, Honoured
        "Client tags whose values should differ between the copies of a task.";
    "streams.session.timeout.ms" Int Some("45000"), Medium Cluster AtLeast(1), Honoured
        "Time without a heartbeat after which a member is removed from its streams group.";
    "streams.task.offset.interval.ms" Int Some("60000"), Medium Cluster AtLeast(1), Honoured
        "Interval at which streams group members report their changelog offsets.";
}

/// The broker keys that set a group key's default and bounds.
pub struct Bounds {
    /// The group key.
    pub(crate) group: &'static str,
    /// The broker key for the default.
    pub default: &'static str,
    /// The broker key for the minimum; empty if there is none.
    pub(crate) min: &'static str,
    /// The broker key for the maximum; empty if there is none.
    pub(crate) max: &'static str,
}

pub(super) const BOUNDS: &[Bounds] = &[
    Bounds {
        group: "consumer.assignment.interval.ms",
        default: "group.consumer.assignment.interval.ms",
        min: "group.consumer.min.assignment.interval.ms",
        max: "group.consumer.max.assignment.interval.ms",
    },
    Bounds {
        group: "consumer.heartbeat.interval.ms",
        default: "group.consumer.heartbeat.interval.ms",
        min: "group.consumer.min.heartbeat.interval.ms",
        max: "group.consumer.max.heartbeat.interval.ms",
    },
    Bounds {
        group: "consumer.session.timeout.ms",
        default: "group.consumer.session.timeout.ms",
        min: "group.consumer.min.session.timeout.ms",
        max: "group.consumer.max.session.timeout.ms",
    },
    Bounds {
        group: "share.assignment.interval.ms",
        default: "group.share.assignment.interval.ms",
        min: "group.share.min.assignment.interval.ms",
        max: "group.share.max.assignment.interval.ms",
    },
    Bounds {
        group: "share.delivery.count.limit",
        default: "group.share.delivery.count.limit",
        min: "group.share.min.delivery.count.limit",
        max: "group.share.max.delivery.count.limit",
    },
    Bounds {
        group: "share.heartbeat.interval.ms",
        default: "group.share.heartbeat.interval.ms",
        min: "group.share.min.heartbeat.interval.ms",
        max: "group.share.max.heartbeat.interval.ms",
    },
    Bounds {
        group: "share.partition.max.record.locks",
        default: "group.share.partition.max.record.locks",
        min: "group.share.min.partition.max.record.locks",
        max: "group.share.max.partition.max.record.locks",
    },
    Bounds {
        group: "share.record.lock.duration.ms",
        default: "group.share.record.lock.duration.ms",
        min: "group.share.min.record.lock.duration.ms",
        max: "group.share.max.record.lock.duration.ms",
    },
    Bounds {
        group: "share.session.timeout.ms",
        default: "group.share.session.timeout.ms",
        min: "group.share.min.session.timeout.ms",
        max: "group.share.max.session.timeout.ms",
    },
    Bounds {
        group: "streams.acceptable.recovery.lag",
        default: "group.streams.acceptable.recovery.lag",
        min: "",
        max: "",
    },
    Bounds {
        group: "streams.assignment.interval.ms",
        default: "group.streams.assignment.interval.ms",
        min: "group.streams.min.assignment.interval.ms",
        max: "group.streams.max.assignment.interval.ms",
    },
    Bounds {
        group: "streams.heartbeat.interval.ms",
        default: "group.streams.heartbeat.interval.ms",
        min: "group.streams.min.heartbeat.interval.ms",
        max: "group.streams.max.heartbeat.interval.ms",
    },
    Bounds {
        group: "streams.initial.rebalance.delay.ms",
        default: "group.streams.initial.rebalance.delay.ms",
        min: "",
        max: "",
    },
    Bounds {
        group: "streams.num.standby.replicas",
        default: "group.streams.num.standby.replicas",
        min: "",
        max: "group.streams.max.standby.replicas",
    },
    Bounds {
        group: "streams.rack.aware.assignment.tags",
        default: "group.streams.rack.aware.assignment.tags",
        min: "",
        max: "",
    },
    Bounds {
        group: "streams.session.timeout.ms",
        default: "group.streams.session.timeout.ms",
        min: "group.streams.min.session.timeout.ms",
        max: "group.streams.max.session.timeout.ms",
    },
    Bounds {
        group: "streams.task.offset.interval.ms",
        default: "group.streams.task.offset.interval.ms",
        min: "group.streams.min.task.offset.interval.ms",
        max: "",
    },
];
