"""A team skips a bad record while its stock consumers run. They rejoin by themselves, and continue after it."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest
from confluent_kafka import Producer

from launcher import TIMEOUT_S, until
from teams.consumers import CLIENTS, POISON, PROTOCOLS, SLOW_POISON, StockConsumer, await_records
from teams.testbed import Login

# One for each member of a group.
PARTITIONS = range(3)


def produce(login: Login, topic: str, partitions: range, *values: str) -> None:
    producer = Producer(login.librdkafka)
    for partition in partitions:
        for value in values:
            producer.produce(topic, value.encode(), partition=partition)
    assert producer.flush(TIMEOUT_S) == 0


@pytest.mark.parametrize(("protocol", "static"), list(zip(PROTOCOLS, CLIENTS, strict=True)))
def test_running_consumers_skip_a_record(
    members: dict[str, Login], session_folder: Path, protocol: str, static: str
) -> None:
    ada = members["payments"]
    name = f"payments-{protocol}-{static}"
    ada.result("topic", "create", name, "--partitions", str(len(PARTITIONS)))

    def has_all_members() -> bool:
        if ada.goatq("group", "describe", name).returncode != 0:
            return False
        group = ada.result("group", "describe", name)
        shares = [len(it["assignment"].get(name, [])) for it in group["members"]]
        return group["state"] == "Stable" and shares == [1, 1, 1]

    def offsets() -> list[int]:
        return [it["committed"] for it in ada.result("group", "describe", name)["offsets"]]

    with ExitStack() as running:
        options = {"topic": name, "group": name, "protocol": protocol}
        consumers = [
            running.enter_context(
                StockConsumer(session_folder, ada, f"{name}-{it}", client=it, is_static=it == static, **options)
            )
            for it in CLIENTS
        ]
        until("each client has a partition", has_all_members)
        produce(ada, name, PARTITIONS, "first", POISON, "third")
        await_records(consumers, "failed", {(partition, 1) for partition in PARTITIONS})
        until("the group is stuck", lambda: offsets() == [1, 1, 1])

        reset = ["group", "reset-offsets", name, "--to", "+1", "--remove-members", f"--wait={TIMEOUT_S}"]
        assert members["shop"].goatq(*reset, "--yes").returncode == 4
        rejoin = ada.result(*reset)["rejoin"]
        assert (rejoin["removed"], rejoin["missing"]) == (3, [])
        assert {it["client_id"] for it in rejoin["members"]} == {it.name for it in consumers}
        assert [it["instance_id"] for it in rejoin["members"] if it["instance_id"]] == [f"{name}-{static}"]
        assert all(offset >= 2 for it in rejoin["members"] for offset in it["offsets"][name].values())

        await_records(consumers, "done", {(partition, 2) for partition in PARTITIONS})
        produce(ada, name, PARTITIONS, "fourth")
        until("the group has committed all records", lambda: offsets() == [4, 4, 4])
        assert all(any(offset == 3 for _, offset in it.records("done")) for it in consumers)


@pytest.mark.parametrize(("poison", "is_static"), [(POISON, False), (SLOW_POISON, True)])
def test_no_client_undoes_the_reset(
    members: dict[str, Login], session_folder: Path, poison: str, is_static: bool
) -> None:
    """Each client is alone in its group, so no other can hide that it has committed its old offset again."""
    ada = members["payments"]

    def skip(consumer: StockConsumer) -> None:
        await_records([consumer], "failed", {(0, 1)})
        failures = len(consumer.records("failed"))
        until("a pause has just begun", lambda: len(consumer.records("failed")) > failures)
        reset = ada.result("group", "reset-offsets", consumer.name, "--to", "+1", "--remove-members")
        assert reset["rejoin"]["removed"] == 1
        await_records([consumer], "done", {(0, 2)})
        until("it commits", lambda: ada.result("group", "describe", consumer.name)["lag"] == 0)

    with ExitStack() as running:
        consumers = []
        for client in CLIENTS:
            for protocol in PROTOCOLS:
                name = f"payments-{poison}-{client}-{protocol}"
                ada.result("topic", "create", name, "--partitions", "1")
                produce(ada, name, range(1), "first", poison, "third")
                options = {"client": client, "topic": name, "group": name, "protocol": protocol}
                consumer = StockConsumer(session_folder, ada, name, is_static=is_static, **options)
                consumers.append(running.enter_context(consumer))
        with ThreadPoolExecutor(len(consumers)) as pool:
            list(pool.map(skip, consumers))
