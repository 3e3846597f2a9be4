"""The well-behaved producer and consumer: victim.py LAYOUT START.

Record N is due N / RATE seconds after START on the monotonic clock, and its latency counts from then. The program
prints one line per event, which `History` reads.
"""

import itertools
import os
import sys
import threading
import time
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, Message, Producer

from layout import VICTIM, Layout

RATE, RECORD_BYTES = 50, 1000
TIMEOUT_S = 30


def report(event: str, number: int, detail: object) -> None:
    os.write(sys.stdout.fileno(), f"{event} {number} {detail}\n".encode())


def age_ms(start: float, number: int) -> float:
    return round((time.monotonic() - start - number / RATE) * 1000, 3)


def produce(layout: Layout, start: float) -> None:
    def delivered(number: int, error: KafkaError | None, _: Message) -> None:
        report("failed" if error else "acked", number, error.name() if error else age_ms(start, number))

    def poll() -> None:
        while True:
            producer.poll(1)

    settings = {"acks": "all", "enable.idempotence": True, "linger.ms": 0, "delivery.timeout.ms": TIMEOUT_S * 1000}
    producer, partitions = Producer(layout.client(VICTIM) | settings), layout.topics()[VICTIM]
    threading.Thread(target=poll, daemon=True).start()
    for number in itertools.count():
        time.sleep(max(0, -age_ms(start, number) / 1000))
        value = str(number).encode().ljust(RECORD_BYTES)
        producer.produce(VICTIM, value, partition=number % partitions, on_delivery=partial(delivered, number))


def consume(layout: Layout, start: float) -> None:
    consumer = Consumer(layout.client(VICTIM) | {"group.id": VICTIM, "auto.offset.reset": "earliest"})
    consumer.subscribe([VICTIM])
    while True:
        message = consumer.poll(1)
        if message is not None and message.error():
            print("the consumer got", message.error(), file=sys.stderr)
        elif message is not None:
            number = int(message.value() or b"")
            report("read", number, age_ms(start, number))


@dataclass
class Latencies:
    sorted_ms: list[float]

    def quantile(self, share: float) -> float:
        return self.sorted_ms[round(share * (len(self.sorted_ms) - 1))] if self.sorted_ms else float("nan")

    def __str__(self) -> str:
        return f"p50 {self.quantile(0.5):.1f}, p99 {self.quantile(0.99):.1f}, max {self.quantile(1):.0f} ms"


class History:
    """What has become of each record."""

    def __init__(self, path: Path) -> None:
        self.path, self.position, self.start = path, 0, time.monotonic()
        self.acked: dict[int, float] = {}
        self.read: dict[int, float] = {}
        self.errors: dict[int, str] = {}

    def due(self) -> int:
        return int((time.monotonic() - self.start) * RATE)

    def update(self) -> None:
        with self.path.open("rb") as file:
            file.seek(self.position)
            lines = file.read().split(b"\n")[:-1]
        for line in lines:
            self.position += len(line) + 1
            event, number, detail = line.decode().split()
            if event == "failed":
                self.errors[int(number)] = detail
            else:
                (self.acked if event == "acked" else self.read).setdefault(int(number), float(detail))

    def wait_for(self, records: range) -> None:
        """Waits until each record has failed, or was acknowledged and read, or is overdue."""
        pending = list(records)
        while pending and self.due() < records.stop + (TIMEOUT_S + 2) * RATE:
            time.sleep(0.1)
            self.update()
            pending = [n for n in pending if n not in self.errors and not (n in self.acked and n in self.read)]

    def latencies(self, records: range) -> tuple[Latencies, Latencies]:
        """Returns the times until the acknowledgement and until the consumer had the record."""
        acked, read = (sorted(times[n] for n in records if n in times) for times in (self.acked, self.read))
        return Latencies(acked), Latencies(read)

    def failures(self, records: range) -> list[str]:
        return [self.errors.get(number, "no result") for number in records if number not in self.acked]

    def missing(self, records: range) -> int:
        return sum(number in self.acked and number not in self.read for number in records)


if __name__ == "__main__":
    arguments = Layout.load(Path(sys.argv[1])), float(sys.argv[2])
    threading.Thread(target=consume, args=arguments, daemon=True).start()
    produce(*arguments)
