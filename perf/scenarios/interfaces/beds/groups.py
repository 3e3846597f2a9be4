"""Many groups without members. Each has an offset in one topic, which it shares with nine others."""

from itertools import cycle

from kafka.protocol.admin import DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest
from kafka.protocol.consumer import OffsetFetchRequest
from kafka.protocol.metadata import FindCoordinatorRequest

import frames
from interfaces.bed import Bed, record_batch
from interfaces.rows import CONSTANT, DOCTOR, LINEAR, NAME, Row, command, console, kafka, metrics, request


class Groups(Bed):
    things = "groups"
    usual_size = 500

    def fill(self) -> None:
        self.names = self.new_names(self.size)
        self.topics = self.new_names(max(1, self.size // 10))
        self.create_topics(self.topics)
        self.write(self.topics, record_batch(["first"]))
        self.start_group_coordinator()
        self.topic_of = dict(zip(self.names, cycle(self.topics)))
        for group, topic in self.topic_of.items():
            self.commit(group, topic)
        self.connection = self.connect()

    def create(self, group: str) -> None:
        self.commit(group, self.topics[0])

    def delete(self, group: str) -> None:
        self.call(DeleteGroupsRequest, 2, groups_names=[group])

    def join_and_leave(self, group: str) -> None:
        member = frames.Member(self.connection, group, [self.topic_of[group]])
        self.loop.run(member.heartbeat())
        self.loop.run(member.leave())


ROWS: list[Row[Groups]] = [
    request("FindCoordinator", CONSTANT, FindCoordinatorRequest, 3, key=NAME),
    kafka("OffsetCommit", CONSTANT, lambda bed, group: bed.commit(group, bed.topic_of[group])),
    request("OffsetFetch", CONSTANT, OffsetFetchRequest, 7, group_id=NAME, topics=None),
    request("DescribeGroups, one", CONSTANT, DescribeGroupsRequest, 5, groups=[NAME]),
    request("ListGroups", LINEAR, ListGroupsRequest, 5),
    kafka("DeleteGroups", CONSTANT, Groups.delete).on_new_names(50, before=Groups.create),
    console("GET groups", LINEAR),
    console("GET group?name=NAME", CONSTANT),
    metrics(LINEAR),
    command("group list", LINEAR),
    command("group describe NAME", CONSTANT),
    command("group lag NAME", CONSTANT),
    command("group lag", LINEAR),
    command("group reset-offsets NAME --to start", CONSTANT),
    command("group delete NAME", CONSTANT).on_new_names(before=Groups.create),
    DOCTOR,
    kafka("ConsumerGroupHeartbeat: join and leave", CONSTANT, Groups.join_and_leave),
    kafka("DeleteTopics", CONSTANT, Bed.delete_topic).on_new_names(before=Bed.create_topic),
]
