package adapter;

import static adapter.Cluster.launch;
import static adapter.Cluster.until;
import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.stream.Collectors.toMap;

import java.io.File;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.OptionalInt;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import kafka.server.KafkaConfig;
import kafka.server.SharedServer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.message.ApiVersionsRequestData;
import org.apache.kafka.common.message.ApiVersionsResponseData;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.raft.LeaderAndEpoch;
import org.apache.kafka.server.ProcessRole;

/** A goatQ process, which can stop and start again with the same data and ports. */
public final class Node {
    private static final AtomicInteger STARTS = new AtomicInteger();

    private final Cluster cluster;
    private final int id;
    private final Map<String, Integer> ports = new ConcurrentHashMap<>();
    private final List<Socket> portHolders = new ArrayList<>();
    private final List<LoginProxy> proxies = new ArrayList<>();
    private String initialVoters;
    private volatile SharedServer shared;
    /** The launcher's name for the running process, or null. */
    private volatile String name;
    private ProcessHandle process;
    private boolean hasBrokerRole;
    private volatile boolean isBroker;

    Node(Cluster cluster, int id) {
        this.cluster = cluster;
        this.id = id;
    }

    static String behindProxy(String listener) {
        return listener + " behind its proxy";
    }

    public Cluster cluster() {
        return cluster;
    }

    public int id() {
        return id;
    }

    KafkaConfig config() {
        return shared.config();
    }

    String initialVoters() {
        return initialVoters;
    }

    boolean wasStarted() {
        return shared != null;
    }

    /** Whether the broker has started and has not been stopped. */
    public boolean isBroker() {
        return isBroker;
    }

    boolean isServing() {
        return isBroker || name != null && !hasBrokerRole;
    }

    public int port(String listener) {
        var port = ports.get(listener);
        if (port == null) {
            throw new KafkaException("node " + id + " has no listener " + listener);
        }
        return port;
    }

