import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.lang.ProcessBuilder.Redirect;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** One Kafka node and a goatQ cluster from the launcher. They end with this process. */
final class Testbed {
    private static final long STARTED = System.nanoTime();
    private static final int TIMEOUT_SECONDS = 600;

    final Path work;
    final long bytes;
    final Launcher launcher;
    /** The launcher's names for the goatQ nodes. */
    final List<String> nodes;
    /** The bootstrap addresses, once the servers have started. */
    String kafka;
    String goatq;
    /** The SASL_PLAINTEXT listener of one goatQ node, if they have one. */
    String goatqSasl;
    /** The process ids of the goatQ nodes at their first start. */
    final List<String> pids = new ArrayList<>();
    private final String binary = System.getenv("GOATQ");

    /** Takes a work directory and the data size in MiB. goatQ gets three nodes. */
    Testbed(String[] arguments) throws Exception {
        this(arguments, 3);
    }

    private Testbed(String[] arguments, int size) throws Exception {
        nodes = IntStream.range(0, size).mapToObj(id -> "goatq-" + id).toList();
        work = Path.of(arguments[0]);
        bytes = Long.parseLong(arguments[1]) << 20;
        launcher = new Launcher(work);
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            ProcessHandle.current().descendants().forEach(ProcessHandle::destroyForcibly);
            ProcessHandle.current().children().forEach(child -> child.onExit().join());
        }));
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
    }

    /** Returns a testbed for a further cluster, with its files in a subdirectory. */
    Testbed another(String name, int size) throws Exception {
        var directory = Files.createDirectory(work.resolve(name));
        return new Testbed(new String[] {directory.toString(), "0"}, size);
    }

    String reserveAddress() {
        return launcher.call("address").get(0);
    }

    static double now() {
        return (System.nanoTime() - STARTED) / 1e9;
    }

    static void report(String format, Object... values) {
        System.out.printf("%6.1f s  %s%n", now(), format.formatted(values));
    }

    static void check(boolean condition, Object failure) {
        if (!condition) {
            throw new AssertionError(failure);
        }
    }

    /** Polls until the condition holds. A failed admin call counts as not yet. */
    static void until(String what, Callable<Boolean> condition) throws Exception {
        Exception last = null;
        for (double deadline = now() + TIMEOUT_SECONDS; now() < deadline; Thread.sleep(100)) {
            try {
                if (condition.call()) {
                    return;
                }
            } catch (ExecutionException error) {
                last = error;
            }
        }
        throw new AssertionError("timed out waiting until " + what, last);
    }

    String write(String name, String text) throws Exception {
        return Files.writeString(work.resolve(name), text).toString();
    }

    private static ProcessBuilder command(List<String> words) {
        var builder = new ProcessBuilder(words);
        builder.environment().keySet().removeIf(name -> name.matches("GOATQ.*|LOG"));
        return builder;
    }

    Process spawn(String name, String... words) throws Exception {
        var log = Redirect.appendTo(work.resolve(name + ".log").toFile());
        return command(List.of(words)).redirectErrorStream(true).redirectOutput(log).start();
    }

    Process spawnJava(String name, String option, String mainClass, String properties) throws Exception {
        return spawn(name, "java", "-Xmx1G", option, "-cp", System.getProperty("java.class.path"),
            "-Dlog4j2.configurationFile=" + System.getProperty("log4j2.configurationFile"),
            mainClass, write(name + ".properties", properties));
    }

    /** Starts Kafka. {@code listeners} are further ones, each after a comma. */
    Admin startKafka(String listeners, String settings) throws Exception {
        kafka = launcher.call("cluster", "kafka", "kafka", "1", settings).get(0);
        launcher.call("set", "kafka-1", "listeners=" + launcher.call("get", "kafka-1", "listeners").get(0) + listeners);
        launcher.call("start", "kafka-1");
        launcher.call("ready", "kafka-1");
        return Admin.create(Map.of("bootstrap.servers", kafka));
    }

    /** Starts an empty goatQ cluster, in place of any earlier one. */
    Admin startGoatq(String settings) throws Exception {
        return startGoatq(settings, false);
    }

    Admin startGoatq(String settings, boolean withSasl) throws Exception {
        var ids = IntStream.range(0, nodes.size()).mapToObj(String::valueOf).collect(Collectors.joining(","));
        var majority = "min.insync.replicas=" + (nodes.size() / 2 + 1);
        goatq = String.join(",", launcher.call("cluster", "goatq", "goatq", ids, "http.listener=", majority, settings));
        if (withSasl) {
            for (var node : nodes) {
                goatqSasl = reserveAddress();
                var listeners = launcher.call("get", node, "listeners").get(0);
                launcher.call("set", node, "listeners=" + listeners + ",SASL_PLAINTEXT://" + goatqSasl);
            }
        }
        pids.clear();
        nodes.forEach(node -> pids.addAll(launcher.call("start", node)));
        var admin = Admin.create(Map.of("bootstrap.servers", goatq));
        until("goatQ has started", () -> {
            // Fails if the node has exited.
            nodes.forEach(node -> launcher.call("ready", node));
            return admin.describeCluster().nodes().get().size() == nodes.size();
        });
        return admin;
    }

    /** Runs {@code goatq mirror} and returns its JSON output, which may report problems. */
    JsonNode mirror(String... arguments) throws Exception {
        return run(List.of(binary, "mirror"), arguments, goatq, Set.of(0, 1));
    }

    /** Runs a {@code goatq} command that must succeed, and returns its JSON output. */
    JsonNode run(String... arguments) throws Exception {
        return run(List.of(binary), arguments, goatq, Set.of(0));
    }

    /** Runs {@code goatq cluster compare}, which must exit with this status. A busy machine may delay a mirror. */
    JsonNode compare(int status, String servers, String... arguments) throws Exception {
        return run(List.of(binary, "cluster", "compare", "--wait", "3m"), arguments, servers, Set.of(status));
    }

    private JsonNode run(List<String> program, String[] arguments, String servers, Set<Integer> statuses)
            throws Exception {
        var words = new ArrayList<>(program);
        words.addAll(List.of(arguments));
        words.addAll(List.of("--bootstrap-server", servers, "--json", "--yes"));
        var process = command(words).redirectError(Redirect.INHERIT).start();
        var output = new ObjectMapper().readTree(process.getInputStream());
        check(statuses.contains(process.waitFor()) && !output.isMissingNode(), "failed: " + words + " " + output);
        return output;
    }

    static KafkaProducer<byte[], byte[]> producer(String servers, Map<String, Object> settings) {
        var all = new HashMap<String, Object>(Map.of("bootstrap.servers", servers, "batch.size", 256 << 10));
        all.putAll(settings);
        return new KafkaProducer<>(all, new ByteArraySerializer(), new ByteArraySerializer());
    }

    static void createTopic(Admin admin, String name, int partitions, Map<String, String> configs) throws Exception {
        admin.createTopics(List.of(new NewTopic(name, partitions, (short) 1).configs(configs))).all().get();
        until(name + " has leaders", () -> offsets(admin, name, OffsetSpec.latest()).size() == partitions);
    }

    static Map<TopicPartition, Long> offsets(Admin admin, String topic, OffsetSpec spec) throws Exception {
        var request = new HashMap<TopicPartition, OffsetSpec>();
        for (var partition : admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions()) {
            request.put(new TopicPartition(topic, partition.partition()), spec);
        }
        var offsets = new HashMap<TopicPartition, Long>();
        admin.listOffsets(request).all().get().forEach((partition, found) -> offsets.put(partition, found.offset()));
        return offsets;
    }

    /** Returns the sum of a topic's end offsets. */
    static long total(Admin admin, String topic) throws Exception {
        return offsets(admin, topic, OffsetSpec.latest()).values().stream().mapToLong(Long::longValue).sum();
    }
}
