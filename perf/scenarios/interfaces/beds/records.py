"""One partition with many records."""

import json
import time
from itertools import batched

from interfaces.bed import Bed, record_batch
from interfaces.rows import CONSTANT, LINEAR, Row, command, console, kafka
from launcher import check
from launcher.process import output


class Records(Bed):
    things = "records"
    usual_size = 20_000

    def fill(self) -> None:
        self.names = self.new_names(1)
        self.create_topics(self.names)
        customers = self.new_names(100)
        values = (json.dumps({"order": order, "customer": self.random.choice(customers)}) for order in range(self.size))
        for some in batched(values, 200):
            self.last_batch_ms = int(time.time() * 1000)
            self.write(self.names, record_batch(some))

    def consume(self, topic: str) -> None:
        lines = output(self.binary, "topic", "consume", topic, "--exit", "-b", self.node.address)
        check(lines.count("\n") + 1 == self.size, "the command did not print every record")


ROWS: list[Row[Records]] = [
    kafka("ListOffsets by time", CONSTANT, lambda bed, name: bed.list_offsets([name], bed.last_batch_ms)),
    console("POST records/read?topic=NAME", CONSTANT, {"position": {"shift": -100}}),
    Row("command", "topic consume NAME --exit", LINEAR, Records.consume),
    command("topic consume NAME --exit --where @.value.order==1", LINEAR),
    command("topic consume NAME --offset -1 --count 1", CONSTANT),
    command("cluster verify NAME", LINEAR),
]
