"""Both images under Podman, and the Kafka modules of Testcontainers for Python and Java."""

import os
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer
from testcontainers.community.kafka import KafkaContainer

import jvm
from testbed import CommandError, run, wait_until

PLAIN, KAFKA = "localhost/goatq:8.0.0", "localhost/goatq-kafka:8.0.0"


def transact(servers: str) -> None:
    """Aborts one transaction and commits another. A consumer must see only the second."""
    producer = Producer({"bootstrap.servers": servers, "transactional.id": "test"})
    producer.init_transactions(30)
    for value, end in ((b"aborted", producer.abort_transaction), (b"committed", producer.commit_transaction)):
        producer.begin_transaction()
        producer.produce("orders", value, partition=0)
        assert producer.flush(30) == 0
        end(30)
    consumer = Consumer({"bootstrap.servers": servers, "group.id": "test", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    record = consumer.poll(30)
    assert record and record.value() == b"committed"
    consumer.close()


@pytest.mark.parametrize("user", ["", "--user=1000680000:0", "--user=4242:4242"])
@pytest.mark.parametrize("image", [PLAIN, KAFKA])
def test_any_user_can_serve_and_stop(image: str, user: str) -> None:
    container = run("podman", "run", "--detach", "--publish=9092:9092", *user.split(), image).strip()
    try:
        wait_until("the node serves", lambda: "Stop it" in run("podman", "logs", container), seconds=60)
        if image == PLAIN:
            run("podman", "exec", container, "goatq", "topic", "create", "orders")
        assert run("podman", "exec", container, "goatq-perf", "--version").startswith("goatq-perf ")
        transact("127.0.0.1:9092")
        run("podman", "stop", "--time=60", container)
        assert run("podman", "inspect", "--format={{.State.ExitCode}}", container) == "0\n"
    finally:
        run("podman", "rm", "--force", "--volumes", container)


@pytest.mark.parametrize("script", ["/etc/kafka/docker/run; echo", "/etc/kafka/docker/run & wait"])
def test_a_script_without_exec_stops_the_node_cleanly(script: str) -> None:
    container = run("podman", "run", "--detach", KAFKA, "bash", "-c", script).strip()
    wait_until("the node serves", lambda: "Stop it" in run("podman", "logs", container), seconds=60)
    run("podman", "stop", "--time=60", container)
    assert '"message":"stopped"' in run("sh", "-c", f"podman logs {container} 2>&1")


def test_a_setup_script_keeps_its_exit_status() -> None:
    assert run("sh", "-c", f"podman run --rm {KAFKA} bash -c 'exit 3'; echo $?") == "3\n"


def test_the_plain_image_has_an_entry_point_and_no_shell() -> None:
    assert run("podman", "run", "--rm", PLAIN, "version").startswith("goatq ")
    with pytest.raises(CommandError, match="not found"):
        run("podman", "run", "--rm", "--entrypoint=sh", PLAIN)


@pytest.mark.parametrize("has_kraft", [True, False])
def test_python(has_kraft: bool) -> None:
    with KafkaContainer(KAFKA).with_kraft() if has_kraft else KafkaContainer(KAFKA) as kafka:
        transact(kafka.get_bootstrap_server())


def test_java(tmp_path: Path) -> None:
    source = Path(__file__).parent / "containers/Transactions.java"
    class_path = jvm.compile_java(tmp_path, [Path(os.environ["TESTCONTAINERS_JARS"])], source)
    assert run("java", *jvm.SMALL, "-cp", class_path, "Transactions", KAFKA).split() == ["committed"] * 4
