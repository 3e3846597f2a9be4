"""Backs up three nodes to S3 under load, wipes their disks and restores."""

import hashlib
import random
import shutil
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

from expect import report, until
from launcher import REPLICATED, TIMEOUT_S, Cluster, Node, Process, check, environment, goatq_binary, reserve_address
from tiering.store import BUCKET, ENDPOINT, VARIABLES, Store

LOCATION = f"s3://{BUCKET}/backups"
PARTITIONS = range(3)
SETTINGS = REPLICATED | {
    "num.partitions": str(len(PARTITIONS)),
    "transaction.state.log.num.partitions": "3",
    "group.initial.rebalance.delay.ms": "0",
    "remote.log.storage.url": f"s3://{BUCKET}/tiered",
    "remote.log.manager.task.interval.ms": "200",
    "log.initial.task.delay.ms": "0",
}
TIERED = ["-cremote.storage.enable=true", "-clocal.retention.bytes=1", "-csegment.bytes=1048576"]
RECORD_BYTES = 1000


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def consumer(cluster: Cluster, group: str, isolation: str = "read_committed") -> Any:
    settings = {"enable.auto.commit": False, "enable.partition.eof": True, "check.crcs": True, "fetch.wait.max.ms": 10}
    return Consumer(
        {"bootstrap.servers": cluster.bootstrap, "group.id": group, "isolation.level": isolation} | settings
    )


def committed(cluster: Cluster, group: str, topic: str) -> Any:
    """Returns a group's offset for partition 0. librdkafka does not retry while the coordinator is new or moving."""
    found: list[Any] = []

    def fetch() -> bool:
        with closing(consumer(cluster, group)) as member:
            found.extend(member.committed([TopicPartition(topic, 0)], TIMEOUT_S))
        return bool(found)

    until(f"the coordinator of {group} responds", fetch)
    return found[0]


def drain(reader: Any) -> Iterator[Any]:
    """Yields records until every partition has reached its end."""
    unfinished = set(PARTITIONS)
    while unfinished:
        record = reader.poll(TIMEOUT_S)
        check(record is not None, "the consumer is stuck")
        if record.error():
            check(record.error().code() == KafkaError._PARTITION_EOF, str(record.error()))
            unfinished.discard(record.partition())
        else:
            yield record


def read(cluster: Cluster, topic: str, isolation: str = "read_committed") -> Iterator[Any]:
    with closing(consumer(cluster, "unused", isolation)) as reader:
        reader.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in PARTITIONS])
        yield from drain(reader)


def digests(cluster: Cluster) -> list[str]:
    hashes = [hashlib.sha256() for _ in PARTITIONS]
    for record in read(cluster, "events"):
        fields = (record.offset(), record.timestamp(), record.key(), record.headers())
        hashes[record.partition()].update(repr(fields).encode() + record.value())
    return [digest.hexdigest() for digest in hashes]


def write_events(cluster: Cluster, count: int) -> None:
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
    errors: set[object] = set()
    for n in range(count):
        value, partition = random.randbytes(RECORD_BYTES), n % len(PARTITIONS)
        producer.produce("events", value, str(n), partition, lambda error, _: errors.add(error), headers={"n": str(n)})
        if n % 10_000 == 0 or n == count - 1:
            check(producer.flush(TIMEOUT_S) == 0 and errors == {None}, f"writing failed: {errors}")


