package goatq;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.admin.SharePartitionOffsetInfo;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.GroupType;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.GroupIdNotFoundException;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Share groups (KIP-932): several members take records of one partition, each record goes to one of them. */
final class Shares {
    private final Checks checks;

    Shares(Checks checks) {
        this.checks = checks;
    }

    /** A group that begins with the first record. */
    private String group(String suffix, String... settings) throws Exception {
        String group = checks.prefix + "-share-" + suffix;
        List<AlterConfigOp> ops = new ArrayList<>();
        ops.add(set("share.auto.offset.reset=earliest"));
        for (String setting : settings) {
            ops.add(set(setting));
        }
        checks.admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, group), ops)).all().get();
        return group;
    }

    private static AlterConfigOp set(String setting) {
        String[] parts = setting.split("=", 2);
        return new AlterConfigOp(new ConfigEntry(parts[0], parts[1]), AlterConfigOp.OpType.SET);
    }

    private KafkaShareConsumer<String, String> consumer(String group, String topic, String mode) {
        Properties p = new Properties();
        p.putAll(checks.connection());
        p.put("group.id", group);
        p.put("share.acknowledgement.mode", mode);
        p.put("max.poll.records", "50");
        var consumer = new KafkaShareConsumer<>(p, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        return consumer;
    }

    private int assignedMembers(String group) throws Exception {
        var described = checks.admin.describeShareGroups(List.of(group)).describedGroups().get(group);
        try {
            var members = described.get().members();
            return (int) members.stream().filter(member -> !member.assignment().topicPartitions().isEmpty()).count();
        } catch (ExecutionException e) {
            if (e.getCause() instanceof GroupIdNotFoundException) {
                return 0;
            }
            throw e;
        }
    }

    /** Three members share one partition. Each record is read once. */
    String queue() throws Exception {
        String topic = checks.topic("share-queue", 1);
        String group = group("queue");
        Map<Long, Integer> seen = new ConcurrentHashMap<>();
        Set<Integer> busy = ConcurrentHashMap.newKeySet();
        List<Thread> members = new ArrayList<>();
        for (int i = 0; i < 3; i++) {
            int member = i;
            members.add(new Thread(() -> {
                try (var consumer = consumer(group, topic, "implicit")) {
                    while (!Thread.interrupted() && seen.size() < Checks.RECORDS) {
                        for (var record : consumer.poll(Duration.ofMillis(200))) {
                            seen.merge(record.offset(), 1, Integer::sum);
                            busy.add(member);
                        }
                    }
                    // What is not committed by then would go to those who still read.
                    consumer.commitSync();
                }
            }));
        }
        members.forEach(Thread::start);
        // A late member waits for the next assignment, and the others could read everything meanwhile.
        Checks.until(() -> assignedMembers(group) == 3, "three members have the partition");
        for (int from = 0; from < Checks.RECORDS; from += 100) {
            checks.produce(topic, "lz4", from, from + 100, 0);
        }
        Checks.until(() -> seen.size() == Checks.RECORDS, "all records are read by three members");
        for (Thread member : members) {
            member.join();
        }
        Checks.check(busy.size() == 3, "members that got records: " + busy);
        Checks.check(seen.values().stream().allMatch(times -> times == 1), "a record is read twice");
        return "";
    }

    /** Reads until there are `count` records, each with how often it was delivered. */
    private static List<ConsumerRecord<String, String>> read(KafkaShareConsumer<String, String> consumer, int count)
            throws Exception {
        List<ConsumerRecord<String, String>> read = new ArrayList<>();
        Checks.until(() -> {
            consumer.poll(Duration.ofMillis(500)).forEach(read::add);
            return read.size() >= count;
        }, count + " records are read");
        return read;
    }

    private static void commit(KafkaShareConsumer<String, String> consumer) {
        consumer.commitSync().forEach((partition, error) -> Checks.check(error.isEmpty(), partition + ": " + error));
    }

    /** What is released comes again, what is rejected does not, and what a member leaves behind goes to the next. */
    String acknowledge() throws Exception {
        String topic = checks.topic("share-acknowledge", 1);
        String group = group("acknowledge", "share.record.lock.duration.ms=15000");
        checks.produce(topic, "none", 0, 30, 0);
        try (var consumer = consumer(group, topic, "explicit")) {
            for (var record : read(consumer, 30)) {
                var said = List.of(AcknowledgeType.ACCEPT, AcknowledgeType.RELEASE, AcknowledgeType.REJECT);
                consumer.acknowledge(record, said.get((int) record.offset() % 3));
            }
            commit(consumer);
            var again = read(consumer, 10);
            for (var record : again) {
                Checks.check(record.offset() % 3 == 1, "offset " + record.offset() + " comes again");
                Checks.check(record.deliveryCount().orElseThrow() == 2, "delivered " + record.deliveryCount());
                consumer.acknowledge(record, AcknowledgeType.RENEW);
            }
            commit(consumer);
            // The client hands them out anew, without asking the broker.
            var renewed = read(consumer, 10);
            Checks.check(renewed.get(0).deliveryCount().orElseThrow() == 2, "a renewal is no delivery");
            renewed.subList(0, 5).forEach(record -> consumer.acknowledge(record, AcknowledgeType.ACCEPT));
            renewed.subList(5, 10).forEach(record -> consumer.acknowledge(record, AcknowledgeType.RELEASE));
            commit(consumer);
        }
        try (var consumer = consumer(group, topic, "explicit")) {
            Set<Long> left = new HashSet<>();
            read(consumer, 5).forEach(record -> left.add(record.offset()));
            Checks.check(left.equals(Set.of(16L, 19L, 22L, 25L, 28L)), "left are " + left);
        }
        return "";
    }

    /** With `read_committed` what was aborted is nobody's. */
    String transactions() throws Exception {
        String topic = checks.topic("share-transactions", 1);
        String group = group("transactions", "share.isolation.level=read_committed");
        try (var producer = checks.transactional(group)) {
            for (int i = 0; i < 6; i++) {
                producer.beginTransaction();
                for (int record = 0; record < 5; record++) {
                    producer.send(new ProducerRecord<>(topic, i % 2 == 0 ? "committed" : "aborted"));
                }
                if (i % 2 == 0) {
                    producer.commitTransaction();
                } else {
                    producer.abortTransaction();
                }
            }
        }
        try (var consumer = consumer(group, topic, "implicit")) {
            var read = read(consumer, 15);
            Checks.check(read.size() == 15, read.size() + " records are read");
            Checks.check(read.stream().allMatch(record -> record.value().equals("committed")), "aborted records are read");
            commit(consumer);
        }
        awaitEnd(group);
        return "";
    }

    private List<SharePartitionOffsetInfo> offsets(String group) throws Exception {
        var all = checks.admin.listShareGroupOffsets(Map.of(group, new ListShareGroupOffsetsSpec()));
        return all.partitionsToOffsetInfo(group).get().values().stream().filter(Objects::nonNull).toList();
    }

    /** Where the group begins may be told later than that it is done with all behind it. */
    private void awaitEnd(String group) throws Exception {
        Checks.until(() -> offsets(group).stream().allMatch(one -> one.lag().orElse(-1L) == 0), "the group is at the end");
    }

    String adminCalls() throws Exception {
        String topic = checks.topic("share-admin", 1);
        String group = group("admin");
        checks.produce(topic, "none", 0, 20, 0);
        try (var consumer = consumer(group, topic, "implicit")) {
            read(consumer, 20);
            commit(consumer);
            var described = checks.admin.describeShareGroups(List.of(group)).all().get().get(group);
            Checks.check(described.members().size() == 1, "members " + described.members());
            var assigned = described.members().iterator().next().assignment().topicPartitions();
            Checks.check(assigned.equals(Set.of(new TopicPartition(topic, 0))), "assigned " + assigned);
        }
        var listed = checks.admin.listGroups().all().get().stream().filter(one -> one.groupId().equals(group)).toList();
        Checks.check(listed.size() == 1 && listed.get(0).type().orElseThrow() == GroupType.SHARE, "listed " + listed);
        awaitEnd(group);
        checks.admin.alterShareGroupOffsets(group, Map.of(new TopicPartition(topic, 0), 7L)).all().get();
        Checks.check(offsets(group).get(0).startOffset() == 7, "offsets " + offsets(group));
        try (var consumer = consumer(group, topic, "implicit")) {
            Checks.check(read(consumer, 13).get(0).offset() == 7, "the group begins where it was set");
        }
        checks.admin.deleteShareGroupOffsets(group, Set.of(topic)).all().get();
        Checks.check(offsets(group).isEmpty(), "offsets are deleted, but there are " + offsets(group));
        checks.admin.deleteShareGroups(List.of(group)).all().get();
        Checks.check(checks.admin.listGroups().all().get().stream().noneMatch(one -> one.groupId().equals(group)), "gone");
        return "";
    }
}
