package kafka.server;

import adapter.Logs;
import adapter.Metadata;
import adapter.Node;
import adapter.Security;
import adapter.Stub;
import java.time.Duration;
import java.util.Map;
import kafka.network.SocketServer;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.token.delegation.internals.DelegationTokenCache;
import org.apache.kafka.coordinator.group.GroupCoordinator;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.security.CredentialProvider;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.server.quota.QuotaFactory.QuotaManagers;
import org.apache.kafka.storage.internals.log.LogManager;
import scala.Option;

/** The broker role of a goatQ node. */
public final class BrokerServer implements KafkaBroker {
    private final SharedServer shared;
    private final Node node;

    public BrokerServer(SharedServer shared) {
        this.shared = shared;
        node = shared.node();
    }

    public SharedServer sharedServer() {
        return shared;
    }

    @Override
    public KafkaConfig config() {
        return shared.config();
    }

    @Override
    public String clusterId() {
        return node.cluster().id();
    }

    @Override
    public void startup() {
        node.startBroker(shared);
    }

    @Override
    public void shutdown() {
        node.stopBroker();
    }

    @Override
    public void shutdown(Duration timeout) {
        shutdown();
    }

    @Override
    public void awaitShutdown() {
        node.awaitBrokerStop();
    }

    @Override
    public boolean isShutdown() {
        return !node.isBroker();
    }

    @Override
    public BrokerState brokerState() {
        return isShutdown() ? BrokerState.NOT_RUNNING : BrokerState.RUNNING;
    }

    @Override
    public int boundPort(ListenerName listener) {
        return node.port(listener.value());
    }

    @Override
    public SocketServer socketServer() {
        return shared.socketServer();
    }

    @Override
    public KRaftMetadataCache metadataCache() {
        return Stub.of(KRaftMetadataCache.class, new Metadata(node));
    }

    @Override
    public KafkaApis dataPlaneRequestProcessor() {
        return Stub.of(KafkaApis.class, Map.of(
            "authorizerPlugin", this::authorizerPlugin,
            "brokerId", node::id,
            "isConsumerGroupProtocolEnabled", () -> node.features().getOrDefault("group.version", (short) 0) > 0,
            "metadataCache", this::metadataCache));
    }

    @Override
    public ReplicaManager replicaManager() {
        return Stub.of(ReplicaManager.class, new Logs(node).new Replicas());
    }

    @Override
    public LogManager logManager() {
        return Stub.of(LogManager.class, new Logs(node));
    }

    @Override
    public GroupCoordinator groupCoordinator() {
        var offsetsTopic = Map.of("cleanup.policy", "compact", "compression.type", "producer",
            "segment.bytes", config().getInt("offsets.topic.segment.bytes").toString());
        return Stub.of(GroupCoordinator.class, Map.of("groupMetadataTopicConfigs", () -> offsetsTopic));
    }

    @Override
    public QuotaManagers quotaManagers() {
        return new Security(node).quotaManagers();
    }

    @Override
    public Option<Plugin<Authorizer>> authorizerPlugin() {
        return new Security(node).authorizer();
    }

    @Override
    public CredentialProvider credentialProvider() {
        return new Security(node).scramUsers();
    }

    @Override
    public DelegationTokenCache tokenCache() {
        return Stub.of(DelegationTokenCache.class, new Security(node));
    }
}
