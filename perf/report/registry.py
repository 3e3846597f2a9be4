"""Loads on the schema registry: look-ups, loading `_schemas`, and validation at produce."""

import io
import json
import os
import re
import time
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import fastavro

from launcher import Cluster, Node, Settings, reserve_address
from launcher.process import output
from loads import Loads, settle
from processes import install, resident_mib, wait_until
from producers import produce_values
from results import Sample
from schemas.oracle.client import Client
from schemas.testbed import LISTENER, SCHEMAS_TOPIC, Record, create_topic, registry_url, wait_serving, write
from servers import Goatq, Server

SUBJECT = "goatq-report"
CONNECTIONS = 32
VERSIONS_PER_SUBJECT = 10
FIELDS = 10
VALIDATIONS = ("none", "id", "payload")
VALIDATION_MEASURES = (*(f"CPU s/GB, {mode}" for mode in VALIDATIONS), "% more CPU, id", "% more CPU, payload")


class GoatqRegistry(Goatq):
    def define(self, settings: Settings) -> Cluster:
        return super().define({**settings, LISTENER: reserve_address()})

    def launch(self) -> str:
        version = super().launch()
        wait_serving(self.nodes[0])
        self.url = registry_url(self.nodes[0])
        return version


class OtherRegistry(Server):
    """A registry that already runs. The report adds one subject to it."""

    def __init__(self, name: str, url: str) -> None:
        super().__init__(name)
        self.url = url.rstrip("/")

    def launch(self) -> str:
        response = Client(self.url).request("GET", "/v1/metadata/version")
        return str(response.body["version"]) if response.status == 200 else ""


def goatq_alone(binaries: dict[str, Path]) -> list[Server]:
    return [GoatqRegistry("goatQ", 1, binaries["goatQ"])]


def registries(binaries: dict[str, Path]) -> list[Server]:
    url = os.environ.get("SCHEMA_REGISTRY")
    others = [OtherRegistry(os.environ.get("SCHEMA_REGISTRY_NAME", "Confluent"), url)] if url else []
    return [*others, *goatq_alone(binaries)]


def schema_text(schema_type: str, name: str, size: int = FIELDS) -> str:
    """Returns a schema of `size` string fields, as the registry prints it."""
    fields = [f"field_{number}" for number in range(size)]
    if schema_type == "PROTOBUF":
        lines = "".join(f"  string {field} = {tag};\n" for tag, field in enumerate(fields, 1))
        return f'syntax = "proto3";\n\nmessage {name} {{\n{lines}}}\n'
    avro = {"type": "record", "name": name, "fields": [{"name": f, "type": "string", "default": ""} for f in fields]}
    properties = {field: {"type": "string"} for field in fields}
    json_schema = {"title": name, "type": "object", "properties": properties, "additionalProperties": False}
    return json.dumps(avro if schema_type == "AVRO" else json_schema, separators=(",", ":"))


def look_up(loads: Loads, server: GoatqRegistry | OtherRegistry, path: str, post: bool = False) -> Sample:
    """Repeats one request with wrk. `path` may contain {id} and {subject}. A POST carries the schema."""
    body = {"schema": schema_text("AVRO", "Event")}
    schema_id = Client(server.url).expect("POST", f"/subjects/{SUBJECT}/versions", body)["id"]
    options = ["--threads=1", f"--connections={CONNECTIONS}", f"--duration={loads.scaled(5)}s"]
    if post:
        script = server.directory / "post.lua"
        script.write_text(f'wrk.method = "POST"\nwrk.body = [=[{json.dumps(body)}]=]\n')
        options += [f"--script={script}", "--header=Content-Type: application/vnd.schemaregistry.v1+json"]
    report = output(install("wrk"), *options, server.url + path.format(id=schema_id, subject=SUBJECT))
    if failure := re.search(r"(Non-2xx|Socket errors).*", report):
        raise RuntimeError(failure[0])
    [rate] = re.findall(r"Requests/sec: +(\S+)", report)
    return {"look-ups/s": float(rate)}


def stored_versions(count: int) -> Iterator[Record]:
    """Yields records of `_schemas`. The subjects take turns at the three types, and each version adds a field."""
    for index in range(count):
        number, earlier = divmod(index, VERSIONS_PER_SUBJECT)
        schema_type = ("AVRO", "PROTOBUF", "JSON")[number % 3]
        place = {"subject": f"topic-{number}-value", "version": earlier + 1}
        schema = {"schemaType": schema_type, "schema": schema_text(schema_type, f"Event{number}", FIELDS + earlier)}
        key = {"keytype": "SCHEMA", **place, "magic": 1}
        value = {**place, "id": index + 1, **schema, "deleted": False}
        yield Record(json.dumps(key).encode(), json.dumps(value).encode(), [])


def load_versions(loads: Loads, server: Goatq) -> Sample:
    """Times a new node's start until it serves the last of the versions in its `_schemas`."""
    count = loads.scaled(100_000)
    with TemporaryDirectory(dir=server.directory) as folder, Node(Path(folder), {}, str(server.binary)) as node:
        create_topic(node.address, SCHEMAS_TOPIC)
        write(node.address, SCHEMAS_TOPIC, stored_versions(count))
        node.stop()
        node.settings[LISTENER] = reserve_address()

        def is_loaded() -> bool:
            node.check_running()
            try:
                return Client(registry_url(node)).request("GET", f"/schemas/ids/{count}").status == 200
            except OSError:
                return False

        started, process = time.monotonic(), node.start()
        wait_until(is_loaded, "the last version", 300)
        return {"s": time.monotonic() - started, "RSS MiB": resident_mib(process.pid)}


def avro_value(schema_id: int, schema: Any, size: int) -> bytes:
    """Returns a framed record with about `size` bytes of text."""
    value = io.BytesIO()
    value.write(b"\0" + schema_id.to_bytes(4))
    fields = {field["name"]: os.urandom(size // FIELDS // 2).hex() for field in schema["fields"]}
    fastavro.schemaless_writer(value, schema, fields)
    return value.getvalue()


def check_refuses(server: GoatqRegistry, topic: str) -> None:
    try:
        produce_values(server, topic, 1, [b"no schema id"], "none")
    except RuntimeError as error:
        if "INVALID_RECORD" in str(error):
            return
        raise
    raise RuntimeError(f"{topic} accepted a record without a schema, so it does not validate")


def validate(loads: Loads, server: GoatqRegistry, records: int, size: int) -> Sample:
    """Produces the same Avro records with librdkafka under each value of value.schema.validation."""
    text, costs = schema_text("AVRO", "Event"), {}
    for mode in VALIDATIONS:
        with loads.topic(server, 12, f"value.schema.validation={mode}") as topic:
            schema_id = Client(server.url).expect("POST", f"/subjects/{topic}-value/versions", {"schema": text})["id"]
            if mode != "none":
                check_refuses(server, topic)
            values = [avro_value(schema_id, json.loads(text), size) for _ in range(256)]
            costs[mode] = produce_values(server, topic, loads.scaled(records), values, "none")["CPU s/GB"]
        settle(server)
    extra = {
        f"% more CPU, {mode}": 100 * (costs[mode] / costs["none"] - 1) for mode in VALIDATIONS[1:] if costs["none"]
    }
    return {f"CPU s/GB, {mode}": cost for mode, cost in costs.items()} | extra
