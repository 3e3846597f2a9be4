import java.io.FileReader;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.serialization.StringDeserializer;

/** The consumer of consumers.py with Kafka's Java client. Takes a topic and a properties file. */
public final class Retrying {
    private static void commit(KafkaConsumer<String, String> consumer, TopicPartition partition, long offset) {
        try {
            consumer.commitSync(Map.of(partition, new OffsetAndMetadata(offset)));
        } catch (CommitFailedException | RebalanceInProgressException refusal) {
            System.err.println(refusal);
        }
    }

    public static void main(String[] args) throws IOException, InterruptedException {
        var settings = new Properties();
        try (var file = new FileReader(args[1])) {
            settings.load(file);
        }
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(args[0]));
            while (true) {
                var records = consumer.poll(Duration.ofSeconds(1));
                for (var partition : records.partitions()) {
                    for (var record : records.records(partition)) {
                        if (record.value().startsWith("poison")) {
                            System.out.println("failed " + record.partition() + " " + record.offset());
                            consumer.seek(partition, record.offset());
                            Thread.sleep(record.value().endsWith("slow") ? 8000 : 200);
                            commit(consumer, partition, record.offset());
                            break;
                        }
                        System.out.println("done " + record.partition() + " " + record.offset());
                        commit(consumer, partition, record.offset() + 1);
                    }
                }
            }
        }
    }
}
