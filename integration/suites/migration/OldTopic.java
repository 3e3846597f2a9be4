import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayOutputStream;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.TreeMap;
import java.util.stream.IntStream;
import java.util.zip.CRC32C;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.TopicPartition;

/**
 * A compacted topic that has taken billions of updates. Those would take hours, so this writes the segments that they
 * leave, and Kafka opens them when it creates the topic. SEED chooses the offsets, gaps, sequences and producer epochs.
 */
final class OldTopic {
    static final int PARTITIONS = 3;
    private static final long SEED = Long.parseLong(System.getenv().getOrDefault("SEED", "1"));
    private static final long NOW_MS = System.currentTimeMillis();
    private static final long YEAR_MS = 365 * 86_400_000L;
    private static final int YEARS = 5;
    private static final long[] GAPS = {3, 1L << 30, 1L << 31, 3_000_000_000L, 1L << 32};
    private static final int TRANSACTIONAL = 0x10;
    private static final int CONTROL = 0x20;

    final String name;
    /** The last value of each key, by partition and key. */
    final Map<String, String> values = new TreeMap<>();
    /** Where {@link #plant} has added a record to partition 0, and changed a value in partition 1. */
    final long[] plantedOffsets = new long[PARTITIONS];
    private final Testbed bed;
    private final Map<String, String> configs = new HashMap<>(Map.of("cleanup.policy", "compact"));

    OldTopic(Testbed bed, Admin kafka, String name, Map<String, String> configs) throws Exception {
        this.bed = bed;
        this.name = name;
        this.configs.putAll(configs);
        create(kafka, false);
        Testbed.report("with SEED=%d, topic %s has %d offsets", SEED, name, Testbed.total(kafka, name));
    }

    /** Replaces the topic on Kafka by one that differs in two old records. */
    void plant(Admin kafka) throws Exception {
        kafka.deleteTopics(List.of(name)).all().get();
        Testbed.until("Kafka has removed " + name,
            () -> IntStream.range(0, PARTITIONS).noneMatch(partition -> Files.exists(folder(partition))));
        create(kafka, true);
    }

    /** Requires that a new consumer reaches the end, and has each key's last value. */
    void checkWhole(String servers, String when) {
        var found = new TreeMap<String, String>();
        try (var consumer = Records.consumer(servers, Map.of("isolation.level", "read_committed"))) {
            consumer.assign(IntStream.range(0, PARTITIONS).mapToObj(index -> new TopicPartition(name, index)).toList());
            Records.drain(consumer, record -> found.compute(record.partition() + "/" + record.key(),
                (key, earlier) -> record.value() == null ? null : new String(record.value(), UTF_8)));
        }
        Testbed.check(found.equals(values), name + " " + when + ": expected " + values + ", found " + found);
        Testbed.report("%s has its %d keys %s", name, found.size(), when);
    }

    private Path folder(int partition) {
        return bed.work.resolve("kafka-1/data/log/" + name + "-" + partition);
    }

    private void create(Admin kafka, boolean planted) throws Exception {
        var random = new Random(31 * SEED + name.hashCode());
        for (int partition = 0; partition < PARTITIONS; partition++) {
            new History(partition, random).write(planted);
        }
        Testbed.createTopic(kafka, name, PARTITIONS, configs);
    }

    /** One partition, with a segment for each year. */
    private final class History {
        private final int partition;
        private final Random random;
        private final ByteArrayOutputStream segment = new ByteArrayOutputStream();
        private long offset;
        private long timestamp = NOW_MS - YEARS * YEAR_MS;
        /** The idempotent producer's. It wraps. */
        private int sequence;
        /** The transactional producer's. It rises with each transaction, to just below its limit. */
        private int epoch;

        History(int partition, Random random) {
            this.partition = partition;
            this.random = random;
            sequence = Integer.MAX_VALUE - random.nextInt(60);
            epoch = Short.MAX_VALUE - YEARS - 1 - random.nextInt(3);
        }

        void write(boolean planted) throws Exception {
            Files.createDirectories(folder(partition));
            // Partition 0 keeps its first record, a cleaner removes that of 1, and 2 starts at a high offset.
            if (partition < 2) {
                put(partition == 0 ? "first" : "busy", "1");
                save(0);
            }
            offset = (1L << 31 + random.nextInt(2)) - random.nextInt(12);
            int yearOfJump = random.nextInt(YEARS - 1);
            for (int year = 0; year < YEARS; year++) {
                long base = offset;
                timestamp += YEAR_MS;
                writeYear(year);
                if (year == 2) {
                    writePlanted(planted);
                }
                offset += random.nextBoolean() ? 0 : random.nextInt(2_000_000_000);
                put("busy", "year " + year);
                save(base);
                offset += GAPS[random.nextInt(year == yearOfJump ? 3 : 0, GAPS.length)] + random.nextInt(-3, 3);
            }
        }

        private void writeYear(int year) {
            put("retired-" + year, "1");
            for (int i = 0; i < 12; i++) {
                put("key-" + random.nextInt(10), random.nextInt(5) == 0 ? null : "at " + offset);
            }
            boolean commits = year % 2 == 0;
            append(TRANSACTIONAL, epoch, 0, "transaction-" + year, "1");
            append(TRANSACTIONAL | CONTROL, ++epoch, -1, commits ? "\0\0\0\1" : "\0\0\0\0", "\0".repeat(6));
            if (commits) {
                values.put(partition + "/transaction-" + year, "1");
            }
        }

        private void writePlanted(boolean planted) {
            plantedOffsets[partition] = offset;
            if (partition == 0 && !planted) {
                offset++;
            } else {
                put("planted", partition == 1 && planted ? "2" : "1");
            }
        }

        private void put(String key, String value) {
            append(0, Short.MAX_VALUE - 1, sequence, key, value);
            sequence = sequence + 1 & Integer.MAX_VALUE;
            values.compute(partition + "/" + key, (same, earlier) -> value);
        }

        /** Appends a batch of one record. The record is under 64 bytes, so each varint takes one. */
        private void append(int attributes, int producerEpoch, int baseSequence, String key, String value) {
            var record = sized("\0\0\0" + sized(key) + sized(value) + "\0").getBytes(UTF_8);
            long producerId = attributes == 0 ? 1_000_000 : 1_000_001;
            var body = ByteBuffer.allocate(40 + record.length).putShort((short) attributes).putInt(0)
                .putLong(timestamp).putLong(timestamp).putLong(producerId).putShort((short) producerEpoch)
                .putInt(baseSequence).putInt(1).put(record).array();
            var crc = new CRC32C();
            crc.update(body);
            segment.writeBytes(ByteBuffer.allocate(21).putLong(offset++).putInt(9 + body.length).putInt(0)
                .put((byte) 2).putInt((int) crc.getValue()).array());
            segment.writeBytes(body);
        }

        private static String sized(String text) {
            return text == null ? "\1" : (char) (2 * text.length()) + text;
        }

        private void save(long base) throws Exception {
            Files.write(folder(partition).resolve("%020d.log".formatted(base)), segment.toByteArray());
            segment.reset();
        }
    }
}
