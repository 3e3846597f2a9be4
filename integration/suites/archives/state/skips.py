"""Offsets of a tiered topic that `skip-lost` has given up, while their damaged object is not yet replaced."""

from pathlib import Path

from archives import logs
from archives.sites import BROKER, TOPIC, Site
from archives.state import tiers
from launcher import until

NAME = "skipped"
# The only replica.
NODE = 1
LOST = range(5, 10)
# A segment has three batches.
SEGMENT_RECORDS = 15
CHECK_RATE = "remote.log.check.bytes.per.second"
MARK = f"{NAME}-0/*.skipped"


def first_objects(site: Site) -> list[Path]:
    return [path for path in site.folder.glob("store/**/*.segment") if lost_key() in path.read_bytes()]


def lost_key() -> bytes:
    return f"{NAME}-0@{LOST.start}".encode()


def write(site: Site) -> None:
    # A background check would replace the object.
    site.configure(BROKER, str(NODE), {CHECK_RATE: "0"})
    rolling = {"segment.ms": str(SEGMENT_RECORDS * logs.STEP_MS - 1)}
    site.create_topic(NAME, rolling | {"remote.storage.enable": "true", "min.insync.replicas": "1"}, nodes=[NODE])
    logs.fill(site, NAME, 4)
    until("the first segment is in the store", lambda: tiers.last_tiered_offset(site, NAME) == SEGMENT_RECORDS - 1)

    site.nodes[NODE].stop()
    [stored] = first_objects(site)
    for path in stored, site.files(NODE, f"{NAME}-0/*.log")[0]:
        path.write_bytes(path.read_bytes().replace(lost_key(), lost_key().upper()))
    site.cluster.start(NODE)
    site.wait_in_sync()

    offsets = f"{LOST.start}-{LOST.stop - 1}"
    found = site.attempt(f"cluster verify {NAME}")
    assert offsets in found.stdout, found
    site.goatq(f"cluster skip-lost {NAME}:0 --offsets={offsets}")
    partition = site.manifest.topics[NAME][0]
    partition.records = [record for record in partition.records if record[0] not in LOST]


def assert_reached(site: Site) -> None:
    assert site.files(NODE, MARK)
    assert not any(site.folder.glob("store/**/*.replacements"))


def resume(site: Site) -> None:
    """Only the stored skip lets the replica replace the object, and then delete its own copy."""
    site.configure(TOPIC, NAME, {"local.retention.bytes": "0"})
    tiers.wait_until_remote(site, NAME, SEGMENT_RECORDS)
    logs.compare(site, NAME)
    site.configure(BROKER, str(NODE), {CHECK_RATE: None})
