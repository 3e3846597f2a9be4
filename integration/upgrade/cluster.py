"""Three nodes of one binary, for the tests in ../queues and ../tiering."""

import json
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Self

from nodes import ENVIRONMENT, TIMEOUT_S, Node, check, free_addresses, until

STARTED = time.monotonic()


def report(text: str) -> None:
    print(f"[{time.monotonic() - STARTED:4.0f} s] {text}", flush=True)


@contextmanager
def workspace() -> Iterator[Path]:
    """Yields a temporary folder. After a failure, only the `data` folders of its servers are deleted."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    folder = Path(tempfile.mkdtemp(prefix="goatq-"))
    try:
        yield folder
    except BaseException:
        for data in folder.glob("*/data"):
            shutil.rmtree(data)
        print(f"failed; the logs are in {folder}", file=sys.stderr)
        raise
    shutil.rmtree(folder)


class Cluster:
    """Three combined nodes, which run for the length of a `with` block."""

    def __init__(self, binary: str, folder: Path, settings: dict[str, str]) -> None:
        addresses = free_addresses(9)
        brokers, controllers, http = addresses[:3], addresses[3:6], addresses[6:]
        self.binary = binary
        self.bootstrap = ",".join(brokers)
        self.nodes: dict[int, Node] = {}
        for index in range(3):
            own = {
                "node.id": str(index + 1),
                "cluster.id": "goats-goats-goats-goaw",
                "listeners": f"PLAINTEXT://{brokers[index]},CONTROLLER://{controllers[index]}",
                "controller.quorum.voters": ",".join(f"{n}@{address}" for n, address in enumerate(controllers, 1)),
                "default.replication.factor": "3",
                "min.insync.replicas": "2",
                "offsets.topic.num.partitions": "3",
            }
            self.nodes[index + 1] = Node(folder / f"node-{index + 1}", http[index], own | settings)

    def __enter__(self) -> Self:
        try:
            self.start(*self.nodes)
        except BaseException:
            self.kill()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def start(self, *ids: int) -> None:
        for node in ids:
            self.nodes[node].start(self.binary)
        for node in ids:
            self.nodes[node].wait_ready()

    def kill(self) -> None:
        for node in self.nodes.values():
            node.kill()

    def goatq(self, *arguments: str) -> Any:
        """Runs a `goatq` command and returns its JSON output."""
        command = [self.binary, *arguments, "-b", self.bootstrap, f"--wait={TIMEOUT_S}", "--json", "--yes"]
        result = subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, check=False)
        check(result.returncode == 0, f"goatq {' '.join(arguments)} failed: {result.stderr}")
        return json.loads(result.stdout)

    def partitions(self, topic: str) -> list[dict[str, Any]]:
        return list(self.goatq("topic", "describe", topic)["partitions"])

    def wait_in_sync(self) -> None:
        def is_in_sync() -> bool:
            topics = self.goatq("topic", "list", "--internal")
            return not any(topic["under_replicated"] or topic["offline"] for topic in topics)

        until("all replicas are in sync", is_in_sync)

    def kill_leader(self, topic: str, partition: int = 0) -> int:
        """Kills a partition's leader, waits for its successor and returns the id of the killed node."""
        self.wait_in_sync()
        leader = int(self.partitions(topic)[partition]["leader"])
        self.nodes[leader].kill()
        until("another node leads", lambda: self.partitions(topic)[partition]["leader"] not in (None, leader))
        return leader
