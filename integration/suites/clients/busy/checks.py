"""Compares what the clients saw with what the logs hold."""

import itertools
import math
from collections import Counter
from collections.abc import Collection, Iterator
from contextlib import closing
from dataclasses import dataclass, field
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition

from clients.busy.loads import COMPACTED_KEYS, AppReader, Reader, Writer, number_of
from clients.busy.testbed import MB, PARTITIONS, Testbed
from launcher import TIMEOUT_S, check

# Without acks=all, a change of leader may lose what the partition gets in this time.
LOST_S = 5
# The most that the send and receive buffers of a connection hold by default.
SOCKET_BYTES = 10 * MB
# For each partition, the number of the record at each offset.
Logs = list[dict[int, int]]


@dataclass
class Row:
    """A client's counts by column, and how many of each it could also get from Kafka."""

    found: Counter[str] = field(default_factory=Counter)
    allowed: Counter[str] = field(default_factory=Counter)


def records(testbed: Testbed, topic: str) -> Iterator[Any]:
    settings = {"group.id": "check", "enable.auto.commit": False, "enable.partition.eof": True, "check.crcs": True}
    with closing(
        Consumer({**testbed.client, **settings, "fetch.wait.max.ms": 50, "auto.offset.reset": "earliest"})
    ) as consumer:
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in range(PARTITIONS)])
        ended: set[int] = set()
        while len(ended) < PARTITIONS:
            record: Any = consumer.poll(TIMEOUT_S)
            check(record is not None, f"{topic} cannot be read to its end")
            if error := record.error():
                check(error.code() == KafkaError._PARTITION_EOF, f"{topic} cannot be read: {error}")
                ended.add(record.partition())
            else:
                yield record


def read(testbed: Testbed, topic: str) -> Logs:
    logs: Logs = [{} for _ in range(PARTITIONS)]
    for record in records(testbed, topic):
        logs[record.partition()][record.offset()] = number_of(record)
    return logs


def compare(expected: set[int], stored: list[int]) -> dict[str, int]:
    """A record is reordered if its first copy follows a later record."""
    firsts = list(dict.fromkeys(stored))
    return {
        "lost": len(expected - set(stored)),
        "reordered": sum(number < top for number, top in zip(firsts, itertools.accumulate(firsts, max), strict=True)),
        "duplicates": len(stored) - len(firsts),
    }


def check_writer(writer: Writer, logs: Logs, starts: list[int], steady_ends: list[int], leader_changes: int) -> Row:
    """`steady_ends` are the high watermarks before the first change of leader. Up to them, nothing is allowed."""
    offer = writer.offer
    kept = writer.acknowledged
    if offer.topic == "compacted":
        kept = list({each.number % COMPACTED_KEYS: each for each in sorted(kept)}.values())
    if offer.topic == "expiring":
        kept = [each for each in kept if each.offset >= starts[each.partition]]
    row = Row()
    later: Counter[str] = Counter()
    for partition, log in enumerate(logs):
        expected = {each.number for each in kept if each.partition == partition}
        row.found.update(compare(expected, list(log.values())))
        last = max((number for offset, number in log.items() if offset < steady_ends[partition]), default=-1)
        later.update(compare({n for n in expected if n > last}, [n for n in log.values() if n > last]))
    if offer.acks != "all":
        per_change = math.ceil(LOST_S * offer.bytes_per_s / offer.record_bytes / PARTITIONS)
        row.allowed["lost"] = min(later["lost"], leader_changes * per_change)
    if not offer.is_idempotent:
        # A request of librdkafka has up to 1 MB. One of Sarama can have all that waits.
        request = offer.backlog if offer.topic == "sarama" else MB // offer.record_bytes
        row.allowed["duplicates"] = min(later["duplicates"], leader_changes * request)
        # Records for the new leader overtake all that the client has already sent to the old one.
        sent = min(offer.backlog, SOCKET_BYTES // offer.record_bytes)
        row.allowed["reordered"] = min(later["reordered"], leader_changes * sent)
    return row


def check_reader(reader: Reader, logs: Logs) -> Row:
    """The reader must have seen each log as it is, as far as it came."""
    row = Row()
    for partition, log in enumerate(logs):
        seen = [offset for own, offset, number in reader.records if own == partition and log.get(offset) == number]
        last = max((offset for own, offset, _ in reader.records if own == partition), default=-1)
        row.found.update(compare({offset for offset in log if offset <= last}, seen))
    return row


def check_transactions(committed: Collection[int], logs: Logs) -> Row:
    row = Row()
    for log in logs:
        row.found.update(compare(set(committed), list(log.values())), aborted=len(set(log.values()) - set(committed)))
    return row


def consumed(reader: AppReader) -> Logs:
    """Counts an offset once, because a member that joins again repeats the records after its last commit."""
    logs: Logs = [{} for _ in range(PARTITIONS)]
    for record in reader.records:
        logs[record.partition][record.offset] = int(record.key)
    return logs