    /** Returns a listener's port. The test kit has chosen some, and this holds each as launcher/ports.py does. */
    public synchronized int reserve(SharedServer server, String listener, int wanted) {
        return ports.computeIfAbsent(listener, unused -> {
            var loopback = InetAddress.getLoopbackAddress();
            try {
                int port;
                var address = new InetSocketAddress(loopback, wanted);
                try (var bound = server.socketFactory().openServerSocket(listener, address, 1, -1)) {
                    port = bound.socket().getLocalPort();
                }
                var holder = new Socket();
                portHolders.add(holder);
                holder.setReuseAddress(true);
                holder.bind(new InetSocketAddress(loopback, port));
                return port;
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
        });
    }

    public void startController(SharedServer server) {
        start(server, server.config().processRoles().contains(ProcessRole.BrokerRole));
        awaitController();
    }

    private void awaitController() {
        var listener = config().controllerListenerNames().get(0);
        awaitStart(() -> {
            new Connection(port(listener)).close();
            return true;
        });
    }

    /** Returns once the broker is unfenced, as Kafka's does. */
    public void startBroker(SharedServer server) {
        start(server, true);
        awaitStart(() -> Metadata.of(this, List.of()).brokers().find(id) != null);
        cluster.setFeatures(this);
        cluster.awaitCurrent(this);
        isBroker = true;
    }

    /** A combined node stays a controller, as in Kafka. For that, goatQ must restart. */
    public synchronized void stopBroker() {
        if (name != null && hasBrokerRole) {
            stop();
            if (config().processRoles().contains(ProcessRole.ControllerRole) && !Cluster.isTearingDown) {
                start(shared, false);
                awaitController();
            }
        }
    }

    public void awaitBrokerStop() {
        until("broker " + id + " has stopped", () -> !isBroker || !process.isAlive());
    }

    public synchronized void stop() {
        if (name == null) {
            return;
        }
        var stopping = name;
        isBroker = false;
        name = null;
        // The launcher's `end` would make nodes that stop together wait for each other.
        if (Cluster.isTearingDown) {
            launch("end", "KILL", stopping);
        } else {
            process.destroy();
            until("node " + id + " has stopped", () -> !launch("status", stopping).contains("running"));
        }
        proxies.forEach(proxy -> Utils.closeQuietly(proxy::close, "proxy"));
        proxies.clear();
    }

    synchronized void close() {
        stop();
        portHolders.forEach(holder -> Utils.closeQuietly(holder, "port"));
        if (wasStarted()) {
            // Kafka's harness leaves these to the end of the JVM, and each node has preallocated files.
            Stream.concat(Settings.directories(config()).stream(), Stream.of(config().metadataLogDir()))
                .forEach(dir -> Utils.closeQuietly(() -> Utils.delete(new File(dir)), dir));
        }
    }

    private synchronized void start(SharedServer server, boolean asBroker) {
        if (name != null && hasBrokerRole == asBroker) {
            return;
        }
        stop();
        if (shared != server && shared != null) {
            // A test can swap the ports of two brokers.
            ports.keySet().retainAll(server.config().controllerListenerNames());
        }
        shared = server;
        hasBrokerRole = asBroker;
        try {
            if (initialVoters == null) {
                initialVoters = Settings.unformat(config());
            }
            var settings = new Settings(this, server, asBroker);
            for (var entry : settings.proxied.entrySet()) {
                var listener = entry.getKey();
                proxies.add(new LoginProxy(listener, port(listener), port(behindProxy(listener)), entry.getValue()));
            }
            var next = "start-" + STARTS.incrementAndGet() + "-node-" + id;
            var request = new ArrayList<>(List.of("node", next));
            settings.values.forEach((key, value) -> request.add(key + "=" + value));
            launch(request.toArray(String[]::new));
            process = ProcessHandle.of(Long.parseLong(launch("start", next).get(0))).orElseThrow();
            name = next;
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private void awaitStart(Callable<Boolean> hasStarted) {
        var starting = name;
        until("node " + id + " has started", () -> {
            if (!launch("status", starting).contains("running")) {
                var log = Path.of(launch("command", starting).get(3)).resolveSibling("node.log");
                throw new AssertionError("node " + id + " did not start: " + Files.readString(log));
            }
            return hasStarted.call();
        });
    }

    /** Sends a request to this broker as a super user. */
    ApiMessage ask(ApiMessage request) {
        try (var connection = new Connection(port(Settings.LISTENER))) {
            connection.logIn(Settings.USER);
            return connection.ask(request);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    /** Returns this node if it is a running broker, or else one that is. */
    Node broker() {
        return isBroker ? this : cluster.nodes().stream().filter(Node::isBroker).findFirst()
            .orElseThrow(() -> new IllegalStateException("no broker runs"));
    }

    private ApiVersionsResponseData apiVersions() {
        var listener = hasBrokerRole ? Settings.LISTENER : config().controllerListenerNames().get(0);
        var request = new ApiVersionsRequestData().setClientSoftwareName("adapter").setClientSoftwareVersion("1");
        try (var connection = new Connection(port(listener))) {
            return (ApiVersionsResponseData) connection.ask(request);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    /** goatQ reports the last metadata offset that it has applied as the epoch of its features. */
    public long appliedOffset() {
        return (name == null ? broker() : this).apiVersions().finalizedFeaturesEpoch();
    }

    public Map<String, Short> features() {
        return (name == null ? broker() : this).apiVersions().finalizedFeatures().stream()
            .collect(toMap(feature -> feature.name(), feature -> feature.maxVersionLevel()));
    }

    public LeaderAndEpoch quorumLeader() {
        int leader = (int) metric("kafka_server_raftmetrics_current_leader");
        int epoch = (int) metric("kafka_server_raftmetrics_current_epoch");
        return new LeaderAndEpoch(leader < 0 ? OptionalInt.empty() : OptionalInt.of(leader), epoch);
    }

    /** Returns the value of the Prometheus metric that has this name and these labels. */
    long metric(String metric, String... labels) {
        var address = launch("get", name, "http.listener").get(0);
        try (var socket = new Socket(Utils.getHost(address), Utils.getPort(address))) {
            socket.getOutputStream().write(("GET /metrics HTTP/1.0\r\nHost: " + address + "\r\n\r\n").getBytes(UTF_8));
            var line = new String(socket.getInputStream().readAllBytes(), UTF_8).lines()
                .filter(row -> row.startsWith(metric) && List.of(labels).stream().allMatch(row::contains))
                .findFirst().orElseThrow(() -> new AssertionError("node " + id + " has no metric " + metric));
            return (long) Double.parseDouble(line.substring(line.lastIndexOf(' ')));
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
