"""Loads on the SQS API: messages beside ElasticMQ, and waiting long polls."""

import json
import resource
import socket
import time
from contextlib import ExitStack
from http.client import HTTPResponse
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from launcher import Cluster, Settings, check, reserve_address
from launcher.process import output
from loads import Loads
from processes import install, resident_mib, wait_until
from results import Sample
from servers import HOST, KEEP_COMPILER_THREADS, Goatq, Server

# In Base64, these make a body of 1 KiB.
VALUE_BYTES = 768
PUBLISHERS = 32
# A consumer makes two requests for each request of a publisher.
CONSUMERS = 2 * PUBLISHERS
# The longest that SQS allows.
POLL_SECONDS = 20
WAITING_POLLS = "goatq_sqs_waiting_receives"


class GoatqSqs(Goatq):
    has_metrics = True
    queue_kind = "sqs"

    def __init__(self, name: str, binary: Path, settings: Settings | None = None) -> None:
        super().__init__(name, 1, binary)
        self.endpoint = reserve_address()
        self.settings = {"sqs.listener": self.endpoint, **(settings or {})}

    def define(self, settings: Settings) -> Cluster:
        return super().define({**settings, **self.settings})


class ElasticMQ(Server):
    """Keeps its messages in memory only, which is its default."""

    is_jvm = True
    queue_kind = "sqs"

    def launch(self) -> str:
        jars, self.endpoint = install("elasticmq"), self.address()
        settings = {
            "rest-sqs.bind-hostname": HOST,
            "rest-sqs.bind-port": self.port,
            "node-address.host": HOST,
            "node-address.port": self.port,
        }
        options = ["-Xms1G", "-Xmx1G", KEEP_COMPILER_THREADS, *(f"-D{key}={value}" for key, value in settings.items())]
        self.spawn("java", *options, "-cp", f"{jars}/*", "org.elasticmq.server.Main")
        self.wait_for_port(self.port)
        return f"{jars.name.removeprefix('elasticmq-')} on Java {output('java', '--version').split()[1]}"


def servers(binaries: dict[str, Path]) -> list[Server]:
    return [ElasticMQ("ElasticMQ, in memory"), GoatqSqs("goatQ, fsync", binaries["goatQ"])]


def messages(loads: Loads, server: GoatqSqs | ElasticMQ, batch_size: int) -> Sample:
    """Sends, receives and deletes messages at full speed."""
    sample = loads.queue(
        server,
        PUBLISHERS,
        bootstrap=server.endpoint,
        consumers=CONSUMERS,
        batch_records=batch_size,
        record_size=VALUE_BYTES,
        warm_up=max(0.3, loads.scale),
        duration=max(0.3, 3 * loads.scale),
    )
    return sample | {"messages/s": sample["records/s"], "CPU µs/message": sample["CPU µs/record"]}


def send_request(endpoint: str, operation: str, **parameters: object) -> socket.socket:
    """Sends a request on a new connection, without waiting for the response."""
    body = json.dumps(parameters)
    head = [
        "POST / HTTP/1.1",
        f"Host: {endpoint}",
        "Content-Type: application/x-amz-json-1.0",
        f"X-Amz-Target: AmazonSQS.{operation}",
        f"Content-Length: {len(body)}",
    ]
    host, port = endpoint.split(":")
    connection = socket.create_connection((host, int(port)), POLL_SECONDS)
    connection.sendall("\r\n".join([*head, "", body]).encode())
    return connection


def call(endpoint: str, operation: str, **parameters: object) -> Any:
    with send_request(endpoint, operation, **parameters) as connection, HTTPResponse(connection) as response:
        response.begin()
        body = json.load(response)
        check(response.status == 200, f"{operation} failed: {body}")
        return body


def measure_waiting(node: GoatqSqs, count: int) -> Sample:
    url = call(node.endpoint, "CreateQueue", QueueName="empty")["QueueUrl"]
    # The first receive loads the queue.
    call(node.endpoint, "ReceiveMessage", QueueUrl=url, WaitTimeSeconds=1)
    before = resident_mib(node.pids[0])
    with ExitStack() as connections:
        try:
            for _ in range(count):
                poll = send_request(node.endpoint, "ReceiveMessage", QueueUrl=url, WaitTimeSeconds=POLL_SECONDS)
                connections.enter_context(poll)
            wait_until(lambda: node.metric(WAITING_POLLS) == count, "the long polls", POLL_SECONDS)
        except OSError as error:
            open_files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
            raise RuntimeError(f"{count} long polls did not wait at once; `ulimit -Hn` is {open_files}") from error
        # Lets the node finish the work that the polls have caused.
        time.sleep(2)
        waiting = resident_mib(node.pids[0])
        check(node.metric(WAITING_POLLS) == count, "long polls ended before the measurement")
    return {"RSS MiB": waiting, "RSS MiB without polls": before}


def long_polls(loads: Loads, server: Goatq) -> Sample:
    """Measures a new node, since one that has served polls before may reuse their memory."""
    count = loads.scaled(10_000)
    node = GoatqSqs(server.name, server.binary, {"sqs.max.connections": count + 100})
    with TemporaryDirectory(dir=server.directory) as folder, ExitStack() as running:
        running.callback(node.stop)
        node.start(Path(folder, "node"))
        return measure_waiting(node, count)
