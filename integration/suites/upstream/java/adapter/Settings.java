package adapter;

import static java.util.stream.Collectors.joining;
import static scala.jdk.javaapi.CollectionConverters.asJava;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.TreeMap;
import kafka.server.KafkaConfig;
import kafka.server.SharedServer;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.record.internal.ControlRecordType;
import org.apache.kafka.common.record.internal.ControlRecordUtils;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.server.ProcessRole;
import org.apache.kafka.storage.internals.log.LogConfig;

/** Turns the config that a test gives Kafka into the settings for one start of a goatQ node. */
final class Settings {
    /** The listener that every broker gets for the adapter's own requests, and the super user there. */
    static final String LISTENER = "ADAPTER";
    static final String USER = "adapter";
    static final String PASSWORD = "secret";
    /** The users that the tests' principal builders return for plaintext connections. */
    private static final List<String> USERS = List.of(USER, "ANONYMOUS", "broker", "client", "server",
        "ThrottledPrincipal", "Unauthorized", "UnboundedPrincipal");
    private static final String BUILDER = "principal.builder.class";
    private static final String STANDARD_AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    /** Kafka's behavior, where goatQ has another default. */
    private static final Map<String, String> DEFAULTS = Map.of(
        "balancer.mode", "off",
        "default.replication.factor", "1",
        "http.authentication.enable", "false",
        "log.dir.reserve.bytes", "0",
        "node.silence.timeout.ms", "0");
    /** Settings that do the work of a test's plugin. */
    private static final Map<String, Map<String, String>> PLUGINS = Map.of(
        "kafka.api.SslEndToEndAuthorizationTest$TestPrincipalBuilder",
        Map.of("ssl.principal.mapping.rules", "RULE:^O=A server,.*$/server/,RULE:^.*,CN=super-user$/server/,DEFAULT"),
        "kafka.api.SslAdminIntegrationTest$TestPrincipalBuilder",
        Map.of("ssl.principal.mapping.rules", "RULE:^O=A server,.*$/server/,RULE:^.*,CN=super-user$/server/,"
            + "RULE:^.*,CN=client$/client/,RULE:^.*$/ANONYMOUS/"),
        "kafka.api.SslAdminIntegrationTest$TestableStandardAuthorizer",
        Map.of("authorizer.class.name", STANDARD_AUTHORIZER),
        "kafka.server.AlterCredentialsTest$TestStandardAuthorizer",
        Map.of("authorizer.class.name", STANDARD_AUTHORIZER, "super.users", "User:ANONYMOUS"));

    final Map<String, String> values = new TreeMap<>(DEFAULTS);
    /** The principal builder of each listener that needs a LoginProxy. */
    final Map<String, KafkaPrincipalBuilder> proxied = new LinkedHashMap<>();

    private final Node node;
    private final SharedServer shared;
    private final KafkaConfig config;
    private final Map<String, String> protocols = new TreeMap<>();

    Settings(Node node, SharedServer shared, boolean isBroker) throws IOException {
        this.node = node;
        this.shared = shared;
        config = shared.config();
        config.originals().forEach((key, value) -> values.put(key, text(value)));
        Map.copyOf(values).forEach((key, value) -> {
            if (PLUGINS.containsKey(value)) {
                values.remove(key);
                values.putAll(PLUGINS.get(value));
            }
        });
        // goatQ has a store of its own in place of the tests' plugins for tiered storage.
        values.keySet().removeIf(key -> key.matches("remote\\.log\\.(storage|metadata)\\.manager\\.class\\..*"));
        if ("true".equals(values.get("remote.log.storage.system.enable"))) {
            values.put("remote.log.storage.url", Path.of("remote-" + node.cluster().id()).toAbsolutePath().toString());
        }
        // Kafka ignores a topic's keys in a broker's config, and goatQ reports them as mistakes.
        LogConfig.configNames().stream().filter(key -> !config.values().containsKey(key)).forEach(values::remove);
        values.put("log.dirs", String.join(",", directories(config)));
        values.put("cluster.id", node.cluster().id());
        var jaasFile = System.getProperty("java.security.auth.login.config");
        if (jaasFile != null) {
            values.put("java.security.auth.login.config", jaasFile);
        }
        var kerberos = Path.of(System.getProperty("java.security.krb5.conf", ""));
        if (Files.isRegularFile(kerberos)) {
            Files.write(Path.of(System.getenv("KRB5_CONFIG")), Files.readAllBytes(kerberos));
        }
        if (isBroker && config.interBrokerSecurityProtocol().name.startsWith("SASL")) {
            values.putIfAbsent("sasl.enabled.mechanisms", "GSSAPI");
            values.putIfAbsent("sasl.mechanism.inter.broker.protocol", "GSSAPI");
        }
        if (!isBroker) {
            values.put("process.roles", "controller");
        }
        var voters = shared.controllerQuorumVotersFuture().join().entrySet().stream()
            .map(voter -> voter.getKey() + "@localhost:" + voter.getValue().getPort()).collect(joining(","));
        values.put("controller.quorum.voters", voters.isEmpty() ? node.initialVoters() : voters);
        setListeners(isBroker);
    }

    /** A controller of the tests names no log directory, and Kafka's default is outside the test's folder. */
    static List<String> directories(KafkaConfig config) {
        return config.processRoles().contains(ProcessRole.BrokerRole)
            ? config.logDirs() : List.of(config.metadataLogDir());
    }

