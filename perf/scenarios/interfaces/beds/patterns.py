"""Many consumer groups, each with one member whose pattern matches ten topics of its own."""

import frames
from interfaces.bed import Bed
from interfaces.beds.members import SETTINGS
from interfaces.rows import CONSTANT, LINEAR, Row, kafka

TOPICS_PER_GROUP = 10


class Patterns(Bed):
    things = "pattern groups"
    usual_size = 30
    settings = SETTINGS

    def fill(self) -> None:
        self.names = self.new_names(self.size)
        self.create_topics(f"{group}-{number}" for group in self.names for number in range(TOPICS_PER_GROUP))
        self.start_group_coordinator()
        for group in self.names:
            # This waits until the group's coordinator has loaded.
            self.commit(group, f"{group}-0")
        connection = self.connect()
        self.members = [frames.Member(connection, group, [], f"{group}-.*") for group in self.names]
        self.loop.run(self.sweep())

    async def sweep(self) -> None:
        for member in self.members:
            await member.heartbeat()

    def create_and_sweep(self, topic: str) -> None:
        """No pattern matches the topic."""
        self.create_topic(topic)
        self.loop.run(self.sweep())


ROWS: list[Row[Patterns]] = [
    kafka("ConsumerGroupHeartbeat", CONSTANT, lambda bed, _: bed.loop.run(bed.members[0].heartbeat())),
    kafka("CreateTopics, and each group's heartbeat", LINEAR, Patterns.create_and_sweep).on_new_names(
        5, after=Bed.delete_topic
    ),
]
