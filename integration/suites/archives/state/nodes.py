"""The nodes' own state: a metadata snapshot and a later log, journals, stored settings and maintenance."""

import os
import signal
import time

from archives import logs
from archives.settings import RETENTION_BYTES
from archives.sites import BROKER, GROUP, TOPIC, Site
from archives.state import configs
from launcher import until

SNAPSHOTS = "__cluster_metadata-0/*.checkpoint"
# Metadata entries between two snapshots.
SNAPSHOT_INTERVAL = 5_000
MINIMUM = "min.insync.replicas"
# What a node leaves in a log directory when it finds damage or gives up records.
EVIDENCE = ["*-stray", "*.damaged.*", ".goatq-poisoned", "*/.goatq-loss", "*/*.report", "*/*.aside"]


def write(site: Site) -> None:
    site.create_topic("journaled")


def write_snapshots(site: Site) -> None:
    for number in range(2 * SNAPSHOT_INTERVAL):
        if number % 50 == 0 and all(site.files(node, SNAPSHOTS) for node in site.nodes):
            return
        site.configure(GROUP, "filler", {"consumer.heartbeat.interval.ms": str(6000 + number % 2)})
    raise AssertionError("the nodes wrote no snapshot")


def restart(site: Site) -> None:
    """Stops all nodes cleanly, and starts them with files that disagree on the minimum ISR.

    Release 0.7 has stored 2, which must hold. For earlier ones, the migration must choose it as the safest value.
    From release 0.9, they also disagree on the retention. Each has less than the stored value, which must hold.
    """
    for name, value in zip("123", "321" if site.release >= 7 else "121", strict=True):
        site.manifest.settings[name][MINIMUM] = value
    if site.release >= 9:
        for number in site.nodes:
            site.manifest.settings[str(number)]["log.retention.bytes"] = str(RETENTION_BYTES >> number)
    site.apply_settings()
    for number, node in site.nodes.items():
        node.stop()
        # The frames of 5,000 entries have checksums that do not compress. After a clean stop, no frame is valid.
        for slot in node.folder.glob("**/.goatq-journal-*"):
            size = slot.stat().st_size
            os.truncate(slot, 64 << 10)
            os.truncate(slot, size)
        site.cluster.start(number)
        site.wait_in_sync()


def write_late(site: Site) -> None:
    # A directory starts its journal after 64 commits.
    for _ in range(70):
        logs.append(site, "journaled", logs.values("warm-up"))
    if site.release >= 4:
        site.goatq("cluster maintenance 3")
        site.manifest.configs[f"{BROKER}/"]["balancer.maintenance"] = "3"


def last_value(site: Site) -> bytes:
    return str(site.manifest.topics["journaled"][0].records[-1][3]).encode()


def is_written_back(site: Site) -> bool:
    segments = [path for node in site.nodes for path in site.files(node, "journaled-0/*.log")]
    return any(last_value(site) in segment.read_bytes() for segment in segments)


def write_last(site: Site) -> None:
    """Leaves the nodes paused, with an acknowledged record that is in no segment."""

    def signal_all(number: int) -> None:
        for node in site.nodes.values():
            assert node.process
            node.process.send_signal(number)

    def is_only_journaled() -> bool:
        signal_all(signal.SIGCONT)
        logs.append(site, "journaled", logs.values(f"only in the journal at {time.time()}"))
        signal_all(signal.SIGSTOP)
        return not is_written_back(site)

    until("a record is only in the journals", is_only_journaled)


def assert_reached(site: Site) -> None:
    """Looks at the files of the killed nodes."""
    assert not is_written_back(site)
    for number, node in site.nodes.items():
        [snapshot] = site.files(number, SNAPSHOTS)
        assert b"orders" in snapshot.read_bytes() and b"created-later" not in snapshot.read_bytes()
        assert any(b"created-later" in it.read_bytes() for it in site.files(number, "__cluster_metadata-0/*.log"))
        assert not site.files(number, ".kafka_cleanshutdown")
        assert any(last_value(site) in slot.read_bytes() for slot in node.folder.glob("**/.goatq-journal-*"))
    assert bool(site.files(3, ".goatq-external-journal")) == (site.release >= 4)


def in_effect(site: Site, node: int, topic: str, key: str) -> str:
    [result] = configs.describe(site, node, [f"{TOPIC}/{topic}"])
    [value] = [it["value"] for it in result["configs"] if it["name"] == key]
    return str(value)


def check_retention(site: Site) -> None:
    """The brokers share a limit, which does not apply to dead letters."""
    for node in site.nodes:
        assert in_effect(site, node, "orders", "retention.bytes") == str(RETENTION_BYTES)
        assert in_effect(site, node, "dlq.jobs", "retention.bytes") == "-1"


def check(site: Site) -> None:
    for node in site.nodes:
        assert in_effect(site, node, "orders", MINIMUM) == "2"
        if site.release >= 9:
            # The stored setting says that no file has one.
            assert in_effect(site, node, "orders", "durability") == "fsync-majority"
    if site.release >= 9:
        check_retention(site)


def check_undamaged(site: Site) -> None:
    """Replication would hide what one node has lost, so no node may have noticed or repaired any damage."""
    site.wait_in_sync()
    report = site.goatq("cluster verify")
    assert (report["status"], report["findings"], report["repaired_segments"]) == ("intact", [], 0), report
    assert not [path for node in site.nodes for pattern in EVIDENCE for path in site.files(node, pattern)]
