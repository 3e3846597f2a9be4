"""Group offsets, and a member each of a classic, a consumer, a share and a streams group."""

import struct
from contextlib import ExitStack
from typing import Any

from kafka.protocol.admin import DeleteGroupsRequest, ListGroupsRequest
from kafka.protocol.consumer import (
    HeartbeatRequest,
    JoinGroupRequest,
    OffsetCommitRequest,
    OffsetDeleteRequest,
    OffsetFetchRequest,
    SyncGroupRequest,
)

from archives.sites import Site
from archives.state import java
from launcher import Process, until

CLASSIC = "classic-members"
# Version 0 of the consumer protocol: the topic "orders", with its partitions 0 to 2, and no user data.
SUBSCRIPTION = struct.pack(">hih6si", 0, 1, 6, b"orders", -1)
ASSIGNMENT = struct.pack(">hih6si3ii", 0, 1, 6, b"orders", 3, 0, 1, 2, -1)


def commit(site: Site, group: str, topic: str, index: int, offset: int, **member: Any) -> None:
    metadata = f"{group} at {offset}"
    partition = {"partition_index": index, "committed_offset": offset, "committed_metadata": metadata}
    topics = [{"name": topic, "partitions": [partition]}]
    site.client.call(OffsetCommitRequest, 8, site.client.coordinator(group), group_id=group, topics=topics, **member)
    site.manifest.offsets.setdefault(group, {})[f"{topic}/{index}"] = [offset, metadata]


def committed(site: Site, group: str) -> dict[str, list[Any]]:
    fields = {"group_id": group, "topics": None, "require_stable": True}
    response = site.client.call(OffsetFetchRequest, 7, site.client.coordinator(group), **fields)
    return {
        f"{topic['name']}/{it['partition_index']}": [it["committed_offset"], it["metadata"]]
        for topic in response["topics"]
        for it in topic["partitions"]
    }


def listed(site: Site) -> dict[str, list[str]]:
    """Returns the type and state of each group."""
    groups = [it for node in site.nodes for it in site.client.call(ListGroupsRequest, 5, node)["groups"]]
    return {it["group_id"]: [it["group_type"].lower(), it["group_state"]] for it in groups}


def write(site: Site) -> None:
    for group in "billing", "disbanded":
        for index in range(3):
            commit(site, group, "orders", index, 7 + index)
    site.client.call(DeleteGroupsRequest, 2, site.client.coordinator("disbanded"), groups_names=["disbanded"])
    del site.manifest.offsets["disbanded"]
    topics = [{"name": "orders", "partitions": [{"partition_index": 2}]}]
    site.client.call(OffsetDeleteRequest, 0, site.client.coordinator("billing"), group_id="billing", topics=topics)
    del site.manifest.offsets["billing"]["orders/2"]


def join(site: Site, group: str) -> dict[str, Any]:
    """Returns the fields that name the only member of a classic group."""
    to = site.client.coordinator(group)
    member = {"group_id": group, "member_id": "", "group_instance_id": "static-1"}
    protocols = [{"name": "range", "metadata": SUBSCRIPTION}]
    timeouts = {"session_timeout_ms": 1_800_000, "rebalance_timeout_ms": 60_000}
    joined = site.client.call(
        JoinGroupRequest, 5, to, protocol_type="consumer", protocols=protocols, **timeouts, **member
    )
    member |= {"member_id": joined["member_id"], "generation_id": joined["generation_id"]}
    assignments = [{"member_id": joined["member_id"], "assignment": ASSIGNMENT}]
    site.client.call(SyncGroupRequest, 3, to, assignments=assignments, **member)
    return member


def join_classic(site: Site) -> None:
    site.facts["classic member"] = join(site, CLASSIC)
    commit_as_member(site, 5)


def commit_as_member(site: Site, offset: int) -> None:
    member = site.facts["classic member"]
    fields = {"member_id": member["member_id"], "generation_id_or_member_epoch": member["generation_id"]}
    commit(site, CLASSIC, "orders", 0, offset, group_instance_id=member["group_instance_id"], **fields)


def join_others(site: Site) -> None:
    """Kills each member once it has all of `orders`. The consumer and the streams member have read that to its end."""
    reader = {"auto.offset.reset": "earliest", "enable.auto.commit": "false"}
    roles = {"consumer": reader | {"group.protocol": "consumer"}, "share": {}}
    if site.release >= 2:
        roles["streams"] = {"group.protocol": "streams", "commit.interval.ms": "100", "state.dir": str(site.folder)}
        site.manifest.other_topics.append("streams-members-counts-changelog")
    with ExitStack() as members:
        for role, properties in roles.items():
            names = {"application.id" if role == "streams" else "group.id": f"{role}-members", "client.id": role}
            command = java.command(site.folder, role, site.cluster.bootstrap, properties | names)
            members.enter_context(Process(command, site.folder / f"{role}.log"))
        for role in roles:
            wait_for_member(site, role)
    site.facts["group types"] = ["classic", *roles]


def wait_for_member(site: Site, role: str) -> None:
    group = f"{role}-members"
    if role == "share":
        until("the share member has its partitions", lambda: "assigned 3" in (site.folder / "share.log").read_text())
    else:
        ends = {f"orders/{index}": it.end for index, it in enumerate(site.manifest.topics["orders"])}
        until(f"{group} has read all", lambda: {name: it[0] for name, it in committed(site, group).items()} == ends)
        # The client chooses the metadata.
        site.manifest.offsets[group] = committed(site, group)
    until(f"{group} is stable", lambda: listed(site).get(group) == [role, "Stable"])


def write_late(site: Site) -> None:
    commit(site, "billing", "orders", 0, 42)
    join_classic(site)
    join_others(site)


def check_offsets(site: Site) -> None:
    for group, offsets in site.manifest.offsets.items():
        assert committed(site, group) == offsets, group


def check(site: Site) -> None:
    check_offsets(site)
    groups = listed(site)
    assert "disbanded" not in groups
    for role in site.facts["group types"]:
        assert groups[f"{role}-members"] == [role, "Stable"]
    for group in site.goatq("group describe --regex .*-members"):
        assert [member["assignment"] for member in group["members"]] == [{"orders": [0, 1, 2]}], group
    to = site.client.coordinator(CLASSIC)
    site.client.call(HeartbeatRequest, 3, to, **site.facts["classic member"])
    assert bytes(site.client.call(SyncGroupRequest, 3, to, **site.facts["classic member"])["assignment"]) == ASSIGNMENT


def resume(site: Site) -> None:
    commit_as_member(site, 6)
    commit(site, "billing", "orders", 1, 43)
    check_offsets(site)
