"""Archives a data directory as a release leaves it after kill -9.

`integration/run fixture` passes the binary and the archive.
integration/rust/nodes/tests/suite/data_safety/upgrade.rs expects the values that are written here.
"""

import subprocess
import sys
import tempfile
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    NewTopic,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialDeletion,
    UserScramCredentialUpsertion,
)

from launcher import TIMEOUT_S, Node, check

SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "sasl.enabled.mechanisms": "SCRAM-SHA-256",
    "sasl.jaas.config": 'ScramLoginModule required username="admin" password="first";',
}


def write_metadata(address: str) -> None:
    admin = AdminClient({"bootstrap.servers": address})
    forever = {"retention.ms": "-1", "segment.bytes": str(1 << 20)}
    for name, partitions in ("orders", 2), ("payments", 1), ("deleted", 1):
        admin.create_topics([NewTopic(name, partitions, 1, config=forever)])[name].result()
    admin.delete_topics(["deleted"])["deleted"].result()
    mechanism = ScramMechanism.SCRAM_SHA_256
    ada = UserScramCredentialUpsertion("ada", ScramCredentialInfo(mechanism, 4096), b"fixture")
    for result in admin.alter_user_scram_credentials([ada, UserScramCredentialDeletion("admin", mechanism)]).values():
        result.result()


def write_records(address: str) -> None:
    """Partition 0 gets two uncompressed segments, partition 1 compressed batches."""
    for partition, codec in enumerate(["none", "zstd"]):
        producer = Producer({"bootstrap.servers": address, "enable.idempotence": True, "compression.type": codec})
        for number in range(200):
            producer.produce("orders", f"{number} {'x' * 6000}".encode(), partition=partition)
            check(producer.flush(TIMEOUT_S) == 0, "a record was not delivered")
    consumer = Consumer({"bootstrap.servers": address, "group.id": "billing"})
    consumer.commit(offsets=[TopicPartition("orders", 0, 42)], asynchronous=False)
    consumer.close()


def write_transactions(address: str) -> None:
    """Commits 1 and 3, aborts 2, and leaves 4 open."""
    producer = Producer({"bootstrap.servers": address, "transactional.id": "payer"})
    producer.init_transactions(TIMEOUT_S)
    for number in 1, 2, 3, 4:
        producer.begin_transaction()
        producer.produce("payments", str(number).encode())
        check(producer.flush(TIMEOUT_S) == 0, "a record was not delivered")
        if number in (1, 3):
            producer.commit_transaction(TIMEOUT_S)
        elif number == 2:
            producer.abort_transaction(TIMEOUT_S)


def main(binary: str, archive: str) -> None:
    with tempfile.TemporaryDirectory() as folder:
        with Node(Path(folder), SETTINGS, binary) as node:
            write_metadata(node.address)
            write_records(node.address)
            write_transactions(node.address)
        subprocess.run(["tar", "--sparse", "--owner=0", "--group=0", "-czf", archive, "-C", folder, "data"], check=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
