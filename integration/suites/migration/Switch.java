import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import java.util.concurrent.FutureTask;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.admin.ScramCredentialInfo;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.clients.admin.UserScramCredentialUpsertion;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.quota.ClientQuotaAlteration;
import org.apache.kafka.common.quota.ClientQuotaEntity;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;

/** The switch from Kafka of docs/start/migration.md, over TLS and SCRAM, under load and with a goatQ node killed. */
final class Switch {
    private static final String PASSWORD = "not-for-logs";
    private static final String SETTINGS = """
        authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
        super.users=User:ANONYMOUS
        offsets.topic.num.partitions=3
        transaction.state.log.num.partitions=3
        group.initial.rebalance.delay.ms=0
        """;
    private static final int RECORD_BYTES = 8 << 10;
    private static final ConfigResource PLAIN = new ConfigResource(ConfigResource.Type.TOPIC, "plain");
    private static final AclBinding REVOKED = acl("former", ResourceType.TOPIC, "plain", AclOperation.WRITE);
    static final List<AclBinding> MIRROR_RIGHTS = List.of(
        acl("mirror", ResourceType.TOPIC, "*", AclOperation.READ),
        acl("mirror", ResourceType.TOPIC, "*", AclOperation.DESCRIBE_CONFIGS),
        acl("mirror", ResourceType.GROUP, "*", AclOperation.DESCRIBE),
        acl("mirror", ResourceType.TRANSACTIONAL_ID, "*", AclOperation.DESCRIBE),
        acl("mirror", ResourceType.CLUSTER, "kafka-cluster", AclOperation.DESCRIBE));

    private final Testbed bed;
    private final String secureAddress;
    private final Admin kafka;
    private final Admin goatq;
    private final Random random = new Random(1);
    private final byte[] noise = new byte[RECORD_BYTES];
    /** What the consumer group has read, first from Kafka and then from goatQ. */
    private final List<Records.Digest> consumed = new ArrayList<>();
    private KafkaProducer<byte[], byte[]> producer;
    private KafkaProducer<byte[], byte[]> transactional;
    private OldTopic old;
    private long sent;
    private volatile boolean underLoad = true;

    private Switch(Testbed bed) throws Exception {
        this.bed = bed;
        secureAddress = bed.reserveAddress();
        random.nextBytes(noise);
        var store = bed.work.resolve("kafka.p12").toString();
        bed.spawn("keytool", "keytool", "-genkeypair", "-keyalg", "EC", "-dname", "CN=kafka", "-ext",
            "SAN=IP:127.0.0.1", "-keystore", store, "-storepass", PASSWORD).waitFor();
        bed.spawn("keytool", "keytool", "-exportcert", "-rfc", "-file", bed.work.resolve("ca.pem").toString(),
            "-keystore", store, "-storepass", PASSWORD).waitFor();
        kafka = bed.startKafka(",SASL_SSL://" + secureAddress, SETTINGS + """
            listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL
            ssl.keystore.location=%s
            ssl.keystore.password=%s
            sasl.enabled.mechanisms=SCRAM-SHA-256
            listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config=\
            org.apache.kafka.common.security.scram.ScramLoginModule required;
            log.cleaner.backoff.ms=1000
            log.retention.hours=1000
            num.io.threads=4
            """.formatted(store, PASSWORD));
        goatq = bed.startGoatq(SETTINGS);
    }

    public static void main(String[] arguments) throws Exception {
        var bed = new Testbed(arguments);
        var test = new Switch(bed);
        var connect = new ConnectWorker(bed);
        connect.start(bed.kafka);
        test.fillKafka();
        connect.createConnectors();
        test.mirrorUnderLoad();
        connect.finish();
        test.promote();
        connect.start(bed.goatq);
        test.compareMetadata();
        test.compareRecords();
        test.resume();
        connect.finish();
        test.mirrorUnderQuota();
        System.exit(0);
    }

