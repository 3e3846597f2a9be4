import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.GroupListing;
import org.apache.kafka.clients.admin.ListGroupsOptions;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The application of ../../README.md with Kafka's Java client. */
public final class App {
    private static Map<String, Object> settings(String name, String servers) {
        return new HashMap<>(Map.of("bootstrap.servers", servers, "client.id", name, "metric.reporters", ""));
    }

    private static void consume(Map<String, Object> settings, String group, String topic) {
        settings.putAll(Map.of("group.id", group, "auto.offset.reset", "earliest"));
        settings.putAll(Map.of("isolation.level", "read_committed", "auto.commit.interval.ms", 1000));
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (true) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.println("record %s %s %s %s %s"
                            .formatted(group, record.partition(), record.offset(), record.key(), record.value()));
                    if ("end".equals(record.key())) {
                        return;
                    }
                }
            }
        }
    }

    private static void offer(KafkaProducer<String, String> producer, String topic, String key, int bytes) {
        producer.send(new ProducerRecord<>(topic, key, "x".repeat(bytes)), (stored, error) -> {
            if (error == null) {
                System.out.println("delivered %s %s %s".formatted(key, stored.partition(), stored.offset()));
            } else {
                System.out.println("failed %s %s".formatted(key, error));
            }
        });
    }

    private static List<String> groups(Admin admin, String topic) throws ExecutionException, InterruptedException {
        admin.describeTopics(List.of(topic)).allTopicNames().get();
        var listed = admin.listGroups(new ListGroupsOptions().timeoutMs(5000)).all().get();
        return listed.stream().map(GroupListing::groupId).toList();
    }

    public static void main(String[] args) throws InterruptedException {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        var settings = settings(args[0], args[1]);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
                var admin = Admin.create(settings);
                var lines = new Scanner(System.in)) {
            while (lines.hasNextLine()) {
                var words = lines.nextLine().split(" ");
                try {
                    List<String> groups = List.of();
                    switch (words[0]) {
                        case "consume" ->
                            new Thread(() -> consume(settings(args[0], words[1]), words[2], words[3])).start();
                        case "send" -> producer.send(new ProducerRecord<>(words[1], words[2])).get();
                        case "offer" -> offer(producer, words[1], words[2], Integer.parseInt(words[3]));
                        case "groups" -> groups = groups(admin, words[1]);
                        default -> throw new IllegalArgumentException(words[0]);
                    }
                    System.out.println("ok " + String.join(" ", groups));
                } catch (ExecutionException error) {
                    System.out.println("error " + error.getCause());
                }
            }
        }
    }
}
