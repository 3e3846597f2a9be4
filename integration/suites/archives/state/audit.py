"""The audit trail with changes and dropped events, and the marks from which killed nodes report a gap."""

from typing import Any

from archives.settings import ADMIN, ADMIN_PASSWORD
from archives.sites import TOPIC, Site
from archives.state import access
from launcher import until

AUDITED = "audited"
KEY = "max.message.bytes"


def events(site: Site) -> list[dict[str, Any]]:
    return list(site.goatq("audit --limit=10000")["events"])


def alter(site: Site, value: str) -> None:
    """Makes a change as a user whose share of the trail nothing else uses, and waits for its event."""
    site.goatq_as(access.login(ADMIN, access.SHA_256, ADMIN_PASSWORD), f"topic alter {AUDITED} -c {KEY}={value}")
    topic_configs = site.manifest.configs[f"{TOPIC}/{AUDITED}"]
    site.facts.setdefault("audited changes", []).append({"key": KEY, "old": topic_configs.get(KEY), "new": value})
    topic_configs[KEY] = value
    until("the trail has the change", lambda: changes(site) == site.facts["audited changes"])


def changes(site: Site) -> list[dict[str, str | None]]:
    found = site.goatq(f"audit --principal={ADMIN} --resource={AUDITED}")["events"]
    return [it["config"] for it in found if it["kind"] == "change"]


def write(site: Site) -> None:
    site.create_topic(AUDITED)
    alter(site, "100000")


def write_late(site: Site) -> None:
    alter(site, "200000")
    until("the trail says that it has dropped events", lambda: any(it.get("dropped") for it in events(site)))
    site.facts["events"] = events(site)
    assert not [it for it in site.facts["events"] if it["kind"] == "gap"]


def check(site: Site) -> None:
    assert changes(site) == site.facts["audited changes"]
    found = {it["id"]: it for it in events(site)}
    for event in site.facts["events"]:
        assert found[event["id"]].items() >= event.items()

    def nodes_with_gap() -> set[int]:
        return {it["node"] for it in events(site) if it["kind"] == "gap"}

    until("each node has reported its crash", lambda: nodes_with_gap() == site.nodes.keys())


def resume(site: Site) -> None:
    alter(site, "300000")
