"""Three nodes with an S3 store, and the loads that measure remote reads, tail latency and the cost of remote data."""

import os
import subprocess
import time
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import NewTopic

from launcher import TIMEOUT_S, Cluster, Settings, check, until
from loads import Loads
from results import Sample
from servers import Goatq
from tiering.store import Store
from tiering.topic import MB, PARTITIONS, SETTINGS, Topic

RECORD_BYTES = 1000
HISTORY_BYTES = 3000 * MB
FETCHED = "goatq_remote_fetch_bytes_total"


class Tiered(Goatq):
    """Needs the network namespace of `integration/run isolated`. The rows share the topic `history`, which grows."""

    store: Store | None = None
    has_metrics = True

    def __init__(self, name: str, binary: Path) -> None:
        super().__init__(name, 3, binary)
        self.topics: dict[str, Topic] = {}
        self.tenths = 0

    def define(self, settings: Settings) -> Cluster:
        self.store = Store(self.directory)
        self.store.start()
        # The default tail cache grows with any load, which would hide the memory that remote data takes.
        return super().define({"log.tail.cache.bytes": 64 << 20, **settings, **SETTINGS})

    def stop(self) -> None:
        super().stop()
        if self.store:
            self.store.kill()

    def topic(self, name: str, loads: Loads, *, replicas: int = 3, tiered: bool = True) -> Topic:
        if name not in self.topics:
            self.topics[name] = Topic(self.cluster, name, size(loads) // 30, replicas=replicas, tiered=tiered)
        return self.topics[name]

    def history(self, loads: Loads, tenths: int) -> Topic:
        """Returns the topic once it holds this many tenths of its full size."""
        topic = self.topic("history", loads, replicas=2)
        options = {"records": size(loads) // 10 // RECORD_BYTES, "record_size": RECORD_BYTES, "batch_bytes": "256k"}
        while self.tenths < tenths:
            loads.measure(self, "produce", topic=topic.name, **options)
            topic.wait_tiered()
            self.tenths += 1
        return topic

    def objects(self) -> dict[str, int]:
        """Returns the sizes of the segments. Other objects, such as claims, come and go."""
        assert self.store
        return {key: size for key, size in self.store.sizes().items() if key.endswith(".segment")}

    def largest_rss(self) -> Sample:
        pages = max(int(Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in self.pids)
        return {"largest RSS MiB": pages * os.sysconf("SC_PAGESIZE") / 2**20}

    def raw_rate(self) -> float:
        """Returns the MB/s at which curl downloads all objects, with one connection per partition."""
        assert self.store
        sizes = self.objects()
        config = "".join(f'url = "{self.store.signed_url(key)}"\noutput = "{os.devnull}"\n' for key in sizes)
        curl = f"curl --no-progress-meter --fail --fail-early --parallel --parallel-max {PARTITIONS} --config -"
        started = time.monotonic()
        subprocess.run([*curl.split(), "--parallel-immediate"], input=config, text=True, check=True)
        return sum(sizes.values()) / MB / (time.monotonic() - started)


def size(loads: Loads) -> int:
    """A scale above 1 would exceed the report's bound on disk use."""
    return min(HISTORY_BYTES, loads.scaled(HISTORY_BYTES))


def add_replica(loads: Loads, server: Tiered, tenths: int) -> Sample:
    """Times a third replica of every partition until it is in sync, and removes one again."""
    name = server.history(loads, tenths).name
    started = time.monotonic()
    server.cluster.goatq("topic", "alter", name, "-r3", "--no-wait")
    while any(len(p.isrs) < 3 for p in server.admin.list_topics(name, TIMEOUT_S).topics[name].partitions.values()):
        check(time.monotonic() - started < TIMEOUT_S, "the new replicas did not catch up")
        time.sleep(0.01)
    elapsed = time.monotonic() - started
    server.cluster.goatq("topic", "alter", name, "-r2")
    until(
        "the removed replicas are deleted",
        lambda: sum(len(list(node.data.glob(f"{name}-?"))) for node in server.nodes) == 2 * PARTITIONS,
    )
    return {"s": elapsed} | server.largest_rss()


def remote_reads(loads: Loads, server: Tiered) -> Sample:
    """Reads once, so that no cache in a node helps, and stops before the local tail."""
    topic = server.history(loads, 10)
    records = (size(loads) - topic.local_limit) // RECORD_BYTES
    # The store does not sync its files, and their write-back would disturb the measurement.
    os.sync()
    before = server.raw_rate()
    sample = loads.measure(server, "consume", topic=topic.name, records=records, record_size=RECORD_BYTES)
    return sample | server.largest_rss() | {"MB/s of curl": max(before, server.raw_rate())}


def size_of(file: Path) -> int:
    try:
        return file.stat().st_size
    except FileNotFoundError:
        return 0


def read_once(server: Tiered, topic: str, partitions: int, records: int) -> None:
    consumer = Consumer({"bootstrap.servers": server.address(), "group.id": topic, "fetch.message.max.bytes": 1 << 18})
    consumer.assign([TopicPartition(topic, partition, 0) for partition in range(partitions)])
    while records > 0:
        messages = consumer.consume(min(records, 10_000), TIMEOUT_S)
        check(bool(messages) and not any(message.error() for message in messages), "the consumer got no records")
        records -= len(messages)
    consumer.close()


def slow_reads(loads: Loads, server: Tiered) -> Sample:
    """One consumer reads 24 partitions of one node at 20 MB/s, a little from each in turn."""
    name, partitions, records = "wide", 24, loads.scaled(600_000)
    configs = {"remote.storage.enable": "true", "local.retention.bytes": "0"}
    topic = NewTopic(name, partitions, replica_assignment=[[0]] * partitions, config=configs)
    server.admin.create_topics([topic])[name].result()
    loads.perf("topic create", bootstrap=server.address(), topic=name)
    loads.measure(server, "produce", topic=name, records=records, record_size=RECORD_BYTES, batch_bytes="64k", acks=1)
    until("all records are remote", lambda: not any(map(size_of, server.nodes[0].data.glob(f"{name}-*/*.log"))))
    server.cluster.goatq("quota", "set", "--default-client-id", "consumer_byte_rate=20000000")
    before = server.metric(FETCHED)
    read_once(server, name, partitions, records)
    server.cluster.goatq("quota", "delete", "--default-client-id", "consumer_byte_rate")
    return {"bytes fetched per byte read": (server.metric(FETCHED) - before) / (records * RECORD_BYTES)}


def tail_latency(loads: Loads, server: Tiered) -> Sample:
    """Runs the same load on two topics that differ only in tiering."""
    options = {"rate": size(loads) * 10_000 // HISTORY_BYTES, "record_size": RECORD_BYTES, "duration": 10, "warm_up": 1}
    before, sample = sum(server.objects().values()), {}
    for name, measure in [("plain", "p99 ms without tiering"), ("tiered", "p99 ms")]:
        topic = server.topic(name, loads, tiered=name == "tiered")
        sample[measure] = loads.measure(server, "end-to-end", topic=topic.name, **options)["p99 ms"]
        # An upload that has just begun must not count against the next run.
        time.sleep(1)
    check(sum(server.objects().values()) > before, "nothing was uploaded during the measurement; use a larger --scale")
    return sample
