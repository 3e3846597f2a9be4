import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.lifecycle.Startable;
import org.testcontainers.utility.DockerImageName;

/** Starts an image with each of Testcontainers' Kafka classes, and prints what a consumer sees of two transactions. */
public class Transactions {
    @SuppressWarnings("deprecation") // Many suites still use the older class.
    public static void main(String[] arguments) throws Exception {
        var apache = DockerImageName.parse(arguments[0]).asCompatibleSubstituteFor("apache/kafka");
        var confluent = DockerImageName.parse(arguments[0]).asCompatibleSubstituteFor("confluentinc/cp-kafka");
        run(new KafkaContainer(apache), KafkaContainer::getBootstrapServers);
        run(new ConfluentKafkaContainer(confluent), ConfluentKafkaContainer::getBootstrapServers);
        run(new org.testcontainers.containers.KafkaContainer(confluent), it -> it.getBootstrapServers());
        run(new org.testcontainers.containers.KafkaContainer(confluent).withKraft(), it -> it.getBootstrapServers());
    }

    static <C extends Startable> void run(C container, Function<C, String> address) throws Exception {
        try (container) {
            container.start();
            produce(address.apply(container));
            consume(address.apply(container));
        }
    }

    static void produce(String servers) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", servers, "transactional.id", "test");
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>("orders", "aborted")).get();
            producer.abortTransaction();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>("orders", "committed"));
            producer.commitTransaction();
        }
    }

    static void consume(String servers) {
        Map<String, Object> config = Map.of("bootstrap.servers", servers, "group.id", "test",
                "auto.offset.reset", "earliest", "isolation.level", "read_committed");
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            var records = consumer.poll(Duration.ofSeconds(30));
            // A poll that passes only aborted records returns none.
            for (int polls = 1; records.isEmpty() && polls < 3; polls++) {
                records = consumer.poll(Duration.ofSeconds(30));
            }
            records.forEach(record -> System.out.println(record.value()));
        }
    }
}