    static AclBinding acl(String user, ResourceType type, String name, AclOperation operation) {
        return new AclBinding(new ResourcePattern(type, name, PatternType.LITERAL),
            new AccessControlEntry("User:" + user, "*", operation, AclPermissionType.ALLOW));
    }

    private void openProducers(String servers) {
        producer = Testbed.producer(servers, Map.of());
        transactional = Testbed.producer(servers,
            Map.of("transactional.id", "writer", "compression.type", "zstd", "transaction.timeout.ms", 900_000));
        transactional.initTransactions();
    }

    private ProducerRecord<byte[], byte[]> record(String topic) {
        // Half the keys recur, so compaction leaves gaps throughout.
        var key = (random.nextBoolean() ? "key-" + random.nextInt(20) : "once-" + sent).getBytes(UTF_8);
        var value = ByteBuffer.wrap(noise.clone()).putLong(sent++).array();
        var record = new ProducerRecord<>(topic, key, sent % 500 == 0 ? null : value);
        record.headers().add("key", key);
        return record;
    }

    /** Writes ten records per unit, and one transaction, which aborts one time in four. */
    private void write(long units) {
        transactional.beginTransaction();
        for (long i = 0; i < 10 * units; i++) {
            if (i % 10 < 2) {
                transactional.send(record("transactional"));
            } else {
                producer.send(record(i % 10 < 4 ? "compacted" : "plain"));
            }
        }
        producer.flush();
        transactional.flush();
        if (random.nextInt(4) == 0) {
            transactional.abortTransaction();
        } else {
            transactional.commitTransaction();
        }
    }

