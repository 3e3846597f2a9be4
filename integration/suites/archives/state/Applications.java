import java.time.Duration;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/** What the generator needs Kafka's own client for: `ROLE BOOTSTRAP [KEY=VALUE...]`. A member runs until it is killed. */
public class Applications {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", arguments[1]));
        for (String property : List.of(arguments).subList(2, arguments.length)) {
            config.put(property.split("=", 2)[0], property.split("=", 2)[1]);
        }
        var bytes = new ByteArrayDeserializer();
        switch (arguments[0]) {
            case "token" -> {
                System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls",
                        (String) config.getOrDefault("sasl.oauthbearer.token.endpoint.url", ""));
                try (var admin = Admin.create(config)) {
                    var token = admin.createDelegationToken().delegationToken().get();
                    System.out.println(token.tokenInfo().tokenId() + " " + Base64.getEncoder().encodeToString(token.hmac()));
                }
            }
            case "consumer" -> {
                var consumer = new KafkaConsumer<>(config, bytes, bytes);
                consumer.subscribe(List.of("orders"));
                while (true) {
                    if (!consumer.poll(Duration.ofMillis(200)).isEmpty()) {
                        consumer.commitSync();
                    }
                }
            }
            case "share" -> {
                var consumer = new KafkaShareConsumer<>(config, bytes, bytes);
                consumer.subscribe(List.of("orders"));
                var admin = Admin.create(config);
                while (true) {
                    consumer.poll(Duration.ofMillis(200));
                    var group = admin.describeShareGroups(List.of("share-members")).describedGroups().get("share-members");
                    try {
                        group.get().members().forEach(member -> System.out.println(
                                "assigned " + member.assignment().topicPartitions().size()));
                    } catch (ExecutionException notJoinedYet) {
                        continue;
                    }
                }
            }
            case "streams" -> {
                var builder = new StreamsBuilder();
                builder.stream("orders", Consumed.with(Serdes.ByteArray(), Serdes.ByteArray()))
                        .groupByKey()
                        .count(Materialized.as(Stores.inMemoryKeyValueStore("counts")));
                new KafkaStreams(builder.build(), new StreamsConfig(config)).start();
            }
            default -> throw new IllegalArgumentException(arguments[0]);
        }
    }
}
