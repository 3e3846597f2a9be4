"""The scripts of the image that stands in for Kafka's, against a real node and without a container."""

import os
import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from launcher.ports import reserve_address
from launcher.process import Process, environment
from launcher.waiting import until
from testbed import CHART, run

CLUSTER_ID = "4L6g3nShT-eMCtK--X86sw"
# What the modules of Testcontainers wait for.
READY = ["Transitioning from RECOVERY to RUNNING", "[KafkaServer id=7] started", "Kafka Server started"]


@dataclass
class Image:
    root: Path
    servers: str
    env: dict[str, str]

    def start(self, script: str) -> Process:
        """Runs a script that starts the node, and waits for the ready lines."""
        log = self.root / "log"
        node = Process(["bash", "-c", script], log, self.env, self.root)
        until("the node is ready", lambda: node.poll() is not None or all(line in log.read_text() for line in READY))
        assert node.poll() is None, log.read_text()
        return node

    def shell(self, script: str) -> tuple[int, str, str]:
        """Returns the exit status, the output and the errors. `$b` is the option that names the node."""
        env = self.env | {"b": f"--bootstrap-server {self.servers}"}
        done = subprocess.run(
            ["bash", "-c", script], env=env, cwd=self.root, capture_output=True, text=True, check=False
        )
        return done.returncode, done.stdout, done.stderr


def install(root: Path) -> Image:
    run(CHART / "image/kafka/install", root)
    (root / "usr/bin/goatq").symlink_to(Path(os.environ["GOATQ"]).resolve())
    servers = reserve_address()
    settings = {
        "PATH": f"{root}/usr/bin:{os.environ['PATH']}",
        "CLUSTER_ID": CLUSTER_ID,
        "KAFKA_BROKER_ID": "7",
        "KAFKA_LISTENERS": f"PLAINTEXT://{servers}",
        "KAFKA_LOG_DIRS": f"{root}/data",
        "GOATQ_HTTP_LISTENER": reserve_address(),
    }
    return Image(root, servers, environment() | settings)


@pytest.fixture(scope="module")
def image(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Image]:
    installed = install(tmp_path_factory.mktemp("image"))
    with installed.start("etc/kafka/docker/run"):
        yield installed


def test_the_node_serves_after_the_ready_lines_and_gets_the_signals(tmp_path: Path) -> None:
    image = install(tmp_path)
    with image.start("etc/kafka/docker/run") as node:
        assert image.shell("goatq topic create first $b")[0] == 0
        node.terminate()
        assert node.wait() == 0
    assert "stopped" in (tmp_path / "log").read_text()


def test_confluents_steps_can_be_edited_and_need_no_zookeeper(tmp_path: Path) -> None:
    script = """
        echo clientPort=2181 >zookeeper.properties
        export KAFKA_ZOOKEEPER_CONNECT=localhost:2181
        . etc/confluent/docker/bash-config
        sed -i /KAFKA_ZOOKEEPER_CONNECT/d etc/confluent/docker/configure
        echo 'kafka-storage format -g -t "$(kafka-storage random-uuid)" -c x' >>etc/confluent/docker/configure
        etc/confluent/docker/configure
        etc/confluent/docker/launch"""
    with install(tmp_path).start(script):
        assert "formats its directories when it starts" in (tmp_path / "log").read_text()


@pytest.mark.parametrize("address", ["zookeeper:2181", "localhost:2181"])
def test_a_zookeeper_that_brokers_may_share_is_refused(address: str, tmp_path: Path) -> None:
    status, output, errors = install(tmp_path).shell(f"etc/kafka/docker/run KAFKA_ZOOKEEPER_CONNECT={address}")
    assert (status, output) == (1, "")
    assert "There is no ZooKeeper" in errors


