"""The broker settings for the test's store, and a topic whose local size can be watched."""

from contextlib import suppress

from launcher import REPLICATED, Cluster, until
from tiering.store import BUCKET, VARIABLES

MB = 10**6
PARTITIONS = 3
SETTINGS = REPLICATED | {
    "remote.log.storage.url": f"s3://{BUCKET}",
    "remote.log.storage.options": (
        "endpoint={AWS_ENDPOINT_URL},region={AWS_REGION},"
        "access.key.id={AWS_ACCESS_KEY_ID},secret.access.key={AWS_SECRET_ACCESS_KEY}"
    ).format_map(VARIABLES),
    "remote.log.manager.task.interval.ms": "250",
    "log.initial.task.delay.ms": "0",
    "log.retention.check.interval.ms": "250",
    "log.segment.delete.delay.ms": "0",
    "balancer.mode": "off",
}


class Topic:
    """Creates a topic that keeps `local` bytes over all partitions. Older records are remote, or else deleted."""

    def __init__(self, cluster: Cluster, name: str, local: int, *, replicas: int = 3, tiered: bool = True) -> None:
        self.cluster, self.name = cluster, name
        retention = local // PARTITIONS
        segment = max(retention // 4, 1 << 20)
        # Retention deletes whole segments, and the active segment's file may be larger than its records.
        self.local_limit = local + 2 * PARTITIONS * segment
        configs = [f"segment.bytes={segment}", "retention.ms=-1"]
        if tiered:
            configs += ["remote.storage.enable=true", f"local.retention.bytes={retention}"]
        else:
            configs += [f"retention.bytes={retention}"]
        cluster.goatq("topic", "create", name, f"-p{PARTITIONS}", f"-r{replicas}", *(f"-c{c}" for c in configs))

    def local_sizes(self) -> list[int]:
        """Returns the bytes in each node's segment files."""
        sizes = []
        for node in self.cluster.nodes.values():
            size = 0
            for segment in node.data.glob(f"{self.name}-?/*.log"):
                with suppress(FileNotFoundError):
                    size += segment.stat().st_size
            sizes.append(size)
        return sizes

    def wait_tiered(self, slack: int = 0) -> None:
        limit = self.local_limit + slack
        until(f"no node holds more than {limit / MB:.0f} MB of {self.name}", lambda: max(self.local_sizes()) <= limit)
