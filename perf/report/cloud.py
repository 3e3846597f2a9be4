"""Loads on a cloud volume, and across a long link. Their set-up runs without limits."""

import math
import os
import re
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any

from confluent_kafka import Producer
from confluent_kafka.admin import OffsetSpec

import disks
from launcher import Node
from loads import Loads
from processes import wait_until
from producers import RECORD_BYTES
from results import Sample
from servers import Broker, Goatq
from storage import RECORDS_PER_GIB, Meter, drop_caches, fill, journal_mib, restart, sum_offsets

# The baseline of a gp3 volume, and a smaller volume with its proportions, which two cores can fill.
GP3 = {"mb_per_s": 125, "iops": 3000}
SMALL_GP3 = {"mb_per_s": 50, "iops": 1200}
LATENCY_S = 0.001
# Twice what the smaller volume takes.
OFFERED_RECORDS_PER_S = 100_000
# Linux's default is a fifth of the available memory, which could take minutes to fill.
DIRTY_MIB = 256
RECORDS_PER_MIB = RECORDS_PER_GIB // 1024


def write_backlog(loads: Loads, broker: Broker, topic: str, mib: int, batch: str = "256k") -> int:
    """Returns the number of records, which are only on the disk."""
    records = loads.scaled(mib * RECORDS_PER_MIB)
    # One connection gives each partition the same share.
    loads.measure(broker, "produce", topic=topic, records=records, batch_bytes=batch, in_flight=64)
    drop_caches(loads, broker, topic)
    return records


