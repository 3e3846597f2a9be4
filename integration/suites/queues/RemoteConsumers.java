import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintWriter;
import java.io.StringReader;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.Properties;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Prints a loopback port and runs one share consumer per connection, for consumers.py.
 *
 * <p>The first line has the consumer's properties. "poll" returns a VALUE:DELIVERY_COUNT for each record. Any other
 * line has an acknowledge type for each of those records, and returns whether the broker confirmed them.
 */
public final class RemoteConsumers {
    private RemoteConsumers() {}

    public static void main(String[] args) throws IOException {
        try (var server = new ServerSocket(0, 100, InetAddress.getByName("127.0.0.1"))) {
            System.out.println(server.getLocalPort());
            while (true) {
                Socket socket = server.accept();
                new Thread(() -> serve(socket)).start();
            }
        }
    }

    private static void serve(Socket socket) {
        try (socket) {
            var requests = new BufferedReader(new InputStreamReader(socket.getInputStream()));
            var responses = new PrintWriter(socket.getOutputStream(), true);
            var properties = new Properties();
            properties.load(new StringReader(requests.readLine().replace(' ', '\n')));
            var text = new StringDeserializer();
            try (var consumer = new KafkaShareConsumer<>(properties, text, text)) {
                consumer.subscribe(List.of(properties.getProperty("group.id")));
                responses.println("subscribed");
                var held = new ArrayList<ConsumerRecord<String, String>>();
                requests.lines()
                        .map(line -> line.equals("poll") ? poll(consumer, held) : acknowledge(consumer, held, line))
                        .forEach(responses::println);
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private static String poll(KafkaShareConsumer<String, String> consumer, List<ConsumerRecord<String, String>> held) {
        consumer.poll(Duration.ofMillis(500)).forEach(held::add);
        return held.stream()
                .map(r -> r.value() + ":" + r.deliveryCount().orElseThrow())
                .collect(Collectors.joining(" "));
    }

    private static String acknowledge(
            KafkaShareConsumer<String, String> consumer, List<ConsumerRecord<String, String>> held, String types) {
        for (String type : types.split(" ")) {
            consumer.acknowledge(held.remove(0), AcknowledgeType.valueOf(type));
        }
        var results = consumer.commitSync().values();
        return String.valueOf(!results.isEmpty() && results.stream().allMatch(Optional::isEmpty));
    }
}
