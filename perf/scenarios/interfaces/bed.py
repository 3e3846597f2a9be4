"""A node with some number of things on it, and the clients of its interfaces."""

import asyncio
import json
import shutil
import string
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection
from itertools import batched
from pathlib import Path
from random import Random
from typing import Any, ClassVar, Self

from kafka.protocol.admin import CreateTopicsRequest, DeleteTopicsRequest
from kafka.protocol.consumer import ListOffsetsRequest, OffsetCommitRequest
from kafka.protocol.producer import ProduceRequest

import frames
import sqs_api
from archives import logs
from archives.client import Client, Message
from launcher import TIMEOUT_S, Cluster, KafkaNode, Node, Settings, check, reserve_address
from schemas.oracle.client import Client as HttpClient
from schemas.testbed import LISTENER, registry_url
from servers import KEEP_COMPILER_THREADS

NODE_ID = 1
TIMEOUT_MS = TIMEOUT_S * 1000
# How many things one request of a set-up names.
BATCH = 500
LATEST = -1


class Bed:
    """A subclass says what the things are, and creates them in `fill`."""

    things: ClassVar[str]
    usual_size: ClassVar[int]
    settings: ClassVar[Settings] = {}
    has_sqs: ClassVar[bool] = False
    has_registry: ClassVar[bool] = False

    def __init__(self, folder: Path, binary: str | None, size: int, seed: int) -> None:
        """Runs Kafka if there is no `binary`."""
        self.folder = folder
        self.binary = binary
        self.size = size
        self.random = Random(f"{seed} {self.things}")
        self.resources = ExitStack()
        self.loop = asyncio.Runner()
        # The names that rows take turns at. `fill` sets them.
        self.names: list[str] = []
        # The nodes whose CPU time counts.
        self.nodes: list[Node] = []

    def fill(self) -> None:
        raise NotImplementedError

    @contextmanager
    def running(self) -> Iterator[Self]:
        with self.resources:
            self.resources.callback(shutil.rmtree, self.folder, ignore_errors=True)
            self.resources.enter_context(self.loop)
            self.cluster = self.define("node")
            self.node = self.cluster.nodes[NODE_ID]
            self.configure()
            self.resources.enter_context(self.cluster)
            self.nodes.append(self.node)
            self.client = Client(self.node.address)
            self.resources.callback(self.client.admin.close)
            self.fill()
            yield self

    def define(self, name: str) -> Cluster:
        settings = {"auto.create.topics.enable": "false", "group.initial.rebalance.delay.ms": 0, **self.settings}
        if self.binary:
            return Cluster(self.folder, settings, ids=[NODE_ID], name=name, binary=self.binary)
        env = {"JVM_EXTRA": KEEP_COMPILER_THREADS}
        return Cluster(self.folder, settings, ids=[NODE_ID], name=name, kind=KafkaNode, env=env)

    def configure(self) -> None:
        """Adds listeners before the node starts."""
        if self.has_sqs:
            self.node.settings["sqs.listener"] = reserve_address()
        if self.has_registry:
            self.node.settings[LISTENER] = reserve_address()

    def new_name(self) -> str:
        return "".join(self.random.choices(string.ascii_lowercase, k=self.random.randint(10, 24)))

    def new_names(self, count: int) -> list[str]:
        return [self.new_name() for _ in range(count)]

    def call(self, kind: Any, version: int, /, **fields: Any) -> Message:
        """Sends a Kafka request. An error code fails, unless it is retriable."""
        return self.client.call(kind, version, NODE_ID, **fields)

    def connect(self, client_id: str = "interfaces") -> frames.Connection:
        """Opens a connection for the rest of the bed's life. Use it through `loop`."""
        connecting = frames.connect(self.node.address, client_id)
        connection = self.loop.run(connecting.__aenter__())
        self.resources.callback(lambda: self.loop.run(connecting.__aexit__(None, None, None)))
        return connection

    def goatq(self, *arguments: str) -> Any:
        return self.cluster.goatq(*arguments)

    def console(self, method: str, route: str, body: object = None) -> Any:
        with closing(HTTPConnection(self.node.http, timeout=TIMEOUT_S)) as connection:
            data = None if body is None else json.dumps(body)
            connection.request(method, f"/api/v1/{route}", data, {"Content-Type": "application/json"})
            response = connection.getresponse()
            result = json.load(response)
        check(response.status == 200, f"{method} {route} returned {response.status}: {result}")
        return result

    def scrape(self) -> None:
        HttpClient(f"http://{self.node.http}").expect("GET", "/metrics")

    def registry(self, method: str, path: str, body: object = None) -> Any:
        return HttpClient(registry_url(self.node)).expect(method, path, body)

    def sqs(self, action: str, queue: str | None = None, /, **parameters: object) -> Any:
        endpoint = str(self.node.settings["sqs.listener"])
        if queue:
            parameters["QueueUrl"] = f"http://{endpoint}/000000000000/{queue}"
        return sqs_api.call(endpoint, action, **parameters)

    def create_topics(self, names: Iterable[str], partitions: int = 1) -> None:
        """Returns once the node serves them."""
        for batch in batched(names, BATCH):
            topics = [{"name": name, "num_partitions": partitions, "replication_factor": 1} for name in batch]
            self.call(CreateTopicsRequest, 7, topics=topics, timeout_ms=TIMEOUT_MS)
            self.list_offsets(batch, LATEST, partitions)

    def create_topic(self, name: str) -> None:
        self.create_topics([name])

    def delete_topic(self, name: str) -> None:
        self.call(DeleteTopicsRequest, 5, topic_names=[name], timeout_ms=TIMEOUT_MS)

    def list_offsets(self, names: Iterable[str], timestamp: int, partitions: int = 1) -> None:
        wanted = [{"partition_index": index, "timestamp": timestamp} for index in range(partitions)]
        self.call(ListOffsetsRequest, 7, replica_id=-1, topics=[{"name": name, "partitions": wanted} for name in names])

    def write(self, names: Iterable[str], batch: bytes, partitions: int = 1, transaction: str | None = None) -> None:
        """Appends a record batch to each partition of these topics."""
        data = [{"index": index, "records": batch} for index in range(partitions)]
        for some in batched(names, BATCH):
            topics = [{"name": name, "partition_data": data} for name in some]
            self.call(
                ProduceRequest, 9, transactional_id=transaction, acks=-1, timeout_ms=TIMEOUT_MS, topic_data=topics
            )

    def commit(self, group: str, topic: str, partitions: int = 1) -> None:
        offsets = [{"partition_index": index, "committed_offset": 0} for index in range(partitions)]
        self.call(OffsetCommitRequest, 8, group_id=group, topics=[{"name": topic, "partitions": offsets}])

    def start_group_coordinator(self) -> None:
        """A node creates its offsets topic only when a client looks for a coordinator."""
        self.client.coordinator("any")()


def record_batch(values: Iterable[str], producer: logs.Producer | None = None) -> bytes:
    now_ms = int(time.time() * 1000)
    return logs.encode([[0, now_ms, None, value, []] for value in values], producer or logs.Producer())