def test_topics(image: Image) -> None:
    def topics(options: str) -> tuple[int, str]:
        return image.shell(f"opt/kafka/bin/kafka-topics.sh $b {options}")[:2]

    error = "Error while executing topic command : Topic"
    configs = "--config retention.ms=1000000 --config=cleanup.policy=compact,delete"
    assert topics(f"--create --topic t.a --partitions 2 --replication-factor=1 {configs}") == (
        0,
        "Created topic t.a.\n",
    )
    assert topics("--create --topic t.a") == (1, f"{error} 't.a' already exists.\n")
    assert topics("--create --topic t.a --if-not-exists") == (0, "")
    assert topics("--create --topic t.b --config retention.ms=soon") == (1, "")
    assert topics("-create -topic t.b") == (0, "Created topic t.b.\n")
    assert topics("--alter --topic t.b --partitions 3") == (0, "")
    assert topics("--list --topic 't\\..*'") == topics("--list --topic t.b,t.a") == (0, "t.a\nt.b\n")
    status, description = topics("--describe --topic t.a")
    overrides = "cleanup.policy=compact,delete,retention.ms=1000000"
    assert status == 0
    assert re.sub(r"TopicId: [\w-]{22}", "TopicId: ID", description).splitlines() == [
        f"Topic: t.a\tTopicId: ID\tPartitionCount: 2\tReplicationFactor: 1\tConfigs: {overrides}",
        "\tTopic: t.a\tPartition: 0\tLeader: 7\tReplicas: 7\tIsr: 7",
        "\tTopic: t.a\tPartition: 1\tLeader: 7\tReplicas: 7\tIsr: 7",
    ]
    assert "PartitionCount: 3" in topics("--describe --topic t.b")[1]
    assert topics("--delete --topic 't\\..*'") == (0, "")
    assert topics("--describe --topic t.a") == (1, f"{error} 't.a' does not exist as expected\n")
    assert topics("--delete --topic t.a --if-exists") == (0, "")


def test_health_checks(image: Image) -> None:
    assert image.shell("kafka-cluster cluster-id $b") == (0, f"Cluster ID: {CLUSTER_ID}\n", "")
    broker = f"{image.servers} (id: 7 rack: null isFenced: false) -> (\n)\n"
    assert image.shell("kafka-broker-api-versions.sh $b") == (0, broker, "")
    assert image.shell(f"cub kafka-ready -b {image.servers} 1 30")[0] == 0
    assert image.shell(f"cub kafka-ready -b {image.servers} 2 1")[0] == 1
    assert image.shell(f"cub kafka-ready -b {reserve_address()} 1 1")[0] == 1
    assert re.fullmatch(r"\w[\w-]{21}\n", image.shell("kafka-storage random-uuid")[1])


def test_console_tools(image: Image) -> None:
    keys = "--property parse.key=true --property key.separator=:"
    assert image.shell(f"printf 'k:one\\nk:two\\n' | kafka-console-producer $b --topic lines {keys}")[:2] == (0, "")
    consume = "kafka-console-consumer $b --topic lines --from-beginning"
    assert image.shell(f"{consume} --max-messages 1")[:2] == (0, "one\n")
    assert image.shell(f"{consume} --max-messages 3 --timeout-ms 1000")[:2] == (0, "one\ntwo\n")
    assert image.shell("kafka-console-consumer $b --topic new --timeout-ms 100") == (0, "", "")
    assert image.shell("kafka-console-consumer $b --topic 'no name' --timeout-ms 100")[0] == 1
    # `cat` ends only once goatq has closed its output.
    for timeout in ["", "--timeout-ms 600000"]:
        killed = f"exec 4< <(exec {consume} {timeout}); read -r first <&4; kill $!; cat <&4; echo $first"
        assert image.shell(killed)[1].endswith("one\n")


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("kafka-topics --zookeeper z:2181 --list", "does not support --zookeeper. It supports --list --describe"),
        ("kafka-topics $b --list --create", "exactly one action"),
        ("kafka-topics $b --delete", "--delete needs --topic"),
        ("kafka-topics $b --alter --topic t --config a=b", "does not support --config with --alter"),
        ("kafka-topics $b --list --topic '('", "not a regular expression"),
        ("kafka-topics $b --list --topic", "--topic needs a value"),
        ("kafka-topics --list", "--bootstrap-server must be specified"),
        ("kafka-cluster unregister $b", "does not support unregister. It supports cluster-id"),
        ("kafka-storage format --add-scram=secret", "does not support --add-scram. It supports -t --cluster-id"),
        ("kafka-console-producer $b --topic t --property parse.headers=true", "the property parse.headers"),
        ("cub sr-ready host 8081 10", "It supports kafka-ready"),
        ("kafka-consumer-groups.sh $b --list", "Use goatq group."),
    ],
)
def test_other_calls_are_refused(command: str, message: str, image: Image) -> None:
    status, output, errors = image.shell(command)
    assert (status, output) == (1, "")
    assert message in errors
