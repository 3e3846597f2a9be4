"""Loads on the storage engine, with the disk's share of the work.

A timed load follows a lead-in on the same topic. Otherwise a broker could leave the run's write-back for later, and
pay for none from before.
"""

import json
import os
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

from confluent_kafka import TopicPartition
from confluent_kafka.admin import OffsetSpec

import disks
from launcher import Node, Process
from loads import CONNECTIONS, Loads
from processes import IdleMeter, cpu_seconds, jit_seconds, resident_mib, thread_seconds
from producers import RECORD_BYTES, java_command
from results import IDLE, Sample
from servers import Broker, Goatq

HEADLINE_SECONDS = 20
FULL_SPEED_SECONDS = 10
RECORDS_PER_GIB = (1 << 30) // RECORD_BYTES


class Meter:
    """Measures what a broker and its disks do from now on."""

    def __init__(self, broker: Broker) -> None:
        self.broker = broker
        self.cpu = cpu_seconds(broker.pids)
        self.jit = jit_seconds(broker.pids)
        self.disk = disks.counters(broker.volumes)

    def read(self, records: float, seconds: float) -> Sample:
        size, pids = records * RECORD_BYTES, self.broker.pids
        cpu = cpu_seconds(pids) - self.cpu
        sample = {"MB/s": size / 1e6 / seconds, "CPU s/GB": cpu / (size / 1e9), "cores": cpu / seconds}
        sample["RSS MiB"] = sum(map(resident_mib, pids))
        if self.broker.is_jvm:
            sample["JIT %"] = 100 * (jit_seconds(pids) - self.jit) / max(0.01, cpu)
        if self.disk:
            used = disks.counters(self.broker.volumes) - self.disk
            sample["disk bytes per byte"] = used["sectors written"] * disks.SECTOR_BYTES / size
            sample["disk bytes read per byte"] = used["sectors read"] * disks.SECTOR_BYTES / size
            sample |= {f"disk {name}/s": used[name] / seconds for name in ("reads", "writes", "flushes")}
        return sample


def metered(loads: Loads, broker: Broker, command: str, sync: bool = False, **options: Any) -> Sample:
    """Runs goatq-perf. With `sync`, the time ends when the page cache is on the disk."""
    if sync:
        os.sync()
    meter = Meter(broker)
    sample = loads.measure(broker, command, warm_up=0, timeout=180, **options)
    finished = time.monotonic()
    if sync:
        os.sync()
    return sample | meter.read(sample["records"], sample["measured s"] + time.monotonic() - finished)


