import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.StreamsGroupDescription;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Runs {@link WordCount} under load while an instance and a broker are killed. The committed counts of each word must
 * be 1, 2, 3, ... up to the number of times that it was sent. The argument is a scratch directory.
 */
final class StreamsChecks {
    private static final int PARTITIONS = 4;
    private static final int WORDS = 37;
    /** The producer pauses at this many uncounted records, so that a slow machine does not fall further behind. */
    private static final int MAX_BACKLOG = 1000;
    private static final String GROUP = WordCount.GROUP;
    private static final String GROUPS_TOOL = "streams.StreamsGroupCommand";

    private final Testbed testbed;
    private final Admin admin;
    private final KafkaProducer<String, String> producer;
    private final KafkaConsumer<String, Long> consumer;
    private final Map<String, Long> sent = new HashMap<>();
    private final Map<String, Long> counted = new HashMap<>();
    private long records;
    private boolean isProducing;

    private StreamsChecks(Testbed testbed) {
        this.testbed = testbed;
        Map<String, Object> config = Map.of(
            "bootstrap.servers", testbed.bootstrap(), "isolation.level", "read_committed", "auto.offset.reset", "earliest");
        admin = Admin.create(config);
        producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        consumer = new KafkaConsumer<>(config, new StringDeserializer(), new LongDeserializer());
    }

    public static void main(String[] arguments) {
        try {
            var checks = new StreamsChecks(new Testbed(Path.of(arguments[0])));
            checks.setUp();
            checks.runApplication();
            checks.deleteGroup();
            System.exit(0);
        } catch (Exception | AssertionError failure) {
            System.out.println("FAIL streams run: " + failure.toString().replace('\n', '|'));
            System.exit(1);
        }
    }

    private void setUp() throws Exception {
        await("the cluster", () -> testbed.get("/readyz").contains("ready"));
        var topics = Stream.of(WordCount.INPUT, WordCount.OUTPUT);
        admin.createTopics(topics.map(name -> new NewTopic(name, PARTITIONS, (short) Testbed.NODES)).toList()).all().get();
        var standbys = new AlterConfigOp(new ConfigEntry("streams.num.standby.replicas", "1"), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, GROUP), List.of(standbys)))
            .all().get();
        testbed.tool("ClientMetricsCommand",
            "--alter --name second --metrics org.apache.kafka. --interval 2000 --match client_id=second-.*");
        consumer.assign(consumer.partitionsFor(WordCount.OUTPUT).stream()
            .map(partition -> new TopicPartition(partition.topic(), partition.partition())).toList());
    }

    private void runApplication() throws Exception {
        Process first = testbed.startInstance("first", 1);
        Process second = testbed.startInstance("second", 2);
        awaitAssignment(3, PARTITIONS);
        isProducing = true;
        awaitProgress("standbys");

        first.destroyForcibly().waitFor();
        awaitAssignment(2, 0);
        awaitProgress("instance-killed");

        int coordinator = describe().coordinator().id();
        testbed.killNode(coordinator);
        first = testbed.startInstance("first", 1);
        awaitAssignment(3, PARTITIONS);
        awaitProgress("coordinator-killed");

        testbed.startNode(coordinator);
        isProducing = false;
        await("the last counts", () -> counted.equals(sent));
        await("pushed metrics", () -> testbed.get("/metrics/clients").contains("kafka_client_stream_thread_"));
        checkTool("client-metrics", "ClientMetricsCommand", "--describe", "interval.ms=2000");
        checkTool("groups-describe", GROUPS_TOOL, "--describe --members --group " + GROUP, "ACTIVE:.*STANDBY:");

        first.getOutputStream().close();
        second.getOutputStream().close();
        await("an empty group", () -> describe().groupState() == GroupState.EMPTY);
        var ends = consumer.endOffsets(consumer.assignment());
        await("the end of the output", () -> ends.keySet().stream().allMatch(it -> consumer.position(it) >= ends.get(it)));
        require(counted.equals(sent), "counted " + counted + ", but sent " + sent);
        System.out.println("PASS streams exactly-once " + records + " records");
    }

    private void deleteGroup() throws Exception {
        checkTool("groups-list", GROUPS_TOOL, "--list --state", GROUP + " +Empty");
        checkTool("groups-reset", GROUPS_TOOL,
            "--reset-offsets --input-topic words --to-earliest --execute --group " + GROUP, "words +3 +0");
        checkTool("groups-delete", GROUPS_TOOL, "--delete --delete-all-internal-topics --group " + GROUP, "successful");
        await("the deletion", () -> admin.listGroups().all().get().isEmpty()
            && admin.listTopics().names().get().stream().noneMatch(topic -> topic.startsWith(GROUP)));
    }

    private void checkTool(String check, String tool, String arguments, String expected) throws Exception {
        String output = testbed.tool(tool, arguments);
        require(Pattern.compile(expected).matcher(output).find(), check + " printed " + output);
        System.out.println("PASS streams " + check);
    }

    private StreamsGroupDescription describe() throws ExecutionException, InterruptedException {
        return admin.describeStreamsGroups(List.of(GROUP)).all().get().get(GROUP);
    }

    private void awaitAssignment(int members, int standbys) throws Exception {
        await(members + " members with " + standbys + " standby tasks", () -> {
            var group = describe();
            var tasks = group.members().stream().flatMap(member -> member.assignment().standbyTasks().stream());
            return group.groupState() == GroupState.STABLE && group.members().size() == members
                && tasks.mapToInt(ids -> ids.partitions().size()).sum() == standbys;
        });
    }

    /** Waits until the count of every word exceeds what has been sent so far. */
    private void awaitProgress(String check) throws Exception {
        exchangeRecords();
        var goal = Map.copyOf(sent);
        await(check, () -> goal.keySet().stream().allMatch(word -> counted.getOrDefault(word, 0L) > goal.get(word)));
        System.out.println("PASS streams " + check);
    }

    /** Keeps the load running until the condition holds. A failed request counts as not yet. */
    private void await(String what, Callable<Boolean> condition) throws Exception {
        Exception lastError = null;
        for (var deadline = Instant.now().plusSeconds(180); Instant.now().isBefore(deadline); exchangeRecords()) {
            try {
                if (condition.call()) {
                    return;
                }
            } catch (ExecutionException | IOException error) {
                lastError = error;
            }
            Thread.sleep(100);
        }
        throw new AssertionError("timed out waiting for " + what + "; last error: " + lastError);
    }

    private void exchangeRecords() {
        long backlog = records - counted.values().stream().mapToLong(Long::longValue).sum();
        for (int index = 0; isProducing && backlog < MAX_BACKLOG && index < 2 * WORDS; index++) {
            String word = "word-" + index % WORDS;
            producer.send(new ProducerRecord<>(WordCount.INPUT, Long.toString(records++), word));
            sent.merge(word, 1L, Long::sum);
        }
        if (!consumer.assignment().isEmpty()) {
            for (var record : consumer.poll(Duration.ofMillis(10))) {
                long expected = counted.merge(record.key(), 1L, Long::sum);
                require(record.value() == expected, "expected count " + expected + " in " + record);
            }
        }
    }

    private static void require(boolean condition, String failure) {
        if (!condition) {
            throw new AssertionError(failure);
        }
    }
}
