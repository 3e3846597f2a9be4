import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.JsonNode;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.resource.ResourceType;

/** Old compacted topics move by docs/start/migration.md, and stay whole through what follows. */
final class Aged {
    private static final String LOGIN = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    private static final String SETTINGS = """
        authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
        super.users=User:ANONYMOUS
        offsets.topic.num.partitions=3
        log.cleaner.backoff.ms=500
        log.initial.task.delay.ms=0
        listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT
        sasl.enabled.mechanisms=PLAIN
        listener.name.sasl_plaintext.plain.sasl.jaas.config=%s user_mirror="secret";
        """.formatted(LOGIN);

    private final Testbed bed;
    private final Admin kafka;
    private final Admin goatq;
    /** Kafka's listener for the mirror's user, and that user's client properties for both clusters. */
    private final String source;
    private final String config;
    /** Kafka's cleaner runs on the first, and never on the second. */
    private final OldTopic cleaned;
    private final OldTopic dirty;

    private Aged(Testbed bed) throws Exception {
        this.bed = bed;
        source = bed.reserveAddress();
        config = bed.write("mirror.properties", """
            security.protocol=SASL_PLAINTEXT
            sasl.mechanism=PLAIN
            sasl.jaas.config=%s username="mirror" password="secret";
            """.formatted(LOGIN));
        kafka = bed.startKafka(",SASL_PLAINTEXT://" + source, SETTINGS + "log.cleaner.min.cleanable.ratio=1");
        goatq = bed.startGoatq(SETTINGS + "default.replication.factor=2\nlog.cleaner.min.cleanable.ratio=0", true);
        kafka.createAcls(Switch.MIRROR_RIGHTS).all().get();
        cleaned = new OldTopic(bed, kafka, "cleaned", Map.of("min.cleanable.dirty.ratio", "0"));
        dirty = new OldTopic(bed, kafka, "dirty", Map.of());
    }

    public static void main(String[] arguments) throws Exception {
        var test = new Aged(new Testbed(arguments));
        test.move();
        test.crash();
        test.addReplicas();
        test.restore();
        test.findPlanted();
        test.writeOn();
        System.exit(0);
    }

    private static void commit(Admin admin, String group, long offset) throws Exception {
        var offsets = Map.of(new TopicPartition("cleaned", 0), new OffsetAndMetadata(offset));
        admin.alterConsumerGroupOffsets(group, offsets).all().get();
    }

    /** Waits until the first record of partition 1 is gone. */
    private static void awaitCleaner(String servers, OldTopic topic) throws Exception {
        Testbed.until(topic.name + " is compacted", () -> Records.read(servers, topic.name, "read_committed").stream()
            .noneMatch(record -> record.partition() == 1 && record.offset() == 0));
    }

    /** Compares as the mirror's user on both sides. */
    private JsonNode compare(int status, String here, String there) throws Exception {
        return bed.compare(status, here, "--command-config", config, "--with-cluster", there, "--with-config", config);
    }

    private void checkWhole(Testbed cluster, String when) throws Exception {
        cleaned.checkWhole(cluster.goatq, when);
        dirty.checkWhole(cluster.goatq, when);
        var verified = cluster.run("cluster", "verify");
        Testbed.check(verified.path("repaired_segments").asInt(-1) == 0, verified);
        var report = cluster.compare(0, cluster.goatqSasl, "--command-config", config, "--with-cluster", source,
            "--with-config", config);
        Testbed.check(report.at("/compared/records").asInt() == 2 * OldTopic.PARTITIONS, report);
        Testbed.check(report.at("/compared/offsets").asInt() == 1 && report.path("lag").asLong() == 0, report);
    }

    private void move() throws Exception {
        awaitCleaner(bed.kafka, cleaned);
        cleaned.checkWhole(bed.kafka, "on Kafka");
        dirty.checkWhole(bed.kafka, "on Kafka");
        Testbed.createTopic(kafka, "staying", 1, Map.of());
        var staying = Switch.acl("app", ResourceType.TOPIC, "staying", AclOperation.READ);
        kafka.createAcls(List.of(staying)).all().get();
        commit(kafka, "readers", cleaned.plantedOffsets[0]);
        commit(kafka, "others", 0);
        bed.run("mirror", "create", "m", "--source", source, "--source-config", config, "--dry-run");
        bed.run("mirror", "create", "m", "--source", source, "--source-config", config, "--exclude-topics", "staying",
            "--groups", "readers");
        Testbed.until("the mirror has caught up", () -> bed.mirror("status").at("/0/lag").asLong(-1) == 0
            && bed.run("acl", "list").size() == Switch.MIRROR_RIGHTS.size());
        checkWhole(bed, "in the mirror");
        var skipped = compare(0, source, bed.goatqSasl).path("skipped");
        for (var kind : List.of("topics", "groups", "ACLs")) {
            Testbed.check(skipped.path(kind + " outside the mirror").size() == 1, skipped);
        }
        bed.run("mirror", "promote", "m");
        bed.run("mirror", "delete", "m");
        // Without the mirror, the command expects everything.
        var missing = compare(7, bed.goatqSasl, source).path("differences");
        Testbed.check(missing.findValuesAsText("kind").equals(List.of("acls", "offsets", "topics")), missing);
        kafka.deleteTopics(List.of("staying")).all().get();
        kafka.deleteAcls(List.of(staying.toFilter())).all().get();
        kafka.deleteConsumerGroups(List.of("others")).all().get();
        awaitCleaner(bed.goatq, dirty);
        checkWhole(bed, "after compaction");
    }