def full_speed(
    loads: Loads, broker: Broker, partitions: int, batch: str = "16k", lead_in: float = 1.4, sync: bool = True
) -> Sample:
    """`lead_in` is a multiple of the measured time."""
    seconds = loads.duration(FULL_SPEED_SECONDS)
    with loads.topic(broker, partitions) as topic:
        options: dict[str, Any] = {"topic": topic, "batch_bytes": batch, "connections": CONNECTIONS // broker.size}
        if lead_in:
            loads.measure(broker, "produce", duration=lead_in * seconds, **options)
        return metered(loads, broker, "produce", sync, duration=seconds, **options)


def fill(loads: Loads, broker: Broker, topic: str, records: int, batch: str = "16k") -> Sample:
    return metered(loads, broker, "produce", topic=topic, records=records, batch_bytes=batch, connections=CONNECTIONS)


def from_idle(loads: Loads, broker: Broker, partitions: int, batch: str) -> Sample:
    """Only a JVM gets a lead-in, so the run includes what goatQ pays to fill its caches."""
    seconds = loads.duration(15)
    with loads.topic(broker, partitions) as topic:
        options: dict[str, Any] = {"topic": topic, "batch_bytes": batch, "connections": CONNECTIONS}
        if broker.is_jvm:
            loads.measure(broker, "produce", duration=seconds / 2, **options)
        drop_caches(loads, broker, topic)
        return metered(loads, broker, "produce", sync=True, duration=seconds, **options)


def commit_thread(loads: Loads, broker: Broker, batch: str) -> Sample:
    seconds = loads.duration(4)
    with loads.topic(broker, 100) as topic:
        options: dict[str, Any] = {"topic": topic, "batch_bytes": batch, "connections": CONNECTIONS}
        loads.measure(broker, "produce", duration=seconds / 2, **options)
        before = thread_seconds(broker.pids, "commit-0)")
        sample = metered(loads, broker, "produce", duration=seconds, **options)
        if not (after := thread_seconds(broker.pids, "commit-0)")):
            raise RuntimeError("no thread named commit-0 has used CPU time")
        return sample | {"CPU s/GB of the thread": (after - before) / (sample["records"] * RECORD_BYTES / 1e9)}


def lagging(loads: Loads, broker: Broker) -> Sample:
    """Three consumers read a backlog, while a producer writes three quarters as much to their topic."""
    records = loads.scaled(RECORDS_PER_GIB // 2)
    with loads.topic(broker) as topic, ThreadPoolExecutor() as pool:
        produce: dict[str, Any] = {"topic": topic, "batch_bytes": "64k", "connections": 4}
        loads.measure(broker, "produce", records=records, **produce)
        consume: dict[str, Any] = {"topic": topic, "records": records, "record_size": "1k"}
        consumers = [pool.submit(loads.measure, broker, "consume", **consume) for _ in range(3)]
        written = loads.measure(broker, "produce", records=records * 3 // 4, **produce)
        read = sum(each.result()["MB/s"] for each in consumers)
        return {"MB/s read": read, "MB/s written": written["MB/s"], "peak RSS MiB": written["peak RSS MiB"]}


def cold_read(loads: Loads, broker: Broker, partitions: int) -> Sample:
    records = loads.scaled(RECORDS_PER_GIB // 2)
    with loads.topic(broker, partitions) as topic:
        fill(loads, broker, topic, records)
        drop_caches(loads, broker, topic)
        # A session rotates the partitions. Without one, the consumer would reread those that fit in one response.
        sample = metered(loads, broker, "consume --sessions", topic=topic, records=records, record_size="1k")
        # On loopback, sendfile moves part of a broker's work to the client.
        return sample | {"CPU s/GB with the client": sample["CPU s/GB"] + sample["client CPU s/GB"]}


def drop_caches(loads: Loads, broker: Broker, topic: str) -> None:
    # Kafka holds no records in its own memory, and would lose its compiled code.
    if isinstance(broker, Goatq):
        broker.nodes[0].stop()
        restart(loads, broker, topic)
    disks.evict(broker.nodes[0].data)


def journal_mib(node: Node) -> float:
    files = [path for top in node.data.glob("*journal*") for path in (top, *top.rglob("*"))]
    return sum(path.stat().st_blocks for path in files) * disks.SECTOR_BYTES / 2**20


def restart(loads: Loads, broker: Broker, topic: str) -> None:
    """Starts a single node again, and waits until it leads the topic's partitions."""
    broker.revive()
    loads.perf("topic create", bootstrap=broker.address(), topic=topic)


def recovery(loads: Loads, broker: Broker, partitions: int) -> Sample:
    """Kills a node that has just taken half as much again as its largest journal."""
    records = loads.scaled(3 * RECORDS_PER_GIB)
    with loads.topic(broker, partitions) as topic:
        fill(loads, broker, topic, records)
        [node] = broker.nodes
        node.kill()
        journal = journal_mib(node)
        disks.evict(broker.directory)
        started = time.monotonic()
        restart(loads, broker, topic)
        probe = loads.measure(broker, "produce", topic=topic, records=partitions, batch_records=1, in_flight=100)
        seconds = time.monotonic() - started
        if (stored := sum_offsets(broker, topic, partitions, OffsetSpec.latest)) != records + partitions:
            raise RuntimeError(f"{records + partitions} records were acknowledged, but the topic has {stored}")
        return {"s": seconds, "journal MiB": journal, "peak RSS MiB": probe["peak RSS MiB"]}


def sum_offsets(broker: Broker, topic: str, partitions: int, spec: Callable[[], OffsetSpec]) -> int:
    admin = broker.connect()
    offsets = admin.list_offsets({TopicPartition(topic, index): spec() for index in range(partitions)})
    return sum(offset.result().offset for offset in offsets.values())


def perf_clients(loads: Loads, broker: Broker, partitions: int, rate: int) -> Sample:
    seconds = loads.duration(HEADLINE_SECONDS)
    with loads.topic(broker, partitions) as topic:
        options: dict[str, Any] = {"topic": topic, "rate": rate, "linger": 5, "batch_bytes": "512k"}
        # A JVM may fall behind while it compiles. A lasting fault fails the measured run too.
        with suppress(RuntimeError):
            loads.measure(broker, "end-to-end --sessions", duration=seconds / 3, **options)
        return metered(loads, broker, "end-to-end --sessions", duration=seconds, **options)


def java_clients(loads: Loads, broker: Broker, partitions: int, rate: int) -> Sample:
    seconds = loads.duration(HEADLINE_SECONDS)
    log = broker.directory / "java.log"
    with loads.topic(broker, partitions) as topic:
        # The optimizing compiler would take a core from the broker for the whole run.
        java = java_command("JavaEndToEnd.java", options=["-XX:TieredStopAtLevel=1"])
        command = [*java, broker.address(), topic, rate, seconds / 2, seconds]
        with Process(command, log, stdout=subprocess.PIPE) as process:
            assert process.stdout
            process.stdout.readline()
            meter = Meter(broker)
            idle = IdleMeter()
            if not (line := process.stdout.readline()):
                raise RuntimeError(f"the Java clients failed: {log.read_text()[-300:]}")
            sample: Sample = json.loads(line)
            sample[IDLE] = idle.percent(sample["measured s"])
            return sample | meter.read(sample["records"], sample["measured s"])
