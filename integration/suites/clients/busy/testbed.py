"""Three nodes of 1 GiB, whose disks or links can be limited."""

import re
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec

from clients.month.testbed import Confined, memory_cgroup
from expect import until
from launcher import REPLICATED, Cluster, KafkaNode, check, goatq_binary
from launcher.process import output
from launcher.volume import Volume
from tiering import topic as tiering
from tiering.store import ENDPOINT, Store

MB = 10**6
PARTITIONS = 3
# Bytes per second of each node's disk, and of its link in each direction.
BANDWIDTH = {"disks": 8 * MB, "links": 4 * MB}
# What producers could reach at best. Each disk stores every record, and three links send two copies of it.
CAPACITY = {"disks": BANDWIDTH["disks"], "links": BANDWIDTH["links"] * 3 // 2}
# No timeout is changed.
SETTINGS = REPLICATED | {
    "transaction.state.log.num.partitions": 3,
    "share.coordinator.state.topic.num.partitions": 3,
    "auto.create.topics.enable": "false",
    "auto.leader.rebalance.enable": "false",
    "log.initial.task.delay.ms": 0,
    "log.retention.check.interval.ms": 5000,
    "log.cleaner.backoff.ms": 5000,
}
GOATQ = {
    "balancer.mode": "off",
    "remote.log.manager.task.interval.ms": 5000,
    **{key: value for key, value in tiering.SETTINGS.items() if key.startswith("remote.log.storage.")},
}


class ConfinedKafka(Confined, KafkaNode):
    pass


class Testbed:
    """Runs until `running` closes. `limit` is a key of BANDWIDTH, and applies only within `limited`."""

    __test__ = False

    def __init__(self, folder: Path, limit: str, running: ExitStack, options: pytest.Config) -> None:
        is_kafka: bool = options.getoption("system") == "kafka"
        is_upgrade: bool = options.getoption("upgrade")
        durability: str = options.getoption("durability")
        check(not (is_kafka and is_upgrade), "--upgrade needs --system goatq")
        check(not is_kafka or durability == "default", "--durability needs --system goatq")
        self.folder = folder
        self.limit = limit
        self.is_kafka = is_kafka
        self.is_upgrade = is_upgrade
        if is_kafka:
            # Unless Kafka syncs as goatQ does, its page cache hides the disk.
            synced = {"log.flush.interval.messages": 1} if limit == "disks" else {}
            env = {"HEAP": "512M", "JVM_EXTRA": "-XX:TieredStopAtLevel=1"}
            self.cluster = Cluster(folder, SETTINGS | synced, kind=ConfinedKafka, env=env)
        else:
            running.enter_context(Store(folder))
            chosen = {} if durability == "default" else {"log.durability": durability}
            self.cluster = Cluster(folder, SETTINGS | GOATQ | chosen, kind=Confined)
        self.volumes = []
        for broker, node in self.cluster.nodes.items():
            assert isinstance(node, Confined)
            self.volumes.append(Volume(node.folder / "data", running))
            node.cgroup = running.enter_context(memory_cgroup())
            node.settings["log.dirs"] = ",".join(map(str, self.log_dirs(broker)))
            if is_upgrade:
                node.binary = goatq_binary("GOATQ_OLD")
        running.enter_context(self.cluster)
        self.client = {"bootstrap.servers": self.cluster.bootstrap, "log_level": "0"}
        self.admin = AdminClient({**self.client})

    def format_levels(self) -> set[int]:
        """Returns the levels that the nodes have applied."""
        pages = [node.get("/metrics") for node in self.cluster.nodes.values()]
        return {int(re.findall(r"(?m)^goatq_format_level (\d+)", page)[0]) for page in pages}

    def log_dirs(self, broker: int) -> list[Path]:
        return [self.cluster.nodes[broker].folder / "data" / name for name in ("log", "log-2")]

    @contextmanager
    def limited(self) -> Iterator[None]:
        with ExitStack() as limits:
            if self.limit == "disks":
                for volume in self.volumes:
                    limits.enter_context(volume.limited(BANDWIDTH["disks"] / MB))
            else:
                self.limit_links(limits)
            yield

    def limit_links(self, limits: ExitStack) -> None:
        """Gives each node one queue for the packets from its ports, and one for those to them. Uploads have another."""
        up = [name for _, name in socket.if_nameindex() if output("ip", "link", "show", name, "up")]
        check(up == ["lo"], "limits on loopback need a network namespace; use: integration/run busy")
        # Loopback's packets of 64 KiB would each hold a link for too long.
        output("ip", "link", "set", "lo", "gso_max_size", 16384, "mtu", 9000)
        output("tc", "qdisc", "add", "dev", "lo", "root", "handle", "1:", "htb")
        limits.callback(output, "tc", "qdisc", "delete", "dev", "lo", "root")
        nodes = [[node.address, self.cluster.controllers[broker]] for broker, node in self.cluster.nodes.items()]
        queues = [(side, addresses) for side in ("sport", "dport") for addresses in nodes] + [("dport", [ENDPOINT])]
        for number, (side, addresses) in enumerate(queues, 1):
            rate = f"rate {BANDWIDTH['links']}bps burst 32k cburst 32k quantum 16384"
            output(*f"tc class add dev lo parent 1: classid 1:{number} htb {rate}".split())
            for address in addresses:
                port = f"match ip {side} {address.rpartition(':')[2]} 0xffff"
                output(*f"tc filter add dev lo parent 1: protocol ip prio 1 u32 {port} flowid 1:{number}".split())

    def transferred_bytes(self) -> int:
        """Returns what has passed the limited disks, or left the nodes on the limited links."""
        if self.limit == "disks":
            return sum(volume.transferred_bytes() for volume in self.volumes)
        classes = output("tc", "-s", "class", "show", "dev", "lo")
        return sum(map(int, re.findall(r"class htb 1:[123] .*\n Sent (\d+)", classes)))

    def offsets(self, topic: str, *, earliest: bool = False) -> list[int]:
        """Returns the high watermark of each partition, or its start."""
        spec = OffsetSpec.earliest() if earliest else OffsetSpec.latest()  # type: ignore[no-untyped-call]
        wanted = [TopicPartition(topic, partition) for partition in range(PARTITIONS)]

        def request(admin: AdminClient) -> list[int]:
            found = admin.list_offsets(dict.fromkeys(wanted, spec), request_timeout=30)
            return [found[partition].result().offset for partition in wanted]

        return self.ask(f"the offsets of {topic}", request)

    def members(self, group: str) -> set[str]:
        described = self.ask(
            f"the members of {group}", lambda admin: admin.describe_consumer_groups([group])[group].result()
        )
        return {member.member_id for member in described.members}

    def ask[T](self, what: str, request: Callable[[AdminClient], T]) -> T:
        """Gives each attempt a new client, because librdkafka keeps asking a former leader or coordinator."""
        responses: list[T] = []

        def attempt() -> bool:
            responses.append(request(AdminClient({**self.client})))
            return True

        until(f"{what} are known", attempt)
        return responses[0]
