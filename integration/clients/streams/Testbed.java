import java.io.IOException;
import java.net.InetAddress;
import java.net.Proxy;
import java.net.ServerSocket;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.function.IntFunction;
import java.util.stream.Collectors;
import java.util.stream.IntStream;

/** Three goatQ nodes on loopback, and the Java processes that use them. Each process logs to NAME.log. */
final class Testbed {
    static final int NODES = 3;

    private enum Listener { CLIENT, CONTROLLER, HTTP }

    private final String goatq;
    private final Path directory;
    private final List<ServerSocket> ports = new ArrayList<>();
    private final Process[] nodes = new Process[NODES];

    Testbed(String goatq, Path directory) throws IOException {
        this.goatq = goatq;
        this.directory = directory;
        while (ports.size() < NODES * Listener.values().length) {
            ports.add(new ServerSocket(0, 1, InetAddress.getLoopbackAddress()));
        }
        for (ServerSocket port : ports) {
            port.close();
        }
        Runtime.getRuntime().addShutdownHook(
            new Thread(() -> ProcessHandle.current().children().forEach(ProcessHandle::destroyForcibly)));
        for (int id = 0; id < NODES; id++) {
            startNode(id);
        }
    }

    String bootstrap() {
        return joinNodes(id -> address(id, Listener.CLIENT));
    }

    void startNode(int id) throws IOException {
        var command = new ArrayList<>(List.of(goatq, "serve"));
        List.of(
            "node.id=" + id,
            "cluster.id=goats-goats-goats-goaw",
            "listeners=PLAINTEXT://" + address(id, Listener.CLIENT) + ",CONTROLLER://" + address(id, Listener.CONTROLLER),
            "controller.quorum.voters=" + joinNodes(voter -> voter + "@" + address(voter, Listener.CONTROLLER)),
            "http.listener=" + address(id, Listener.HTTP),
            "log.dirs=" + directory.resolve("node-" + id),
            "min.insync.replicas=2",
            "offsets.topic.num.partitions=3",
            "transaction.state.log.num.partitions=3",
            "group.streams.initial.rebalance.delay.ms=500",
            "group.streams.heartbeat.interval.ms=500",
            "group.streams.session.timeout.ms=6000"
        ).forEach(setting -> command.add("--set=" + setting));
        nodes[id] = start("node-" + id, command);
    }

    void killNode(int id) throws InterruptedException {
        nodes[id].destroyForcibly().waitFor();
    }

    /** Returns the concatenated responses of all nodes. Fails unless each has status 200. */
    String get(String path) throws IOException {
        var pages = new StringBuilder();
        for (int id = 0; id < NODES; id++) {
            var url = URI.create("http://" + address(id, Listener.HTTP) + path).toURL();
            try (var body = url.openConnection(Proxy.NO_PROXY).getInputStream()) {
                pages.append(new String(body.readAllBytes(), StandardCharsets.UTF_8));
            }
        }
        return pages.toString();
    }

    Process startInstance(String name, int threads) throws IOException {
        return java(name, "WordCount", "bootstrap.servers=" + bootstrap(), "group.protocol=streams", "client.id=" + name,
            "num.stream.threads=" + threads, "state.dir=" + directory.resolve(name), "application.server=" + name + ":1");
    }

    /** Runs one of Kafka's tools, which must succeed, and returns its output. */
    String tool(String name, String arguments) throws IOException, InterruptedException {
        Path log = directory.resolve("tool.log");
        Files.deleteIfExists(log);
        String command = "org.apache.kafka.tools." + name + " --bootstrap-server " + bootstrap() + " " + arguments;
        Process tool = java("tool", command.split(" "));
        if (!tool.waitFor(2, TimeUnit.MINUTES) || tool.exitValue() != 0) {
            throw new AssertionError(command + " failed: " + Files.readString(log));
        }
        return Files.readString(log);
    }

    private Process java(String name, String... arguments) throws IOException {
        var command = new ArrayList<>(List.of(System.getProperty("java.home") + "/bin/java", "-Xmx256M",
            "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Djava.io.tmpdir=" + directory,
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", System.getProperty("java.class.path")));
        command.addAll(List.of(arguments));
        return start(name, command);
    }

    private Process start(String name, List<String> command) throws IOException {
        var builder = new ProcessBuilder(command).redirectErrorStream(true);
        // goatQ reads settings from GOATQ_* and KAFKA_* variables.
        builder.environment().clear();
        return builder.redirectOutput(ProcessBuilder.Redirect.appendTo(directory.resolve(name + ".log").toFile())).start();
    }

    private String address(int id, Listener listener) {
        return "127.0.0.1:" + ports.get(listener.ordinal() * NODES + id).getLocalPort();
    }

    private static String joinNodes(IntFunction<String> item) {
        return IntStream.range(0, NODES).mapToObj(item).collect(Collectors.joining(","));
    }
}
