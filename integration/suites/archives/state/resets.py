"""The reset of a running group, after which the coordinator refuses commits for a session timeout."""

from typing import Any

from kafka.errors import UnknownMemberIdError
from kafka.protocol.consumer import HeartbeatRequest, OffsetCommitRequest

from archives.client import NotYet, error_codes
from archives.sites import Site
from archives.state import groups
from launcher import until

GROUP = "rewound"


def write_late(site: Site) -> None:
    for index in 0, 1:
        groups.commit(site, GROUP, "orders", index, 20 + index)
    site.facts["removed member"] = groups.join(site, GROUP)
    # The member never rejoins.
    done = site.attempt(f"group reset-offsets {GROUP} --topic=orders:0,1 --to=-10 --remove-members", wait_s=0)
    assert done.returncode == 0, done.stderr
    site.manifest.offsets[GROUP] = {"orders/0": [10, ""], "orders/1": [11, ""]}


def check_refused(site: Site, kind: Any, version: int, **fields: Any) -> None:
    def is_refused() -> bool:
        response = site.client.send(kind, version, site.client.coordinator(GROUP), **fields)
        return list(error_codes(response)) == [UnknownMemberIdError.errno]

    # The coordinator may be moving.
    until(f"{kind.__name__} gets UNKNOWN_MEMBER_ID", is_refused, (NotYet,))


def check(site: Site) -> None:
    check_refused(site, HeartbeatRequest, 3, **site.facts["removed member"])
    # Without the stored hold, an empty group accepts this.
    topics = [{"name": "orders", "partitions": [{"partition_index": 0, "committed_offset": 20}]}]
    check_refused(site, OffsetCommitRequest, 8, group_id=GROUP, topics=topics)
    assert groups.committed(site, GROUP) == site.manifest.offsets[GROUP]
