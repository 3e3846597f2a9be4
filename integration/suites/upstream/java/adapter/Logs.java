package adapter;

import static java.util.stream.Collectors.toMap;
import static scala.jdk.javaapi.CollectionConverters.asScala;
import static scala.jdk.javaapi.OptionConverters.toScala;

import java.io.File;
import java.util.Collection;
import java.util.Map;
import java.util.Optional;
import kafka.cluster.Partition;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.message.DescribeLogDirsRequestData;
import org.apache.kafka.common.message.DescribeLogDirsResponseData;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.metadata.MetadataCache;
import org.apache.kafka.storage.internals.log.LogConfig;
import org.apache.kafka.storage.internals.log.LogManager;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import scala.Option;

/** The methods of Kafka's LogManager that a broker's directories, metrics and responses can answer. */
public final class Logs {
    private final Node node;
    private final Metadata metadata;

    public Logs(Node node) {
        this.node = node;
        metadata = new Metadata(node);
    }

    Collection<File> liveLogDirs() {
        return node.config().logDirs().stream().map(dir -> new File(dir).getAbsoluteFile()).toList();
    }

    Optional<UnifiedLog> getLog(TopicPartition id) {
        return getLog(id, false);
    }

    Optional<UnifiedLog> getLog(TopicPartition id, boolean isFuture) {
        if (!node.isBroker()) {
            return liveLogDirs().stream().map(dir -> new File(dir, id.toString()))
                .filter(dir -> !isFuture && dir.exists()).findAny().map(dir -> log(id, dir));
        }
        var request = new DescribeLogDirsRequestData().setTopics(null);
        return ((DescribeLogDirsResponseData) node.ask(request)).results().stream()
            .filter(dir -> dir.topics().stream().filter(topic -> topic.name().equals(id.topic()))
                .flatMap(topic -> topic.partitions().stream())
                .anyMatch(log -> log.partitionIndex() == id.partition() && log.isFutureKey() == isFuture))
            .findAny().map(dir -> log(id, new File(dir.logDir(), id.toString())));
    }

    private UnifiedLog log(TopicPartition id, File dir) {
        String[] labels = {"topic=\"" + id.topic() + "\"", "partition=\"" + id.partition() + "\""};
        return Stub.of(UnifiedLog.class, Map.of(
            "config", () -> new LogConfig(metadata.topicConfigs(id.topic()).stream()
                .filter(config -> config.value() != null)
                .collect(toMap(config -> config.name(), config -> config.value()))),
            "dir", () -> dir,
            "logEndOffset", () -> node.metric("kafka_log_log_logendoffset", labels),
            "logStartOffset", () -> node.metric("kafka_log_log_logstartoffset", labels),
            "numberOfSegments", () -> (int) node.metric("kafka_log_log_numlogsegments", labels),
            "parentDir", dir::getParent,
            "size", () -> node.metric("kafka_log_log_size", labels)));
    }

    /** The same for Kafka's ReplicaManager. */
    public final class Replicas {
        LogManager logManager() {
            return Stub.of(LogManager.class, Logs.this);
        }

        MetadataCache metadataCache() {
            return Stub.of(KRaftMetadataCache.class, metadata);
        }

        Option<UnifiedLog> localLog(TopicPartition id) {
            return toScala(getLog(id));
        }

        UnifiedLog localLogOrException(TopicPartition id) {
            return getLog(id).orElseThrow();
        }

        Option<Partition> onlinePartition(TopicPartition id) {
            return toScala(Optional.of(node).filter(Node::isBroker)
                .flatMap(unused -> metadata.partition(id.topic(), id.partition()))
                .filter(state -> state.replicaNodes().contains(node.id()))
                .map(state -> Stub.of(Partition.class, Map.of(
                    "getLeaderEpoch", state::leaderEpoch,
                    "inSyncReplicaIds", () -> asScala(state.isrNodes()).toSet(),
                    "isLeader", () -> state.leaderId() == node.id(),
                    "leaderLogIfLocal", () -> state.leaderId() == node.id() ? localLog(id) : Option.empty(),
                    "leaderReplicaIdOpt", () -> Option.apply(state.leaderId() < 0 ? null : state.leaderId())))));
        }
    }
}
