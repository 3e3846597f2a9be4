"""Every client reads every kind of log: from its start, from a committed offset in a gap, and while it grows."""

from collections.abc import Iterator
from contextlib import ExitStack
from itertools import count
from pathlib import Path

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, TopicPartition
from confluent_kafka.admin import AdminClient

from clients.scenarios.apps import App, Steps
from clients.scenarios.logs import COMMON, KINDS, Log
from clients.scenarios.testbed import Testbed, client_settings
from expect import equal, until


@pytest.fixture(scope="module")
def running(module_folder: Path) -> Iterator[ExitStack]:
    """Keeps a test's further nodes, because its consumers may still be leaving their groups when it ends."""
    with ExitStack() as stack:
        yield stack


@pytest.fixture(scope="module")
def apps(running: ExitStack) -> Iterator[dict[str, App]]:
    """An application serves one test after another, until it fails one."""
    started: dict[str, App] = {}
    yield started
    for app in started.values():
        app.close()


def commit(admin: AdminClient, group: str, position: TopicPartition) -> None:
    def is_committed() -> bool:
        request = ConsumerGroupTopicPartitions(group, [position])
        return not admin.alter_consumer_group_offsets([request])[group].result().topic_partitions[0].error

    until("the offset is committed", is_committed)


def read(log: Log, steps: Steps) -> None:
    offsets = [record.offset for record in log.expected]
    gap = next(offset for offset in count(offsets[0]) if offset not in offsets)
    admin = AdminClient(client_settings(log.served_by))

    def groups(app: App) -> dict[str, int]:
        return {f"{log.topic}-{app.name}-{offset}": offset for offset in (0, gap)}

    def start(app: App) -> None:
        for group, offset in groups(app).items():
            if offset:
                commit(admin, group, TopicPartition(log.topic, 0, offset))
            app.ask("consume", log.served_by.bootstrap, group, log.topic)

    def check_group(app: App, group: str, offset: int) -> None:
        expected, found = [record for record in log.expected if record.offset >= offset], app.records[group]
        app.until(f"{group} has all records", lambda: len(found) >= len(expected) or expected[-1] in found)
        # A client that loops has thousands.
        equal(found[: len(expected) + 1], expected)

    def check_groups(app: App) -> None:
        for group, offset in groups(app).items():
            check_group(app, group, offset)

    steps.run(start)
    steps.run(check_groups)
    log.write(log.later)
    steps.run(check_groups)
    steps.check()


@pytest.mark.parametrize("kind", KINDS)
def test_log(testbed: Testbed, apps: dict[str, App], module_folder: Path, running: ExitStack, kind: str) -> None:
    if testbed.is_kafka and kind not in COMMON:
        pytest.skip("Kafka has no such log")
    for client in testbed.commands:
        if client not in apps or apps[client].process.poll() is not None:
            apps[client] = testbed.start(client, testbed.cluster.bootstrap, module_folder)
    log = Log(testbed.cluster, kind, module_folder / kind, running)
    log.folder.mkdir()
    KINDS[kind](log)
    read(log, Steps(apps.values()))
