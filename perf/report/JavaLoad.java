import java.util.Map;
import java.util.Properties;
import java.util.Random;
import java.util.Scanner;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Produces with the Java client at its defaults. One JVM serves all runs, so that the client stays compiled.
 *
 * <p>Each input line is "BOOTSTRAP TOPIC RECORDS RECORDS_PER_TRANSACTION", with 0 for no transactions. The program
 * prints "started" once the producer is ready, and "done" once the broker has acknowledged every record. It exits on
 * any error.
 */
public final class JavaLoad {
    private JavaLoad() {}

    public static void main(String[] args) {
        var input = new Scanner(System.in);
        while (input.hasNext()) {
            produce(input.next(), input.next(), input.nextInt(), input.nextInt());
        }
    }

    private static void produce(String bootstrap, String topic, int records, int perTransaction) {
        boolean transactional = perTransaction > 0;
        var config = new Properties();
        config.putAll(Map.of("bootstrap.servers", bootstrap, "delivery.timeout.ms", 40_000));
        if (transactional) {
            config.put("transactional.id", topic);
        }
        var value = new byte[1024];
        new Random(1).nextBytes(value);
        var failure = new AtomicReference<Exception>();
        try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
            int partitions = producer.partitionsFor(topic).size();
            if (transactional) {
                producer.initTransactions();
            }
            System.out.println("started");
            for (int index = 0; index < records && failure.get() == null; index++) {
                if (transactional && index % perTransaction == 0) {
                    producer.beginTransaction();
                }
                var record = new ProducerRecord<byte[], byte[]>(
                        topic, transactional ? index % partitions : null, null, value);
                producer.send(record, (metadata, error) -> failure.compareAndSet(null, error));
                if (transactional && (index + 1) % perTransaction == 0) {
                    producer.commitTransaction();
                }
            }
            producer.flush();
            if (failure.get() != null) {
                throw new IllegalStateException(failure.get());
            }
            System.out.println("done");
        }
    }
}
