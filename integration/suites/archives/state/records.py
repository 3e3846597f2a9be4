"""Records in several segments and codecs, trimmed and compacted logs, and deleted topics."""

import time

from kafka.protocol.admin import AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, CreatePartitionsRequest

from archives import logs
from archives.sites import CENTURY_MS, Partition, Site
from launcher import until

COMPACTED = logs.ROLLING | {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.0"}


def write_orders(site: Site) -> None:
    site.create_topic("orders", logs.ROLLING | {"index.interval.bytes": "512", "max.message.bytes": "654321"}, 2)
    for index in 0, 1:
        for codec in logs.CODECS:
            logs.fill(site, "orders", 2, index, codec)
    logs.append(site, "orders", [("no value", None, []), (None, "", [["a", "1"], ["a", "2"]])])
    # A batch of this size bypasses the journal.
    logs.append(site, "orders", logs.values("large " * 25_000), index=1)
    # Sarama leaves the maximum timestamp at -1, and release 0.1 stored that.
    logs.append(site, "orders", logs.values(*["understated " * 20] * 3), codec="gzip", is_understated=True)
    assert all(len(site.files(node, "orders-0/*.log")) >= 5 for node in site.nodes)

    added = {"name": "orders", "count": 3, "assignments": [{"broker_ids": [3, 1, 2]}]}
    site.client.call(CreatePartitionsRequest, 2, topics=[added], timeout_ms=60_000)
    site.manifest.topics["orders"].append(Partition([3, 1, 2]))
    until("orders has a third partition", lambda: all(site.files(node, "orders-2") for node in site.nodes))
    logs.fill(site, "orders", 3, 2)


def move_replicas(site: Site) -> None:
    """Takes a replica away from a broker, and moves one to another log directory."""
    moved = [{"name": "orders", "partitions": [{"partition_index": 2, "replicas": [2, 1]}]}]
    site.client.call(AlterPartitionReassignmentsRequest, 0, topics=moved, timeout_ms=60_000)
    site.manifest.topics["orders"][2].replicas = [2, 1]
    until("node 3 has given up orders-2", lambda: not site.files(3, "orders-2"))

    [other] = [folder for folder in site.log_dirs(2) if not (folder / "orders-0").exists()]
    dirs = [{"path": str(other), "topics": [{"name": "orders", "partitions": [0]}]}]
    site.client.call(AlterReplicaLogDirsRequest, 2, 2, dirs=dirs)
    until("orders-0 is in the other directory", lambda: site.files(2, "orders-0") == [other / "orders-0"])


def write_compacted(site: Site, topic: str, keeps_tombstones: bool) -> None:
    site.create_topic(topic, COMPACTED | {"delete.retention.ms": str(CENTURY_MS if keeps_tombstones else 0)})
    for version in range(3):
        logs.append(
            site, topic, [(f"key-{key}", f"version {version}", []) for key in range(version * 2, 10 + version * 2)]
        )
    logs.append(site, topic, [(f"key-{key}", None if key % 4 == 1 else "last", []) for key in range(1, 21, 2)])
    partition = site.manifest.topics[topic][0]
    newest = sorted({record[2]: record for record in partition.records}.values())
    partition.records = [record for record in newest if keeps_tombstones or record[3] is not None]

    # The cleaner leaves the active segment alone, and removes a tombstone only in a later pass, for new records.
    def is_clean() -> bool:
        time.sleep(1)
        logs.append(site, topic, [(f"other-{partition.end + key}", "only", []) for key in range(10)])
        return all(logs.read(site, topic, 0, node).records[:15] == partition.records[:15] for node in site.nodes)

    until(f"each replica has cleaned {topic}", is_clean)
    logs.compare(site, topic)


def write(site: Site) -> None:
    site.create_topic("deleted")
    site.create_topic("recreated")
    for topic in "deleted", "recreated":
        logs.fill(site, topic, 2)
        site.delete_topic(topic)
    site.create_topic("recreated")
    logs.fill(site, "recreated", 1)

    write_orders(site)
    move_replicas(site)
    write_compacted(site, "prices", keeps_tombstones=True)
    write_compacted(site, "stock", keeps_tombstones=False)
    site.create_topic("trimmed", logs.ROLLING | {"retention.ms": "-1"})
    logs.fill(site, "trimmed", 8)
    logs.delete_records(site, "trimmed", 12)
    site.create_topic("cached", {"durability": "page-cache"})
    logs.fill(site, "cached", 2)
    site.create_topic("deleted-later")
    if site.release >= 7:
        site.create_topic("majority", {"durability": "fsync-majority"})
        logs.fill(site, "majority", 2)


def write_recycled(site: Site) -> None:
    """Has release 0.1 continue a fast `page-cache` log in the file of a deleted segment, behind whole stale batches."""
    configs = {"durability": "page-cache", "segment.bytes": str(1 << 20)}
    for topic in "spare", "recycled":
        site.create_topic(topic, configs)
    for _ in range(20):
        logs.append(site, "spare", logs.values("stale " * 1000))
    site.delete_topic("spare")
    until("each node has a spare file", lambda: all(site.files(node, ".goatq-spare-*") for node in site.nodes))
    for _ in range(10):
        logs.append(site, "recycled", logs.values("fresh " * 1000))
    assert site.files(site.client.leader("recycled")(), "recycled-0/*.log.recycled")


def write_late(site: Site) -> None:
    site.delete_topic("deleted-later")
    site.create_topic("created-later")
    logs.delete_records(site, "trimmed", 23)
    until(
        "no node has the trimmed segments", lambda: all(len(site.files(n, "trimmed-0/*.log")) == 2 for n in site.nodes)
    )
    for topic in {"orders", "cached", "created-later", "majority"} & site.manifest.topics.keys():
        logs.fill(site, topic, 2, codec="lz4")
    if site.release == 1:
        write_recycled(site)


def check(site: Site) -> None:
    found = site.client.topics()
    topics = site.manifest.topics
    assert {name for name in found if not name.startswith("__")} == {*topics, *site.manifest.other_topics}
    for topic, partitions in topics.items():
        assert [it["replica_nodes"] for it in found[topic]] == [it.replicas for it in partitions], topic
        logs.compare(site, topic)
    for offset, timestamp, *_ in topics["orders"][0].records[::6]:
        assert logs.offset_at(site, "orders", 0, timestamp) == offset


def resume(site: Site) -> None:
    site.create_topic("new")
    for topic in {"trimmed", "recreated", "cached", "majority", "recycled", "new"} & site.manifest.topics.keys():
        logs.fill(site, topic, 1)
    for index in range(3):
        logs.fill(site, "orders", 1, index)
    for topic in "prices", "stock":
        logs.append(site, topic, [("new key", "new", [])])
