package adapter;

import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.function.Function;
import org.apache.kafka.clients.admin.FeatureUpdate.UpgradeType;
import org.apache.kafka.common.message.UpdateFeaturesRequestData;
import org.apache.kafka.common.message.UpdateFeaturesResponseData;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;

/** The nodes of the running test that have one cluster id. */
public final class Cluster {
    private static final Map<String, Cluster> ALL = new ConcurrentHashMap<>();
    private static final long TIMEOUT_NS = 60_000_000_000L;
    /** The highest level of each feature that a test can choose. */
    private static final Map<String, Integer> FEATURES = Map.of("metadata.version", 33, "transaction.version", 2,
        "group.version", 1, "share.version", 2, "streams.version", 1);

    /** Sends a request to the launcher of the running test. */
    public static volatile Function<String[], List<String>> launcher;
    /** Whether the test method has returned, so that its nodes need no clean shutdown. */
    static volatile boolean isTearingDown;

    private final String id;
    private final Map<Integer, Node> nodes = new ConcurrentSkipListMap<>();
    private BootstrapMetadata bootstrap;
    private boolean hasFeatures;

    private Cluster(String id) {
        this.id = id;
    }

    public static Cluster withId(String id) {
        return ALL.computeIfAbsent(id, Cluster::new);
    }

    /** Kills all nodes and frees their ports. Returns whether the test has started any. */
    public static boolean reset() {
        isTearingDown = true;
        var nodes = allNodes();
        nodes.forEach(Node::close);
        ALL.clear();
        isTearingDown = false;
        return nodes.stream().anyMatch(Node::wasStarted);
    }

    static List<Node> allNodes() {
        return ALL.values().stream().flatMap(cluster -> cluster.nodes().stream()).toList();
    }

    static List<String> launch(String... words) {
        return launcher.apply(words);
    }

    static void until(String what, Callable<Boolean> holds) {
        Exception last = null;
        long start = System.nanoTime();
        for (long pauseMs = 10; System.nanoTime() - start < TIMEOUT_NS; pauseMs = Math.min(pauseMs + 5, 100)) {
            try {
                Thread.sleep(pauseMs);
                if (holds.call()) {
                    return;
                }
            } catch (InterruptedException error) {
                throw new AssertionError("interrupted while waiting until " + what, error);
            } catch (Exception error) {
                last = error;
            }
        }
        throw new AssertionError("timed out waiting until " + what, last);
    }

    public String id() {
        return id;
    }

    public Node node(int nodeId) {
        return nodes.computeIfAbsent(nodeId, unused -> new Node(this, nodeId));
    }

    Collection<Node> nodes() {
        return nodes.values();
    }

    public synchronized void setBootstrap(BootstrapMetadata bootstrap) {
        this.bootstrap = bootstrap;
    }

    /** Sets the levels with which the test has formatted the cluster, because goatQ has no format step. */
    synchronized void setFeatures(Node broker) {
        if (hasFeatures) {
            return;
        }
        var current = broker.features();
        FEATURES.forEach((feature, highest) -> {
            short level = (short) Math.min(bootstrap.featureLevel(feature), highest);
            short before = current.getOrDefault(feature, (short) 0);
            if (level != before) {
                var type = level > before ? UpgradeType.UPGRADE : UpgradeType.SAFE_DOWNGRADE;
                var request = new UpdateFeaturesRequestData();
                request.featureUpdates().add(new UpdateFeaturesRequestData.FeatureUpdateKey()
                    .setFeature(feature).setMaxVersionLevel(level).setUpgradeType(type.code()));
                var response = (UpdateFeaturesResponseData) broker.ask(request);
                if (response.errorCode() != 0) {
                    // The test may not depend on the level.
                    System.err.println("cannot set " + feature + "=" + level + ": " + response.errorMessage());
                }
            }
        });
        hasFeatures = true;
    }

    /** Waits until a node has applied the metadata that any other has applied now. */
    void awaitCurrent(Node node) {
        long offset = nodes().stream().filter(Node::isServing).mapToLong(Node::appliedOffset).max().orElse(0);
        if (node.appliedOffset() < offset) {
            until("node " + node.id() + " has the current metadata", () -> node.appliedOffset() >= offset);
        }
    }
}
