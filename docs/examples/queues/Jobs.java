import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Sends four jobs to a queue and works them off. */
public final class Jobs {
    private record Job(String name, String header, String value) {}

    private static final List<Job> JOBS = List.of(
            new Job("reminder", "goatq-delay-ms", "2000"),
            new Job("flaky", "goatq-ttl-ms", "3600000"),
            new Job("invalid", "goatq-message-id", UUID.randomUUID().toString()),
            new Job("urgent", "goatq-priority", "9"));

    private Jobs() {}

    public static void main(String[] args) throws ExecutionException, InterruptedException {
        if (args.length != 2) {
            throw new IllegalArgumentException("usage: Jobs BOOTSTRAP_SERVERS QUEUE");
        }
        send(args[0], args[1]);
        work(args[0], args[1]);
    }

    private static void send(String servers, String queue) throws ExecutionException, InterruptedException {
        Map<String, Object> config = Map.of("bootstrap.servers", servers);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (Job job : JOBS) {
                var record = new ProducerRecord<>(queue, job.name(), job.name());
                record.headers().add(job.header(), job.value().getBytes(StandardCharsets.UTF_8));
                producer.send(record).get();
            }
        }
    }

    private static AcknowledgeType process(ConsumerRecord<String, String> record) {
        String job = record.value();
        if ("invalid".equals(job)) {
            System.out.println(job + ": rejected");
            return AcknowledgeType.REJECT; // to the dead-letter topic
        }
        if ("flaky".equals(job) && record.deliveryCount().orElseThrow() == 1) {
            System.out.println(job + ": will retry");
            return AcknowledgeType.RELEASE; // again after the backoff
        }
        System.out.println(job + ": done");
        return AcknowledgeType.ACCEPT;
    }

    private static void work(String servers, String queue) {
        Map<String, Object> config = Map.of(
                "bootstrap.servers", servers,
                "group.id", queue,
                "share.acknowledgement.mode", "explicit",
                "max.poll.records", 1);
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(queue));
            int finished = 0;
            while (finished < JOBS.size()) { // A real worker loops until it is stopped.
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    AcknowledgeType outcome = process(record);
                    consumer.acknowledge(record, outcome);
                    finished += outcome == AcknowledgeType.RELEASE ? 0 : 1;
                }
                consumer.commitSync().values().stream()
                        .flatMap(Optional::stream)
                        .forEach(error -> System.err.println("a job may be delivered again: " + error));
            }
        }
    }
}