    private static void killAndStart(Testbed cluster) throws Exception {
        var names = String.join("\n", cluster.nodes);
        cluster.launcher.call("end", "KILL", names);
        cluster.launcher.call("start", names);
        cluster.launcher.call("ready", names);
        cluster.run("cluster", "wait", "--healthy", "--brokers", "" + cluster.nodes.size());
    }

    private void crash() throws Exception {
        killAndStart(bed);
        checkWhole(bed, "after a crash");
    }

    /** Replaces each leader by the broker that has no replica yet. */
    private void addReplicas() throws Exception {
        for (var topic : goatq.describeTopics(List.of(cleaned.name, dirty.name)).allTopicNames().get().values()) {
            for (var partition : topic.partitions()) {
                Testbed.check(partition.replicas().size() == 2, partition);
                int unused = 3 - partition.replicas().get(0).id() - partition.replicas().get(1).id();
                int follower = 3 - unused - partition.leader().id();
                bed.run("cluster", "move", topic.name() + ":" + partition.partition(), "--to", unused + "," + follower);
                Testbed.until("the new replica leads", () -> goatq.describeTopics(List.of(topic.name())).allTopicNames()
                    .get().get(topic.name()).partitions().get(partition.partition()).leader().id() == unused);
            }
        }
        checkWhole(bed, "on new replicas");
    }

    private void restore() throws Exception {
        var location = bed.work.resolve("backups").toString();
        bed.run("backup", "create", location);
        var restored = bed.another("restored", 1);
        restored.startGoatq(SETTINGS, true).close();
        restored.run("backup", "restore", location);
        // The newest records are in memory until then.
        killAndStart(restored);
        checkWhole(restored, "after a restore");
        restored.compare(0, restored.goatq, "--with-backup", location);
        restored.launcher.close();
    }

    private void findPlanted() throws Exception {
        dirty.plant(kafka);
        var missing = "1 last value at offset " + dirty.plantedOffsets[0];
        var changed = "last value at offset " + dirty.plantedOffsets[1];
        for (boolean kafkaIsHere : List.of(false, true)) {
            var report = kafkaIsHere ? compare(7, source, bed.goatqSasl) : compare(7, bed.goatqSasl, source);
            var found = report.path("differences");
            var onKafka = found.findValuesAsText(kafkaIsHere ? "here" : "there");
            var onGoatq = found.findValuesAsText(kafkaIsHere ? "there" : "here");
            Testbed.check(found.findValuesAsText("item").equals(List.of("dirty-0", "dirty-1")), found);
            Testbed.check(onKafka.equals(List.of(missing, "1 " + changed)), found);
            Testbed.check(onGoatq.equals(List.of("null", "1 different " + changed)), found);
            Testbed.report("found %s", found);
        }
    }

    /** Applications go on until the cleaner has passed all that came from Kafka. */
    private void writeOn() throws Exception {
        var ends = Testbed.offsets(goatq, cleaned.name, OffsetSpec.latest());
        bed.run("topic", "alter", cleaned.name, "-c", "segment.ms=100");
        commit(goatq, "readers", 1);
        try (var producer = Testbed.producer(bed.goatq, Map.of())) {
            Testbed.until("the cleaner has passed Kafka's end offsets", () -> {
                for (int index = 0; index < OldTopic.PARTITIONS; index++) {
                    var text = "busy".getBytes(UTF_8);
                    producer.send(new ProducerRecord<>(cleaned.name, index, text, text)).get();
                    cleaned.values.put(index + "/busy", "busy");
                }
                return Records.read(bed.goatq, cleaned.name, "read_committed").stream()
                    .noneMatch(it -> it.offset() == ends.get(new TopicPartition(cleaned.name, it.partition())));
            });
        }
        cleaned.checkWhole(bed.goatq, "after further writes");
        bed.run("cluster", "verify");
        var found = bed.compare(7, bed.goatq, "--with-cluster", bed.kafka, "--topics", cleaned.name)
            .path("differences");
        var items = Set.of("group readers in cleaned-0", "cleaned-0", "cleaned-1", "cleaned-2",
            "topic cleaned: segment.ms");
        Testbed.check(Set.copyOf(found.findValuesAsText("item")).equals(items), found);
        Testbed.check(found.toString().contains("later record") && !found.toString().contains("last value"), found);
    }
}
