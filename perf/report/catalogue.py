"""The tables of the report. Adjacent tables with the same `servers` share those while they run."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import ceilings
import cloud
import mirroring
import registry
import sqs_api
import storage
import tiered
from loads import Loads
from results import IDLE, Sample
from servers import (
    Broker,
    ContainedGoatq,
    Disk,
    Goatq,
    JournalDiskGoatq,
    Kafka,
    LimitedGoatq,
    MeteredGoatq,
    Nats,
    PageCacheGoatq,
    PooledGoatq,
    RabbitMQ,
    Server,
    SyncingKafka,
)


@dataclass(frozen=True)
class Row:
    # The name that selects the row on the command line.
    section: str
    title: str
    # Takes a Loads and a server.
    load: Callable[..., Sample]
    measures: tuple[str, ...]
    # A JVM repeats the load, unmeasured, for this long or until its JIT compiler is nearly idle.
    warm_up_s: float = 0
    # The same for the other servers. A new goatQ node grows its journal during its first seconds of load.
    others_warm_up_s: float = 0
    # The row's rounds as a multiple of --rounds. There is always at least one.
    rounds_factor: float = 1
    # The load mostly waits for timers, so all servers run it at the same time.
    concurrent: bool = False
    # Replaces the load in the warm-up of a JVM.
    jvm_warm_up_load: Callable[..., Sample] | None = None
    # What the disk alone runs in the same rounds, if it is among the servers.
    disk_load: Callable[..., Sample] | None = None


@dataclass(frozen=True)
class Table:
    # The name that selects the table, with others, on the command line.
    group: str
    title: str
    # Takes the goatQ binaries by column name.
    servers: Callable[[dict[str, Path]], Sequence[Server]]
    rows: list[Row]
    # The servers need a network namespace of their own.
    isolated: bool = False
    # The manual shows the table in benchmarking.md, not in performance.md.
    internal: bool = False


def goatqs(binaries: dict[str, Path], nodes: int = 1) -> list[Broker]:
    return [Goatq(name, nodes, binary) for name, binary in binaries.items()]


def brokers(binaries: dict[str, Path], nodes: int = 1) -> list[Broker]:
    return [Kafka("Kafka", nodes), *goatqs(binaries, nodes)]


def pairs(binaries: dict[str, Path], nodes: int = 1) -> list[Broker]:
    """The brokers that sync before they acknowledge, and then those that do not."""
    return [
        SyncingKafka("Kafka, fsync", nodes),
        *(Goatq(f"{name}, fsync", nodes, binary) for name, binary in binaries.items()),
        Kafka("Kafka, no fsync", nodes),
        PageCacheGoatq("goatQ, no fsync", nodes, binaries["goatQ"]),
    ]


def pairs_and_disk(binaries: dict[str, Path]) -> list[Server]:
    return [Disk("Disk"), *pairs(binaries)]


def on_volumes(create: Callable[[dict[str, Path]], list[Broker]], binaries: dict[str, Path]) -> list[Broker]:
    servers = create(binaries)
    for server in servers:
        server.has_volume = True
    return servers


def primaries(binaries: dict[str, Path]) -> list[Broker]:
    return [cloud.Primary(name, 1, binary) for name, binary in binaries.items()]


def drivers(binaries: dict[str, Path]) -> list[Broker]:
    """Each build with io_uring, and with the thread pool."""
    kinds = {"io_uring": Goatq, "thread pool": PooledGoatq}
    return [kind(f"{name}, {driver}", 1, binary) for name, binary in binaries.items() for driver, kind in kinds.items()]


def on_limited_disks(binaries: dict[str, Path]) -> list[Broker]:
    return [LimitedGoatq(name, 1, binary) for name, binary in binaries.items()]


def with_journal_disk(binaries: dict[str, Path]) -> list[Broker]:
    return [JournalDiskGoatq("goatQ", 1, binaries["goatQ"])]


def in_containers(binaries: dict[str, Path]) -> list[Broker]:
    return [ContainedGoatq(name, 1, binary) for name, binary in binaries.items()]


def cloud_clusters(binaries: dict[str, Path]) -> list[Broker]:
    servers = pairs(binaries, 3)
    for server in servers:
        server.has_volume = True
        server.round_trip_s = 0.002
    return servers


def metered_goatq(binaries: dict[str, Path]) -> list[Broker]:
    return [MeteredGoatq("goatQ", 1, binaries["goatQ"])]


def mutual_tls_brokers(binaries: dict[str, Path]) -> list[Broker]:
    servers = brokers(binaries, 3)
    for server in servers:
        server.mutual_tls = True
    return servers


def queue_servers(binaries: dict[str, Path]) -> list[Server]:
    queues = [Goatq(f"{name}, fsync", 1, binary) for name, binary in binaries.items()]
    for server in queues:
        server.queue_kind = "queue"
    return [
        RabbitMQ("RabbitMQ, fsync"),
        Nats("NATS, fsync", "always"),
        Nats("NATS, no fsync", "2m"),
        Kafka("Kafka, no fsync, share group", 1),
        PageCacheGoatq("goatQ, no fsync, share group", 1, binaries["goatQ"]),
        *queues,
    ]


THROUGHPUT = ("MB/s", "CPU s/GB")
LATENCY = ("p50 ms", "p99 ms", IDLE)
QUEUE = ("records/s", "CPU µs/record", "RSS MiB")
REBALANCE = ("s", "CPU s")
DISK_WORK = ("disk bytes per byte", "disk writes/s", "disk flushes/s")
WRITES = (*THROUGHPUT, *DISK_WORK)
READS = (*THROUGHPUT, "CPU s/GB with the client", "disk bytes read per byte", "disk reads/s")
END_TO_END = ("p50 ms", "p99 ms", "p99.9 ms", IDLE, "cores", *DISK_WORK, "RSS MiB")

EMPTY = [Row("idle", "A new node without topics", Loads.idle, ("RSS MiB",), concurrent=True)]
BULK = partial(Loads.produce, records=1_000_000)
# Lower the rate of a row that the report marks as starved.
HEADLINE = [
    Row(
        "openmessaging",
        "100 partitions, Java clients at their defaults, 2,000 records/s",
        partial(storage.java_clients, partitions=100, rate=2_000),
        END_TO_END,
        1,
    ),
    Row(
        "steady-1000",
        "1,000 partitions, 10,000 records/s",
        partial(storage.perf_clients, partitions=1000, rate=10_000),
        END_TO_END,
    ),
]


def full_speed(name: str, note: str, partitions: int, measures: tuple[str, ...] = WRITES, **options: Any) -> Row:
    kib = 64 if partitions == 12 else 16
    load = partial(storage.full_speed, partitions=partitions, batch=f"{kib}k", **options)
    return Row(f"{name}-{partitions}", f"{partitions:,} partitions, {kib} KiB batches, {note}", load, measures)


FULL_SPEED = [
    Row("burst", "A burst of 1 GB in 64 KiB batches", BULK, THROUGHPUT, 45, 1, disk_load=Loads.disk_rate),
    *(full_speed("write", "full speed", partitions) for partitions in (12, 100, 1000)),
]
LAGGING = ("MB/s read", "MB/s written")
READING = [
    Row("fetch", "One consumer rereads 100 MB", Loads.fetch, THROUGHPUT, 3),
    *(
        Row(
            f"cold-{count}",
            f"Cold read of {count:,} partitions",
            partial(storage.cold_read, partitions=count),
            READS,
            10,
        )
        for count in (10, 1000)
    ),
    Row("lagging", "Three consumers 512 MiB behind a producer", storage.lagging, LAGGING, 5),
]
VOLUME = [
    *(
        Row(
            f"java-{producers}",
            f"{name}, 100 partitions, on a 50 MB/s volume",
            partial(cloud.java_producers, producers=producers, keyed=keyed),
            ("MB/s", "disk bytes per byte", "disk writes/s"),
        )
        for name, producers, keyed in [
            ("1 Java producer", 1, False),
            ("4 Java producers with keys", 4, True),
            ("16 Java producers with keys", 16, True),
        ]
    ),
    Row("response", "A lagging consumer asks for 24 MiB", cloud.response_size, ("MiB per response", "MB/s")),
    Row("large-batches", "64 batches of 140 kB on an idle volume", cloud.large_batches, ("latencies",)),
    Row(
        "bandwidth",
        "100 partitions, 16 KiB batches, on a 50 MB/s volume",
        cloud.bandwidth,
        ("MB/s", "MB/s acknowledged", "disk bytes per byte"),
    ),
    Row(
        "replay",
        "A producer beside 16 replaying consumers, on a 125 MB/s volume",
        cloud.replay,
        (*LATENCY, "p50 ms alone", "MB/s read"),
    ),
]
START = ("s to start", "journal MiB", "MiB replayed")
DOWNTIME = [
    Row("stop", "A clean stop after 2 GiB", partial(cloud.downtime, clean=True), ("s to stop", *START)),
    Row("kill", "kill -9 after 2 GiB", partial(cloud.downtime, clean=False), START),
]
FROM_IDLE = [
    Row(
        f"cpu-{partitions}",
        f"{partitions} partitions, {kib} KiB batches, 15 s from idle",
        partial(storage.from_idle, partitions=partitions, batch=f"{kib}k"),
        THROUGHPUT,
    )
    for partitions, kib in [(100, 16), (12, 64)]
]
COMMIT = [
    Row(
        "commit",
        f"The commit thread, {kib} KiB batches",
        partial(storage.commit_thread, batch=f"{kib}k"),
        ("CPU s/GB of the thread", *THROUGHPUT),
    )
    for kib in (16, 1)
]
STANDBY = [Row("standby", "A standby 70 ms away and 45 s behind", cloud.catch_up, ("MB/s copied", "MB/s written"))]
KILL = partial(storage.recovery, partitions=1000)
RECOVERY = [Row("recovery", "Start after kill -9 at full speed", KILL, ("s", "journal MiB", "peak RSS MiB"))]
CONTAINED = ("MB/s", "peak RSS MiB")
CONTAINER = [
    *(full_speed("container", "in 512 MiB", partitions, CONTAINED, lead_in=0) for partitions in (12, 100, 1000)),
    Row("container-lagging", "Three consumers behind, in 512 MiB", storage.lagging, (*LAGGING, "peak RSS MiB")),
    Row(
        "container-cold",
        "Cold read of 1,000 partitions, in 512 MiB",
        partial(storage.cold_read, partitions=1000),
        CONTAINED,
    ),
    Row("container-recovery", "Start after kill -9, in 512 MiB", KILL, RECOVERY[0].measures),
]
SMALL = partial(Loads.latency, rate=5_000)
SMALL_MEASURES = (*LATENCY, "cores")
SINGLE_RECORDS = Row(
    "latency",
    "200 records/s, no linger",
    partial(Loads.latency, rate=200),
    SMALL_MEASURES,
    60,
    jvm_warm_up_load=Loads.small_requests,
    disk_load=partial(Loads.disk_latency, rate=200),
)
OFFERED_RATES = [
    Row("latency", f"{rate:,} records/s, 5 ms linger", partial(Loads.latency, rate=rate, linger_ms=5), SMALL_MEASURES)
    for rate in (2_000, 10_000, 40_000)
]
ONE_NODE = [
    Row("librdkafka", "librdkafka producer, lz4", Loads.librdkafka, THROUGHPUT, 6),
    Row("transactions", "Java producer, transactions", Loads.transactions, ("commits/s", "CPU ms/commit"), 8),
    Row("tls", "64 KiB batches, TLS", partial(Loads.produce, records=300_000, tls=True), THROUGHPUT, 14),
    Row("compaction", "Compaction", Loads.compaction, THROUGHPUT, 5),
    Row("rebalance", "1,000 members join, classic protocol", partial(Loads.rebalance, classic=True), REBALANCE, 8),
    Row("rebalance", "1,000 members join, consumer protocol", partial(Loads.rebalance, classic=False), REBALANCE, 5),
]
DRIVERS = [
    Row("drivers", "64 KiB batches, by driver", BULK, THROUGHPUT, others_warm_up_s=6),
    Row("drivers", "5,000 records/s, by driver", SMALL, SMALL_MEASURES),
]
# Such a disk takes 17 s to fill a journal of 2 GiB. A sync by the report would bypass the limit.
SUSTAINED: dict[str, Any] = {"lead_in": 3.2, "sync": False}
# The tail caches grow for 30 s at this rate.
REPLICATED = [full_speed("rf3", "RF 3", 100, lead_in=3.2)]
LIMITED_DISK = [full_speed("limited", "limited disk", partitions, **SUSTAINED) for partitions in (100, 1000)]
JOURNAL_DISK = [full_speed("journal", "journal disk", partitions, **SUSTAINED) for partitions in (100, 1000)]
CEILINGS = [
    Row(
        "ceilings",
        "64 KiB batches, by thread",
        partial(ceilings.measure, command="produce", batch_bytes="64k", connections=4),
        ("MB/s", *ceilings.THREAD_MEASURES),
        others_warm_up_s=6,
    ),
    Row(
        "ceilings",
        "25,000 records/s, by thread and lock",
        partial(ceilings.measure, command="end-to-end --sessions", rate=25_000, batch_bytes="64k"),
        ("produce requests/s", "fetch requests/s", *ceilings.THREAD_MEASURES, *ceilings.LOCK_MEASURES),
    ),
]
THREE_NODES = [
    Row(
        "steady-rf3",
        "RF 3, 100 records/s of 10 KiB",
        cloud.replicated,
        (*LATENCY, "cores"),
        240,
        jvm_warm_up_load=Loads.small_requests,
    ),
    Row(
        "slow-disk",
        "The same, while one disk takes 200 ms per write",
        partial(cloud.replicated, latency_s=0.2),
        LATENCY,
    ),
    Row(
        "zones",
        "RF 3, 500 records/s to one leader",
        cloud.zones,
        (*LATENCY, "cores"),
        60,
        jvm_warm_up_load=Loads.small_requests,
    ),
    *(
        Row(
            "follower",
            f"1 record/s, consumer on {name}",
            partial(cloud.on_gp3, load=Loads.trickle, node=node),
            ("p50 ms", IDLE),
            concurrent=True,
        )
        for node, name in enumerate(["the leader", "a follower"])
    ),
    Row(
        "fail-over",
        "Leader frozen, until Metadata has a new one",
        partial(cloud.on_gp3, load=Loads.fail_over),
        ("s",),
        concurrent=True,
    ),
]
SINGLE_MESSAGES = partial(Loads.queue, connections=32, batch_records=1)
QUEUES = [
    Row("queues", "4 publishers, 250 unconfirmed messages each", partial(Loads.queue, warm_up=1.2), QUEUE, 10, 6),
    Row("queues", "32 publishers, 1 unconfirmed message each", SINGLE_MESSAGES, QUEUE, 15),
    Row("queues", "200 messages/s, end to end", partial(Loads.queue, rate=200), LATENCY, 15),
]
PLAIN_SHARE_GROUPS = [
    Row("plain-share", "Batches of 250", Loads.queue, QUEUE, others_warm_up_s=7, rounds_factor=2),
    Row("plain-share", "Single messages", SINGLE_MESSAGES, QUEUE, rounds_factor=2),
]
DELAYED = [
    Row("lateness", "Lateness at 2,000 messages/s", partial(Loads.delayed, backlog=0), LATENCY, others_warm_up_s=6),
    Row(
        "backlog",
        "The same behind 10 million delayed records",
        partial(Loads.delayed, backlog=10_000_000),
        (*LATENCY, "RSS MiB", "peak RSS MiB"),
        rounds_factor=0,
    ),
]
MUTUAL_TLS = [Row("mutual-tls", "10 MB/s in 64 KiB batches, RF 3", Loads.steady, ("CPU s/GB",), 110, 5)]
TIERING = [
    *(
        Row("tiering", title, partial(tiered.add_replica, tenths=tenths), ("s", "largest RSS MiB"))
        for tenths, title in [(1, "Adding a replica with 0.3 GB remote"), (10, "Adding a replica with 3 GB remote")]
    ),
    Row("tiering", "Remote reads", tiered.remote_reads, ("MB/s", "MB/s of curl", "largest RSS MiB"), rounds_factor=0),
    Row("tiering", "A slow consumer of 24 partitions", tiered.slow_reads, ("bytes fetched per byte read",), 0, 0, 0),
    Row("tiering", "10 MB/s at the tail, end to end", tiered.tail_latency, ("p99 ms", "p99 ms without tiering")),
]
MIRROR_MEASURES = (
    "MB/s",
    "MB/s of MirrorMaker 2",
    "MB/s of MirrorMaker 2, 512 KiB batches",
    "peak RSS MiB",
    "peak RSS MiB, a quarter of the backlog",
    "s to promote 1,000 partitions",
)
MIRROR = [Row("mirror", "A backlog of 2 GiB on Kafka", mirroring.copy_backlog, MIRROR_MEASURES, rounds_factor=0)]
LOOK_UPS = [
    Row("look-ups", title, partial(registry.look_up, path=path, post=post), ("look-ups/s",), others_warm_up_s=warm_up_s)
    for title, path, post, warm_up_s in [
        ("A schema by its id", "/schemas/ids/{id}", False, 60),
        ("A subject's latest version", "/subjects/{subject}/versions/latest", False, 20),
        ("A version by its schema", "/subjects/{subject}", True, 20),
    ]
]
SCHEMA_LOAD = [Row("schema-load", "Start with 100,000 versions", registry.load_versions, ("s", "RSS MiB"))]
VALIDATION = [
    Row(
        "validation",
        f"Avro records of {size:,} bytes from librdkafka",
        partial(registry.validate, records=records, size=size),
        registry.VALIDATION_MEASURES,
        others_warm_up_s=6,
    )
    for size, records in [(1000, 1_000_000), (100, 3_000_000)]
]
SQS_MEASURES = ("messages/s", "CPU µs/message", "RSS MiB", "client cores")
SQS_MESSAGES = [
    Row("sqs-messages", "Single SQS messages", partial(sqs_api.messages, batch_size=1), SQS_MEASURES, 60, 6),
    Row("sqs-messages", "Batches of ten SQS messages", partial(sqs_api.messages, batch_size=10), SQS_MEASURES, 30, 3),
]
LONG_POLLS = [Row("long-polls", "10,000 waiting long polls", sqs_api.long_polls, ("RSS MiB", "RSS MiB without polls"))]

TABLES = [
    Table("idle", "Memory at rest", pairs_and_disk, EMPTY),
    Table("writes", "Writes at full speed", pairs_and_disk, FULL_SPEED),
    Table("modes", "Writes from idle", pairs_and_disk, FROM_IDLE),
    Table("streaming", "Latency by rate", pairs_and_disk, [SINGLE_RECORDS, *OFFERED_RATES]),
    Table("headline", "Steady loads on one node", pairs_and_disk, HEADLINE),
    Table("reads", "Reads", pairs_and_disk, READING),
    Table("streaming", "Short runs on one node", pairs_and_disk, ONE_NODE),
    Table("cluster", "Three nodes", cloud_clusters, THREE_NODES, isolated=True),
    Table("volume", "A cloud volume", partial(on_volumes, pairs), VOLUME),
    Table("standby", "A standby in another region", primaries, STANDBY),
    Table("commit", "The commit thread", goatqs, COMMIT),
    Table("downtime", "Stop and start on a 125 MB/s volume", partial(on_volumes, goatqs), DOWNTIME),
    Table("limited", "A disk limited to 125 MB/s and 3,000 writes/s", on_limited_disks, LIMITED_DISK),
    Table("journal", "A second such disk for the journal", with_journal_disk, JOURNAL_DISK),
    Table("writes", "Writes at full speed on three nodes", partial(goatqs, nodes=3), REPLICATED),
    Table("recovery", "Recovery", goatqs, RECOVERY),
    Table("container", "A container with 512 MiB", in_containers, CONTAINER),
    Table("drivers", "With and without io_uring", drivers, DRIVERS),
    Table("ceilings", "Threads and locks", metered_goatq, CEILINGS, internal=True),
    Table("queues", "Work queues", queue_servers, QUEUES),
    Table("plain-share", "Share groups without queue configs", goatqs, PLAIN_SHARE_GROUPS),
    Table("scheduling", "Delayed delivery", lambda binaries: goatqs({"goatQ": binaries["goatQ"]}), DELAYED),
    Table("mutual-tls", "Three nodes with mutual TLS", mutual_tls_brokers, MUTUAL_TLS),
    Table(
        "tiering", "Three nodes with S3", lambda binaries: [tiered.Tiered("goatQ", binaries["goatQ"])], TIERING, True
    ),
    Table(
        "mirror", "Mirroring into three nodes", lambda binaries: [mirroring.Mirror("goatQ", binaries["goatQ"])], MIRROR
    ),
    Table("schemas", "Schema look-ups", registry.registries, LOOK_UPS),
    Table("schemas", "Loading schemas", registry.goatq_alone, SCHEMA_LOAD),
    Table("schemas", "Validating records", registry.goatq_alone, VALIDATION),
    Table("sqs", "The SQS API", sqs_api.servers, SQS_MESSAGES),
    Table("sqs", "SQS long polls", lambda binaries: goatqs({"goatQ": binaries["goatQ"]}), LONG_POLLS),
]
# Names that select several groups and sections. `manual` has the rows that the manual shows.
SELECTIONS = {
    "disk": {"burst"},
    "headline": {"steady-rf3"},
    "streaming": {"follower", "fail-over"},
    "modes": {"lagging"},
    "storage": {"headline", "steady-rf3", "writes", "reads", "limited", "journal-1000", "recovery", "container"},
    "manual": {
        *("openmessaging", "steady-rf3", "bandwidth", "replay", "lagging", "burst", "write-1000", "fetch", "cold-10"),
        *("latency", "librdkafka", "transactions", "tls", "follower", "fail-over", "recovery", "ceilings"),
        *("idle", "slow-disk", "zones", "queues", "java-1", "java-4", "java-16"),
    },
}