class Writer:
    """Each transaction writes its name to every partition of `ledger`, and commits its number as a group offset."""

    def __init__(self, name: str) -> None:
        self.name = name
        # The times before and after each commit, by number.
        self.commits: dict[int, tuple[int, int]] = {}

    def run(self, cluster: Cluster, stop: threading.Event) -> None:
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": self.name, "linger.ms": 0})
        producer.list_topics("ledger", TIMEOUT_S)
        producer.init_transactions(TIMEOUT_S)
        with closing(consumer(cluster, self.name)) as member:
            group = member.consumer_group_metadata()
        number = 0
        while not stop.is_set():
            number += 1
            producer.begin_transaction()
            for partition in PARTITIONS:
                producer.produce("ledger", f"{self.name} {number}", partition=partition)
                producer.flush(TIMEOUT_S)
            producer.send_offsets_to_transaction([TopicPartition("ledger", 0, number, self.name)], group, TIMEOUT_S)
            if number % 4 == 0:
                producer.abort_transaction(TIMEOUT_S)
            else:
                before = now_ms()
                producer.commit_transaction(TIMEOUT_S)
                self.commits[number] = (before, now_ms())

    def verify(self, cluster: Cluster, topic: str, names: set[str], earliest: int, latest: int) -> None:
        """Checks a restore whose time is within the given bounds."""
        found = {int(name.split()[1]) for name in names if name.split()[0] == self.name}
        certain = {number for number, (_, after) in self.commits.items() if after <= earliest}
        possible = {number for number, (before, _) in self.commits.items() if before <= latest}
        check(certain and certain <= found <= possible, f"{self.name}: {certain=} {found=} {possible=}")
        commit = committed(cluster, self.name, topic)
        check((commit.offset, commit.metadata) == (max(found), self.name), f"{self.name}: {commit}, {found=}")


class Scenario:
    def __init__(self, megabytes: int) -> None:
        self.events = megabytes * 1_000_000 // RECORD_BYTES
        self.writers = [Writer(f"writer-{n}") for n in range(3)]

    def wait_for_commits(self) -> None:
        goals = [(writer, len(writer.commits) + 3) for writer in self.writers]
        until("every writer commits", lambda: all(len(writer.commits) >= goal for writer, goal in goals))

    def back_up(self, cluster: Cluster) -> None:
        cluster.goatq("topic", "create", "events", *TIERED)
        cluster.goatq("topic", "create", "ledger")
        write_events(cluster, self.events)
        first_segments = f"events-*/{0:020}.log"
        until("events are tiered", lambda: not any(any(n.data.glob(first_segments)) for n in cluster.nodes.values()))
        cluster.goatq("group", "reset-offsets", "readers", "--topic=events", "--to=end")
        stop = threading.Event()
        with ThreadPoolExecutor(len(self.writers)) as pool:
            runs = [pool.submit(writer.run, cluster, stop) for writer in self.writers]
            try:
                self.wait_for_commits()
                self.loaded_ms = now_ms()
                report("backing up")
                full = cluster.goatq("backup", "create", LOCATION)["copied_bytes"]
                report(f"the first backup copied {full} bytes")
                write_events(cluster, 30)
                self.wait_for_commits()
                self.begun_ms = now_ms()
                added = cluster.goatq("backup", "create", LOCATION)["copied_bytes"]
                self.ended_ms = now_ms()
                self.wait_for_commits()
            finally:
                stop.set()
                for run in runs:
                    run.result()
        check(added < full / 4, f"the second backup copied {added} bytes")
        cluster.goatq("backup", "prune", LOCATION, "--keep=1")
        cluster.goatq("backup", "verify", LOCATION)
        self.digests = digests(cluster)
        self.ledger = {(record.partition(), record.offset(), record.value()) for record in read(cluster, "ledger")}

    def verify_ledger(self, cluster: Cluster, topic: str, earliest: int, latest: int) -> None:
        for isolation in ("read_uncommitted", "read_committed"):
            found = [
                (record.partition(), record.offset(), record.value()) for record in read(cluster, topic, isolation)
            ]
            parts = Counter(value.decode() for _, _, value in found)
            check(set(parts.values()) == {len(PARTITIONS)}, f"{isolation} sees part of a transaction: {parts}")
        check(set(found) <= self.ledger, "a record has another offset")
        for writer in self.writers:
            writer.verify(cluster, topic, set(parts), earliest, latest)
        report(f"{topic} has exactly the {len(parts)} transactions committed by its time, and their offsets")

    def restore(self, cluster: Cluster) -> None:
        report("restoring")
        interrupt_restore(cluster)
        report(f"the second run copied {cluster.goatq('backup', 'restore', LOCATION)['copied_bytes']} bytes")
        check(digests(cluster) == self.digests, "the restored events differ")
        write_events(cluster, 3)
        with closing(consumer(cluster, "readers")) as member:
            member.subscribe(["events"])
            keys = sorted(int(record.key()) for record in drain(member))
        check(keys == sorted([*range(30), *range(3)]), f"the group resumed with {len(keys)} records")
        report(f"{self.events + 30} events are identical, and the group resumes")
        self.verify_ledger(cluster, "ledger", self.begun_ms, self.ended_ms)
        for writer in self.writers:
            # When a commit returns, its markers are being written.
            at = random.choice([at for _, at in writer.commits.values() if self.loaded_ms <= at <= self.begun_ms])
            topic = f"ledger-of-{writer.name}"
            cluster.goatq("backup", "restore", LOCATION, "--topic=ledger", f"--rename-to={topic}", f"--at=@{at}")
            self.verify_ledger(cluster, topic, at, at)


