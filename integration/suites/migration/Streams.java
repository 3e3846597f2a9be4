import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.FutureTask;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.quota.ClientQuotaAlteration;
import org.apache.kafka.common.quota.ClientQuotaEntity;
import org.apache.kafka.streams.state.BuiltInDslStoreSuppliers.InMemoryDslStoreSuppliers;

/**
 * Moves an exactly-once word count to a promoted standby, and to the restore of a backup that was taken under load.
 * The application purges its repartition topic after every commit. In both places, it must count each input once.
 */
final class Streams {
    private static final String SETTINGS = """
        offsets.topic.num.partitions=3
        transaction.state.log.num.partitions=3
        group.initial.rebalance.delay.ms=0
        """;
    private static final String REPARTITION = WordCount.GROUP + "-store-repartition";
    private static final int PARTITIONS = 3;
    /** The backup copies this topic first, under a quota. That leaves the application time to purge. */
    private static final String BALLAST = "a-ballast";
    private static final int BALLAST_PARTITIONS = 24;
    private static final Map<String, String> BACKUP_CLIENT = Map.of(ClientQuotaEntity.CLIENT_ID, "backup");
    private static final int BACKUP_BYTES_PER_SECOND = 32 << 10;

    private final Testbed source;
    private final Testbed target;
    private final Admin admin;
    private final String location;
    private volatile boolean underLoad = true;

    private Streams(Testbed bed) throws Exception {
        int nodes = Integer.parseInt(System.getenv().getOrDefault("NODES", "1"));
        source = bed.another("source", nodes);
        target = bed.another("target", nodes);
        location = bed.work.resolve("data/backups").toString();
        admin = source.startGoatq(SETTINGS);
        for (var topic : List.of(WordCount.INPUT, WordCount.OUTPUT)) {
            Testbed.createTopic(admin, topic, PARTITIONS, Map.of());
        }
    }

    public static void main(String[] arguments) throws Exception {
        var test = new Streams(new Testbed(arguments));
        test.target.startGoatq(SETTINGS).close();
        test.target.mirror("create", "m", "--source", test.source.goatq, "--exclude-topics", BALLAST);
        var load = new FutureTask<>(test::load);
        new Thread(load).start();
        var application = startApplication(test.source, "first");
        test.awaitPurge(application);
        Testbed.report("the application counts and purges");
        long beforeBackup = Testbed.total(test.admin, WordCount.INPUT);
        test.backUp(application);
        stop(application);
        test.underLoad = false;
        load.get();

        var promotion = test.target.mirror("promote", "m", "--timeout", "2m");
        Testbed.check(promotion.path("promoted").asBoolean(), promotion);
        test.resume("promoted", Testbed.total(test.admin, WordCount.INPUT));
        test.target.startGoatq(SETTINGS).close();
        test.target.run("backup", "restore", test.location);
        test.resume("restored", beforeBackup);
        System.exit(0);
    }

    private Void load() throws Exception {
        var random = new Random(1);
        try (var producer = Testbed.producer(source.goatq, Map.of())) {
            for (int sent = 0; underLoad; sent++) {
                producer.send(word(sent % PARTITIONS, "word-" + random.nextInt(50)));
                Thread.sleep(10);
            }
        }
        return null;
    }

    private static ProducerRecord<byte[], byte[]> word(int partition, String word) {
        return new ProducerRecord<>(WordCount.INPUT, partition, null, word.getBytes(UTF_8));
    }

    /** Starts an instance without local state. */
    private static Process startApplication(Testbed bed, String name) throws Exception {
        return bed.spawn(name, "java", "-Xmx256M", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
            "-cp", System.getProperty("java.class.path"),
            "-Dlog4j2.configurationFile=" + System.getProperty("log4j2.configurationFile"), "WordCount",
            "bootstrap.servers=" + bed.goatq, "state.dir=" + bed.work.resolve("data/" + name),
            "group.protocol=" + System.getenv().getOrDefault("GROUP_PROTOCOL", "classic"),
            "dsl.store.suppliers.class=" + InMemoryDslStoreSuppliers.class.getName(),
            "commit.interval.ms=200", "repartition.purge.interval.ms=0", "transaction.timeout.ms=120000");
    }

    private static void stop(Process application) throws Exception {
        application.getOutputStream().close();
        Testbed.check(application.waitFor() == 0, "the application failed");
    }

    private static long sum(Map<?, Long> numbers) {
        return numbers.values().stream().mapToLong(Long::longValue).sum();
    }

    /** Waits until the application has purged all that its repartition topic holds now. */
    private void awaitPurge(Process application) throws Exception {
        Testbed.until("the repartition topic exists", () -> {
            Testbed.check(application.isAlive(), "the application has exited");
            return Testbed.total(admin, REPARTITION) > 0;
        });
        long end = Testbed.total(admin, REPARTITION);
        Testbed.until("the application purges", () ->
            sum(Testbed.offsets(admin, REPARTITION, OffsetSpec.earliest())) >= end);
    }

