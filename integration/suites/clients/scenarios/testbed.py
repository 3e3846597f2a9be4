"""The cluster that the scenarios share, and their own client for it."""

from collections.abc import Mapping
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from clients.scenarios.apps import LANGUAGES, App, build
from clients.scenarios.relay import Relays
from expect import until
from launcher import REPLICATED, TIMEOUT_S, Cluster, KafkaNode, Node, reserve_port

SETTINGS = {
    # One broker coordinates all groups, so one fault reaches them all.
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "group.initial.rebalance.delay.ms": 0,
    "auto.create.topics.enable": "false",
    "log.cleaner.backoff.ms": 200,
    "log.cleaner.min.cleanable.ratio": 0,
    "log.retention.check.interval.ms": 500,
    "log.initial.task.delay.ms": 0,
    # Only a scenario moves leaders or looks for corruption. Kafka ignores the last three.
    "auto.leader.rebalance.enable": "false",
    "balancer.mode": "off",
    "node.silence.timeout.ms": 0,
    "log.scrub.bytes.per.second": 0,
}


def client_settings(cluster: Cluster) -> dict[str, Any]:
    return {"bootstrap.servers": cluster.bootstrap, "log_level": 0}


def consumer(cluster: Cluster, group: str) -> closing[Consumer]:
    return closing(Consumer(client_settings(cluster) | {"group.id": group, "enable.auto.commit": False}))


def create_topic(cluster: Cluster, name: str, config: Mapping[str, str], replicas: list[list[int]]) -> None:
    admin = AdminClient(client_settings(cluster))
    topic = NewTopic(name, len(replicas), replica_assignment=replicas, config=dict(config))
    admin.create_topics([topic])[name].result()
    until(f"{name} has leaders", lambda: admin.list_topics(name, TIMEOUT_S).topics[name].partitions)


class Testbed:
    """Three nodes of goatQ or Kafka, which clients reach directly or at `relayed`. They run until `running` closes."""

    __test__ = False

    def __init__(self, folder: Path, is_kafka: bool, clients: list[str], running: ExitStack) -> None:
        self.is_kafka, self.relays = is_kafka, Relays()
        self.commands = {client: build(LANGUAGES[client], folder) for client in clients}
        self.cluster = Cluster(folder, {**REPLICATED, **SETTINGS}, kind=KafkaNode if is_kafka else Node)
        self.relayed = ",".join(self.add_relay(node, running) for node in self.cluster.nodes.values())
        running.enter_context(self.cluster)
        # Creates the internal topics, as in a cluster that has been in use.
        producer = Producer(client_settings(self.cluster) | {"transactional.id": "first"})
        until("all brokers are listed", lambda: len(producer.list_topics(timeout=TIMEOUT_S).brokers) == 3)
        producer.init_transactions(TIMEOUT_S)
        with consumer(self.cluster, "first") as first:
            until("groups have a coordinator", lambda: first.committed([TopicPartition("none", 0)], TIMEOUT_S))

    def add_relay(self, node: Node, running: ExitStack) -> str:
        port, broker_port = reserve_port(), reserve_port()
        running.enter_context(self.relays.listen(port, broker_port))
        node.settings |= {
            "listeners": f"{node.settings['listeners']},RELAYED://127.0.0.1:{broker_port}",
            "advertised.listeners": f"PLAINTEXT://{node.address},RELAYED://127.0.0.1:{port}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,RELAYED:PLAINTEXT",
            "inter.broker.listener.name": "PLAINTEXT",
        }
        return f"127.0.0.1:{port}"

    def start(self, client: str, servers: str, folder: Path) -> App:
        return App(client, self.commands[client], servers, folder)
