"""Nodes that form one cluster, and the `goatq` commands that tests run against it."""

import json
import secrets
import subprocess
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Self

from launcher.node import Node, Settings, goatq_binary
from launcher.ports import reserve_address
from launcher.process import environment
from launcher.waiting import TIMEOUT_S, check, until

# Lets three nodes survive the loss of one.
REPLICATED = {"default.replication.factor": "3", "min.insync.replicas": "2", "offsets.topic.num.partitions": "3"}
# A lifetime for SASL sessions. goatQ renews them after half of it, and the other half allows for a busy machine.
SHORT_SESSION_MS = 8000


class Cluster:
    """Combined nodes with a new cluster id, in the folders NAME-ID. They run for the length of a `with` block.

    Each node has a PLAINTEXT and a CONTROLLER listener. To vary one node, change its `settings` before it starts.
    """

    def __init__(
        self,
        folder: Path,
        settings: Settings,
        *,
        ids: Iterable[int] = (1, 2, 3),
        name: str = "node",
        kind: type[Node] = Node,
        binary: str | None = None,
        env: Mapping[str, str] | None = None,
    ) -> None:
        self.binary, self.env = binary, dict(env or {})
        self.controllers = {node: reserve_address() for node in ids}
        shared = {
            # 16 bytes in Base64.
            "cluster.id": f"goats-{secrets.token_hex(7)}-A",
            "controller.quorum.voters": ",".join(f"{node}@{address}" for node, address in self.controllers.items()),
        }
        self.nodes: dict[int, Node] = {}
        for node, controller in self.controllers.items():
            own = {"node.id": node, "listeners": f"PLAINTEXT://{reserve_address()},CONTROLLER://{controller}"}
            self.nodes[node] = kind(folder / f"{name}-{node}", {**shared, **own, **settings}, binary, env)

    def __enter__(self) -> Self:
        try:
            self.start(*self.nodes)
        except BaseException:
            self.kill()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    @property
    def bootstrap(self) -> str:
        return ",".join(node.address for node in self.nodes.values())

    def start(self, *ids: int) -> None:
        """Starts these nodes and waits until they are ready."""
        for node in ids:
            self.nodes[node].start()
        for node in ids:
            self.nodes[node].wait_ready()

    def kill(self) -> None:
        for node in self.nodes.values():
            node.kill()

    def goatq(self, *arguments: str) -> Any:
        """Runs a `goatq` command and returns its JSON output."""
        options = ["-b", self.bootstrap, f"--wait={TIMEOUT_S}", "--json", "--yes"]
        command = [self.binary or goatq_binary(), *arguments, *options]
        result = subprocess.run(command, env=environment() | self.env, capture_output=True, text=True, check=False)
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
