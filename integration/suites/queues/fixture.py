"""Archives a queue, recoverable topics, tiered data and backups as a release leaves them after kill -9.

`integration/run fixture` passes the binary and the archive. This file is here because it needs a share consumer.
integration/rust/nodes/tests/suite/cli/released.rs expects the values that are written here.
"""

import json
import subprocess
import sys
import tempfile
from pathlib import Path

from confluent_kafka import AcknowledgeType, Producer

from expect import until
from launcher import TIMEOUT_S, Node, check, environment
from queues.consumers import Librdkafka

CENTURY_MS = 100 * 365 * 86_400_000
TIERED = "-c remote.storage.enable=true -c local.retention.bytes=0 -c segment.ms=1000"
SETTINGS = {
    # Object keys escape the slash.
    "cluster.id": "q3Zx/8kTQ0+uWb1mJc5dHg",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "group.initial.rebalance.delay.ms": "0",
    "log.retention.ms": "-1",
    "log.segment.delete.delay.ms": "0",
    "deleted.topic.retention.ms": str(CENTURY_MS),
    "remote.log.manager.task.interval.ms": "50",
}


class Fixture:
    def __init__(self, binary: str, folder: Path) -> None:
        self.binary, self.folder = binary, folder
        self.node = Node(folder, SETTINGS | {"remote.log.storage.url": str(folder / "store")}, binary)
        self.address = self.node.address

    def goatq(self, line: str) -> str:
        command = [self.binary, *line.split(), "-b", self.address, "--yes", f"--wait={TIMEOUT_S}"]
        return subprocess.check_output(command, env=environment(), cwd=self.folder, text=True)

    def write(self, topic: str, offsets: range) -> None:
        """Each value is its offset. The timestamps are 10 seconds apart, so a tiered topic rolls for each record."""
        producer = Producer({"bootstrap.servers": self.address, "enable.idempotence": True})
        for offset in offsets:
            producer.produce(topic, str(offset), timestamp=(offset + 1) * 10_000)
            check(producer.flush(TIMEOUT_S) == 0, "a record was not delivered")

    def write_tiered(self, topic: str, count: int) -> None:
        self.goatq(f"topic create {topic} -p 1 {TIERED}")
        self.write(topic, range(count))
        log = self.node.data / f"{topic}-0"
        until("only the last record is local", lambda: min(int(f.stem) for f in log.glob("*.log")) >= count - 1)

    def write_queue(self) -> None:
        """Finishes jobs 0, 3 and 4, fails job 1 once, and rejects job 2. Jobs 5 and 6 are new."""
        self.goatq("queue create jobs -p 1 --ordering key --backoff 1s --lock-duration 15s")
        for job in range(5):
            self.goatq(f"topic produce jobs --value {job} -H goatq-message-id=id-{job}")
        mode = {"share.acknowledgement.mode": "explicit"}
        worker = Librdkafka({"bootstrap.servers": self.address, "group.id": "jobs", **mode})
        outcomes = {"2": AcknowledgeType.REJECT, "1": AcknowledgeType.RELEASE}
        taken = worker.take(5, lambda job: outcomes.get(job, AcknowledgeType.ACCEPT))
        check(taken == list("01234"), f"unexpected deliveries: {taken}")
        worker.close()
        self.goatq("topic produce jobs --value 5")
        self.goatq("topic produce jobs --value 6 -H goatq-priority=9")
        until("job 2 is a dead letter", lambda: self.goatq("topic consume dlq.jobs -e") == "2\n")

    def write_backups(self) -> None:
        """The second backup shares objects with the first. It adds 5 records, and transactions with one abort."""
        self.goatq("topic create orders -p 1 -c max.message.bytes=54321")
        self.write("orders", range(5))
        self.goatq("backup create backups")
        self.write("orders", range(5, 10))
        self.goatq("group reset-offsets billing --topic orders --to 7")
        self.goatq("topic create payments -p 1")
        producer = Producer({"bootstrap.servers": self.address, "transactional.id": "payer"})
        producer.init_transactions(TIMEOUT_S)
        for value in "0", "aborted", "4":
            producer.begin_transaction()
            producer.produce("payments", value)
            check(producer.flush(TIMEOUT_S) == 0, "a record was not delivered")
            (producer.abort_transaction if value == "aborted" else producer.commit_transaction)(TIMEOUT_S)
        self.goatq("backup create backups")

    def write_recoverable(self) -> None:
        self.goatq("topic create gone -p 1")
        self.write("gone", range(5))
        self.goatq("group reset-offsets auditors --topic gone --to 3")
        self.write_tiered("gone-tiered", 5)
        self.goatq("topic delete gone gone-tiered")
        until("both topics are recoverable", lambda: len(json.loads(self.goatq("topic undelete --json"))) == 2)


def main(binary: str, archive: str) -> None:
    with tempfile.TemporaryDirectory() as folder:
        fixture = Fixture(binary, Path(folder))
        with fixture.node:
            # Enough segments that the older part of the manifest is in the store.
            fixture.write_tiered("events", 40)
            fixture.goatq("topic trim events --before 2")
            fixture.write_queue()
            fixture.write_backups()
            fixture.write_recoverable()
        options = ["--sparse", "--owner=0", "--group=0", "-czf", archive, "-C", folder]
        subprocess.run(["tar", *options, "data", "store", "backups"], check=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
