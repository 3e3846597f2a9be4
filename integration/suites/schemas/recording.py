"""Fills Confluent's registry, and keeps its topics and responses for the mirror test."""

import json
from dataclasses import dataclass
from typing import Any

from launcher import ROOT, check
from schemas.oracle.client import Client
from schemas.orders import FRAMINGS, TYPES, serialize
from schemas.testbed import SCHEMAS_TOPIC, Record, create_topic, read, write

FILE = ROOT / "integration/support/testdata/schemas-confluent-8.2.1.jsonl"
TOPICS = {f"orders-{schema_type.lower()}": schema_type for schema_type in TYPES}
CONTEXT_SUBJECT = ":.staging:events"


@dataclass
class Recording:
    topics: dict[str, list[Record]]
    # By path: the body of a GET request's response, or its error code.
    responses: dict[str, Any]

    def save(self) -> None:
        lines = [{"topic": topic, **to_json(record)} for topic, records in self.topics.items() for record in records]
        lines += [{"path": path, "response": response} for path, response in self.responses.items()]
        FILE.write_text("".join(f"{json.dumps(line)}\n" for line in lines))

    @staticmethod
    def load() -> Recording:
        recording = Recording({}, {})
        for line in map(json.loads, FILE.read_text().splitlines()):
            if "topic" in line:
                recording.topics.setdefault(line["topic"], []).append(from_json(line))
            else:
                recording.responses[line["path"]] = line["response"]
        return recording


def to_json(record: Record) -> dict[str, Any]:
    """Writes each byte as one character, which keeps the JSON of `_schemas` readable."""
    key, value = (None if data is None else data.decode("latin-1") for data in (record.key, record.value))
    headers = {name: data.decode("latin-1") for name, data in record.headers}
    return {"key": key, "value": value, "headers": headers, "timestamp": record.timestamp}


def from_json(line: dict[str, Any]) -> Record:
    key, value = (None if text is None else text.encode("latin-1") for text in (line["key"], line["value"]))
    headers = [(name, text.encode("latin-1")) for name, text in line["headers"].items()]
    return Record(key, value, headers, line["timestamp"])


def event(field: str) -> dict[str, str]:
    """Returns the request that registers an Avro schema. Different fields give compatible schemas."""
    fields = [{"name": field, "type": "int", "default": 0}]
    return {"schema": json.dumps({"type": "record", "name": "Event", "fields": fields})}


def register(registry: Client, subject: str, field: str) -> Any:
    return registry.expect("POST", f"/subjects/{subject}/versions", event(field))


def response_to(registry: Client, path: str) -> Any:
    response = registry.request("GET", path)
    return response.error_code or response.body


def add_history(registry: Client) -> None:
    """Adds configs, a mode, a context and each kind of deletion. The highest id belongs to a hard-deleted version."""
    registry.expect("PUT", "/config", {"compatibility": "FULL"})
    registry.expect("PUT", "/config/events", {"compatibility": "FORWARD_TRANSITIVE"})
    registry.expect("PUT", "/config/frozen", {"compatibility": "NONE"})
    registry.expect("DELETE", "/config/frozen")
    registry.expect("POST", "/subjects/frozen/versions", event("f") | {"metadata": {"properties": {"owner": "shop"}}})
    registry.expect("PUT", "/mode/frozen", {"mode": "READONLY"})
    for subject, fields in [(CONTEXT_SUBJECT, "ab"), ("retired", "r"), ("events", "abc"), ("erased", "e")]:
        for field in fields:
            register(registry, subject, field)
    for path in ["events/versions/1", "events/versions/2", "retired", "erased"]:
        registry.expect("DELETE", f"/subjects/{path}")
    for path in ["events/versions/1", "erased"]:
        registry.expect("DELETE", f"/subjects/{path}?permanent=true")


def paths_to_compare(registry: Client) -> list[str]:
    paths = ["/subjects", "/subjects?deleted=true", "/contexts", "/config", "/mode"]
    paths += ["/config/events", "/config/frozen", "/mode/frozen", "/subjects/events/versions/1?deleted=true"]
    paths += [f"/subjects/{subject}/versions" for subject in ("events", "retired", "erased")]
    for subject in registry.expect("GET", "/subjects?deleted=true&subjectPrefix=:*:"):
        for number in registry.expect("GET", f"/subjects/{subject}/versions?deleted=true"):
            path = f"/subjects/{subject}/versions/{number}"
            version = registry.expect("GET", f"{path}?deleted=true")
            paths += [f"{path}?deleted=true", f"{path}/referencedby"]
            paths += [f"/schemas/ids/{version['id']}?subject={subject}", f"/schemas/guids/{version['guid']}"]
    return paths


def record(url: str, bootstrap: str) -> Recording:
    """Fills an empty registry and the Kafka cluster that holds its `_schemas`."""
    registry = Client(url)
    check(not registry.expect("GET", "/subjects?deleted=true"), f"{url} has subjects; start an empty registry")
    for topic, schema_type in TOPICS.items():
        create_topic(bootstrap, topic)
        write(bootstrap, topic, [serialize(url, topic, schema_type, framing) for framing in FRAMINGS])
    add_history(registry)
    responses = {path: response_to(registry, path) for path in paths_to_compare(registry)}
    return Recording({topic: read(bootstrap, topic) for topic in [SCHEMAS_TOPIC, *TOPICS]}, responses)
