"""A tiered topic whose older records are only in the store, and recoverable and undeleted topics."""

from dataclasses import asdict
from itertools import batched

from kafka.protocol.consumer import ListOffsetsRequest

from archives import logs
from archives.sites import BROKER, CENTURY_MS, TOPIC, Partition, Record, Site
from archives.state import groups, transactions
from launcher import until

# Each batch gets a segment.
TIERED = {"remote.storage.enable": "true", "local.retention.bytes": "0", "segment.ms": "1000"}
RECOVERABLE = "gone", "gone-tiered"
LATEST_TIERED_TIMESTAMP = -5


def last_tiered_offset(site: Site, topic: str) -> int:
    topics = [{"name": topic, "partitions": [{"partition_index": 0, "timestamp": LATEST_TIERED_TIMESTAMP}]}]
    response = site.client.call(ListOffsetsRequest, 9, site.client.leader(topic), replica_id=-1, topics=topics)
    return int(response["topics"][0]["partitions"][0]["offset"])


def wait_until_remote(site: Site, topic: str, before: int) -> None:
    nodes = site.manifest.topics[topic][0].replicas

    def is_remote() -> bool:
        return all(min(int(it.stem) for it in site.files(node, f"{topic}-0/*.log")) >= before for node in nodes)

    until(f"only the store has {topic} before offset {before}", is_remote, (ValueError,))


def extend(site: Site, topic: str, batches: int, since_ms: int = logs.PAST_MS) -> None:
    logs.fill(site, topic, batches, since_ms=since_ms)
    wait_until_remote(site, topic, site.manifest.topics[topic][0].end - 5)


def write_deleted(site: Site) -> None:
    site.configure(BROKER, "", {"deleted.topic.retention.ms": str(CENTURY_MS)})
    for topic in "gone", "undeleted":
        site.create_topic(topic, logs.ROLLING)
        logs.fill(site, topic, 3)
    site.create_topic("gone-tiered", TIERED)
    extend(site, "gone-tiered", 3)
    groups.commit(site, "auditors", "gone", 0, 3)
    site.facts["recoverable"] = {topic: asdict(site.manifest.topics[topic][0]) for topic in RECOVERABLE}
    site.facts["offsets of auditors"] = site.manifest.offsets.pop("auditors")
    for topic in RECOVERABLE:
        site.delete_topic(topic)

    site.goatq("topic delete undeleted")
    site.goatq("topic undelete undeleted")
    if site.release >= 3:
        # Only the stored grace period keeps its records from now on.
        site.configure(TOPIC, "undeleted", {"retention.ms": "1000"})
    site.configure(BROKER, "", {"deleted.topic.retention.ms": None})
    assert len(site.goatq("topic undelete")) == len(RECOVERABLE)


def write(site: Site) -> None:
    site.create_topic("events", TIERED)
    # With this many segments, the store also has the older part of their list.
    extend(site, "events", 40)
    transactions.transact(site, transactions.new_producer(site, "publisher"), "events", True, False)
    logs.delete_records(site, "events", 7)
    extend(site, "events", 2, logs.FUTURE_MS)
    until("the store has a part of the manifest", lambda: any(site.folder.glob("store/**/*.manifest")))
    write_deleted(site)


def write_late(site: Site) -> None:
    extend(site, "events", 2, logs.FUTURE_MS)


def batch_bytes(records: list[Record]) -> int:
    """Returns the size of the uncompressed batches in which `logs.fill` has written these records."""
    batches = batched(records, logs.BATCH_RECORDS, strict=True)
    return sum(len(logs.encode(list(batch), logs.Producer())) for batch in batches)


def resume(site: Site) -> None:
    assert sorted(it["name"] for it in site.goatq("topic undelete")) == sorted(RECOVERABLE)
    if site.release >= 9:
        sizes = {it["name"]: it["bytes"] for it in site.goatq("topic undelete")}
        assert sizes["gone"] == batch_bytes(site.facts["recoverable"]["gone"]["records"])
    for topic, partition in site.facts["recoverable"].items():
        site.goatq(f"topic undelete {topic}")
        site.manifest.topics[topic] = [Partition(**partition)]
    offsets = site.facts["offsets of auditors"]
    until("the offsets are back", lambda: groups.committed(site, "auditors") == offsets)
    # Unpacked directories are copies, and a copy uploads nothing until its operator says so.
    site.goatq("cluster claim-store")
    extend(site, "events", 2, logs.FUTURE_MS)
