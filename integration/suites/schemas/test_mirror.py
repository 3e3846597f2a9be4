"""A mirror moves Confluent's registry from Kafka to goatQ, with its ids."""

import json
import os
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from expect import until
from launcher import Cluster, KafkaNode, check
from schemas.oracle.client import Client
from schemas.orders import FRAMINGS, ORDER, deserialize, serialize
from schemas.recording import CONTEXT_SUBJECT, TOPICS, Recording, event, record, register, response_to
from schemas.testbed import SCHEMAS_TOPIC, create_topic, read, registry_cluster, registry_url, write

OPERATION_NOT_PERMITTED = 42205
INCOMPATIBLE = 409
INTERNAL_ERROR = 500


@dataclass
class Source:
    bootstrap: str
    recording: Recording


@pytest.fixture
def source(folder: Path, pytestconfig: pytest.Config) -> Iterator[Source]:
    """Yields the Kafka cluster of a running registry, or a new one with the recorded topics."""
    url, bootstrap = pytestconfig.getoption("registry"), pytestconfig.getoption("kafka")
    check(bool(url) == bool(bootstrap), "--registry and --kafka need each other")
    if url:
        recording = record(url, bootstrap)
        if os.environ.get("REWRITE"):
            recording.save()
        yield Source(bootstrap, recording)
        return
    recording = Recording.load()
    # Retention must not delete the records, which keep their recorded timestamps.
    settings, quick_start = {"log.retention.ms": -1}, {"JVM_EXTRA": "-XX:TieredStopAtLevel=1"}
    with Cluster(folder, settings, ids=[1], name="kafka", kind=KafkaNode, env=quick_start) as kafka:
        for topic, records in recording.topics.items():
            create_topic(kafka.bootstrap, topic)
            write(kafka.bootstrap, topic, records)
        yield Source(kafka.bootstrap, recording)


def is_copied(cluster: Cluster, recording: Recording) -> bool:
    names = {topic["name"] for topic in cluster.goatq("topic", "list", "--internal")}
    return all(topic in names and read(cluster.bootstrap, topic) == each for topic, each in recording.topics.items())


def assert_same_registry(cluster: Cluster, recording: Recording) -> None:
    url = registry_url(cluster.nodes[1])
    registry = Client(url)
    for path, recorded in recording.responses.items():
        if recorded == INTERNAL_ERROR:
            # Confluent's registry loses a GUID when the same schema is hard-deleted in another context.
            assert path.endswith(registry.expect("GET", path)["guid"])
        else:
            assert response_to(registry, path) == recorded, path
    for topic, schema_type in TOPICS.items():
        orders = [deserialize(url, topic, schema_type, each) for each in read(cluster.bootstrap, topic)]
        assert orders == [ORDER] * len(FRAMINGS)


def highest_id(recording: Recording, in_context: bool) -> int:
    """Counts deleted versions too."""
    values = [json.loads(each.value) for each in recording.topics[SCHEMAS_TOPIC] if each.value]
    versions = [value for value in values if "schema" in value]
    return max(int(each["id"]) for each in versions if (each["subject"] == CONTEXT_SUBJECT) == in_context)


def assert_writes_continue(url: str, recording: Recording) -> None:
    registry = Client(url)
    # A producer that registers its schema again gets the old id and GUID.
    for topic, schema_type in TOPICS.items():
        for framing, old in zip(FRAMINGS, recording.topics[topic], strict=True):
            new = serialize(url, topic, schema_type, framing)
            assert (new.value, new.headers) == (old.value, old.headers)
    added = register(registry, "events", "new")
    assert (added["id"], added["version"]) == (highest_id(recording, in_context=False) + 1, 4)
    assert register(registry, CONTEXT_SUBJECT, "new")["id"] == highest_id(recording, in_context=True) + 1
    assert registry.request("POST", "/subjects/events/versions", {"schema": '"int"'}).status == INCOMPATIBLE
    assert registry.request("POST", "/subjects/frozen/versions", event("new")).error_code == OPERATION_NOT_PERMITTED


def test_a_promoted_mirror_continues_the_registry(source: Source, folder: Path) -> None:
    with registry_cluster(folder, {}, 1) as cluster:
        url = registry_url(cluster.nodes[1])
        cluster.goatq("mirror", "create", "kafka", f"--source={source.bootstrap}")
        until("the topics are copied", lambda: is_copied(cluster, source.recording))
        assert_same_registry(cluster, source.recording)
        refusal = Client(url).request("POST", "/subjects/events/versions", event("early"))
        assert (refusal.status, refusal.error_code) == (422, OPERATION_NOT_PERMITTED)

        cluster.goatq("mirror", "promote", "kafka")
        assert_same_registry(cluster, source.recording)
        assert_writes_continue(url, source.recording)
