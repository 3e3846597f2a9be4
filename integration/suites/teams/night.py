"""An operator's night, with the commands that begin the runbook; and what the traffic costs. It kills a node."""

import re
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import AcknowledgeType, Producer, ShareConsumer

from launcher import TIMEOUT_S, Cluster, until
from sqs.secured.logins import ADMIN, PASSWORD
from teams.consumers import CLIENTS, POISON, StockConsumer, await_records
from teams.testbed import Login

RUNBOOK = (Path(__file__).parents[3] / "docs/operate/runbook.md").read_text()
PARTITIONS = range(3)


def follow(login: Login, line: str) -> Any:
    """Runs a command of the runbook, and returns its JSON."""
    assert f"\ngoatq {line}\n" in RUNBOOK
    return login.result(*line.split(), f"--wait={TIMEOUT_S}")


def produce(login: Login, topic: str, values: list[str]) -> None:
    """Writes the values to each partition."""
    producer = Producer(login.librdkafka | {"enable.idempotence": True})
    errors: list[object] = []
    for partition in PARTITIONS:
        for value in values:
            producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(TIMEOUT_S) == 0 and not any(errors)


def counter(cluster: Cluster, series: str) -> int:
    texts = (node.get("/metrics") for node in cluster.nodes.values())
    return sum(
        int(value) for text in texts for value in re.findall(rf"^{re.escape(series)} (\d+)$", text, re.MULTILINE)
    )


def test_consumers_stay_in_their_racks_and_the_counters_agree(
    cluster: Cluster, members: dict[str, Login], session_folder: Path
) -> None:
    bob, topic, values = members["shop"], "shop-pictures", ["x" * 20_000] * 40
    series = {
        "produced": 'goatq_principal_produced_bytes_total{principal="User:bob"}',
        "consumed": 'goatq_principal_consumed_bytes_total{principal="User:bob"}',
        "appended": "kafka_server_brokertopicmetrics_bytesin_total",
        "copied": 'goatq_fetched_bytes_total{reader="follower",rack="other"}',
        **{rack: f'goatq_fetched_bytes_total{{reader="consumer",rack="{rack}"}}' for rack in ["same", "other"]},
    }
    bob.result("topic", "create", topic, "--partitions", str(len(PARTITIONS)))
    before = {name: counter(cluster, text) for name, text in series.items()}
    with ExitStack() as running:
        consumers = []
        for number, client in enumerate(CLIENTS, 1):
            login = replace(bob, librdkafka=bob.librdkafka | {"client.rack": f"zone-{number}"})
            options: dict[str, Any] = {"client": client, "topic": topic, "group": f"shop-{client}", "protocol": "range"}
            consumers.append(running.enter_context(StockConsumer(session_folder, login, f"rack-{client}", **options)))
        # The first round is a backlog, and the second reaches consumers that wait.
        for rounds in [1, 2]:
            produce(bob, topic, values)
            for consumer in consumers:
                await_records([consumer], "done", {(index, rounds * len(values) - 1) for index in PARTITIONS})
    added = {name: counter(cluster, text) - before[name] for name, text in series.items()}
    print(added)
    sent = 2 * len(PARTITIONS) * sum(map(len, values))
    # Batches add headers to the values.
    for name, copies in {"produced": 1, "consumed": len(CLIENTS)}.items():
        assert copies * sent <= added[name] <= 1.01 * copies * sent, name
    # Two followers copy all that is appended, which includes the consumers' commits.
    assert added["copied"] == pytest.approx(2 * added["appended"], rel=0.001)
    assert added["same"] + added["other"] == added["consumed"]
    assert added["other"] < 0.01 * added["consumed"]


@contextmanager
def twenty_producers(members: dict[str, Login], topic: str) -> Iterator[None]:
    """Each writes ten records a second. Those of checkout-13 are a hundred times as large."""
    producers = [Producer(members["shop"].librdkafka | {"client.id": f"checkout-{it}"}) for it in range(20)]
    stop = threading.Event()

    def write() -> None:
        while not stop.wait(0.1):
            for number, producer in enumerate(producers):
                producer.produce(topic, bytes(100_000 if number == 13 else 1000))
                producer.poll(0)

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def name_the_flood(cluster: Cluster, admin: Login, members: dict[str, Login]) -> None:
    with twenty_producers(members, "shop-orders"):
        until(
            "all producers write", lambda: len(admin.result("cluster", "top", "--topic", "shop-orders")["rows"]) == 20
        )
        first, second, *_ = follow(admin, "cluster top --topic shop-orders")["rows"]
        assert (first["principal"], first["client_id"], first["address"]) == ("User:bob", "checkout-13", "127.0.0.1")
        assert first["bytes_in"] > 20 * second["bytes_in"]
        assert admin.console(cluster.nodes[3], "clients/traffic")[1]["rows"][0]["client_id"] == "checkout-13"
        connections = follow(admin, "cluster connections --client-id checkout-13")["connections"]
        assert {it["software"] for it in connections} == {"confluent-kafka-python"}
        follow(admin, "quota set --user bob --client-id checkout-13 producer_byte_rate=10KiB")

        def most_throttled() -> list[str]:
            rows = admin.result("cluster", "top", "--sort", "throttled")["rows"]
            return [row["client_id"] for row in rows if row["throttled_ms"]]

        until("the quota slows only that client", lambda: most_throttled() == ["checkout-13"])


