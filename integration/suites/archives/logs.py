"""Writes batches and notes them in the manifest, and compares replicas with those notes."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from kafka.protocol.admin import DeleteRecordsRequest
from kafka.protocol.consumer import FetchRequest, ListOffsetsRequest
from kafka.protocol.producer import ProduceRequest
from kafka.record.default_records import DefaultRecordBatchBuilder
from kafka.record.memory_records import MemoryRecords

from archives.client import Message
from archives.sites import Partition, Record, Site
from launcher import until

# In 2020 and 2200. A record of the first time has outlived the default retention, and one of the second never will.
PAST_MS, FUTURE_MS = 1_600_000_000_000, 7_260_000_000_000
# Successive offsets are this far apart in time, so a topic with ROLLING starts a segment after ten records.
STEP_MS = 1000
ROLLING = {"segment.ms": str(10 * STEP_MS - 1)}
BATCH_RECORDS = 5
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]

Content = tuple[str | None, str | None, list[list[str]]]
"""A key, a value and headers."""


@dataclass
class Producer:
    """A producer id. A producer writes to one partition, so it has one sequence."""

    id: int = -1
    epoch: int = -1
    sequence: int = -1
    transactional_id: str | None = None


def values(*texts: str) -> list[Content]:
    return [(None, text, []) for text in texts]


def encode(records: list[Record], producer: Producer, codec: str = "none", is_understated: bool = False) -> bytes:
    is_transactional = producer.transactional_id is not None
    state = producer.id, producer.epoch, producer.sequence
    builder = DefaultRecordBatchBuilder(2, CODECS.index(codec), is_transactional, *state, batch_size=1 << 20)
    for delta, (_, timestamp, key, value, headers) in enumerate(records):
        pairs = [(name, text.encode()) for name, text in headers]
        builder.append(delta, timestamp, key and key.encode(), None if value is None else value.encode(), pairs)
    if is_understated:
        builder._max_timestamp = -1
    batch = builder.build()
    # The builder leaves a batch uncompressed if that is shorter.
    assert batch[22] & 7 == CODECS.index(codec)
    return bytes(batch)


def send(site: Site, topic: str, index: int, batch: bytes, transactional_id: str | None = None) -> int:
    """Returns the offset at which the leader has the batch."""
    data = [{"name": topic, "partition_data": [{"index": index, "records": batch}]}]
    fields = {"transactional_id": transactional_id, "acks": -1, "timeout_ms": 60_000, "topic_data": data}
    response = site.client.call(ProduceRequest, 9, site.client.leader(topic, index), **fields)
    return int(response["responses"][0]["partition_responses"][0]["base_offset"])


def append(
    site: Site,
    topic: str,
    contents: Iterable[Content],
    *,
    index: int = 0,
    producer: Producer | None = None,
    codec: str = "none",
    since_ms: int = PAST_MS,
    is_understated: bool = False,
) -> list[Record]:
    """Appends one batch, which must land at the end that the manifest expects."""
    partition = site.manifest.topics[topic][index]
    producer = producer or Producer()
    records = [[offset, since_ms + offset * STEP_MS, *it] for offset, it in enumerate(contents, partition.end)]
    offset = send(site, topic, index, encode(records, producer, codec, is_understated), producer.transactional_id)
    assert offset == partition.end, f"{topic}-{index} ended at {offset} instead of {partition.end}"
    partition.end += len(records)
    producer.sequence += len(records)
    (partition.uncommitted if producer.transactional_id else partition.records).extend(records)
    return records


def fill(site: Site, topic: str, batches: int, index: int = 0, codec: str = "none", since_ms: int = PAST_MS) -> None:
    """Appends batches of BATCH_RECORDS records, with keys and headers."""
    for _ in range(batches):
        end = site.manifest.topics[topic][index].end
        names = [f"{topic}-{index}@{offset}" for offset in range(end, end + BATCH_RECORDS)]
        contents = [(name, f"{name} " * 20, [["codec", codec]]) for name in names]
        append(site, topic, contents, index=index, codec=codec, since_ms=since_ms)


def delete_records(site: Site, topic: str, before: int) -> None:
    topics = [{"name": topic, "partitions": [{"partition_index": 0, "offset": before}]}]
    site.client.call(DeleteRecordsRequest, 2, site.client.leader(topic), topics=topics, timeout_ms=60_000)
    partition = site.manifest.topics[topic][0]
    partition.start = before
    partition.records = [record for record in partition.records if record[0] >= before]


def offset_at(site: Site, topic: str, index: int, timestamp: int) -> int:
    topics = [{"name": topic, "partitions": [{"partition_index": index, "timestamp": timestamp}]}]
    response = site.client.call(ListOffsetsRequest, 6, site.client.leader(topic, index), replica_id=-1, topics=topics)
    return int(response["topics"][0]["partitions"][0]["offset"])


def decode(response: Message, found: Partition, position: int) -> int:
    """Adds the records of a read_committed fetch from `position` to `found`, and returns the next position."""

    def text(data: Any) -> str | None:
        return None if data is None else bytes(data).decode()

    aborted = {(it["producer_id"], it["first_offset"]) for it in response["aborted_transactions"] or []}
    batches = MemoryRecords(bytes(response["records"] or b""))
    while batch := batches.next_batch():
        assert batch.validate_crc()
        begun = {it for it in aborted if it[0] == batch.producer_id and it[1] <= batch.last_offset}
        if batch.is_control_batch:
            aborted -= begun
        else:
            for it in batch:
                if it.offset >= position:
                    headers = [[name, text(value)] for name, value in it.headers]
                    record = [it.offset, it.timestamp, text(it.key), text(it.value), headers]
                    (found.uncommitted if begun else found.records).append(record)
        position = max(position, batch.next_offset)
    return position


def read(site: Site, topic: str, index: int, node: int, start: int = 0) -> Partition:
    """Reads a replica up to its last stable offset."""
    found = Partition([])
    position = start
    while True:
        wanted = {"partition": index, "fetch_offset": position, "partition_max_bytes": 1 << 20}
        fields = {"replica_id": -1, "max_wait_ms": 0, "isolation_level": 1}
        fetched = site.client.call(FetchRequest, 12, node, topics=[{"topic": topic, "partitions": [wanted]}], **fields)
        response = fetched["responses"][0]["partitions"][0]
        position = decode(response, found, position)
        found.start = response["log_start_offset"]
        found.end = response["high_watermark"]
        if position >= response["last_stable_offset"]:
            return found


def difference(found: Partition, expected: Partition) -> str | None:
    if (found.start, found.end) != (expected.start, expected.end):
        return f"it spans {found.start} to {found.end} instead of {expected.start} to {expected.end}"
    for kind in "records", "uncommitted":
        if getattr(found, kind) != getattr(expected, kind):
            odd = {repr(it) for it in getattr(found, kind)} ^ {repr(it) for it in getattr(expected, kind)}
            return f"only it or only the manifest has these {kind}: {[it[:200] for it in sorted(odd)[:5]]}"
    return None


def compare(site: Site, topic: str) -> None:
    """Waits until each replica serves exactly what the manifest has. A follower learns the high watermark late."""
    for index, expected in enumerate(site.manifest.topics[topic]):
        for node in expected.replicas:

            def is_equal(index: int = index, node: int = node, expected: Partition = expected) -> bool:
                problem = difference(read(site, topic, index, node, expected.start), expected)
                assert not problem, problem
                return True

            until(f"node {node} has {topic}-{index} as it was written", is_equal, (AssertionError,))
