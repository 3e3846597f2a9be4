"""One kind of neighbor: noise.py LAYOUT NAME SECONDS. Prints its counts as a line of JSON twice a second.

A broker may delay, refuse or disconnect a neighbor, which counts that and goes on. Any other error ends the program.
"""

import asyncio
import json
import os
import ssl
import sys
import time
import traceback
from collections import Counter
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, closing
from pathlib import Path
from struct import iter_unpack, pack

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

import frames
from frames import TIMEOUT_S, Connection, Refused, check_code
from layout import BACKLOG, BACKLOG_RECORD_BYTES, BACKLOG_RECORDS_PER_PARTITION, CHURN, IDLE, PASSWORD, USER, Layout

# What a client does once, given a node's id.
Action = Callable[[int], Awaitable[None]]


class Neighbor:
    # The count that stays 0 if the neighbor has had no effect.
    achievement: str

    def __init__(self, name: str, path: Path) -> None:
        self.name, self.path, self.layout = name, path, Layout.load(path)
        self.counts: Counter[str] = Counter()
        self.tasks: list[asyncio.Task[None]] = []

    def start(self) -> None:
        raise NotImplementedError

    def add(self, action: Action, clients: int, every_s: float, at_once: bool = False) -> None:
        """Starts clients, spread over the nodes. Each acts at most once in `every_s`."""
        clients = self.layout.scaled(clients)
        for number in range(clients):
            delay_s = 0 if at_once else every_s * number / clients
            node = number % len(self.layout.addresses)
            self.tasks.append(asyncio.create_task(self.repeat(action, node, delay_s, every_s)))

    def add_stock(self, action: Callable[[], None], clients: int, every_s: float) -> None:
        self.add(lambda _: asyncio.to_thread(action), clients, every_s)

    async def repeat(self, action: Action, node: int, delay_s: float, every_s: float) -> None:
        due = time.monotonic() + delay_s
        while True:
            await asyncio.sleep(due - time.monotonic())
            try:
                await action(node)
            except TimeoutError:
                self.counts["timeouts"] += 1
            except OSError, EOFError:
                self.counts["disconnects"] += 1
            except Refused as error:
                self.counts[str(error)] += 1
            except KafkaException as error:
                self.counts[error.args[0].name()] += 1
            due = max(due + every_s, time.monotonic())

    def connect(self, node: int) -> AbstractAsyncContextManager[Connection]:
        return frames.connect(self.layout.addresses[node], self.name)

    def led_by(self, node: int, prefix: str) -> dict[str, list[int]]:
        return {topic: led for topic, led in self.layout.led_partitions[node].items() if topic.startswith(prefix)}

    async def fetch_backlog(self, connection: Connection, node: int) -> int:
        self.counts["fetches"] += 1
        size = await connection.send(frames.FETCH, frames.fetch(self.led_by(node, BACKLOG), opens_session=False))
        self.counts["responses with records"] += size > BACKLOG_RECORD_BYTES
        self.counts["kB offered"] += size // 1000
        return size

    async def run(self, seconds: float) -> None:
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(64))
        self.start()
        print("{}", flush=True)
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline and not any(task.done() for task in self.tasks):
            await asyncio.sleep(0.5)
            self.layout = Layout.load(self.path)
            print(json.dumps(dict(self.counts)), flush=True)
        for task in self.tasks:
            if task.done():
                traceback.print_exception(task.exception())
        # The scenario ends a neighbor before its deadline. A normal exit would wait for the stock clients' threads.
        os._exit(1)


class Slow(Neighbor):
    achievement = "responses with records"

    def start(self) -> None:
        self.add(self.read, clients=36, every_s=1)

    async def read(self, node: int) -> None:
        async with self.connect(node) as connection:
            while True:
                for left in range(await self.fetch_backlog(connection, node), 0, -50_000):
                    chunk = await connection.read(min(left, 50_000))
                    self.counts["kB read"] += len(chunk) // 1000
                    await asyncio.sleep(0.2)


class Stalled(Neighbor):
    achievement = "responses with records"

    def start(self) -> None:
        self.add(self.stall, clients=36, every_s=1)

    async def stall(self, node: int) -> None:
        async with self.connect(node) as connection:
            if await self.fetch_backlog(connection, node) > BACKLOG_RECORD_BYTES:
                await asyncio.sleep(45)


class Backfill(Neighbor):
    achievement = "kB read"
    BYTES_PER_S = 10_000_000

    def start(self) -> None:
        self.add_stock(self.read, clients=4, every_s=1)

    def read(self) -> None:
        partitions = self.layout.topics()[BACKLOG]
        settings = self.layout.client(self.name) | {"group.id": self.name, "enable.auto.commit": False}
        with closing(Consumer(settings)) as consumer:
            consumer.assign([TopicPartition(BACKLOG, index, OFFSET_BEGINNING) for index in range(partitions)])
            left = partitions * BACKLOG_RECORDS_PER_PARTITION
            while left > 0:
                records = sum(not message.error() for message in consumer.consume(20, 0.5))
                left -= records
                self.counts["kB read"] += records * BACKLOG_RECORD_BYTES // 1000
                time.sleep(records * BACKLOG_RECORD_BYTES / self.BYTES_PER_S)