def response_size(loads: Loads, broker: Broker) -> Sample:
    with loads.topic(broker, 24) as topic:
        records = write_backlog(loads, broker, topic, 96, "20k")
        with broker.volume.limited(**GP3):
            # The last responses of the whole backlog would be short.
            sample = loads.measure(broker, "consume --sessions", topic=topic, records=records * 2 // 3)
        return sample | {"MiB per response": sample["MB/s"] * sample["measured s"] * 1e6 / 2**20 / sample["requests"]}


def replay(loads: Loads, broker: Broker) -> Sample:
    """The backlog outlasts the run, so no consumer starts over and reads from memory."""
    with loads.topic(broker, 16) as history, loads.topic(broker, 1) as topic, ThreadPoolExecutor() as pool:
        write_backlog(loads, broker, history, 1024)
        window: dict[str, Any] = {"warm_up": 1.5 * loads.scale, "duration": max(0.3, 5 * loads.scale)}
        with broker.volume.limited(**GP3):
            alone = loads.measure(broker, "produce", topic=topic, rate=50, duration=1)
            consumers = pool.submit(loads.measure, broker, "consume", topic=history, connections=16, **window)
            sample = loads.measure(broker, "produce", topic=topic, rate=50, **window)
            return sample | {"p50 ms alone": alone["p50 ms"], "MB/s read": consumers.result()["MB/s"]}


@contextmanager
def gp3_volumes(broker: Broker, first_latency_s: float = LATENCY_S) -> Iterator[None]:
    with ExitStack() as limits:
        for volume in broker.modeled_volumes:
            latency_s = first_latency_s if volume is broker.volume else LATENCY_S
            limits.enter_context(volume.limited(latency_s=latency_s, **GP3))
        yield


def on_gp3(loads: Loads, broker: Broker, load: Callable[..., Sample], **options: Any) -> Sample:
    with gp3_volumes(broker):
        return load(loads, broker, **options)


def replicated(loads: Loads, broker: Broker, latency_s: float = LATENCY_S) -> Sample:
    """Each call gives the next node's volume the latency, so that three rounds include the active controller's."""
    broker.modeled_volumes.rotate()
    with loads.topic(broker) as topic:
        options: dict[str, Any] = {"topic": topic, "rate": 100, "record_size": "10k", "batch_bytes": "512k"}
        loads.measure(broker, "end-to-end --sessions", **options)
        with gp3_volumes(broker, latency_s):
            return loads.measure(broker, "end-to-end --sessions", duration=loads.duration(10), **options)


def zones(loads: Loads, broker: Broker) -> Sample:
    """Records reach one leader faster than its followers fetch, so most wait for a fetch that is still under way."""
    with loads.topic(broker, 3, leader=0) as topic:
        options: dict[str, Any] = {"topic": topic, "rate": 500, "batch_bytes": "512k"}
        loads.measure(broker, "end-to-end --sessions", **options)
        with gp3_volumes(broker):
            return loads.measure(broker, "end-to-end --sessions", duration=loads.duration(10), **options)


def large_batches(loads: Loads, broker: Broker) -> Sample:
    """The latency is so long that CPU time hardly counts."""
    partitions, latency_s, value = 64, 0.05, os.urandom(140_000)
    with loads.topic(broker, partitions) as topic:
        producer = Producer({"bootstrap.servers": broker.address(), "linger.ms": 0, "log_level": 0})

        def write() -> float:
            errors: list[object] = []
            started = time.monotonic()
            for partition in range(partitions):
                producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
            if producer.flush(30) or any(errors):
                raise RuntimeError(f"a batch failed: {next(filter(None, errors), 'no response in 30 s')}")
            return time.monotonic() - started

        for _ in range(loads.scaled(20)):
            write()
        with broker.volume.limited(math.inf, latency_s):
            return {"latencies": median(write() for _ in range(loads.scaled(5))) / latency_s}


def bandwidth(loads: Loads, broker: Broker) -> Sample:
    """Ends when no write is owed. A sync does not make goatQ write back what it has journaled, but a stop does."""
    records = loads.scaled(384 * RECORDS_PER_MIB)
    with loads.topic(broker, 100) as topic:
        write_backlog(loads, broker, topic, 384, "16k")
        with broker.volume.limited(**SMALL_GP3):
            before = disks.counters(broker.volumes)
            acknowledged = fill(loads, broker, topic, records)
            started = time.monotonic() - acknowledged["measured s"]
            if isinstance(broker, Goatq):
                broker.nodes[0].stop()
            broker.volume.sync()
            seconds, used = time.monotonic() - started, disks.counters(broker.volumes) - before
        if isinstance(broker, Goatq):
            restart(loads, broker, topic)
        return {
            "MB/s": records * RECORD_BYTES / 1e6 / seconds,
            "MB/s acknowledged": acknowledged["MB/s"],
            "disk bytes per byte": used["sectors written"] * disks.SECTOR_BYTES / (records * RECORD_BYTES),
        }


def java_producers(loads: Loads, broker: Broker, producers: int, keyed: bool) -> Sample:
    """The lead-in fills the page cache and the producers' buffers, so a broker takes only what the volume does."""
    seconds, java = loads.duration(30), loads.java
    with loads.topic(broker, 100) as topic:
        load = (broker, topic, producers, keyed, OFFERED_RECORDS_PER_S)
        if broker.is_jvm:
            with java.offering(*load):
                time.sleep(seconds / 3)
        # The limits end first, so that the producers soon empty their buffers.
        with ExitStack() as running, broker.volume.limited(**SMALL_GP3):
            running.enter_context(disks.dirty_limit(broker.volume.directory, DIRTY_MIB))
            running.enter_context(java.offering(*load))
            time.sleep(seconds / 2)
            first, started, meter = java.acknowledged(), time.monotonic(), Meter(broker)
            time.sleep(seconds)
            if not (records := java.acknowledged() - first):
                raise RuntimeError(f"no record was acknowledged in {seconds:g} s")
            return meter.read(records, time.monotonic() - started)


def downtime(loads: Loads, broker: Broker, clean: bool) -> Sample:
    """Times a clean stop, or a start after kill -9, after a load as large as the journal."""
    partitions, records = loads.scaled(1000), loads.scaled(2 * RECORDS_PER_GIB)
    [node] = broker.nodes
    with loads.topic(broker, partitions) as topic:
        with broker.volume.limited(**GP3):
            fill(loads, broker, topic, records)
            sample = {"journal MiB": journal_mib(node)}
            if clean:
                started = time.monotonic()
                broker.processes[0].terminate()
                if status := broker.processes[0].wait(300):
                    raise RuntimeError(f"the node stopped with status {status}")
                sample["s to stop"] = time.monotonic() - started
            node.kill()
            disks.evict(node.data)
            logged, started = len(node.output()), time.monotonic()
            restart(loads, broker, topic)
            loads.measure(broker, "produce", topic=topic, records=partitions, batch_records=1, in_flight=100)
            sample["s to start"] = time.monotonic() - started
        if (stored := sum_offsets(broker, topic, partitions, OffsetSpec.latest)) != records + partitions:
            raise RuntimeError(f"{records + partitions} records were acknowledged, but the topic has {stored}")
        replayed = re.findall(r"replayed journal.*\bbytes\W+(\d+)", node.output()[logged:])
        return sample | {"MiB replayed": sum(map(int, replayed)) / 2**20}


class Primary(Goatq):
    """A node that its standby reaches through a relay."""

    round_trip_s = 0.07

    def delay_replication(self, node: Node) -> None:
        super().delay_replication(node)
        node.settings["inter.broker.listener.name"] = "PLAINTEXT"
        self.distant_address = str(node.settings["advertised.listeners"]).rpartition("://")[2]


def catch_up(loads: Loads, primary: Primary) -> Sample:
    """A new standby copies what 45 s at 21 MB/s have left, while the producer goes on."""
    partitions, rate, seconds = 24, loads.scaled(20_500), 6
    standby = Goatq("standby", 1, primary.binary)
    standby.overrides, standby.memory_mib = primary.overrides, primary.memory_mib
    with (
        loads.topic(primary, partitions) as topic,
        TemporaryDirectory(dir=primary.directory) as folder,
        ThreadPoolExecutor() as pool,
    ):

        def copied() -> int:
            return sum_offsets(standby, topic, partitions, OffsetSpec.latest)

        backlog = write_backlog(loads, primary, topic, 900, "64k")
        try:
            standby.start(Path(folder, "standby"))
            standby.cluster.goatq("mirror", "create", "standby", "--source", primary.distant_address, "--no-acls")
            wait_until(lambda: topic in standby.admin.list_topics(timeout=30).topics, "the mirror's topic", 30)
            loads.perf("topic create", bootstrap=standby.address(), topic=topic)
            wait_until(lambda: copied() > 0, "the first copied record", 30)
            options: dict[str, Any] = {"rate": rate, "duration": seconds, "batch_bytes": "64k", "linger": 5}
            producer = pool.submit(loads.measure, primary, "produce", topic=topic, **options)
            first, started = copied(), time.monotonic()
            if first >= backlog:
                raise RuntimeError("the standby caught up before the measurement began; raise --scale")
            while not producer.done() and copied() < backlog:
                time.sleep(0.25)
            speed = (copied() - first) * RECORD_BYTES / 1e6 / (time.monotonic() - started)
            return {"MB/s copied": speed, "MB/s written": producer.result()["MB/s"]}
        finally:
            standby.stop()
