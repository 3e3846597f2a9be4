"""A consumer group (KIP-848) and a classic group, each with many members, and a topic with a partition for each."""

import asyncio
from dataclasses import dataclass
from struct import pack
from typing import Any

from kafka.protocol.admin import DescribeGroupsRequest
from kafka.protocol.consumer import (
    HeartbeatRequest,
    JoinGroupRequest,
    JoinGroupResponse,
    SyncGroupRequest,
    SyncGroupResponse,
)

import frames
from archives.client import build
from interfaces.bed import Bed
from interfaces.rows import CONSTANT, LINEAR, Row, command, console, kafka
from launcher import check, until

# The members send no heartbeats while other rows run.
SESSION_MS = 1_800_000
SETTINGS = {
    "group.consumer.session.timeout.ms": SESSION_MS,
    "group.consumer.max.session.timeout.ms": SESSION_MS,
    # Each join computes an assignment.
    "group.consumer.assignment.interval.ms": 0,
    # All classic members arrive within the first rebalance.
    "group.initial.rebalance.delay.ms": 1000,
}
NO_USER_DATA = pack(">i", -1)
# The last versions that need no tagged fields, and no extra round trip for a member id.
JOIN_VERSION, SYNC_VERSION = 3, 2


@dataclass
class ClassicMember:
    """It needs a connection of its own, because JoinGroup waits for the other members."""

    connection: frames.Connection
    id: str = ""

    async def call(self, kind: Any, response_kind: Any, version: int, **fields: object) -> Any:
        body = build(kind, {"member_id": self.id, **fields}).encode(version)
        response = response_kind.decode(await self.connection.call((kind.API_KEY, version), body), version)
        check(response.error_code == 0, f"{kind.__name__} failed with error {response.error_code}")
        return response


class ClassicGroup:
    def __init__(self, bed: Bed, name: str, topic: str) -> None:
        self.name = name
        self.topic = topic
        self.members = [ClassicMember(bed.connect()) for _ in range(bed.size)]
        self.generation = 0

    async def rebalance(self) -> None:
        # A member that joins again starts a rebalance only if its subscription differs.
        user_data = frames.sized(pack(">i", self.generation))
        subscription = pack(">h", 0) + frames.array([frames.string(self.topic)]) + user_data
        await asyncio.gather(*(self.join(member, subscription) for member in self.members))

    async def join(self, member: ClassicMember, subscription: bytes) -> None:
        joined = await member.call(
            JoinGroupRequest,
            JoinGroupResponse,
            JOIN_VERSION,
            group_id=self.name,
            session_timeout_ms=SESSION_MS,
            rebalance_timeout_ms=SESSION_MS,
            protocol_type="consumer",
            protocols=[{"name": "range", "metadata": subscription}],
        )
        member.id = joined.member_id
        self.generation = joined.generation_id
        # Only the leader gets the list of members.
        assignments = [
            {"member_id": other.member_id, "assignment": self.assignment(partition)}
            for partition, other in enumerate(joined.members)
        ]
        fields = {"group_id": self.name, "generation_id": self.generation, "assignments": assignments}
        await member.call(SyncGroupRequest, SyncGroupResponse, SYNC_VERSION, **fields)

    def assignment(self, partition: int) -> bytes:
        owned = frames.string(self.topic) + frames.array([pack(">i", partition)])
        return pack(">h", 0) + frames.array([owned]) + NO_USER_DATA


class Members(Bed):
    things = "members"
    usual_size = 100
    settings = SETTINGS

    def fill(self) -> None:
        self.names = self.new_names(1)
        [name] = self.names
        self.create_topics([name], self.size)
        self.start_group_coordinator()
        classic = self.new_name()
        # These wait until the coordinators have loaded.
        self.commit(name, name, self.size)
        self.commit(classic, name, self.size)
        self.connection = self.connect()
        self.members = [frames.Member(self.connection, name, [name]) for _ in range(self.size)]
        until("the consumer group is stable", lambda: self.loop.run(self.sweep()))
        self.classic = ClassicGroup(self, classic, name)
        self.loop.run(self.classic.rebalance())

    async def sweep(self) -> bool:
        """Sends each member's heartbeat, and returns whether all have settled on one epoch."""
        for member in self.members:
            await member.heartbeat()
        return all(member.epoch == self.members[0].epoch and member.owned == frames.NULL for member in self.members)

    def join_and_leave(self, name: str) -> None:
        member = frames.Member(self.connection, name, [name])
        self.loop.run(member.heartbeat())
        self.loop.run(member.leave())

    def classic_heartbeat(self, _: str) -> None:
        group = self.classic
        member = group.members[-1]
        self.call(HeartbeatRequest, 4, group_id=group.name, generation_id=group.generation, member_id=member.id)


ROWS: list[Row[Members]] = [
    kafka("ConsumerGroupHeartbeat", CONSTANT, lambda bed, _: bed.loop.run(bed.members[-1].heartbeat())),
    kafka("Heartbeat", CONSTANT, Members.classic_heartbeat),
    kafka("DescribeGroups", LINEAR, lambda bed, _: bed.call(DescribeGroupsRequest, 5, groups=[bed.classic.name])),
    console("GET group?name=NAME", LINEAR),
    command("group describe NAME", LINEAR),
    kafka("JoinGroup and SyncGroup, all", LINEAR, lambda bed, _: bed.loop.run(bed.classic.rebalance())),
    kafka("ConsumerGroupHeartbeat: join and leave", LINEAR, Members.join_and_leave),
]
