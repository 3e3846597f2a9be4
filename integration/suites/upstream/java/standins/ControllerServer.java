package kafka.server;

import adapter.Metadata;
import adapter.Node;
import adapter.Security;
import adapter.Stub;
import java.util.concurrent.CompletableFuture;
import kafka.network.SocketServer;
import kafka.raft.KafkaRaftManager;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.controller.Controller;
import org.apache.kafka.metadata.KafkaConfigSchema;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.server.quota.QuotaFactory.QuotaManagers;
import scala.Option;

/** The controller role of a goatQ node. */
public final class ControllerServer {
    private final SharedServer shared;
    private final Node node;
    private final CompletableFuture<Integer> firstPort = new CompletableFuture<>();

    public ControllerServer(SharedServer shared, KafkaConfigSchema schema, BootstrapMetadata bootstrap) {
        this.shared = shared;
        node = shared.node();
        node.cluster().setBootstrap(bootstrap);
    }

    public SharedServer sharedServer() {
        return shared;
    }

    public KafkaConfig config() {
        return shared.config();
    }

    public String clusterId() {
        return node.cluster().id();
    }

    public void startup() {
        // QuorumTestHarness derives the voters from this port.
        firstPort.complete(node.reserve(shared, config().controllerListenerNames().get(0), 0));
        node.startController(shared);
    }

    public void shutdown() {
        node.stop();
    }

    public CompletableFuture<Integer> socketServerFirstBoundPortFuture() {
        return firstPort;
    }

    public SocketServer socketServer() {
        return shared.socketServer();
    }

    public Controller controller() {
        return Stub.of(Controller.class, new Metadata(node));
    }

    public KafkaRaftManager<?> raftManager() {
        return shared.raftManager();
    }

    public QuotaManagers quotaManagers() {
        return new Security(node).quotaManagers();
    }

    public Option<Plugin<Authorizer>> authorizerPlugin() {
        return new Security(node).authorizer();
    }
}
