"""Clients register schemas through three nodes at once, while the leaders of `_schemas` are killed."""

import itertools
import json
import threading
from collections.abc import Hashable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from http.client import HTTPException
from pathlib import Path
from typing import Any

from expect import report, until
from launcher import REPLICATED, Cluster
from schemas.oracle.client import Client
from schemas.testbed import SCHEMAS_TOPIC, read, registry_cluster, registry_url, wait_serving

WRITERS = 6
KILLS = 3
# What each writer must register between two faults.
WRITES_PER_PHASE = 6


@dataclass(frozen=True)
class Version:
    subject: str
    version: int
    id: int
    schema: str

    @staticmethod
    def of(body: dict[str, Any]) -> Version:
        return Version(body["subject"], body["version"], body["id"], body["schema"])


def schema(name: str) -> str:
    """Returns an Avro schema as the registry prints it. All of these are compatible with each other."""
    record = {"type": "record", "name": "Event", "fields": [{"name": name, "type": "int", "default": 0}]}
    return json.dumps(record, separators=(",", ":"))


def call(urls: list[str], method: str, path: str, body: object = None) -> Any:
    """Tries the nodes in turn while they are down or unavailable. Any other error, such as 404, fails the test."""
    nodes, responses = itertools.cycle(urls), []

    def is_answered() -> bool:
        url = next(nodes)
        try:
            response = Client(url).request(method, path, body)
        except HTTPException as error:
            raise ConnectionError("the node was killed during its response") from error
        if response.status >= 500:
            raise ConnectionError(response.body)
        assert response.status == 200, f"{method} {url}{path} returned {response.body}"
        responses.append(response.body)
        return True

    until(f"a node answers {method} {path}", is_answered)
    return responses[0]


class Writer:
    """Registers through its own node, and at once reads the result through another."""

    def __init__(self, number: int, urls: list[str]) -> None:
        first = number % len(urls)
        self.number, self.urls = number, urls[first:] + urls[:first]
        self.acknowledged: list[Version] = []

    def register(self, subject: str, text: str) -> None:
        body = call(self.urls, "POST", f"/subjects/{subject}/versions", {"schema": text})
        version = Version(subject, body["version"], body["id"], text)
        others = self.urls[1:]
        assert call(others, "GET", f"/schemas/ids/{version.id}")["schema"] == text
        assert Version.of(call(others[::-1], "GET", f"/subjects/{subject}/versions/{version.version}")) == version
        self.acknowledged.append(version)

    def run(self, stop: threading.Event) -> None:
        step = 0
        while not stop.is_set():
            # The writers compete for the next id, for the id of one schema, and for the next version of one subject.
            self.register(f"own-{self.number}", schema(f"own_{self.number}_{step}"))
            self.register(f"own-{self.number}", schema(f"common_{step}"))
            self.register("common", schema(f"rival_{self.number}_{step}"))
            step += 1


def wait_for_writes(writers: dict[Writer, Future[None]]) -> None:
    goals = {writer: len(writer.acknowledged) + WRITES_PER_PHASE for writer in writers}

    def have_written() -> bool:
        for run in writers.values():
            if run.done():
                run.result()
        return all(len(writer.acknowledged) >= goal for writer, goal in goals.items())

    until("every writer has registered more schemas", have_written)


def register_during_kills(cluster: Cluster, urls: list[str]) -> set[Version]:
    stop = threading.Event()
    with ThreadPoolExecutor(WRITERS) as pool:
        idle = [Writer(number, urls) for number in range(WRITERS)]
        writers = {writer: pool.submit(writer.run, stop) for writer in idle}
        try:
            wait_for_writes(writers)
            for _ in range(KILLS):
                killed = cluster.kill_leader(SCHEMAS_TOPIC)
                report(f"killed node {killed}")
                wait_for_writes(writers)
                cluster.start(killed)
            wait_for_writes(writers)
        finally:
            stop.set()
    for run in writers.values():
        run.result()
    return {version for writer in writers for version in writer.acknowledged}


def assert_one_value_per_key(pairs: Iterable[tuple[Hashable, object]]) -> None:
    seen: dict[Hashable, object] = {}
    for key, value in pairs:
        assert seen.setdefault(key, value) == value, f"{key} stands for both"


def served_versions(url: str) -> set[Version]:
    versions: set[Version] = set()
    while page := call([url], "GET", f"/schemas?offset={len(versions)}&limit=1000"):
        versions |= {Version.of(body) for body in page}
    return versions


def test_no_schema_is_lost_and_no_id_is_reused(folder: Path) -> None:
    with registry_cluster(folder, REPLICATED, 3) as cluster:
        urls = [registry_url(node) for node in cluster.nodes.values()]
        for node in cluster.nodes.values():
            wait_serving(node)
        acknowledged = register_during_kills(cluster, urls)
        report(f"{len(acknowledged)} versions were acknowledged")
        assert_one_value_per_key((version.id, version.schema) for version in acknowledged)
        assert_one_value_per_key((version.schema, version.id) for version in acknowledged)
        assert_one_value_per_key(((version.subject, version.version), version.id) for version in acknowledged)

        # Each writer repeated its request until it succeeded, so the registry has no other versions either.
        for url in urls:
            assert served_versions(url) == acknowledged
        cluster.kill()
        cluster.start(*cluster.nodes)
        for url in urls:
            assert served_versions(url) == acknowledged
        records = read(cluster.bootstrap, SCHEMAS_TOPIC)
        stored = [each.value for each in records if json.loads(each.key or "")["keytype"] == "SCHEMA"]
        assert {Version.of(json.loads(value or "")) for value in stored} == acknowledged