    /** Deletes the metadata log that Kafka's formatter wrote, and returns the voters that it named. */
    static String unformat(KafkaConfig config) throws IOException {
        var log = Path.of(config.metadataLogDir(), "__cluster_metadata-0");
        var snapshot = log.resolve("00000000000000000000-0000000000.checkpoint");
        var voters = new ArrayList<String>();
        var bytes = Files.exists(snapshot) ? Files.readAllBytes(snapshot) : new byte[0];
        for (var batch : MemoryRecords.readableRecords(ByteBuffer.wrap(bytes)).batches()) {
            for (var record : batch) {
                if (batch.isControlBatch() && ControlRecordType.parse(record.key()) == ControlRecordType.KRAFT_VOTERS) {
                    ControlRecordUtils.deserializeVotersRecord(record).voters().forEach(voter ->
                        voters.add(voter.voterId() + "@localhost:" + voter.endpoints().iterator().next().port()));
                }
            }
        }
        Utils.delete(log.toFile());
        return String.join(",", voters);
    }

    private static String text(Object value) {
        if (value instanceof Collection<?> items) {
            return items.stream().map(Settings::text).collect(joining(","));
        }
        if (value instanceof Class<?> type) {
            return type.getName();
        }
        // The launcher takes no line breaks, and PEM needs none.
        return (value instanceof Password password ? password.value() : String.valueOf(value)).replaceAll("\\s", " ");
    }

    private static String prefix(String listener) {
        return "listener.name." + listener.toLowerCase(Locale.ROOT) + ".";
    }

    private void setListeners(boolean isBroker) {
        config.effectiveListenerSecurityProtocolMap()
            .forEach((name, protocol) -> protocols.put(name.value(), protocol.name));
        var listeners = new ArrayList<String>();
        var advertised = new ArrayList<String>();
        for (var endpoint : asJava(config.listeners())) {
            var name = endpoint.listener();
            boolean isForControllers = config.controllerListenerNames().contains(name);
            if (!isForControllers && !isBroker) {
                continue;
            }
            int port = node.reserve(shared, name, endpoint.port());
            if (!isForControllers) {
                advertised.add(advertise(name, port));
            }
            var builder = values.getOrDefault(prefix(name) + BUILDER, values.get(BUILDER));
            if (builder != null && endpoint.securityProtocol() == SecurityProtocol.PLAINTEXT) {
                values.remove(prefix(name) + BUILDER);
                if (isForControllers) {
                    values.put(prefix(name) + "super.users", "User:ANONYMOUS");
                } else {
                    proxied.put(name, newBuilder(builder));
                    acceptLogins(name);
                    port = node.reserve(shared, Node.behindProxy(name), 0);
                }
            }
            listeners.add(name + "://localhost:" + port);
        }
        if (!proxied.isEmpty() || !isBroker) {
            values.remove(BUILDER);
        }
        if (isBroker) {
            addOwnListener(listeners, advertised);
        } else {
            values.remove("inter.broker.listener.name");
        }
        values.put("listeners", String.join(",", listeners));
        values.compute("advertised.listeners", (key, before) -> isBroker ? String.join(",", advertised) : null);
        values.put("listener.security.protocol.map",
            protocols.entrySet().stream().map(entry -> entry.getKey() + ":" + entry.getValue()).collect(joining(",")));
    }

    /** Keeps the host that the test advertises, and its port unless that is 0. */
    private String advertise(String listener, int port) {
        return asJava(config.effectiveAdvertisedBrokerListeners()).stream()
            .filter(endpoint -> endpoint.listener().equals(listener) && endpoint.host() != null).findAny()
            .map(endpoint -> listener + "://" + endpoint.host() + ":" + (endpoint.port() == 0 ? port : endpoint.port()))
            .orElse(listener + "://localhost:" + port);
    }

    private void addOwnListener(List<String> listeners, List<String> advertised) {
        var own = LISTENER + "://localhost:" + node.reserve(shared, LISTENER, 0);
        listeners.add(own);
        advertised.add(own);
        acceptLogins(LISTENER);
        values.put(prefix(LISTENER) + "super.users", "User:" + USER);
        // These logins need the test's classes.
        if (!proxied.isEmpty() || "OAUTHBEARER".equals(values.get("sasl.mechanism.inter.broker.protocol"))) {
            values.remove("security.inter.broker.protocol");
            values.put("inter.broker.listener.name", LISTENER);
            values.put("sasl.mechanism.inter.broker.protocol", "PLAIN");
        }
    }

    private void acceptLogins(String listener) {
        var users = USERS.stream().map(user -> " user_" + user + "=\"" + PASSWORD + "\"").collect(joining());
        protocols.put(listener, "SASL_PLAINTEXT");
        values.put(prefix(listener) + "sasl.enabled.mechanisms", "PLAIN");
        values.put(prefix(listener) + "plain.sasl.jaas.config",
            "PlainLoginModule required username=\"" + USER + "\" password=\"" + PASSWORD + "\"" + users + ";");
    }

    private static KafkaPrincipalBuilder newBuilder(String name) {
        try {
            return Utils.newInstance(name, KafkaPrincipalBuilder.class);
        } catch (ClassNotFoundException error) {
            throw new AssertionError(error);
        }
    }
}
