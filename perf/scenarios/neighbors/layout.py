"""The topics and addresses that the scenario shares with its client processes."""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any, Self

VICTIM, BACKLOG, CHURN, IDLE = "victim", "backlog", "churn", "idle-"
BACKLOG_RECORDS_PER_PARTITION, BACKLOG_RECORD_BYTES = 40, 50_000
USER, PASSWORD = "neighbor", "neighbor-secret"


@dataclass
class Layout:
    scale: float
    certificate: str
    # The next three are indexed by node id.
    addresses: list[str]
    secure_addresses: list[str]
    led_partitions: list[dict[str, list[int]]] = field(default_factory=list)

    @classmethod
    def load(cls, path: Path) -> Self:
        return cls(**json.loads(path.read_text()))

    def save(self, path: Path) -> None:
        partial = path.with_suffix(".partial")
        partial.write_text(json.dumps(asdict(self)))
        partial.replace(path)

    def scaled(self, count: int) -> int:
        return max(1, round(count * self.scale))

    def idle_topics(self) -> list[str]:
        return [f"{IDLE}{number}" for number in range(self.scaled(100))]

    def topics(self) -> dict[str, int]:
        """Returns the partition counts, which add up to 3,000 at scale 1."""
        busy = {VICTIM: 6, BACKLOG: 3 * self.scaled(48), CHURN: 3 * self.scaled(50)}
        return busy | dict.fromkeys(self.idle_topics(), 27)

    def client(self, client_id: str) -> dict[str, Any]:
        return {"bootstrap.servers": ",".join(self.addresses), "client.id": client_id}
