//! The newer group protocols: consumer (KIP-848), share (KIP-932), streams (KIP-1071).

use super::{
    NO_JAVA, NO_WARMUP, ONE_ASSIGNOR, OWN_PURGATORY, OWN_RUNTIME, OWN_SHARE_INIT, OWN_STATES, OWN_SUBSCRIPTIONS,
    STICKY_ONLY,
};
use crate::key::Valid::{Any, AtLeast, Between, ListOf, OneOfIgnoringCase};
use crate::key::keys;

keys! { pub(super) KEYS:
    "errors.deadletterqueue.auto.create.topics.enable" Boolean Some("false"), Medium Cluster Any, Honoured
        "Whether the broker creates a share group's dead-letter topic if it does not exist.";
    "errors.deadletterqueue.topic.name.prefix" Text Some("dlq."), Medium Cluster Any, Honoured
        "Prefix that the name of a dead-letter topic must have, unless it is a queue itself; empty for no \
         restriction.";
    "group.consumer.assignment.interval.ms" Int Some("1000"), Medium Cluster AtLeast(0), Honoured
        "Default minimum time between two assignments of a consumer group.";
    "group.consumer.assignor.offload.enable" Boolean Some("true"), Medium ReadOnly Any, Honoured
        "Whether background threads compute the assignments of large consumer groups.";
    "group.consumer.assignors" List Some("uniform,range"), Medium ReadOnly ListOf(&["uniform", "range"]), Honoured
        "Server-side assignors available to consumer groups: uniform and range. The first is the default.";
    "group.consumer.heartbeat.interval.ms" Int Some("5000"), Medium ReadOnly AtLeast(1), Honoured
        "Default heartbeat interval for consumer group members.";
    "group.consumer.max.assignment.interval.ms" Int Some("15000"), Medium ReadOnly AtLeast(0), Honoured
        "Maximum value of the group config consumer.assignment.interval.ms.";
    "group.consumer.max.heartbeat.interval.ms" Int Some("15000"), Medium ReadOnly AtLeast(1), Honoured
        "Maximum value of the group config consumer.heartbeat.interval.ms.";
    "group.consumer.max.session.timeout.ms" Int Some("60000"), Medium ReadOnly AtLeast(1), Honoured
        "Maximum value of the group config consumer.session.timeout.ms.";
    "group.consumer.max.size" Int Some("2147483647"), Medium ReadOnly AtLeast(1), Honoured
        "Maximum number of members in a consumer group.";
    "group.consumer.migration.policy" Text Some("bidirectional"),
        Medium ReadOnly OneOfIgnoringCase(&["DISABLED", "DOWNGRADE", "UPGRADE", "BIDIRECTIONAL"]),
        Honoured "Online migration between group protocols. UPGRADE converts a classic group when a member with \
         group.protocol=consumer joins, DOWNGRADE converts it back after the last such member has left, \
         BIDIRECTIONAL allows both, and DISABLED allows neither and keeps classic members out of consumer groups.";
    "group.consumer.min.assignment.interval.ms" Int Some("0"), Medium ReadOnly AtLeast(0), Honoured
        "Minimum value of the group config consumer.assignment.interval.ms.";
    "group.consumer.min.heartbeat.interval.ms" Int Some("5000"), Medium ReadOnly AtLeast(1), Honoured
        "Minimum value of the group config consumer.heartbeat.interval.ms.";
    "group.consumer.min.session.timeout.ms" Int Some("45000"), Medium ReadOnly AtLeast(1), Honoured
        "Minimum value of the group config consumer.session.timeout.ms.";
    "group.consumer.regex.refresh.interval.ms" Int Some("600000"), Medium ReadOnly AtLeast(10000),
        Inert OWN_SUBSCRIPTIONS;
    "group.consumer.session.timeout.ms" Int Some("45000"), Medium ReadOnly AtLeast(1), Honoured
        "Default session timeout for consumer groups. A member that sends no heartbeat for this long is removed.";
    "group.share.assignment.interval.ms" Int Some("1000"), Medium Cluster AtLeast(0), Honoured
        "Default minimum time between two assignments of a share group.";
    "group.share.assignor.offload.enable" Boolean Some("true"), Medium ReadOnly Any, Honoured
        "Whether background threads compute the assignments of large share groups.";
    "group.share.assignors" List Some("simple"), Medium ReadOnly ListOf(&["simple"]), Inert ONE_ASSIGNOR;
    "group.share.delivery.count.limit" Int Some("5"), Medium ReadOnly Between(2, 10), Honoured
        "Maximum number of delivery attempts before a share group archives a record.";
    "group.share.dlq.manager.class.name" Text None, Medium ReadOnly Any, Inert NO_JAVA;
    "group.share.heartbeat.interval.ms" Int Some("5000"), Medium ReadOnly AtLeast(1), Honoured
        "Default heartbeat interval for share group members.";
    "group.share.initialize.retry.interval.ms" Int Some("30000"), Low ReadOnly AtLeast(1), Inert OWN_SHARE_INIT;
    "group.share.max.assignment.interval.ms" Int Some("15000"), Medium ReadOnly AtLeast(0), Honoured
        "Maximum value of the group config share.assignment.interval.ms.";
    "group.share.max.delivery.count.limit" Int Some("10"), Medium ReadOnly Between(5, 25), Honoured
        "Maximum value of the group config share.delivery.count.limit, except in a queue.";
    "group.share.max.heartbeat.interval.ms" Int Some("15000"), Medium ReadOnly AtLeast(1), Honoured
        "Maximum value of the group config share.heartbeat.interval.ms.";
    "group.share.max.partition.max.record.locks" Int Some("4000"), Medium ReadOnly Between(2000, 10000), Honoured
        "Maximum value of the group config share.partition.max.record.locks.";
    "group.share.max.record.lock.duration.ms" Int Some("60000"), Medium ReadOnly Between(30000, 3600000), Honoured
        "Maximum value of the group config share.record.lock.duration.ms.";
    "group.share.max.session.timeout.ms" Int Some("60000"), Medium ReadOnly AtLeast(1), Honoured
        "Maximum value of the group config share.session.timeout.ms.";
    "group.share.max.share.sessions" Int Some("2000"), Medium ReadOnly AtLeast(1), Honoured
        "Maximum number of share sessions on this broker, without those of queues.";
    "group.share.max.size" Int Some("200"), Medium ReadOnly Between(1, 1000), Honoured
        "Maximum number of members in a share group that is no queue.";
    "group.share.min.assignment.interval.ms" Int Some("0"), Medium ReadOnly AtLeast(0), Honoured
        "Minimum value of the group config share.assignment.interval.ms.";
    "group.share.min.delivery.count.limit" Int Some("2"), Medium ReadOnly Between(2, 5), Honoured
        "Minimum value of the group config share.delivery.count.limit.";
    "group.share.min.heartbeat.interval.ms" Int Some("5000"), Medium ReadOnly AtLeast(1), Honoured
        "Minimum value of the group config share.heartbeat.interval.ms.";
    "group.share.min.partition.max.record.locks" Int Some("100"), Medium ReadOnly Between(100, 2000), Honoured
        "Minimum value of the group config share.partition.max.record.locks.";
    "group.share.min.record.lock.duration.ms" Int Some("15000"), Medium ReadOnly Between(1000, 30000), Honoured
        "Minimum value of the group config share.record.lock.duration.ms.";
    "group.share.min.session.timeout.ms" Int Some("45000"), Medium ReadOnly AtLeast(1), Honoured
        "Minimum value of the group config share.session.timeout.ms.";
    "group.share.partition.max.record.locks" Int Some("2000"), Medium ReadOnly Between(100, 10000), Honoured
        "Maximum number of in-flight records per share partition.";
    "group.share.persister.class.name" Text None, Medium ReadOnly Any, Inert NO_JAVA;
    "group.share.record.lock.duration.ms" Int Some("30000"), Medium ReadOnly Between(1000, 3600000), Honoured
        "How long a share group member holds a record's acquisition lock before the record can be redelivered.";
    "group.share.session.timeout.ms" Int Some("45000"), Medium ReadOnly AtLeast(1), Honoured
        "Default session timeout for share groups. A member that sends no heartbeat for this long is removed.";
    "group.streams.acceptable.recovery.lag" Long Some("10000"), Medium ReadOnly AtLeast(0), Inert NO_WARMUP;
    "group.streams.assignment.interval.ms" Int Some("1000"), Medium Cluster AtLeast(0), Honoured
        "Default minimum time between two task assignments of a streams group.";
    "group.streams.assignor.offload.enable" Boolean Some("true"), Medium ReadOnly Any, Honoured
        "Whether background threads compute the assignments of large streams groups.";
    "group.streams.assignors" List Some("sticky"), Medium ReadOnly Any, Inert STICKY_ONLY;
    "group.streams.heartbeat.interval.ms" Int Some("5000"), Medium ReadOnly AtLeast(1), Honoured
        "Default heartbeat interval for streams group members.";
    "group.streams.initial.rebalance.delay.ms" Int Some("3000"), Medium ReadOnly AtLeast(0), Honoured
        "Default time that a streams group waits for more members before its first assignment.";
    "group.streams.max.assignment.interval.ms" Int Some("15000"), Medium ReadOnly AtLeast(0), Honoured
        "Maximum value of the group config streams.assignment.interval.ms.";
    "group.streams.max.heartbeat.interval.ms" Int Some("15000"), Medium ReadOnly AtLeast(1), Honoured
        "Maximum value of the group config streams.heartbeat.interval.ms.";
    "group.streams.max.session.timeout.ms" Int Some("60000"), Medium ReadOnly AtLeast(1), Honoured
        "Maximum value of the group config streams.session.timeout.ms.";
    "group.streams.max.size" Int Some("2147483647"), Medium ReadOnly AtLeast(1), Honoured
        "Maximum number of members in a streams group.";
    "group.streams.max.standby.replicas" Int Some("2"), Medium ReadOnly AtLeast(0), Honoured
        "Maximum value of the group config streams.num.standby.replicas.";
    "group.streams.max.warmup.replicas" Int Some("20"), Medium ReadOnly AtLeast(0), Inert NO_WARMUP;
    "group.streams.min.assignment.interval.ms" Int Some("0"), Medium ReadOnly AtLeast(0), Honoured
        "Minimum value of the group config streams.assignment.interval.ms.";
    "group.streams.min.heartbeat.interval.ms" Int Some("5000"), Medium ReadOnly AtLeast(1), Honoured
        "Minimum value of the group config streams.heartbeat.interval.ms.";
    "group.streams.min.session.timeout.ms" Int Some("45000"), Medium ReadOnly AtLeast(1), Honoured
        "Minimum value of the group config streams.session.timeout.ms.";
    "group.streams.min.task.offset.interval.ms" Int Some("15000"), Medium ReadOnly AtLeast(1), Honoured
        "Minimum value of the group config streams.task.offset.interval.ms.";
    "group.streams.num.standby.replicas" Int Some("0"), Medium ReadOnly AtLeast(0), Honoured
        "Default number of standby tasks for each stateful task.";
    "group.streams.num.warmup.replicas" Int Some("2"), Medium ReadOnly AtLeast(0), Inert NO_WARMUP;
    "group.streams.rack.aware.assignment.tags" List Some(""), Low ReadOnly Any, Honoured
        "Default client tags whose values should differ between the copies of a task.";
    "group.streams.session.timeout.ms" Int Some("45000"), Medium ReadOnly AtLeast(1), Honoured
        "Default time without a heartbeat after which a member is removed from its streams group.";
    "group.streams.task.offset.interval.ms" Int Some("60000"), Medium ReadOnly AtLeast(1), Honoured
        "Default interval at which streams group members report their changelog offsets.";
    "group.streams.topology.description.plugin.class" Class None, Medium ReadOnly Any, Inert
        "The group coordinator keeps topology descriptions itself.";
    "share.coordinator.append.linger.ms" Int Some("-1"), Medium ReadOnly AtLeast(-1), Inert OWN_RUNTIME;
    "share.coordinator.cached.buffer.max.bytes" Int Some("1048588"), Medium Cluster AtLeast(524288), Inert OWN_RUNTIME;
    "share.coordinator.cold.partition.snapshot.interval.ms" Int Some("300000"), Low ReadOnly AtLeast(1), Inert OWN_STATES;
    "share.coordinator.load.buffer.size" Int Some("5242880"), High ReadOnly AtLeast(1), Honoured
        "Read size in bytes when the share coordinator loads its state.";
    "share.coordinator.snapshot.update.records.per.snapshot" Int Some("500"), Medium ReadOnly Between(0, 500),
        Inert OWN_STATES;
    "share.coordinator.state.topic.compression.codec" Int Some("0"), High ReadOnly Any, Honoured
        "Compression codec for __share_group_state: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.";
    "share.coordinator.state.topic.min.isr" Short Some("2"), High ReadOnly AtLeast(1), Honoured
        "min.insync.replicas for __share_group_state, capped at its replication factor.";
    "share.coordinator.state.topic.num.partitions" Int Some("50"), High ReadOnly AtLeast(1), Honoured
        "Number of partitions in __share_group_state. Do not change it after the topic is created.";
    "share.coordinator.state.topic.prune.interval.ms" Int Some("300000"), Low ReadOnly AtLeast(1), Inert OWN_STATES;
    "share.coordinator.state.topic.replication.factor" Short Some("3"), High ReadOnly AtLeast(1), Honoured
        "Replication factor of __share_group_state. If unset, the number of brokers is used, up to three.";
    "share.coordinator.state.topic.segment.bytes" Int Some("104857600"), High ReadOnly AtLeast(1), Honoured
        "Segment size of __share_group_state, in bytes.";
    "share.coordinator.threads" Int Some("1"), Medium ReadOnly AtLeast(1), Inert OWN_RUNTIME;
    "share.coordinator.write.timeout.ms" Int Some("5000"), High ReadOnly AtLeast(1), Honoured
        "How long a share state write may wait to become durable before it times out.";
    "share.fetch.purgatory.purge.interval.requests" Int Some("1000"), Medium ReadOnly Any, Inert OWN_PURGATORY;
}