def skip_a_record(ada: Login, folder: Path) -> None:
    topic, group = "payments-invoices", "payments-billing"
    ada.result("topic", "create", topic, "--partitions", str(len(PARTITIONS)))

    def described() -> Any:
        is_known = ada.goatq("group", "describe", group).returncode == 0
        return ada.result("group", "describe", group) if is_known else {"members": [], "offsets": []}

    with ExitStack() as running:
        options: dict[str, Any] = {"topic": topic, "group": group, "protocol": "range"}
        consumers = [running.enter_context(StockConsumer(folder, ada, it, client=it, **options)) for it in CLIENTS]
        until("each has a partition", lambda: sum(topic in it["assignment"] for it in described()["members"]) == 3)
        produce(ada, topic, ["first", POISON, "third"])
        await_records(consumers, "failed", {(partition, 1) for partition in PARTITIONS})
        until("the group is stuck", lambda: [it["committed"] for it in described()["offsets"]] == [1, 1, 1])
        for partition in PARTITIONS:
            line = f"group reset-offsets {group} --topic {topic}:0 --to +1 --remove-members"
            reset = follow(ada, line) if partition == 0 else ada.result(*line.replace(":0", f":{partition}").split())
            assert reset["rejoin"]["missing"] == []
            await_records(consumers, "done", {(partition, 2)})
        assert all(consumer.records("done") for consumer in consumers)


def pause_across_a_leader_change(cluster: Cluster, ada: Login) -> int:
    """Returns the node that it has killed."""
    queue = "payments-payouts"
    ada.result("queue", "create", queue, "--partitions", str(len(PARTITIONS)))
    deliveries: list[tuple[bytes | None, int | None]] = []
    with ShareConsumer(ada.librdkafka | {"group.id": queue, "share.acknowledgement.mode": "explicit"}) as worker:
        worker.subscribe([queue])

        def work() -> int:
            for job in worker.poll(0.2):
                deliveries.append((job.value(), job.delivery_count()))
                worker.acknowledge(job, AcknowledgeType.ACCEPT)
            assert not any(worker.commit_sync().values())
            return len(deliveries)

        def gets_nothing() -> None:
            end = time.monotonic() + 3
            while time.monotonic() < end:
                assert work() == 30

        produce(ada, queue, ["before"] * 10)
        until("the first jobs are done", lambda: work() == 30)
        follow(ada, f"queue pause {queue}")
        produce(ada, queue, ["paused"] * 10)
        gets_nothing()
        killed = cluster.kill_leader(queue)
        produce(ada, queue, ["moved"] * 10)
        gets_nothing()
        cluster.start(killed)
        follow(ada, f"queue resume {queue}")
        until("all jobs are done", lambda: work() >= 90)
    assert sorted(deliveries) == [(value, 1) for value in [b"before", b"moved", b"paused"] for _ in range(30)]
    return killed


def test_the_night(cluster: Cluster, members: dict[str, Login], session_folder: Path, folder: Path) -> None:
    admin, ada = Login.of_password(cluster, folder, ADMIN, PASSWORD), members["payments"]
    members["shop"].result("topic", "alter", "shop-orders", "-c", "max.message.bytes=2000000")
    name_the_flood(cluster, admin, members)
    skip_a_record(ada, session_folder)
    killed = pause_across_a_leader_change(cluster, ada)

    changes = follow(admin, "audit --resource shop-orders --since 2h")["events"]
    assert ("User:bob", "max.message.bytes: (unset) -> 2000000") in [(it["principal"], it["details"]) for it in changes]

    def trail() -> str:
        events = admin.result("audit", "--limit", "1000")["events"]
        return "".join("{node} {principal} {action} {resource} {details}\n".format(**it) for it in events)

    until("the trail has the last action", lambda: "queue.paused: true" in trail())
    text = trail()
    for pattern in [
        r"User:admin altered config ClientQuota:user=bob,client-id=checkout-13 producer_byte_rate: \(unset\) -> 10240",
        *(rf"User:ada reset .* payments-billing .*payments-invoices\D{partition}\D+1\D+2" for partition in PARTITIONS),
        r"User:ada altered config Group:payments-payouts queue.paused: \(unset\) -> true",
        r"User:ada altered config Group:payments-payouts queue.paused: true -> ",
        rf"^{killed}  possible gap",
    ]:
        assert re.search(pattern, text, re.MULTILINE), f"{pattern}\n{text}"
