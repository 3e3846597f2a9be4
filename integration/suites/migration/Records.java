import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import java.util.zip.CRC32C;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Reads records as digests, for comparison between clusters. */
final class Records {
    record Digest(int partition, long offset, long timestamp, String key, String headers, long valueCrc) {
        static Digest of(ConsumerRecord<String, byte[]> record) {
            var crc = new CRC32C();
            if (record.value() != null) {
                crc.update(record.value());
            }
            return new Digest(record.partition(), record.offset(), record.timestamp(), record.key(),
                List.of(record.headers().toArray()).toString(), record.value() == null ? -1 : crc.getValue());
        }
    }

    private Records() {}

    static KafkaConsumer<String, byte[]> consumer(String servers, Map<String, Object> settings) {
        var all = new HashMap<>(settings);
        all.putAll(Map.of("bootstrap.servers", servers, "enable.auto.commit", false, "fetch.max.wait.ms", 50,
            "auto.offset.reset", "earliest", "receive.buffer.bytes", -1));
        return new KafkaConsumer<>(all, new StringDeserializer(), new ByteArrayDeserializer());
    }

    static void poll(KafkaConsumer<String, byte[]> consumer, List<Digest> into) {
        consumer.poll(Duration.ofMillis(100)).forEach(record -> into.add(Digest.of(record)));
    }

    /** Reads the consumer's partitions to their current ends. */
    static void drain(KafkaConsumer<String, byte[]> consumer, List<Digest> into) {
        drain(consumer, record -> into.add(Digest.of(record)));
    }

    static void drain(KafkaConsumer<String, byte[]> consumer, Consumer<ConsumerRecord<String, byte[]>> action) {
        double deadline = Testbed.now() + 600;
        consumer.endOffsets(consumer.assignment()).forEach((partition, end) -> {
            while (consumer.position(partition) < end) {
                Testbed.check(Testbed.now() < deadline, "cannot read " + partition + " up to " + end);
                consumer.poll(Duration.ofMillis(100)).forEach(action);
            }
        });
    }

    static List<Digest> read(String servers, String topic, String isolation) {
        var digests = new ArrayList<Digest>();
        try (var consumer = consumer(servers, Map.of("isolation.level", isolation))) {
            var partitions = consumer.partitionsFor(topic).stream();
            consumer.assign(partitions.map(info -> new TopicPartition(topic, info.partition())).toList());
            drain(consumer, digests);
        }
        return digests;
    }

    /** Returns the last record of each key: what compaction keeps, whenever it runs. */
    static List<Digest> latest(List<Digest> digests) {
        var byKey = new HashMap<String, Digest>();
        digests.forEach(digest -> byKey.put(digest.partition() + "/" + digest.key(), digest));
        return new ArrayList<>(byKey.values());
    }

    /** Requires that both lists hold the same records, each once. */
    static void compare(String what, List<Digest> expected, List<Digest> found) {
        var missing = new HashSet<>(expected);
        for (var digest : found) {
            if (!missing.remove(digest)) {
                throw new AssertionError(what + ": repeated or wrong " + digest);
            }
        }
        Testbed.check(missing.isEmpty() && !found.isEmpty(), what + ": missing " + missing.stream().findAny());
        Testbed.report("%s: the same %d records", what, found.size());
    }
}
