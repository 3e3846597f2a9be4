package kafka.server;

import adapter.Cluster;
import adapter.Node;
import adapter.Stub;
import java.net.InetSocketAddress;
import java.util.Collection;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import kafka.network.SocketServer;
import kafka.raft.KafkaRaftManager;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.image.loader.MetadataLoader;
import org.apache.kafka.metadata.properties.MetaPropertiesEnsemble;
import org.apache.kafka.raft.KafkaRaftClient;
import org.apache.kafka.raft.LogOffsetMetadata;
import org.apache.kafka.raft.RaftLog;
import org.apache.kafka.server.ServerSocketFactory;

/** What a test says about a node. A test that changes a node's config makes a new one for the same node. */
public final class SharedServer {
    private final KafkaConfig config;
    private final MetaPropertiesEnsemble directories;
    private final CompletableFuture<Map<Integer, InetSocketAddress>> voters;
    private final ServerSocketFactory sockets;
    private final Node node;

    public SharedServer(KafkaConfig config, MetaPropertiesEnsemble directories, Time time, Metrics metrics,
            CompletableFuture<Map<Integer, InetSocketAddress>> voters, Collection<InetSocketAddress> bootstrapServers,
            FaultHandlerFactory faults, ServerSocketFactory sockets) {
        this.config = config;
        this.directories = directories;
        this.voters = voters;
        this.sockets = sockets;
        node = Cluster.withId(directories.clusterId().orElseThrow()).node(config.nodeId());
    }

    public Node node() {
        return node;
    }

    public KafkaConfig config() {
        return config;
    }

    public MetaPropertiesEnsemble metaPropsEnsemble() {
        return directories;
    }

    public CompletableFuture<Map<Integer, InetSocketAddress>> controllerQuorumVotersFuture() {
        return voters;
    }

    public ServerSocketFactory socketFactory() {
        return sockets;
    }

    public MetadataLoader loader() {
        return Stub.of(MetadataLoader.class, Map.of("lastAppliedOffset", node::appliedOffset));
    }

    public KafkaRaftManager<?> raftManager() {
        var log = Stub.of(RaftLog.class, Map.of("endOffset", () -> new LogOffsetMetadata(node.appliedOffset() + 1)));
        return Stub.of(KafkaRaftManager.class, Map.of("raftLog", () -> log,
            "client", () -> Stub.of(KafkaRaftClient.class, Map.of("leaderAndEpoch", node::quorumLeader))));
    }

    public void stopForBroker() {}

    public void stopForController() {}

    SocketServer socketServer() {
        return Stub.of(SocketServer.class, new Object() {
            int boundPort(ListenerName listener) {
                return node.port(listener.value());
            }

            KafkaConfig config() {
                return config;
            }
        });
    }
}
