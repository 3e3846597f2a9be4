"""confluent-kafka's serializers write and read each schema type, on topics that validate their records."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from confluent_kafka import KafkaError, KafkaException, Producer

from launcher import TIMEOUT_S, Cluster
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


@pytest.mark.parametrize("compression", ["none", "lz4"])
@pytest.mark.parametrize("padding", [0, 100_000])
def test_the_id_check_covers_each_batch_of_a_transaction(cluster: Cluster, compression: str, padding: int) -> None:
    url, topic = registry_url(cluster.nodes[1]), f"id-{compression}-{padding}"
    cluster.goatq("topic", "create", topic, "--partitions=1", "--config=value.schema.validation=id")
    valid = (serialize(url, topic, "AVRO", "prefix").value or b"") + b"ab" * padding
    invalid = b"\0\x7f" + valid[2:]
    settings = {"bootstrap.servers": cluster.bootstrap, "transactional.id": topic, "compression.type": compression}
    errors: list[KafkaError | None] = []
    for batches in [[[invalid]], [[valid], [valid, invalid]], [[valid], [valid]]]:
        with Producer(settings | {"linger.ms": 1_000}) as producer:
            producer.init_transactions(TIMEOUT_S)
            producer.begin_transaction()
            for batch in batches:
                for value in batch:
                    producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
                producer.flush(TIMEOUT_S)
            (producer.abort_transaction if errors[-1] else producer.commit_transaction)(TIMEOUT_S)
    assert [error is None for error in errors] == [False, True, False, False, True, True]
    assert [error.code() for error in (errors[0], errors[3]) if error] == [KafkaError.INVALID_RECORD] * 2
    assert [record.value for record in read(cluster.bootstrap, topic)] == [valid, valid]