    /** Returns the sum of the application's offsets in the repartition topic. */
    private static long committed(Admin admin) throws Exception {
        var offsets = admin.listConsumerGroupOffsets(WordCount.GROUP).partitionsToOffsetAndMetadata().get();
        return offsets.entrySet().stream().filter(entry -> entry.getKey().topic().equals(REPARTITION))
            .mapToLong(entry -> entry.getValue().offset()).sum();
    }

    private void limitBackup(Double bytesPerSecond) throws Exception {
        var limit = List.of(new ClientQuotaAlteration.Op("consumer_byte_rate", bytesPerSecond));
        admin.alterClientQuotas(List.of(new ClientQuotaAlteration(new ClientQuotaEntity(BACKUP_CLIENT), limit)))
            .all().get();
    }

    /** Keeps a backup on the ballast until the application has purged what the backup has yet to copy. */
    private void backUp(Process application) throws Exception {
        Testbed.createTopic(admin, BALLAST, BALLAST_PARTITIONS, Map.of());
        try (var producer = Testbed.producer(source.goatq, Map.of())) {
            for (int partition = 0; partition < BALLAST_PARTITIONS; partition++) {
                producer.send(new ProducerRecord<>(BALLAST, partition, null, new byte[256 << 10]));
            }
        }
        limitBackup((double) BACKUP_BYTES_PER_SECOND);
        var backup = new FutureTask<>(() ->
            source.run("backup", "create", location, "--parallel", "1", "--skip", "quotas", "-X", "client.id=backup"));
        new Thread(backup).start();
        Testbed.until("the backup copies", () -> backup.isDone() || hasCopied(BALLAST));
        awaitPurge(application);
        Testbed.check(!hasCopied(REPARTITION), "the backup reached the repartition topic before the purge");
        limitBackup(null);
        Testbed.report("backed up during a purge; warnings: %s", backup.get().path("warnings"));
        Testbed.check(hasCopied(REPARTITION), "the backup lacks the repartition topic");
    }

    private boolean hasCopied(String topic) throws Exception {
        var topicId = admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).topicId().toString();
        return Files.exists(Path.of(location, admin.describeCluster().clusterId().get(), "backup/segments", topicId));
    }

    /** Runs the application on the target, which must have at least {@code inputs} words, and checks every count. */
    private void resume(String name, long inputs) throws Exception {
        try (var moved = Admin.create(Map.of("bootstrap.servers", target.goatq))) {
            Testbed.check(Testbed.total(moved, WordCount.INPUT) >= inputs, name + ": inputs are missing");
            long purged = sum(Testbed.offsets(moved, REPARTITION, OffsetSpec.earliest()));
            Testbed.check(purged > 0 && committed(moved) > 0, name + ": the application would start from scratch");
        }
        // These pass through every pair of an input and a repartition partition, behind all other words.
        var last = IntStream.range(0, 20 * PARTITIONS).mapToObj(i -> word(i % PARTITIONS, "last-" + i)).toList();
        try (var producer = Testbed.producer(target.goatq, Map.of())) {
            last.forEach(producer::send);
        }
        var expected = new HashMap<String, Long>();
        read(WordCount.INPUT).forEach(record -> expected.merge(new String(record.getValue(), UTF_8), 1L, Long::sum));
        var application = startApplication(target, name);
        Testbed.until("the last words are counted", () -> {
            Thread.sleep(1000);
            Testbed.check(application.isAlive(), "the application has exited");
            return read(WordCount.OUTPUT).stream().filter(it -> it.getKey().startsWith("last-")).count() >= last.size();
        });
        stop(application);
        var counts = new HashMap<String, Long>();
        for (var record : read(WordCount.OUTPUT)) {
            long count = ByteBuffer.wrap(record.getValue()).getLong();
            long next = counts.merge(record.getKey(), 1L, Long::sum);
            Testbed.check(count == next, "%s: output %d of %s is %d".formatted(name, next, record.getKey(), count));
        }
        var figures = "%s: counted %d of %d inputs".formatted(name, sum(counts), sum(expected));
        Testbed.check(counts.equals(expected), figures);
        Testbed.report("%s", figures);
    }

    /** Returns the keys and values that are committed on the target. */
    private List<Map.Entry<String, byte[]>> read(String topic) {
        var records = new ArrayList<Map.Entry<String, byte[]>>();
        try (var consumer = Records.consumer(target.goatq, Map.of("isolation.level", "read_committed"))) {
            consumer.assign(IntStream.range(0, PARTITIONS).mapToObj(i -> new TopicPartition(topic, i)).toList());
            Records.drain(consumer, record -> records.add(Map.entry(String.valueOf(record.key()), record.value())));
        }
        return records;
    }
}
