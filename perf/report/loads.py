"""Each load runs once against one server and returns its measures."""

import itertools
import json
import os
import shutil
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from statistics import quantiles
from typing import Any

from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic, ResourceType

import disks
from launcher.process import output
from processes import IdleMeter, resident_mib, wait_until
from producers import JavaProducer, Stopwatch, json_values, produce_values
from results import IDLE, Sample
from servers import Broker, Goatq, Server

# The prefix of topics that last for one run.
TOPIC_PREFIX = "load"
# Of writes at full speed. Kafka handles one request of each connection at a time.
CONNECTIONS = 16
QUANTILES = {"p50 ms": "p50_us", "p99 ms": "p99_us", "p99.9 ms": "p99_9_us"}


def await_deletion(server: Server) -> None:
    """Waits until the server has removed the run's topics, so that the next run does not pay for that."""

    def is_deleted() -> bool:
        logs = [log for node in server.nodes for log in node.data.glob(f"{TOPIC_PREFIX}-*")]
        for log in logs:
            # goatQ spreads the removal of many logs over time, and does not mind if they are gone.
            if isinstance(server, Goatq) and log.name.endswith("-delete"):
                shutil.rmtree(log, ignore_errors=True)
        return not logs

    with suppress(TimeoutError):  # MAX_LEFTOVER_BYTES in bench.py bounds what remains.
        wait_until(is_deleted, "the deletion of topics", 5)


def settle(server: Server) -> None:
    await_deletion(server)
    os.sync()


