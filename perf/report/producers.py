"""Loads from the stock Java and librdkafka producers."""

import json
import random
import re
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import cache

from confluent_kafka import Producer

from processes import HERE, ROOT, cpu_seconds, install
from results import Sample
from servers import Server

RECORD_BYTES = 1024


class Stopwatch:
    """Measures elapsed time and a server's CPU time."""

    def __init__(self, server: Server) -> None:
        self.pids = server.pids
        self.started, self.cpu = time.monotonic(), cpu_seconds(self.pids)

    def elapsed(self) -> Sample:
        return {"s": time.monotonic() - self.started, "CPU s": cpu_seconds(self.pids) - self.cpu}

    def throughput(self, size: int) -> Sample:
        taken = self.elapsed()
        return taken | {"MB/s": size / 1e6 / taken["s"], "CPU s/GB": taken["CPU s"] / (size / 1e9)}


def java_command(source: str, heap: str = "512M", options: Sequence[str] = ()) -> list[str]:
    logging = f"-Dlog4j2.configurationFile={ROOT}/integration/kafka/log4j2.properties"
    jvm = ["env", "LOG=error", "java", f"-Xmx{heap}", "-XX:+UseSerialGC", logging, "-cp", f"{install('kafka')}/*"]
    return [*jvm, *options, str(HERE / source)]


class JavaProducer:
    """Drives JavaLoad.java, which ends when this process closes its input."""

    process: subprocess.Popen[str] | None = None

    def produce(self, server: Server, topic: str, records: int, per_transaction: int) -> Sample:
        self.send("produce", server.address(), topic, records, per_transaction)
        self.expect("started")
        stopwatch = Stopwatch(server)
        self.expect("done")
        return stopwatch.throughput(records * RECORD_BYTES)

    @contextmanager
    def offering(self, server: Server, topic: str, producers: int, keyed: bool, rate: int) -> Iterator[None]:
        """Offers `rate` records a second during the block, and then waits until those sent are acknowledged."""
        self.send("offer", server.address(), topic, producers, keyed, rate)
        self.expect("started")
        try:
            yield
        except BaseException:
            self.stop()
            raise
        self.send("stop")
        self.expect("done")

    def acknowledged(self) -> int:
        """Returns the number of records that the server has acknowledged since `offering` began."""
        self.send("count")
        return int(self.expect(r"\d+"))

    def send(self, *words: object) -> None:
        if self.process is None:
            # Each producer buffers up to 32 MiB.
            command = java_command("JavaLoad.java", heap="2G")
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        with suppress(BrokenPipeError):  # `expect` reports that the program has ended.
            print(*words, file=self.process.stdin, flush=True)

    def expect(self, pattern: str) -> str:
        assert self.process and self.process.stdout
        line: str = self.process.stdout.readline().strip()
        if not re.fullmatch(pattern, line):
            self.stop()
            raise RuntimeError("the Java producer failed; its exception is on standard error")
        return line

    def stop(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None


@cache
def json_values() -> list[bytes]:
    """Returns 4 MiB of distinct JSON-like values: repeated names with random numbers."""
    rng = random.Random(1)

    def event() -> dict[str, object]:
        kind = rng.choice(["view", "click", "purchase"])
        return {"id": rng.randbytes(8).hex(), "type": kind, "user": rng.randrange(10**6), "price": rng.randrange(999)}

    return [json.dumps([event() for _ in range(20)]).encode()[:RECORD_BYTES] for _ in range(4096)]


def produce_values(server: Server, topic: str, records: int, values: list[bytes], codec: str) -> Sample:
    """Repeats values of one size with librdkafka."""
    errors: list[object] = []
    producer = Producer(
        {
            "bootstrap.servers": server.address(),
            "log_level": 3,
            "compression.type": codec,
            "message.timeout.ms": 40_000,
            "delivery.report.only.error": True,
            "on_delivery": lambda error, _: errors.append(error),
        }
    )
    producer.produce(topic, values[0])
    producer.flush()
    stopwatch = Stopwatch(server)
    sent = 0
    while sent < records and not errors:
        try:
            producer.produce(topic, values[sent % len(values)])
            sent += 1
        except BufferError:
            producer.poll(0.005)
    producer.flush()
    if errors:
        raise RuntimeError(f"{len(errors)} records failed: {errors[0]}")
    return stopwatch.throughput(records * len(values[0]))
