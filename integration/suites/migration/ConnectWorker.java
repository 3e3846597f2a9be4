import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.time.Duration;
import java.util.Map;
import java.util.stream.IntStream;

/** A distributed Connect worker that copies a file through a topic. All its state is in topics and group offsets. */
final class ConnectWorker {
    private final Testbed bed;
    private final Path input;
    private final Path output;
    private String address;
    private Process process;
    private int lines;

    ConnectWorker(Testbed bed) throws Exception {
        this.bed = bed;
        input = Path.of(bed.write("in.txt", ""));
        output = Path.of(bed.write("out.txt", ""));
    }

    /** Adds lines to the input and starts the worker. */
    void start(String servers) throws Exception {
        var added = IntStream.range(0, 1000).mapToObj(unused -> "line " + lines++).toList();
        Files.write(input, added, StandardOpenOption.APPEND);
        address = bed.reserveAddress();
        var mainClass = "org.apache.kafka.connect.cli.ConnectDistributed";
        process = bed.spawnJava("connect", "-XX:TieredStopAtLevel=1", mainClass, """
            bootstrap.servers=%s
            listeners=http://%s
            group.id=connect
            key.converter=org.apache.kafka.connect.storage.StringConverter
            value.converter=org.apache.kafka.connect.storage.StringConverter
            config.storage.topic=connect-configs
            offset.storage.topic=connect-offsets
            status.storage.topic=connect-status
            config.storage.replication.factor=-1
            offset.storage.replication.factor=-1
            status.storage.replication.factor=-1
            offset.storage.partitions=2
            status.storage.partitions=2
            offset.flush.interval.ms=500
            task.shutdown.graceful.timeout.ms=60000
            plugin.discovery=service_load
            """.formatted(servers, address));
    }

    void createConnectors() throws Exception {
        create("source", Map.of("connector.class", "FileStreamSource", "file", input.toString(), "topic", "lines"));
        create("sink", Map.of("connector.class", "FileStreamSink", "file", output.toString(), "topics", "lines"));
    }

    private void create(String name, Map<String, String> config) throws Exception {
        var client = HttpClient.newHttpClient();
        var request = HttpRequest.newBuilder(URI.create("http://" + address + "/connectors/" + name + "/config"))
            .header("Content-Type", "application/json")
            .PUT(HttpRequest.BodyPublishers.ofString(new ObjectMapper().writeValueAsString(config)))
            .build();
        Testbed.until("Connect has the connector " + name, () -> {
            Testbed.check(process.isAlive(), "Connect has exited");
            try {
                return client.send(request, HttpResponse.BodyHandlers.discarding()).statusCode() < 300;
            } catch (IOException notListening) {
                return false;
            }
        });
    }

    /** Waits for the last line, stops the worker and requires that the output equals the input. */
    void finish() throws Exception {
        Testbed.until("Connect has copied the file", () -> {
            Testbed.check(process.isAlive(), "Connect has exited");
            return Files.readString(output).contains("line " + (lines - 1) + "\n");
        });
        process.destroy();
        // Connect's shutdown hook can hang when it races with Jetty's. Its tasks then go on committing their offsets.
        if (!process.waitFor(Duration.ofSeconds(30))) {
            process.destroyForcibly().waitFor();
        }
        Testbed.check(Files.mismatch(input, output) < 0, "Connect skipped or repeated lines");
        Testbed.report("Connect has copied each of %d lines once", lines);
    }
}