class Loads:
    def __init__(self, perf: Path, scale: float, seconds: float | None) -> None:
        self.binary, self.scale, self.seconds = perf, scale, seconds
        self.java = JavaProducer()
        self.topic_numbers = itertools.count()
        self.frozen: dict[Broker, int] = {}

    def scaled(self, count: int) -> int:
        return max(1, round(count * self.scale))

    def duration(self, default: float) -> float:
        return self.seconds or max(0.3, default * self.scale)

    def perf(self, command: str, timeout: float = 60, **options: object) -> Any:
        """Runs goatq-perf and parses its JSON, if any. A list repeats an option."""
        flags = [
            f"--{name.replace('_', '-')}={value}"
            for name, values in options.items()
            for value in (values if isinstance(values, list) else [values])
        ]
        return json.loads(output(self.binary, *command.split(), *flags, timeout=timeout * max(1, self.scale)) or "null")

    def measure(self, server: Server, command: str, **options: Any) -> Sample:
        window = {"warm_up": 0} if "records" in options else {"warm_up": 0.3, "duration": max(0.3, 2 * self.scale)}
        options = {"bootstrap": server.address(), "broker_pid": server.pids, **window, **options}
        options["timeout"] = options.get("timeout", 60) + options.get("duration", 0)
        idle = IdleMeter()
        report = self.perf(f"{command} --quiet", json="-", **options)
        latency, cost = report["end_to_end"] or report["latency"] or {}, report["broker"]
        if report["missing"] or not report["records"]:
            raise RuntimeError(f"{report['records']} records completed and {report['missing']} did not in time")
        return {
            "MB/s": report["mb_per_s"],
            "records": report["records"],
            "requests": report["requests"],
            "measured s": report["elapsed_s"],
            "records/s": report["records_per_s"],
            "CPU s/GB": cost["cpu_s_per_gb"],
            "CPU µs/record": cost["cpu_s_per_million_records"],
            "cores": cost["cpu_s"] / cost["seconds"],
            "RSS MiB": cost["rss_bytes"] / 2**20,
            "peak RSS MiB": cost["peak_rss_bytes"] / 2**20,
            "client CPU s/GB": report["client"]["cpu_s_per_gb"],
            "client cores": report["client"]["cpu_s"] / report["client"]["seconds"],
            IDLE: idle.percent(options["warm_up"] + report["elapsed_s"]),
            **{measure: latency[field] / 1e3 for measure, field in QUANTILES.items() if latency},
            **report["figures"],
        }

    @contextmanager
    def topic(self, broker: Broker, partitions: int = 12, *configs: str, leader: int | None = None) -> Iterator[str]:
        """Creates a topic with a replica on every node, and deletes it afterwards."""
        name = f"{TOPIC_PREFIX}-{next(self.topic_numbers)}"
        target: dict[str, Any] = {"bootstrap": broker.address(), "topic": name, **broker.client_options()}
        if leader is not None:
            replicas = [(leader + offset) % broker.size for offset in range(broker.size)]
            topic = NewTopic(name, partitions, replica_assignment=[replicas] * partitions)
            broker.admin.create_topics([topic])[name].result()
        try:
            # For an existing topic, this only waits for the leaders.
            self.perf(
                "topic create", partitions=partitions, replication_factor=broker.size, config=[*configs], **target
            )
            yield name
        finally:
            broker.check_running()
            with disks.freed_in_parallel(path for node in broker.nodes for path in node.data.glob(f"{name}-*")):
                self.perf("topic delete", **target)
                await_deletion(broker)

    def disk_rate(self, server: Server) -> Sample:
        name = "sustained synced writes of 1 MiB, overwritten file, direct, 2 under way"
        options: dict[str, Any] = {"bytes": f"{self.scaled(1000)}m", "json": "-"}
        (line,) = self.perf("limit", dir=server.directory, only=f"^{name}$", **options)["lines"]
        if line.get("impossible"):
            raise RuntimeError(line["impossible"])
        return {"MB/s": line["mb_per_s"]}

    def disk_latency(self, server: Server, rate: int) -> Sample:
        """Pauses between writes as `latency` does, because a disk can take longer after a pause."""
        count = round(rate * max(0.3, 3 * self.scale))
        latencies_ms = [1e3 * seconds for seconds in disks.time_synced_writes(server.directory, count, rate)]
        permille = quantiles(latencies_ms, n=1000, method="inclusive")
        return {"p50 ms": permille[499], "p99 ms": permille[989], "p99.9 ms": permille[998]}

    def idle(self, server: Server) -> Sample:
        time.sleep(self.duration(2))
        return {"RSS MiB": sum(map(resident_mib, server.pids))}

    def produce(self, broker: Broker, records: int, tls: bool = False) -> Sample:
        options: dict[str, object] = {"records": self.scaled(records), "batch_bytes": "64k", "connections": CONNECTIONS}
        if tls:
            options |= {"bootstrap": broker.tls_address, "command_config": broker.directory / "client.properties"}
        with self.topic(broker) as topic:
            return self.measure(broker, "produce", topic=topic, **options)

    def steady(self, broker: Broker) -> Sample:
        options = {"rate": 10_000, "batch_bytes": "64k", "linger": 50, "duration": max(0.3, 5 * self.scale)}
        with self.topic(broker) as topic:
            return self.measure(broker, "produce", topic=topic, **options, **broker.client_options())

    def fetch(self, broker: Broker) -> Sample:
        with self.topic(broker) as topic:
            self.measure(broker, "produce", topic=topic, records=self.scaled(100_000), batch_bytes="64k")
            return self.measure(broker, "consume", topic=topic, record_size="1k", duration=max(0.3, self.scale))

    def latency(self, broker: Broker, rate: int, linger_ms: int = 0) -> Sample:
        with self.topic(broker) as topic:
            options = {"rate": rate, "linger": linger_ms, "batch_bytes": "512k", "duration": max(0.3, 3 * self.scale)}
            return self.measure(broker, "end-to-end --sessions", topic=topic, **options)

    def small_requests(self, kafka: Broker) -> Sample:
        """Gives the JIT compiler more calls in seconds than a light load does in minutes."""
        with self.topic(kafka, 12, f"flush.messages={10**9}") as topic:
            return self.measure(kafka, "end-to-end --sessions", topic=topic, rate=5000, duration=self.duration(15))

    def librdkafka(self, broker: Broker) -> Sample:
        with self.topic(broker) as topic:
            return produce_values(broker, topic, self.scaled(250_000), json_values(), "lz4")

    def transactions(self, broker: Broker) -> Sample:
        count = self.scaled(100)
        with self.topic(broker) as topic:
            taken = self.java.produce(broker, topic, 12 * count, 12)
        return {"commits/s": count / taken["s"], "CPU ms/commit": 1e3 * taken["CPU s"] / count}

    def compaction(self, broker: Broker) -> Sample:
        """Turns compaction on for a full topic, and waits until the cleaner has replaced every sealed segment."""
        with self.topic(broker, 1, f"segment.bytes={self.scaled(32) << 20}") as topic:
            records = max(20_000, self.scaled(1_000_000))
            options = {"records": records, "keys": records // 10, "record_size": 200, "batch_bytes": "256k"}
            # With --scatter, every batch has new random keys.
            self.measure(broker, "produce --scatter", topic=topic, **options)
            os.sync()
            log = broker.nodes[0].data / f"{topic}-0"
            sealed = sorted(log.glob("*.log"))[:-1]
            originals = {(path.name, path.stat().st_ino) for path in sealed}
            size = sum(path.stat().st_size for path in sealed)
            policy = ConfigEntry("cleanup.policy", "compact", incremental_operation=AlterConfigOpType.SET)
            resource = ConfigResource(ResourceType.TOPIC, topic, incremental_configs=[policy])
            stopwatch = Stopwatch(broker)
            broker.admin.incremental_alter_configs([resource])[resource].result()
            wait_until(lambda: not originals & {(file.name, file.inode()) for file in os.scandir(log)}, "compaction")
            return stopwatch.throughput(size)

    def rebalance(self, broker: Broker, classic: bool) -> Sample:
        members = min(1000, self.scaled(1000))
        # The topic stays, because it takes longer to create than the run lasts.
        target: dict[str, Any] = {"bootstrap": broker.address(), "topic": "rebalance"}
        self.perf("topic create", partitions=members, **target)
        stopwatch = Stopwatch(broker)
        report = self.perf("rebalance --classic" if classic else "rebalance", members=members, **target)
        return stopwatch.elapsed() | {"s": report["elapsed_s"]}

    def trickle(self, broker: Broker, node: int) -> Sample:
        """Sends one record a second to node 0 and consumes it from `node`."""
        with self.topic(broker, 1, leader=0) as topic:
            options = {"rate": 1, "warm_up": 1, "duration": self.scaled(9), "fetch_from": broker.address(node)}
            return self.measure(broker, "end-to-end", topic=topic, **options)

    def fail_over(self, broker: Broker) -> Sample:
        """Freezes the next node on each call, so that three rounds include the active controller."""
        node = self.frozen[broker] = (self.frozen.get(broker, -1) + 1) % broker.size
        with self.topic(broker, 1, leader=node) as topic:

            def is_in_sync() -> bool:
                return len(broker.admin.list_topics(topic, timeout=30).topics[topic].partitions[0].isrs) == broker.size

            self.measure(broker, "produce", topic=topic, rate=100, duration=1)
            wait_until(is_in_sync, "a full ISR")
            survivor = broker.address((node + 1) % broker.size)
            try:
                report = self.perf("fail-over", bootstrap=survivor, topic=topic, leader_pid=broker.pids[node])
            finally:
                broker.processes[node].send_signal(signal.SIGCONT)
            # A second of load on the new leader, during which the resumed node catches up on metadata.
            self.perf("topic create", bootstrap=survivor, topic=topic)
            self.measure(broker, "produce", bootstrap=survivor, topic=topic, rate=100, duration=1)
            wait_until(is_in_sync, "the resumed node to rejoin the ISR")
        return {"s": report["elapsed_s"]}

    def queue(self, server: Server, connections: int = 4, **options: object) -> Sample:
        if "rate" not in options:
            # Only messages that arrive within the window count, so it must span several round trips of a slow server.
            options = {"duration": 2 * max(1, self.scale), **options}
        return self.measure(
            server, "queue", kind=server.queue_kind, topic=TOPIC_PREFIX, connections=connections, **options
        )

    def delayed(self, server: Server, backlog: int) -> Sample:
        return self.queue(
            server,
            rate=2000,
            delay=1000,
            warm_up=1,
            duration=self.scaled(5),
            record_size=100,
            batch_records=5000,
            delayed_backlog=round(backlog * self.scale),
            timeout=330,
        )
