import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.lang.ProcessBuilder.Redirect;
import java.net.BindException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** One Kafka node and a goatQ cluster on loopback. They end with this process. */
final class Testbed {
    private static final long STARTED = System.nanoTime();
    private static final int TIMEOUT_SECONDS = 600;
    private static final Set<Integer> USED_PORTS = new HashSet<>();

    final Path work;
    final long bytes;
    final String kafka = freeAddress();
    final List<String> brokers;
    final String goatq;
    final Process[] nodes;
    private final String binary;
    private final String kafkaScript;

    /** Takes the goatq binary, kafka.sh, a work directory and the data size in MiB. goatQ gets three nodes. */
    Testbed(String[] arguments) throws Exception {
        this(arguments, 3);
    }

    private Testbed(String[] arguments, int size) throws Exception {
        nodes = new Process[size];
        brokers = freeAddresses(size);
        goatq = String.join(",", brokers);
        binary = arguments[0];
        kafkaScript = arguments[1];
        work = Path.of(arguments[2]);
        bytes = Long.parseLong(arguments[3]) << 20;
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
        return new Testbed(new String[] {binary, kafkaScript, directory.toString(), "0"}, size);
    }

    /** Picks a port below the ephemeral range, where no other socket takes it while its node is down. */
    static String freeAddress() throws Exception {
        int port = new Random().nextInt(10_000, 19_000);
        try (var socket = new ServerSocket(port, 1, InetAddress.getLoopbackAddress())) {
            return USED_PORTS.add(socket.getLocalPort()) ? "127.0.0.1:" + port : freeAddress();
        } catch (BindException inUse) {
            return freeAddress();
        }
    }

    private static List<String> freeAddresses(int count) throws Exception {
        var addresses = new ArrayList<String>();
        while (addresses.size() < count) {
            addresses.add(freeAddress());
        }
        return addresses;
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
        var controller = freeAddress();
        var extra = write("kafka.properties",
            "listeners=PLAINTEXT://%s,CONTROLLER://%s%s\n%s".formatted(kafka, controller, listeners, settings));
        var process = spawn("kafka", "env", "DATA=" + work.resolve("data/kafka"), "EXTRA=" + extra,
            "CTRL_PORT=" + controller.split(":")[1], kafkaScript, "run");
        until("Kafka has started", () -> {
            check(process.isAlive(), "Kafka has exited");
            return Files.readString(work.resolve("kafka.log")).contains("Kafka Server started");
        });
        return Admin.create(Map.of("bootstrap.servers", kafka));
    }

    /** Starts an empty goatQ cluster, in place of any earlier one. */
    Admin startGoatq(String settings) throws Exception {
        for (var node : nodes) {
            if (node != null) {
                node.destroyForcibly().waitFor();
            }
        }
        var data = work.resolve("data/goatq");
        spawn("cleanup", "rm", "-rf", data.toString()).waitFor();
        var controllers = freeAddresses(nodes.length);
        var voters = String.join(",", controllers.stream().map(it -> controllers.indexOf(it) + "@" + it).toList());
        int majority = nodes.length / 2 + 1;
        var clusterId = Uuid.randomUuid();
        for (int id = 0; id < nodes.length; id++) {
            write("goatq-" + id + ".properties", """
                node.id=%d
                cluster.id=%s
                log.dirs=%s/%1$d
                listeners=PLAINTEXT://%s,CONTROLLER://%s
                controller.quorum.voters=%s
                http.listener=
                min.insync.replicas=%d
                """.formatted(id, clusterId, data, brokers.get(id), controllers.get(id), voters, majority) + settings);
            startNode(id);
        }
        var admin = Admin.create(Map.of("bootstrap.servers", goatq));
        until("goatQ has started", () -> {
            check(List.of(nodes).stream().allMatch(Process::isAlive), "a goatQ node has exited");
            return admin.describeCluster().nodes().get().size() == nodes.length;
        });
        return admin;
    }

    void startNode(int id) throws Exception {
        var name = "goatq-" + id;
        nodes[id] = spawn(name, binary, "serve", "--config", work.resolve(name + ".properties").toString());
    }

    /** Runs {@code goatq mirror} and returns its JSON output, which may report problems. */
    JsonNode mirror(String... arguments) throws Exception {
        return run(List.of(binary, "mirror"), arguments, 1);
    }

    /** Runs a {@code goatq} command that must succeed, and returns its JSON output. */
    JsonNode run(String... arguments) throws Exception {
        return run(List.of(binary), arguments, 0);
    }

    private JsonNode run(List<String> program, String[] arguments, int maxStatus) throws Exception {
        var words = new ArrayList<>(program);
        words.addAll(List.of(arguments));
        words.addAll(List.of("--bootstrap-server", goatq, "--json", "--yes"));
        var process = command(words).redirectError(Redirect.INHERIT).start();
        var output = new ObjectMapper().readTree(process.getInputStream());
        check(process.waitFor() <= maxStatus && !output.isMissingNode(), "failed: " + words + " " + output);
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
