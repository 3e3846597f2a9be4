"""The registry judges schemas as protoc does, and values pass between goatQ and Google's library without a change."""

import base64
import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest
from google.protobuf import json_format, message_factory
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool

from launcher import TIMEOUT_S, Cluster, environment, goatq_binary
from schemas.oracle.client import Client, Response
from schemas.protobuf_texts import IMPORTS, texts
from schemas.protobuf_values import Model
from schemas.protoc import compile_text
from schemas.testbed import Record, read, registry_cluster, registry_url, wait_serving, write

SEEDS = range(int(os.environ.get("GOATQ_SEEDS", "1")))


@pytest.fixture(scope="module")
def cluster(module_folder: Path) -> Iterator[Cluster]:
    with registry_cluster(module_folder, {}, 1) as cluster:
        wait_serving(cluster.nodes[1])
        yield cluster


@pytest.fixture
def registry(cluster: Cluster) -> Client:
    return Client(registry_url(cluster.nodes[1]))


def register(registry: Client, subject: str, text: str, *imports: str) -> Response:
    references = [{"name": name, "subject": name, "version": 1} for name in imports]
    body = {"schemaType": "PROTOBUF", "schema": text, "references": references}
    return registry.request("POST", f"/subjects/{subject}/versions", body)


def prefix(registered: Response) -> bytes:
    """Returns the bytes before a value of the schema's first message."""
    assert registered.status == 200, registered.body
    return int(registered.body["id"]).to_bytes(5) + b"\0"


def run(cluster: Cluster, line: str, lines: str = "") -> subprocess.CompletedProcess[str]:
    command = [goatq_binary(), *line.split(), "-b", cluster.bootstrap]
    return subprocess.run(
        command, input=lines, env=environment(), capture_output=True, encoding="utf-8", timeout=TIMEOUT_S, check=False
    )


def serialized(file: FileDescriptorProto) -> str:
    return base64.b64encode(file.SerializeToString()).decode()


def test_new_schemas_get_the_verdict_of_protoc(registry: Client, folder: Path) -> None:
    for name, text in IMPORTS.items():
        (folder / name).write_text(text)
        assert register(registry, name, text, *(each for each in IMPORTS if each in text)).status == 200
    differences = []
    for index, text in enumerate(texts()):
        compiled = compile_text(folder, text)
        responses = [register(registry, f"text-{index}", text, *IMPORTS)]
        if compiled and responses[0].status == 200:
            # Serializers send these two forms.
            responses.append(register(registry, f"printed-{index}", responses[0].body["schema"], *IMPORTS))
            responses.append(register(registry, f"descriptor-{index}", serialized(compiled.file[-1]), *IMPORTS))
        if any(response.status != (200 if compiled else 422) for response in responses):
            differences.append(f"{text}\n  {[response.body.get('message', 'accepted') for response in responses]}")
    assert not differences, "\n".join(differences)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("syntax", ["proto2", "proto3", "2023", "2024"])
def test_values_have_the_bytes_of_googles_library(
    cluster: Cluster, registry: Client, folder: Path, syntax: str, seed: int
) -> None:
    topic = f"{syntax}-{seed}"
    model = Model(Random(topic), syntax)
    text = model.text()
    compiled = compile_text(folder, text)
    assert compiled
    pool = DescriptorPool()
    for file in compiled.file:
        pool.Add(file)
    root = message_factory.GetMessageClassesForFiles([compiled.file[-1].name], pool)["Root"]

    def encode(line: str) -> bytes:
        return json_format.Parse(line, root(), descriptor_pool=pool).SerializeToString()

    lines = [json.dumps(model.root(20)) for _ in range(40)]
    expected = [encode(line) for line in lines]
    cluster.goatq("topic", "create", topic, "--partitions=1", "--config=value.schema.validation=payload")
    of_text = prefix(register(registry, f"{topic}-value", text))
    produced = run(cluster, f"topic produce {topic} --encode", "\n".join(lines))
    assert produced.returncode == 0, produced.stderr
    assert [record.value for record in read(cluster.bootstrap, topic)] == [of_text + each for each in expected]

    registry.expect("PUT", f"/config/{topic}-value", {"compatibility": "NONE"})
    of_descriptor = prefix(register(registry, f"{topic}-value", serialized(compiled.file[-1])))
    write(cluster.bootstrap, topic, [Record(None, of_descriptor + each, []) for each in expected])
    decoded = run(cluster, f"topic consume {topic} --decode --exit")
    assert [encode(line) for line in decoded.stdout.split("\n")[:-1]] == expected * 2, decoded.stderr
