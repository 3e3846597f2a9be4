"""One topic with many partitions, and a group of the same name that has an offset in each."""

from kafka.protocol.consumer import OffsetFetchRequest

from interfaces.bed import Bed, record_batch
from interfaces.beds.transactions import Transactional
from interfaces.rows import LINEAR, NAME, Row, command, console, kafka, request


class Partitions(Bed):
    things = "partitions"
    usual_size = 100

    def fill(self) -> None:
        self.names = self.new_names(1)
        [topic] = self.names
        self.create_topics([topic], self.size)
        self.write([topic], record_batch(["first"]), self.size)
        self.start_group_coordinator()
        self.commit(topic, topic, self.size)
        self.producer = Transactional(self, self.new_name())

    def transact(self, topic: str) -> None:
        self.producer.begin(topic, self.size)
        self.producer.commit()


ROWS: list[Row[Partitions]] = [
    kafka("OffsetCommit, all", LINEAR, lambda bed, name: bed.commit(name, name, bed.size)),
    request("OffsetFetch, all", LINEAR, OffsetFetchRequest, 7, group_id=NAME, topics=None),
    console("GET topic?name=NAME", LINEAR),
    console("GET group?name=NAME", LINEAR),
    command("topic describe NAME", LINEAR),
    command("group lag NAME", LINEAR),
    command("group reset-offsets NAME --to start", LINEAR),
    kafka("A transaction over all", LINEAR, Partitions.transact),
]
