package kafka.server;

import java.time.Duration;
import kafka.network.SocketServer;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.token.delegation.internals.DelegationTokenCache;
import org.apache.kafka.coordinator.group.GroupCoordinator;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.MetadataCache;
import org.apache.kafka.security.CredentialProvider;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.server.quota.QuotaFactory.QuotaManagers;
import org.apache.kafka.storage.internals.log.LogManager;
import scala.Option;

/** The part of Kafka's interface that a broker in another process can offer. Other calls get a NoSuchMethodError. */
public interface KafkaBroker {
    KafkaConfig config();

    String clusterId();

    void startup();

    void shutdown();

    void shutdown(Duration timeout);

    void awaitShutdown();

    boolean isShutdown();

    BrokerState brokerState();

    int boundPort(ListenerName listener);

    SocketServer socketServer();

    MetadataCache metadataCache();

    KafkaApis dataPlaneRequestProcessor();

    ReplicaManager replicaManager();

    LogManager logManager();

    GroupCoordinator groupCoordinator();

    QuotaManagers quotaManagers();

    Option<Plugin<Authorizer>> authorizerPlugin();

    CredentialProvider credentialProvider();

    DelegationTokenCache tokenCache();
}
