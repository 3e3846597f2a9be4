import java.io.BufferedReader;
import java.io.FileReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Base64;
import java.util.Properties;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Reads commands, one per line: a properties file, an action and its argument. Prints one result line for each. */
public final class Client {
    public static void main(String[] arguments) throws Exception {
        var commands = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = commands.readLine()) != null; ) {
            String[] words = line.split("\t", -1);
            String result = "";
            try (var file = new FileReader(words[0], StandardCharsets.UTF_8)) {
                var properties = new Properties();
                properties.load(file);
                System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls",
                        properties.getProperty("sasl.oauthbearer.token.endpoint.url", ""));
                result = words[1].equals("produce")
                        ? produce(properties, Integer.parseInt(words[2]))
                        : administer(properties, words[1], Base64.getDecoder().decode(words[2]));
            } catch (Exception error) {
                for (Throwable cause = error; cause != null; cause = cause.getCause()) result += cause + "; ";
            }
            System.out.println("result " + result.replace('\n', ' '));
        }
    }

    /** Produces until the client has re-authenticated the given number of times. A lost request is an error. */
    private static String produce(Properties properties, int reauthentications) throws Exception {
        if (reauthentications > 0) properties.put("retries", "0");
        properties.put("enable.idempotence", "false");
        long deadline = System.currentTimeMillis() + 60_000;
        try (var producer = new KafkaProducer<>(properties, new StringSerializer(), new StringSerializer())) {
            while (System.currentTimeMillis() < deadline) {
                producer.send(new ProducerRecord<>("logins", "java")).get();
                for (var metric : producer.metrics().values()) {
                    if (metric.metricName().name().equals("successful-reauthentication-total")
                            && (Double) metric.metricValue() >= reauthentications) return "ok";
                }
            }
        }
        return "no re-authentication";
    }

    private static String administer(Properties properties, String action, byte[] hmac) throws Exception {
        try (var admin = Admin.create(properties)) {
            switch (action) {
                case "create-token" -> {
                    var token = admin.createDelegationToken().delegationToken().get();
                    return token.tokenInfo().tokenId() + " " + token.hmacAsBase64String();
                }
                case "renew-token" -> admin.renewDelegationToken(hmac).expiryTimestamp().get();
                case "expire-token" -> admin.expireDelegationToken(hmac).expiryTimestamp().get();
                default -> throw new IllegalArgumentException(action);
            }
            return "ok";
        }
    }
}
