"""Prints what roles cost a single record: GOATQ=BINARY integration/run python perf/scenarios/roles.py

One node has 5,000 users in 500 roles with 25,000 ACLs, and the client has its rights through a role. The other node has
only the client's own ACLs. The rounds alternate between them. goatq-perf must be beside the binary.
"""

import statistics
import subprocess
import tempfile
import time
from pathlib import Path

from launcher import Cluster, goatq_binary, reserve_address

ROLES, MEMBERS, PREFIXES = 500, 10, 25
ROUNDS, SECONDS = 9, 3
RATES = [200, 5000]
TOPIC = "team250-0-orders"
SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CLIENT:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "listener.name.plaintext.super.users": "User:ANONYMOUS",
    "listener.name.controller.super.users": "User:ANONYMOUS",
}


class Broker:
    """A node whose listener CLIENT has no super user."""

    def __init__(self, folder: Path, name: str) -> None:
        self.cluster = Cluster(folder, SETTINGS, ids=[1], name=name)
        self.node = self.cluster.nodes[1]
        self.address = reserve_address()
        self.node.settings["listeners"] = f"{self.node.settings['listeners']},CLIENT://{self.address}"

    def grant(self, principal: str, team: int) -> None:
        prefixes = ",".join(f"team{team}-{number}-" for number in range(PREFIXES))
        rights = ["--operation", "read,write", "--topic", prefixes, "--resource-pattern-type", "prefixed"]
        self.cluster.goatq("acl", "create", "--allow-principal", principal, *rights)

    def cpu_per_record(self, rate: int) -> float:
        assert self.node.process
        # Linux's clock for the CPU time of another process.
        clock = ~self.node.process.pid << 3 | 2
        load = [f"{goatq_binary()}-perf", "end-to-end", "--sessions", "--quiet", f"--bootstrap={self.address}"]
        load += [f"--topic={TOPIC}", f"--rate={rate}", f"--duration={SECONDS}", "--warm-up=0"]
        before = time.clock_gettime(clock)
        subprocess.run(load, check=True, stdout=subprocess.DEVNULL)
        return (time.clock_gettime(clock) - before) / (rate * SECONDS)


def main(folder: Path) -> None:
    plain, shared = Broker(folder, "plain"), Broker(folder, "shared")
    with plain.cluster, shared.cluster:
        plain.grant("User:ANONYMOUS", 250)
        for team in range(ROLES):
            shared.cluster.goatq("role", "add", f"team{team}", *(f"user{team}-{user}" for user in range(MEMBERS)))
            shared.grant(f"Role:team{team}", team)
        shared.cluster.goatq("role", "add", "team250", "ANONYMOUS")
        for broker in (plain, shared):
            broker.cluster.goatq("topic", "create", TOPIC)
        for rate in RATES:
            ratios = [shared.cpu_per_record(rate) / plain.cpu_per_record(rate) for _ in range(ROUNDS)]
            spread = f"{min(ratios):.3f} to {max(ratios):.3f}"
            print(f"{rate} records/s: {statistics.median(ratios):.3f} times the CPU time without roles ({spread})")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="goatq-roles-") as scratch:
        main(Path(scratch))
