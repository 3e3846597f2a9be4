"""Many topics, each with one partition and one record."""

from kafka.protocol.admin import (
    CreatePartitionsRequest,
    DeleteRecordsRequest,
    DescribeClusterRequest,
    DescribeConfigsRequest,
    DescribeLogDirsRequest,
    DescribeTopicPartitionsRequest,
    IncrementalAlterConfigsRequest,
    ListPartitionReassignmentsRequest,
)
from kafka.protocol.metadata import MetadataRequest

from interfaces.bed import LATEST, TIMEOUT_MS, Bed, record_batch
from interfaces.rows import CONSTANT, DOCTOR, LINEAR, NAME, Row, command, console, kafka, metrics, request

TOPIC_RESOURCE = 2
# Every tenth topic has this prefix. Describing all would take most of the run's time.
TENTH = "tenth-"


class Topics(Bed):
    things = "topics"
    usual_size = 1000

    def fill(self) -> None:
        self.names = [name if index % 10 else TENTH + name for index, name in enumerate(self.new_names(self.size))]
        self.create_topics(self.names)
        self.write(self.names, record_batch(["first"]))

    def create_with_record(self, name: str) -> None:
        self.create_topic(name)
        self.write([name], record_batch(["first"]))

    def describe_configs(self, names: list[str]) -> None:
        topics = [
            {"resource_type": TOPIC_RESOURCE, "resource_name": name, "configuration_keys": None} for name in names
        ]
        self.call(DescribeConfigsRequest, 4, resources=topics)

    def new_retention(self) -> str:
        return str(self.random.randrange(10**9, 10**10))

    def alter_config(self, name: str) -> None:
        change = {"name": "retention.ms", "config_operation": 0, "value": self.new_retention()}
        topic = {"resource_type": TOPIC_RESOURCE, "resource_name": name, "configs": [change]}
        self.call(IncrementalAlterConfigsRequest, 1, resources=[topic])


ROWS: list[Row[Topics]] = [
    request("Metadata, one", CONSTANT, MetadataRequest, 9, topics=[{"name": NAME}]),
    request("Metadata, all", LINEAR, MetadataRequest, 9, topics=None),
    request("DescribeCluster", CONSTANT, DescribeClusterRequest, 1),
    request("DescribeTopicPartitions, one", CONSTANT, DescribeTopicPartitionsRequest, 0, topics=[{"name": NAME}]),
    request("DescribeLogDirs, one", CONSTANT, DescribeLogDirsRequest, 4, topics=[{"topic": NAME, "partitions": [0]}]),
    request("DescribeLogDirs, all", LINEAR, DescribeLogDirsRequest, 4, topics=None),
    request("ListPartitionReassignments", CONSTANT, ListPartitionReassignmentsRequest, 0, topics=None),
    kafka("DescribeConfigs, one", CONSTANT, lambda bed, name: bed.describe_configs([name])),
    kafka("DescribeConfigs, a tenth", LINEAR, lambda bed, _: bed.describe_configs(bed.names[::10])),
    kafka("ListOffsets, one", CONSTANT, lambda bed, name: bed.list_offsets([name], LATEST)),
    kafka("ListOffsets by time, all", LINEAR, lambda bed, _: bed.list_offsets(bed.names, 0)),
    console("GET cluster", LINEAR),
    console("GET activity", CONSTANT),
    console("GET log-dirs", LINEAR),
    console("GET topics", LINEAR),
    console("GET record-counts", LINEAR),
    console("GET topic?name=NAME", CONSTANT),
    console("GET configs?topic=NAME", CONSTANT),
    console("GET reassignments", CONSTANT),
    console("GET doctor", LINEAR),
    console("POST records/read?topic=NAME", CONSTANT, {"position": "start"}),
    metrics(LINEAR),
    command("topic list", LINEAR),
    command("topic describe NAME", CONSTANT),
    command(f"topic describe --regex {TENTH}.*", LINEAR),
    command("topic consume NAME --offset start --count 1", CONSTANT),
    command("cluster status", LINEAR),
    DOCTOR,
    command("cluster verify NAME", CONSTANT),
    # Changes come last, because the node may go on working after them.
    kafka("IncrementalAlterConfigs", CONSTANT, Topics.alter_config),
    kafka("CreateTopics", CONSTANT, Bed.create_topic).on_new_names(after=Bed.delete_topic),
    kafka("DeleteTopics", CONSTANT, Bed.delete_topic).on_new_names(before=Bed.create_topic),
    request(
        "CreatePartitions",
        CONSTANT,
        CreatePartitionsRequest,
        3,
        topics=[{"name": NAME, "count": 2, "assignments": None}],
        timeout_ms=TIMEOUT_MS,
    ).on_new_names(before=Bed.create_topic, after=Bed.delete_topic),
    request(
        "DeleteRecords",
        CONSTANT,
        DeleteRecordsRequest,
        2,
        topics=[{"name": NAME, "partitions": [{"partition_index": 0, "offset": 1}]}],
        timeout_ms=TIMEOUT_MS,
    ).on_new_names(before=Topics.create_with_record, after=Bed.delete_topic),
    console("POST topics", CONSTANT, {"name": NAME}).on_new_names(after=Bed.delete_topic),
    console("POST records?topic=NAME", CONSTANT, [{"value": "more"}]),
    command("topic create NAME", CONSTANT).on_new_names(after=Bed.delete_topic),
    command("topic alter NAME -c retention.ms=30d", CONSTANT).on_new_names(
        before=Bed.create_topic, after=Bed.delete_topic
    ),
    command("topic delete NAME", CONSTANT).on_new_names(before=Bed.create_topic),
]
