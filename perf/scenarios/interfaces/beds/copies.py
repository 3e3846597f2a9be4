"""Topics with records and a group each, to back up, mirror and compare. The target node's CPU time counts too."""

import json
import shutil

from interfaces.bed import NODE_ID, Bed, record_batch
from interfaces.rows import LINEAR, Operation, Row
from launcher import until

RECORDS_PER_TOPIC = 100


class Copies(Bed):
    things = "copied topics"
    usual_size = 50

    def fill(self) -> None:
        self.names = self.new_names(self.size)
        self.create_topics(self.names)
        self.write(self.names, record_batch(self.new_names(RECORDS_PER_TOPIC)))
        self.start_group_coordinator()
        for topic in self.names:
            self.commit(topic, topic)
        self.store = str(self.folder / "store")
        self.goatq("backup", "create", self.store)

    def back_up(self, name: str) -> None:
        self.goatq("backup", "create", str(self.folder / name))

    def start_target(self, name: str) -> None:
        self.target = self.resources.enter_context(self.define(name))
        self.nodes = [self.node, self.target.nodes[NODE_ID]]

    def end_target(self, _: str) -> None:
        self.target.kill()
        shutil.rmtree(self.nodes.pop().folder)

    def mirror(self, name: str) -> None:
        """Returns once the target has every record."""

        def has_copied() -> bool:
            counts = [count for topic, count in self.target_counts().items() if topic in names]
            return counts.count(RECORDS_PER_TOPIC) == self.size

        names = set(self.names)
        self.target.goatq("mirror", "create", name, "--source", self.node.address)
        until("the mirror has copied every record", has_copied)

    def target_counts(self) -> dict[str, int | None]:
        return dict(json.loads(self.target.nodes[NODE_ID].get("/api/v1/record-counts")))

    def start_mirror(self, name: str) -> None:
        self.start_target(name)
        self.mirror(name)

    def restore(self, _: str) -> None:
        self.target.goatq("backup", "restore", self.store)

    def start_copy(self, name: str) -> None:
        self.start_target(name)
        self.restore(name)


def on_target(line: str, operation: Operation[Copies], before: Operation[Copies]) -> Row[Copies]:
    """Returns a row that runs once, on a new node."""
    return Row("command", line, LINEAR, operation).on_new_names(1, before=before, after=Copies.end_target)


ROWS: list[Row[Copies]] = [
    Row("command", "backup create", LINEAR, Copies.back_up).on_new_names(1),
    Row("command", "backup create, without changes", LINEAR, lambda bed, _: bed.goatq("backup", "create", bed.store)),
    Row(
        "command",
        "cluster compare --with-backup",
        LINEAR,
        lambda bed, _: bed.goatq("cluster", "compare", "--with-backup", bed.store),
    ),
    Row("command", "cluster verify", LINEAR, lambda bed, _: bed.goatq("cluster", "verify")),
    on_target("backup restore", Copies.restore, Copies.start_target),
    on_target(
        "cluster compare --with-cluster",
        lambda bed, _: bed.target.goatq("cluster", "compare", "--with-cluster", bed.node.address),
        Copies.start_copy,
    ),
    on_target("mirror create, until it has copied", Copies.mirror, Copies.start_target),
    on_target("mirror status", lambda bed, _: bed.target.goatq("mirror", "status"), Copies.start_mirror),
    on_target("mirror promote", lambda bed, name: bed.target.goatq("mirror", "promote", name), Copies.start_mirror),
]
