package adapter;

import static java.util.stream.Collectors.toMap;

import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.DescribeConfigsRequestData;
import org.apache.kafka.common.message.DescribeConfigsResponseData;
import org.apache.kafka.common.message.MetadataRequestData;
import org.apache.kafka.common.message.MetadataResponseData;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponsePartition;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponseTopic;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.requests.DescribeConfigsResponse.ConfigSource;
import org.apache.kafka.controller.ControllerRequestContext;
import org.apache.kafka.controller.ResultOrError;
import org.apache.kafka.metadata.LeaderAndIsr;
import org.apache.kafka.metadata.LeaderRecoveryState;

/** The methods of Kafka's MetadataCache and Controller that requests can answer. */
public record Metadata(Node node) {
    /** Asks a broker for these topics, or for all if `topics` is null. */
    static MetadataResponseData of(Node broker, List<String> topics) {
        var wanted = topics == null ? null
            : topics.stream().map(name -> new MetadataRequestData.MetadataRequestTopic().setName(name)).toList();
        var request = new MetadataRequestData().setTopics(wanted).setAllowAutoTopicCreation(false);
        return (MetadataResponseData) broker.ask(request);
    }

    private Optional<MetadataResponseTopic> topic(String name) {
        return of(node.broker(), List.of(name)).topics().stream()
            .filter(topic -> !topic.partitions().isEmpty()).findAny();
    }

    Optional<MetadataResponsePartition> partition(String topic, int index) {
        return topic(topic).stream().flatMap(found -> found.partitions().stream())
            .filter(partition -> partition.partitionIndex() == index).findAny();
    }

    List<DescribeConfigsResponseData.DescribeConfigsResourceResult> topicConfigs(String topic) {
        var resource = new DescribeConfigsRequestData.DescribeConfigsResource()
            .setResourceType(ConfigResource.Type.TOPIC.id()).setResourceName(topic).setConfigurationKeys(null);
        var request = new DescribeConfigsRequestData().setResources(List.of(resource));
        return ((DescribeConfigsResponseData) node.broker().ask(request)).results().get(0).configs();
    }

    // MetadataCache

    boolean contains(String topic) {
        return topic(topic).isPresent();
    }

    Optional<Integer> numPartitions(String topic) {
        return topic(topic).map(found -> found.partitions().size());
    }

    Optional<LeaderAndIsr> getLeaderAndIsr(String topic, int index) {
        return partition(topic, index).map(partition -> new LeaderAndIsr(
            partition.leaderId(), partition.leaderEpoch(), partition.isrNodes(), LeaderRecoveryState.RECOVERED, 0));
    }

    boolean hasAliveBroker(int id) {
        return of(node.broker(), List.of()).brokers().find(id) != null;
    }

    Optional<org.apache.kafka.common.Node> getAliveBrokerNode(int id, ListenerName listener) {
        return Optional.ofNullable(of(node.broker(), List.of()).brokers().find(id)).map(broker ->
            new org.apache.kafka.common.Node(
                id, broker.host(), node.cluster().node(id).port(listener.value()), broker.rack()));
    }

    Optional<org.apache.kafka.common.Node> getPartitionLeaderEndpoint(String topic, int index, ListenerName listener) {
        return partition(topic, index).map(partition ->
            getAliveBrokerNode(partition.leaderId(), listener).orElse(org.apache.kafka.common.Node.noNode()));
    }

    Map<Integer, org.apache.kafka.common.Node> getPartitionReplicaEndpoints(TopicPartition id, ListenerName listener) {
        return partition(id.topic(), id.partition()).stream().flatMap(partition -> partition.replicaNodes().stream())
            .flatMap(replica -> getAliveBrokerNode(replica, listener).stream())
            .collect(toMap(broker -> broker.id(), broker -> broker));
    }

    Properties topicConfig(String topic) {
        var own = new Properties();
        topicConfigs(topic).stream().filter(config -> config.configSource() == ConfigSource.TOPIC_CONFIG.id())
            .forEach(config -> own.put(config.name(), config.value()));
        return own;
    }

    // Controller

    boolean isActive() {
        return node.isServing() && node.quorumLeader().isLeader(node.id());
    }

    CompletableFuture<Void> waitForReadyBrokers(int count) {
        if (count > 0) {
            Cluster.until(count + " brokers are unfenced",
                () -> of(node.broker(), List.of()).brokers().size() >= count);
        }
        return CompletableFuture.completedFuture(null);
    }

    CompletableFuture<Map<String, Uuid>> findAllTopicIds(ControllerRequestContext context) {
        var broker = node.broker();
        node.cluster().awaitCurrent(broker);
        return CompletableFuture.completedFuture(
            of(broker, null).topics().stream().collect(toMap(topic -> topic.name(), topic -> topic.topicId())));
    }

    CompletableFuture<Map<String, ResultOrError<Uuid>>> findTopicIds(ControllerRequestContext context,
            Collection<String> topics) {
        return findAllTopicIds(context).thenApply(ids ->
            topics.stream().collect(toMap(topic -> topic, topic -> ResultOrError.of(ids.get(topic)))));
    }
}