    private void fillKafka() throws Exception {
        var scram = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096);
        kafka.alterUserScramCredentials(List.of(new UserScramCredentialUpsertion("mirror", scram, PASSWORD)))
            .all().get();
        kafka.createAcls(MIRROR_RIGHTS).all().get();
        kafka.createAcls(List.of(REVOKED)).all().get();
        Testbed.createTopic(kafka, "plain", 6, Map.of());
        Testbed.createTopic(kafka, "transactional", 3, Map.of());
        Testbed.createTopic(kafka, "emptied", 1, Map.of());
        Testbed.createTopic(kafka, "compacted", 3,
            Map.of("cleanup.policy", "compact", "segment.bytes", "" + Math.max(1 << 20, bed.bytes / 200)));
        old = new OldTopic(bed, kafka, "old", Map.of());
        openProducers(bed.kafka);
        producer.send(record("emptied"));
        while (sent * RECORD_BYTES < bed.bytes) {
            write(Math.max(10, bed.bytes / RECORD_BYTES / 2000));
        }
        kafka.deleteRecords(Map.of(new TopicPartition("plain", 0), RecordsToDelete.beforeOffset(37),
            new TopicPartition("emptied", 0), RecordsToDelete.beforeOffset(1))).all().get();
        Testbed.until("Kafka has compacted", () -> {
            write(10);
            return Records.read(bed.kafka, "compacted", "read_uncommitted").size() < Testbed.total(kafka, "compacted");
        });
        long stored = kafka.describeLogDirs(List.of(1)).allDescriptions().get().get(1).values().stream()
            .flatMap(directory -> directory.replicaInfos().values().stream()).mapToLong(log -> log.size()).sum();
        Testbed.report("Kafka holds %d MB", stored / 1_000_000);
    }

    /** Produces and consumes on Kafka until told to stop, and leaves the group some way behind. */
    private Void load() throws Exception {
        try (var consumer = Records.consumer(bed.kafka, Map.of("group.id", "readers", "max.poll.records", 7))) {
            consumer.subscribe(List.of("plain"));
            while (underLoad || consumed.isEmpty()) {
                write(2);
                Records.poll(consumer, consumed);
                consumer.commitSync();
                Thread.sleep(50);
            }
        }
        return null;
    }

    private void mirrorUnderLoad() throws Exception {
        var load = new FutureTask<>(this::load);
        new Thread(load).start();
        var config = bed.write("source.properties", """
            security.protocol=SASL_SSL
            ssl.truststore.type=PEM
            ssl.truststore.location=%s
            sasl.mechanism=SCRAM-SHA-256
            sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
            username="mirror" password="%s";
            """.formatted(bed.work.resolve("ca.pem"), PASSWORD));
        var survey = bed.mirror("create", "m", "--source", secureAddress, "--source-config", config, "--dry-run");
        Testbed.check(survey.path("not_copied").toString().contains("SCRAM passwords: mirror;"), survey);
        Testbed.check(survey.path("adopted_defaults").has("log.retention.ms"), survey);
        Testbed.check(survey.path("differences").toString().contains("goatq topic alter -r 1"), survey);
        Testbed.check(bed.mirror("status").isEmpty(), "the dry run created a mirror");
        bed.mirror("create", "m", "--source", secureAddress, "--source-config", config);
        long third = Testbed.total(kafka, "plain") / 3;
        Testbed.until("a third is copied", () -> Testbed.total(goatq, "plain") > third);
        bed.launcher.call("end", "KILL", bed.nodes.get(0));
        Testbed.report("killed node 0");

        kafka.createPartitions(Map.of("emptied", NewPartitions.increaseTo(2))).all().get();
        kafka.deleteAcls(List.of(REVOKED.toFilter())).all().get();
        var change = new AlterConfigOp(new ConfigEntry("max.message.bytes", "2000000"), AlterConfigOp.OpType.SET);
        kafka.incrementalAlterConfigs(Map.of(PLAIN, List.of(change))).all().get();
        Testbed.createTopic(kafka, "later", 1, Map.of());
        Testbed.until("two nodes go on", () ->
            Testbed.total(goatq, "later") == 0 && Testbed.total(goatq, "plain") > 2 * third);
        bed.launcher.call("start", bed.nodes.get(0));
        Testbed.until("the mirror has caught up", () -> Testbed.total(goatq, "plain") > 3 * third);
        Testbed.until("node 0 is in sync", () -> goatq.describeTopics(goatq.listTopics().names().get())
            .allTopicNames().get().values().stream().flatMap(topic -> topic.partitions().stream())
            .allMatch(partition -> partition.isr().size() == 3));
        // The plain topic would more than double the time.
        var report = bed.compare(0, bed.goatq, "--with-cluster", secureAddress, "--with-config", config,
            "--exclude-topics", "plain");
        for (var kind : List.of("topics", "records", "acls")) {
            Testbed.check(report.path("compared").path(kind).asInt() > 0, report);
        }
        Testbed.report("compared under load: %s", report);
        var early = bed.mirror("promote", "m", "--dry-run");
        Testbed.check(!early.path("blockers").isEmpty(), "the checks passed under load: " + early);
        underLoad = false;
        load.get();
    }

    private void promote() throws Exception {
        transactional.beginTransaction();
        transactional.send(record("transactional")).get();
        var status = bed.mirror("status").toString();
        var promotion = bed.mirror("promote", "m");
        Testbed.report("%s", promotion);
        Testbed.check(promotion.path("promoted").asBoolean(), status);
        Testbed.check(promotion.path("aborted_transactions").asInt() == 1, "one transaction was open");
        // Kafka would do the same after the transaction's timeout.
        transactional.abortTransaction();
        transactional.close();
        producer.close();
        for (var node : bed.nodes) {
            var output = status + Files.readString(bed.work.resolve(node + "/node.log"));
            Testbed.check(!output.contains(PASSWORD), "the source's password was revealed");
        }
    }

    /** Kafka never sends a batch above ten seconds of the quota. That must show, and must not hold up other topics. */
    private void mirrorUnderQuota() throws Exception {
        var client = new ClientQuotaEntity(Map.of(ClientQuotaEntity.CLIENT_ID, "goatq-mirror-q"));
        var rate = List.of(new ClientQuotaAlteration.Op("consumer_byte_rate", 10_000.0));
        kafka.alterClientQuotas(List.of(new ClientQuotaAlteration(client, rate))).all().get();
        Testbed.createTopic(kafka, "large", 1, Map.of());
        Testbed.createTopic(kafka, "small", 1, Map.of());
        try (var writer = Testbed.producer(bed.kafka, Map.of())) {
            writer.send(new ProducerRecord<>("large", new byte[900_000])).get();
            var survey = bed.mirror("create", "q", "--source", bed.kafka, "--topics", "large,small", "--no-acls");
            Testbed.check(survey.path("unsupported").toString().contains("num.io.threads=4"), survey);
            Testbed.until("the status names the quota",
                () -> bed.mirror("status", "q").toString().contains("quota withholds"));
            writer.send(new ProducerRecord<>("small", new byte[1])).get();
        }
        Testbed.until("the other topic is copied", () -> Testbed.total(goatq, "small") == 1);
        var status = bed.mirror("status", "q").path(0);
        Testbed.check(status.path("partitions").path(0).path("lag").asInt() == 1, status);
    }

    private void compareMetadata() throws Exception {
        var acls = Set.copyOf(goatq.describeAcls(AclBindingFilter.ANY).values().get());
        Testbed.check(acls.equals(Set.copyOf(kafka.describeAcls(AclBindingFilter.ANY).values().get())), acls);
        var config = goatq.describeConfigs(List.of(PLAIN)).all().get().get(PLAIN);
        Testbed.check(config.get("max.message.bytes").value().equals("2000000"), config);
        Testbed.check(config.get("retention.ms").value().equals("3600000000"), config);
        // Terraform and Strimzi would remove a topic config.
        Testbed.check(config.get("retention.ms").source() != ConfigEntry.ConfigSource.DYNAMIC_TOPIC_CONFIG, config);
        Testbed.until("Kafka has written its abort marker", () ->
            Testbed.total(kafka, "transactional") >= Testbed.total(goatq, "transactional"));
        for (var topic : List.of("plain", "compacted", "transactional", "emptied", "later", old.name)) {
            for (var spec : List.of(OffsetSpec.earliest(), OffsetSpec.latest())) {
                var expected = Testbed.offsets(kafka, topic, spec);
                var found = Testbed.offsets(goatq, topic, spec);
                Testbed.check(found.equals(expected), "expected offsets " + expected + ", found " + found);
            }
        }
    }

    private void compareRecords() throws Exception {
        old.checkWhole(bed.goatq, "after the promotion");
        for (var view : List.of("plain read_uncommitted", "transactional read_uncommitted",
                "transactional read_committed", "compacted read_uncommitted")) {
            var words = view.split(" ");
            var expected = Records.read(bed.kafka, words[0], words[1]);
            var found = Records.read(bed.goatq, words[0], words[1]);
            if (words[0].equals("compacted")) {
                Testbed.check(found.size() < Testbed.total(goatq, "compacted"), "the copy has no gaps");
                Records.compare(view, Records.latest(expected), Records.latest(found));
            } else {
                Records.compare(view, expected, found);
            }
        }
    }

    /** Moves the producers and the group to goatQ. */
    private void resume() throws Exception {
        long before = Testbed.total(goatq, "plain");
        openProducers(bed.goatq);
        write(10);
        Testbed.check(Testbed.total(goatq, "plain") == before + 60, "goatQ did not append the new records");
        int onKafka = consumed.size();
        try (var consumer = Records.consumer(bed.goatq, Map.of("group.id", "readers"))) {
            consumer.subscribe(List.of("plain"));
            Testbed.until("the group has partitions", () -> {
                Records.poll(consumer, consumed);
                return !consumer.assignment().isEmpty();
            });
            Records.drain(consumer, consumed);
        }
        var all = Records.read(bed.goatq, "plain", "read_uncommitted");
        Records.compare("the group, which read " + onKafka + " on Kafka", all, consumed);
    }
}
