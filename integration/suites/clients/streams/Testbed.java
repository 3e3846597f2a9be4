import java.io.IOException;
import java.net.Proxy;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;

/** Three goatQ nodes from the launcher, and the Java processes that use them. Each of those logs to NAME.log. */
final class Testbed {
    static final int NODES = 3;

    private final Path directory;
    private final Launcher launcher;
    private final String bootstrap;

    Testbed(Path directory) throws IOException {
        this.directory = directory;
        Runtime.getRuntime().addShutdownHook(
            new Thread(() -> ProcessHandle.current().descendants().forEach(ProcessHandle::destroyForcibly)));
        launcher = new Launcher(directory);
        bootstrap = String.join(",", launcher.call("cluster", "node", "goatq", "0,1,2",
            "min.insync.replicas=2",
            "offsets.topic.num.partitions=3",
            "transaction.state.log.num.partitions=3",
            "group.streams.initial.rebalance.delay.ms=500",
            "group.streams.heartbeat.interval.ms=500",
            "group.streams.session.timeout.ms=6000"));
        for (int id = 0; id < NODES; id++) {
            startNode(id);
        }
    }

    String bootstrap() {
        return bootstrap;
    }

    void startNode(int id) {
        launcher.call("start", "node-" + id);
    }

    void killNode(int id) {
        launcher.call("end", "KILL", "node-" + id);
    }

    /** Returns the concatenated responses of all nodes. Fails unless each has status 200. */
    String get(String path) throws IOException {
        var pages = new StringBuilder();
        for (int id = 0; id < NODES; id++) {
            var url = URI.create("http://" + launcher.call("get", "node-" + id, "http.listener").get(0) + path).toURL();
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
        return builder.redirectOutput(ProcessBuilder.Redirect.appendTo(directory.resolve(name + ".log").toFile())).start();
    }
}