class Joins(Neighbor):
    achievement = "joins"

    def start(self) -> None:
        self.add(self.join, clients=1000, every_s=20)
        self.add_stock(self.join_classic, clients=10, every_s=10)

    async def join(self, node: int) -> None:
        async with self.connect(node) as connection:
            found = await connection.call(frames.FIND_COORDINATOR, frames.string(self.name))
        check_code(found, 0)
        async with self.connect(int.from_bytes(found[2:6])) as connection:
            member = frames.Member(connection, self.name, self.layout.idle_topics())
            for count in "joins", "heartbeats", "heartbeats", "heartbeats":
                await member.heartbeat()
                self.counts[count] += 1
                await asyncio.sleep(4.8)
            await member.leave()
            self.counts["leaves"] += 1

    def join_classic(self) -> None:
        with closing(Consumer(self.layout.client(self.name) | {"group.id": "classic"})) as consumer:
            topics = self.layout.idle_topics()[:10]
            consumer.subscribe(topics, on_assign=lambda *_: self.counts.update(["stock assignments"]))
            deadline = time.monotonic() + 9
            while time.monotonic() < deadline:
                consumer.poll(0.5)


class Sessions(Neighbor):
    achievement = "fetches"

    def start(self) -> None:
        self.add(self.abandon, clients=30, every_s=1)

    async def abandon(self, node: int) -> None:
        async with self.connect(node) as connection:
            response = await connection.call(frames.FETCH, frames.fetch(self.led_by(node, IDLE), opens_session=True))
        check_code(response, 4)
        self.counts["fetches"] += 1
        self.counts["sessions"] += any(response[6:10])


class Producers(Neighbor):
    achievement = "writes"

    def start(self) -> None:
        self.add(self.write, clients=30, every_s=1)
        self.add_stock(self.write_stock, clients=2, every_s=2)

    async def write(self, node: int) -> None:
        async with self.connect(node) as connection:
            producer = await connection.call(frames.INIT_PRODUCER_ID, pack(">hi", -1, 60_000))
            check_code(producer, 4)
            self.counts["producers"] += 1
            request = frames.first_produce(CHURN, self.led_by(node, CHURN).get(CHURN, [0]), producer[6:16])
            response = await connection.call(frames.PRODUCE, request)
        results = iter_unpack(">ihqq", response[10 + len(CHURN) : -4])
        self.counts.update(f"error {code}" if code else "writes" for _, code, _, _ in results)

    def write_stock(self) -> None:
        producer = Producer(self.layout.client(self.name) | {"enable.idempotence": True, "delivery.timeout.ms": 10_000})
        producer.produce(
            CHURN, b"", on_delivery=lambda error, _: self.counts.update([error.name() if error else "stock writes"])
        )
        producer.flush(TIMEOUT_S)
        producer.close()


class Reconnects(Neighbor):
    achievement = "logins"

    def start(self) -> None:
        self.tls = ssl.create_default_context(cafile=self.layout.certificate)
        self.add(self.log_in, clients=300, every_s=5, at_once=True)
        self.add_stock(self.log_in_stock, clients=2, every_s=1)

    async def log_in(self, node: int) -> None:
        async with frames.connect(self.layout.secure_addresses[node], self.name, self.tls) as connection:
            await connection.log_in(USER, PASSWORD)
        self.counts["logins"] += 1

    def log_in_stock(self) -> None:
        secure = {
            "bootstrap.servers": ",".join(self.layout.secure_addresses),
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": self.layout.certificate,
            "sasl.mechanism": "SCRAM-SHA-256",
            "sasl.username": USER,
            "sasl.password": PASSWORD,
        }
        with closing(Producer(self.layout.client(self.name) | secure)) as producer:
            producer.list_topics(CHURN, TIMEOUT_S)
        self.counts["stock logins"] += 1


class Metadata(Neighbor):
    achievement = "responses"

    def start(self) -> None:
        self.admin = AdminClient(self.layout.client(self.name))
        self.add(self.ask, clients=60, every_s=1, at_once=True)
        self.add_stock(self.ask_stock, clients=1, every_s=1)

    async def ask(self, node: int) -> None:
        async with self.connect(node) as connection:
            response = await connection.call(frames.METADATA, pack(">i?", -1, False))
        self.counts.update({"responses": 1, "kB read": len(response) // 1000})

    def ask_stock(self) -> None:
        self.admin.list_topics(timeout=TIMEOUT_S)
        self.counts["stock responses"] += 1


NEIGHBORS = {kind.__name__.lower(): kind for kind in Neighbor.__subclasses__()}

if __name__ == "__main__":
    # Real neighbors have machines of their own, so their work should delay neither the brokers nor the victim.
    os.nice(5)
    asyncio.run(NEIGHBORS[sys.argv[2]](sys.argv[2], Path(sys.argv[1])).run(float(sys.argv[3])))