def interrupt_restore(cluster: Cluster) -> None:
    """Kills a restore once it has written records, and then a leader."""
    command = [goatq_binary(), "backup", "restore", LOCATION, "--parallel=1", "-b", cluster.bootstrap, "--wait=2m"]
    with subprocess.Popen(command, env=environment() | VARIABLES) as process:
        while not any(cluster.nodes[1].data.glob("events-0/*[1-9]*.log")):
            check(process.poll() is None, "the restore ended early")
            time.sleep(0.002)
        process.kill()
    cluster.kill_leader("events")


def test_a_wiped_cluster_is_restored(folder: Path, pytestconfig: pytest.Config) -> None:
    scenario = Scenario(pytestconfig.getoption("megabytes") or 30)
    with Store(folder) as store:
        with Cluster(folder, SETTINGS, env=VARIABLES) as cluster:
            scenario.back_up(cluster)
        for node in cluster.nodes.values():
            shutil.rmtree(node.data)
        for key in store.sizes():
            if key.startswith("tiered/"):
                store.client.delete_object(Bucket=BUCKET, Key=key)
        with Cluster(folder, SETTINGS, env=VARIABLES) as cluster:
            cluster.goatq("cluster", "wait", "--brokers=3")
            # Creates __consumer_offsets while all nodes run.
            committed(cluster, "unused", "events")
            scenario.restore(cluster)


def test_a_store_with_a_private_certificate(tmp_path: Path) -> None:
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=store"
    request += " -addext subjectAltName=IP:127.0.0.1 -keyout both.pem -out both.pem"
    subprocess.run(request.split(), cwd=tmp_path, check=True, capture_output=True)
    pem, config, tls, mutual = tmp_path / "both.pem", tmp_path / "haproxy.cfg", reserve_address(), reserve_address()
    config.write_text(
        f"listen s3\n bind {tls} ssl crt {pem}\n bind {mutual} ssl crt {pem} ca-file {pem} verify required\n"
        f" server store {ENDPOINT.removeprefix('http://')}\n"
    )
    with Store(tmp_path), Process(["haproxy", "-f", config], tmp_path / "haproxy.log"), Node(tmp_path, {}) as node:

        def backup(address: str, *options: str, **variables: str) -> str:
            command = [goatq_binary(), "backup", "create", LOCATION, "-b", node.address, "--wait=1s"]
            command += [f"-o{option}" for option in [f"endpoint=https://{address}", *options]]
            env = environment() | VARIABLES | variables
            done = subprocess.run(command, env=env, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
            return done.stderr if done.returncode else "ok"

        trust = f"ssl.truststore.location={pem}"
        until("a backup with the truststore succeeds", lambda: backup(tls, trust) == "ok")
        assert "certificate" in backup(tls)
        assert backup(tls, AWS_CA_BUNDLE=str(pem)) == backup(tls, SSL_CERT_FILE=str(pem)) == "ok"
        assert backup(tls, "allow_invalid_certificates=true", AWS_CA_BUNDLE="missing.pem") == "ok"
        assert backup(mutual, trust) != "ok"
        assert backup(mutual, trust, f"ssl.keystore.location={pem}") == "ok"
        assert "ssl.truststore.location: missing.pem cannot be read" in backup(
            tls, "ssl.truststore.location=missing.pem"
        )
