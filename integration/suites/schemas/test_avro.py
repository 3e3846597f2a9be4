"""Seeded values pass between the command line and Apache Avro's own library without a change."""

import io
import json
import os
import struct
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from random import Random
from typing import Any

import avro.io
import avro.schema
import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from launcher import TIMEOUT_S, Cluster, environment, goatq_binary
from schemas.testbed import Record, read, registry_cluster, registry_url, wait_serving, write

SEEDS = range(int(os.environ.get("GOATQ_SEEDS", "3")))
PREFIX_BYTES = 5


@dataclass(frozen=True)
class Type:
    schema: Any
    draw: Callable[[], Any]


def integer(rng: Random, bits: int) -> int:
    limit = 1 << rng.choice([bits - 1, rng.randrange(bits)])
    return rng.choice([-limit, limit - 1, rng.randrange(-limit, limit)])


def text(rng: Random) -> str:
    return "".join(rng.choices('a1 "\\\n\0é€😀', k=rng.choice([0, 1, 5, 70])))


def scalars(rng: Random) -> list[Type]:
    precision = rng.choice([4, 18, 39, 76, 200])
    scale = rng.randint(0, precision)
    logical = {"logicalType": "decimal", "precision": precision, "scale": scale}
    name = f"N{rng.getrandbits(64)}"

    def decimal() -> Decimal:
        limit = 10 ** rng.choice([precision, rng.randint(0, precision)]) - 1
        return Decimal(f"{rng.choice([limit, -limit, integer(rng, 12), rng.randint(-limit, limit)])}e-{scale}")

    return [
        Type("boolean", lambda: rng.random() < 0.5),
        Type("int", lambda: integer(rng, 32)),
        Type("long", lambda: integer(rng, 64)),
        Type("float", lambda: integer(rng, 25) * 2.0 ** rng.randint(-149, 103)),
        Type("double", lambda: integer(rng, 54) * 2.0 ** rng.randint(-1074, 970)),
        Type("string", lambda: text(rng)),
        Type("bytes", lambda: rng.randbytes(rng.randrange(70))),
        Type({"type": "fixed", "name": f"{name}F", "size": 3}, lambda: rng.randbytes(3)),
        Type({"type": "enum", "name": f"{name}E", "symbols": [*"ABC"]}, lambda: rng.choice("ABC")),
        Type({"type": "bytes", **logical}, decimal),
        Type({"type": "fixed", "name": f"{name}D", "size": precision // 2 + 1, **logical}, decimal),
    ]


def record(rng: Random, types: list[Type]) -> Type:
    named = {f"f{index}": each for index, each in enumerate(types)}
    fields = [{"name": name, "type": each.schema} for name, each in named.items()]
    schema = {"type": "record", "name": f"R{rng.getrandbits(64)}", "fields": fields}
    return Type(schema, lambda: {name: each.draw() for name, each in named.items()})


def nested(rng: Random, depth: int) -> Type:
    if depth == 0:
        return rng.choice(scalars(rng))
    inner = nested(rng, depth - 1)
    choices = [
        Type({"type": "array", "items": inner.schema}, lambda: [inner.draw() for _ in range(rng.randrange(4))]),
        Type({"type": "map", "values": inner.schema}, lambda: {text(rng): inner.draw() for _ in range(2)}),
        record(rng, [inner, nested(rng, depth - 1)]),
    ]
    if not isinstance(inner.schema, list):
        choices.append(Type(rng.sample(["null", inner.schema], 2), lambda: rng.choice([None, inner.draw()])))
    return rng.choice(choices)


def to_json(value: Any) -> str:
    if isinstance(value, dict):
        return "{" + ",".join(f"{json.dumps(key)}:{to_json(each)}" for key, each in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(to_json, value)) + "]"
    if isinstance(value, Decimal):
        return str(value)
    return json.dumps(value.decode("latin-1") if isinstance(value, bytes) else value)


def from_json(value: Any, schema: Any) -> Any:
    """Gives parsed JSON the types that Avro's library uses."""
    match schema:
        case [first, second] if value is not None:
            return from_json(value, second if first == "null" else first)
        case {"fields": fields}:
            return {field["name"]: from_json(value[field["name"]], field["type"]) for field in fields}
        case {"items": items}:
            return [from_json(each, items) for each in value]
        case {"values": values}:
            return {key: from_json(each, values) for key, each in value.items()}
        case {"logicalType": "decimal"}:
            return value
        case "bytes" | {"type": "fixed"}:
            return value.encode("latin-1")
        case "float":
            return struct.unpack("f", struct.pack("f", value))[0]
        case "double":
            return float(value)
    return value


class Topic:
    """A topic that validates its records under one schema."""

    def __init__(self, cluster: Cluster, name: str, schema: Any) -> None:
        self.bootstrap, self.name = cluster.bootstrap, name
        self.schema = avro.schema.parse(json.dumps(schema))
        cluster.goatq("topic", "create", name, "--partitions=1", "--config=value.schema.validation=payload")
        registered = self.run(f"schema register {name}-value - --type=avro --json", json.dumps(schema))
        self.prefix = json.loads(registered.stdout)["id"].to_bytes(PREFIX_BYTES)

    def run(self, line: str, lines: str = "") -> subprocess.CompletedProcess[str]:
        command = [goatq_binary(), *line.split(), "-b", self.bootstrap]
        return subprocess.run(
            command,
            input=lines,
            env=environment(),
            capture_output=True,
            encoding="utf-8",
            timeout=TIMEOUT_S,
            check=False,
        )

    def encode(self, values: list[Any]) -> str | None:
        """Returns the error, if there is one."""
        result = self.run(f"topic produce {self.name} --encode", "\n".join(map(to_json, values)))
        return result.stderr if result.returncode else None

    def decode(self) -> list[Any]:
        lines = self.run(f"topic consume {self.name} --decode --exit").stdout.split("\n")[:-1]
        return [json.loads(line, parse_float=Decimal) for line in lines]

    def avro_record(self, value: Any) -> Record:
        payload = io.BytesIO()
        avro.io.DatumWriter(self.schema).write(value, avro.io.BinaryEncoder(payload))
        return Record(None, self.prefix + payload.getvalue(), [])

    def avro_values(self) -> list[Any]:
        payloads = [(each.value or b"").removeprefix(self.prefix) for each in read(self.bootstrap, self.name)]
        return [avro.io.DatumReader(self.schema).read(avro.io.BinaryDecoder(io.BytesIO(each))) for each in payloads]


@pytest.fixture(scope="module")
def cluster(module_folder: Path) -> Iterator[Cluster]:
    with registry_cluster(module_folder, {}, 1) as cluster:
        wait_serving(cluster.nodes[1])
        yield cluster


@pytest.mark.parametrize("seed", SEEDS)
def test_each_side_reads_what_the_other_wrote(cluster: Cluster, seed: int) -> None:
    rng = Random(seed)
    root = record(rng, scalars(rng) + [nested(rng, rng.randint(1, 3)) for _ in range(30)])
    values = [root.draw() for _ in range(30)]
    topic = Topic(cluster, f"valid-{seed}", root.schema)
    assert topic.encode(values) is None
    assert topic.avro_values() == values
    write(cluster.bootstrap, topic.name, map(topic.avro_record, values))
    assert [from_json(each, root.schema) for each in topic.decode()] == values * 2


@pytest.mark.parametrize("seed", SEEDS)
def test_a_doubtful_value_is_kept_or_refused_by_its_field(cluster: Cluster, seed: int) -> None:
    rng = Random(seed)
    root = record(rng, scalars(rng))
    topic = Topic(cluster, f"doubtful-{seed}", root.schema)
    texts = ["N/A", "19,99", "1", "€", ""]
    numbers = [2**24 + 1, 2**31, 2**53 + 1, 2**63 + 1, Decimal("1.5"), Decimal("1e-400"), Decimal("1e400")]
    accepted = []
    for field in root.draw():
        for doubtful in [rng.choice(texts), rng.choice(numbers)]:
            value = root.draw() | {field: doubtful}
            if (error := topic.encode([value])) is None:
                accepted.append(value)
            else:
                assert f"field {field}:" in error
    stored, given = [json.loads(to_json(each), parse_float=Decimal) for each in (topic.avro_values(), accepted)]
    assert stored == given


def test_bytes_are_framed_as_by_confluents_serializer(cluster: Cluster) -> None:
    topic = Topic(cluster, "bytes", "bytes")
    serializer = AvroSerializer(SchemaRegistryClient({"url": registry_url(cluster.nodes[1])}), '"bytes"')
    theirs = serializer(b"hello", SerializationContext(topic.name, MessageField.VALUE))
    write(cluster.bootstrap, topic.name, [Record(None, theirs, [])])
    assert topic.encode([b"hello"]) is None
    assert [each.value for each in read(cluster.bootstrap, topic.name)] == [theirs, theirs]
    assert topic.decode() == ["hello", "hello"]
