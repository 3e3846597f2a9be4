"""Nodes of 1 GiB, and the program that loads them."""

import os
import resource
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from launcher import ROOT, Cluster, KafkaNode, Node, Settings, check, until

MEMORY_BYTES = 1 << 30
OPEN_FILES = 16_384


class Confined(Node):
    """A node that starts in its cgroup, so that it sizes itself by the limit."""

    cgroup: Path

    def command(self) -> list[str]:
        return ["sh", "-c", 'echo $$ > "$0" && exec "$@"', str(self.cgroup / "cgroup.procs"), *super().command()]


@contextmanager
def memory_cgroup() -> Iterator[Path]:
    def remove() -> bool:
        group.rmdir()
        return True

    check(os.geteuid() == 0, "a memory cgroup needs root")
    own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    is_v1 = "memory" in own
    parent = f"/sys/fs/cgroup/memory{own['memory']}" if is_v1 else "/sys/fs/cgroup"
    group = Path(tempfile.mkdtemp(prefix="goatq-month-", dir=parent))
    try:
        (group / ("memory.limit_in_bytes" if is_v1 else "memory.max")).write_text(str(MEMORY_BYTES))
        if (swap := group / ("memory.swappiness" if is_v1 else "memory.swap.max")).exists():
            swap.write_text("0")
        yield group
    finally:
        until(f"{group} is empty", remove)


@contextmanager
def running(folder: Path, nodes: int, settings: Settings, *, is_kafka: bool) -> Iterator[Cluster]:
    """Runs goatQ in cgroups of 1 GiB, or Kafka with heaps of 1 GiB and no limit on its other memory."""
    _, open_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    check(open_files >= OPEN_FILES, f"the hard limit on open files is {open_files}; raise it to {OPEN_FILES}")
    # Few partitions make larger writes, which saves CPU time. A busy machine must not look like a failed node.
    shared = {"offsets.topic.num.partitions": 6, "transaction.state.log.num.partitions": 6}
    shared["broker.session.timeout.ms" if is_kafka else "node.silence.timeout.ms"] = 10_000
    kind = KafkaNode if is_kafka else Confined
    cluster = Cluster(folder, {**shared, **settings}, ids=range(1, nodes + 1), kind=kind, env={"HEAP": "1G"})
    with ExitStack() as stack:
        for node in cluster.nodes.values():
            if isinstance(node, Confined):
                node.cgroup = stack.enter_context(memory_cgroup())
        yield stack.enter_context(cluster)


def build_load(folder: Path) -> Path:
    source = ROOT / "integration/suites/clients/go/month"
    subprocess.run(["go", "-C", source, "build", "-buildvcs=false", "-o", folder / "month"], check=True)
    return folder / "month"


def used_bytes(node: Node) -> int:
    """Returns Kafka's live heap after a full collection, or goatQ's anonymous resident memory."""
    node.check_running()
    assert node.process
    if isinstance(node, KafkaNode):
        return int(subprocess.check_output(["jcmd", str(node.process.pid), "GC.class_histogram"]).split()[-1])
    words = Path(f"/proc/{node.process.pid}/status").read_text().split()
    return int(words[words.index("RssAnon:") + 1]) << 10


def charged_bytes(node: Node) -> dict[str, int]:
    """Returns what goatQ counts for each resource."""
    if isinstance(node, KafkaNode):
        return {}
    lines = [line for line in node.get("/metrics").splitlines() if line.startswith("goatq_memory_used_bytes{")]
    return {line.split('resource="')[1].split('"')[0]: int(float(line.split()[-1])) for line in lines}
