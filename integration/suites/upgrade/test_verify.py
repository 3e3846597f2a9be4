"""What an earlier release compacted, thinned, expired and trimmed is not taken for damage."""

import re
from pathlib import Path

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from expect import until
from launcher import REPLICATED, TIMEOUT_S, Cluster, Node, check, goatq_binary
from upgrade.test_rolling import gauge

SETTINGS = REPLICATED | {
    "transaction.state.log.num.partitions": "1",
    "log.roll.ms": "1",
    "log.cleaner.backoff.ms": "100",
    "log.cleaner.min.cleanable.ratio": "0",
    "log.retention.check.interval.ms": "100",
    "log.initial.task.delay.ms": "0",
}
TOPICS = {
    "table": {"cleanup.policy": "compact", "delete.retention.ms": "0"},
    "expiring": {"retention.bytes": "1000"},
    "trimmed": {},
}
# The value of records that must be gone before the upgrade.
OBSOLETE = b"obsolete"
# The format level of the first release that thins queues.
THINNING_LEVEL = 3


def write_transactions(cluster: Cluster, value: bytes) -> None:
    """Sets three keys again and again, deletes a fourth, and aborts every fourth transaction."""
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "writer", "log_level": 0})
    producer.init_transactions(TIMEOUT_S)
    for number in range(12):
        producer.begin_transaction()
        for topic in TOPICS:
            producer.produce(topic, value, key=str(number % 3))
            producer.produce(topic, None, key="deleted")
        check(producer.flush(TIMEOUT_S) == 0, "a record was not delivered")
        (producer.commit_transaction if number % 4 else producer.abort_transaction)(TIMEOUT_S)


def write_queue(cluster: Cluster) -> None:
    """A delayed job holds the log start, so the expired jobs after it can only be thinned out."""
    cluster.goatq("queue", "create", "jobs", "-p", "1", "-c", "retention.ms=1")
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    for number in range(9):
        if number % 4:
            producer.produce("jobs", OBSOLETE, headers={"goatq-ttl-ms": "0"})
        else:
            producer.produce("jobs", b"later", headers={"goatq-delay-ms": "3600000"})
        check(producer.flush(TIMEOUT_S) == 0, "a job was not delivered")


def is_cleaned(node: Node) -> bool:
    segments = (file for topic in ("table", "expiring", "jobs") for file in node.data.glob(f"{topic}-0/*.log"))
    return not any(OBSOLETE in file.read_bytes() for file in segments)


@pytest.mark.parametrize("is_killed", [False, True])
def test_released_data_raises_no_false_alarm(folder: Path, is_killed: bool) -> None:
    with Cluster(folder, SETTINGS, binary=goatq_binary("GOATQ_OLD")) as cluster:
        # Early releases lack some commands.
        cluster.binary = goatq_binary()
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
        for name, config in TOPICS.items():
            admin.create_topics([NewTopic(name, 1, 3, config=config)])[name].result()
        if gauge(cluster.nodes[1], "goatq_format_level") >= THINNING_LEVEL:
            write_queue(cluster)
        write_transactions(cluster, OBSOLETE)
        # Each replica catches up with a log that its leader may have cleaned in the meantime.
        for number, node in cluster.nodes.items():
            node.stop()
            write_transactions(cluster, b"current")
            cluster.start(number)
            cluster.wait_in_sync()
        cluster.goatq("topic", "trim", "trimmed", "--before", "10")
        until("the obsolete records are gone", lambda: all(map(is_cleaned, cluster.nodes.values())))
        for node in cluster.nodes.values():
            (node.kill if is_killed else node.stop)()
            node.binary = goatq_binary()
        cluster.start(*cluster.nodes)
        cluster.wait_in_sync()
        cluster.goatq("cluster", "verify")
        for node in cluster.nodes.values():
            found = re.findall(r"^goatq_log_damage_found_total\S* (\d+)", node.get("/metrics"), re.MULTILINE)
            check(set(found) == {"0"}, f"the node found damage {found} times; see {node.log}")
