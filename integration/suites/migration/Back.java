import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

/** The way back to Kafka of docs/reference/mirrors.md, with MirrorMaker 2 and the properties on that page. */
final class Back {
    private static final String SETTINGS = """
        offsets.topic.num.partitions=3
        transaction.state.log.num.partitions=3
        group.initial.rebalance.delay.ms=0
        """;
    private static final String ORDERS = "orders";
    /** Exists only on goatQ, and has configs that Kafka lacks. */
    private static final String JOBS = "jobs";
    private static final int PARTITIONS = 3;

    private final Testbed bed;
    private final Admin kafka;
    private final Admin goatq;
    private int sent;

    private Back(Testbed bed) throws Exception {
        this.bed = bed;
        kafka = bed.startKafka("", SETTINGS);
        goatq = bed.startGoatq(SETTINGS);
    }

    public static void main(String[] arguments) throws Exception {
        var test = new Back(new Testbed(arguments));
        var consumed = new ArrayList<Records.Digest>();
        test.moveToGoatq(consumed);
        test.moveBack(consumed);
        System.exit(0);
    }

    /** Writes three transactions, and aborts the second. */
    private void write(String servers, String topic) {
        try (var producer = Testbed.producer(servers, Map.of("transactional.id", "writer"))) {
            producer.initTransactions();
            for (int transaction = 0; transaction < 3; transaction++) {
                producer.beginTransaction();
                for (int i = 0; i < 300; i++) {
                    var text = Integer.toString(sent++).getBytes(UTF_8);
                    var record = new ProducerRecord<>(topic, i % PARTITIONS, text, text);
                    record.headers().add("number", text);
                    producer.send(record);
                }
                producer.flush();
                if (transaction == 1) {
                    producer.abortTransaction();
                } else {
                    producer.commitTransaction();
                }
            }
        }
    }

    /** Has a group read the rest of the orders, and commit. */
    private static void consume(String servers, String group, List<Records.Digest> into) throws Exception {
        try (var consumer = Records.consumer(servers, Map.of("group.id", group, "isolation.level", "read_committed"))) {
            consumer.subscribe(List.of(ORDERS));
            Testbed.until("the group has partitions", () -> {
                Records.poll(consumer, into);
                return !consumer.assignment().isEmpty();
            });
            Records.drain(consumer, into);
            consumer.commitSync();
        }
    }

    private void moveToGoatq(List<Records.Digest> consumed) throws Exception {
        Testbed.createTopic(kafka, ORDERS, PARTITIONS, Map.of());
        write(bed.kafka, ORDERS);
        consume(bed.kafka, "readers", consumed);
        bed.mirror("create", "m", "--source", bed.kafka);
        Testbed.until("the mirror has caught up", () -> Testbed.total(goatq, ORDERS) == Testbed.total(kafka, ORDERS));
        var promotion = bed.mirror("promote", "m");
        Testbed.check(promotion.path("promoted").asBoolean(), promotion);
        bed.run("mirror", "delete", "m");
        write(bed.goatq, ORDERS);
        Testbed.createTopic(goatq, JOBS, PARTITIONS, Map.of("queue.enable", "true", "durability", "fsync"));
        write(bed.goatq, JOBS);
    }

    /** Starts MirrorMaker with the page's properties, adjusted to one Kafka node. */
    private Process startMirrorMaker() throws Exception {
        var page = Files.readString(Path.of(System.getProperty("docs"), "reference/mirrors.md"));
        var properties = page.substring(page.indexOf("clusters=goatq,kafka")).split("```")[0]
            .replace("goatq-1:9092", bed.goatq).replace("kafka-1:9092", bed.kafka);
        for (var prefix : List.of("", "checkpoints.topic.", "heartbeats.topic.", "offset-syncs.topic.",
                "offset.storage.", "status.storage.", "config.storage.")) {
            properties += prefix + "replication.factor=1\n";
        }
        return bed.spawnJava("mm2", "-XX:TieredStopAtLevel=1", "org.apache.kafka.connect.mirror.MirrorMaker",
            properties + "plugin.discovery=service_load\n");
    }

    private Map<TopicPartition, Long> offsetsOnKafka(String group) throws Exception {
        var offsets = new HashMap<TopicPartition, Long>();
        Map<TopicPartition, OffsetAndMetadata> found =
            kafka.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get();
        found.forEach((partition, committed) -> offsets.put(partition, committed.offset()));
        return offsets;
    }

    private void moveBack(List<Records.Digest> consumed) throws Exception {
        kafka.deleteTopics(List.of(ORDERS)).all().get();
        var mirrorMaker = startMirrorMaker();
        Testbed.until("MirrorMaker copies", () -> {
            Testbed.check(mirrorMaker.isAlive(), "MirrorMaker has exited");
            return Testbed.total(kafka, ORDERS) > 0;
        });
        var lagging = new ArrayList<Records.Digest>();
        consume(bed.goatq, "laggards", lagging);
        write(bed.goatq, ORDERS);
        consume(bed.goatq, "readers", consumed);

        for (var topic : List.of(ORDERS, JOBS)) {
            var expected = Records.read(bed.goatq, topic, "read_committed");
            Testbed.until(topic + " is copied", () -> Testbed.total(kafka, topic) >= expected.size());
            Records.compare(topic, renumbered(expected), Records.read(bed.kafka, topic, "read_uncommitted"));
        }
        Testbed.until("the groups' offsets are copied", () -> offsetsOnKafka("laggards").size() == PARTITIONS
            && offsetsOnKafka("readers").equals(Testbed.offsets(kafka, ORDERS, OffsetSpec.latest())));
        mirrorMaker.destroy();
        mirrorMaker.waitFor();

        write(bed.kafka, ORDERS);
        var all = renumbered(Records.read(bed.kafka, ORDERS, "read_committed"));
        consume(bed.kafka, "readers", consumed);
        Records.compare("the group that had caught up", all, renumbered(consumed));
        consume(bed.kafka, "laggards", lagging);
        var keys = lagging.stream().map(Records.Digest::key).distinct().toList();
        Testbed.check(keys.size() == all.size(), "the lagging group read " + keys.size() + " of " + all.size());
        Testbed.report("the lagging group skipped no record, and repeated %d", lagging.size() - all.size());
    }

    /** Numbers each partition's records from 0, as MirrorMaker does. */
    private static List<Records.Digest> renumbered(List<Records.Digest> digests) {
        var next = new long[PARTITIONS];
        return digests.stream().map(it -> new Records.Digest(
            it.partition(), next[it.partition()]++, it.timestamp(), it.key(), it.headers(), it.valueCrc())).toList();
    }
}
