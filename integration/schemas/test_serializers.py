"""confluent-kafka's serializers write and read each schema type, on topics that validate their records."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from confluent_kafka import KafkaError, KafkaException

from launcher import Cluster
from schemas.orders import FRAMINGS, ORDER, TYPES, deserialize, serialize
from schemas.testbed import read, registry_cluster, registry_url, wait_serving, write


@pytest.fixture(scope="module")
def cluster(module_folder: Path) -> Iterator[Cluster]:
    with registry_cluster(module_folder, {}, 1) as cluster:
        wait_serving(cluster.nodes[1])
        yield cluster


@pytest.mark.parametrize("framing", FRAMINGS)
@pytest.mark.parametrize("schema_type", TYPES)
def test_round_trip(cluster: Cluster, schema_type: str, framing: str) -> None:
    url, topic = registry_url(cluster.nodes[1]), f"{schema_type}-{framing}"
    cluster.goatq("topic", "create", topic, "--partitions=1", "--config=value.schema.validation=payload")
    record = serialize(url, topic, schema_type, framing)
    assert [name for name, _ in record.headers] == (["__value_schema_id"] if framing == "header" else [])
    assert serialize(url, topic, schema_type, framing, register=False) == record

    write(cluster.bootstrap, topic, [record])
    assert record.value
    with pytest.raises(KafkaException) as refusal:
        write(cluster.bootstrap, topic, [replace(record, value=record.value[:-1])])
    assert refusal.value.args[0].code() == KafkaError.INVALID_RECORD
    assert [deserialize(url, topic, schema_type, each) for each in read(cluster.bootstrap, topic)] == [ORDER]
