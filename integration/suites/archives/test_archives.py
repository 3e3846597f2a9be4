"""Starts the new binary on what each release left after kill -9, and compares it with what the release was given."""

import re
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from random import Random

import pytest

from archives import files, kills, logs
from archives.sites import TOPIC, Archive
from archives.state import (
    access,
    audit,
    backups,
    configs,
    groups,
    guardrails,
    mirrors,
    nodes,
    queues,
    records,
    registry,
    resets,
    skips,
    sqs_queues,
    standby,
    teams,
    tiers,
    transactions,
)
from expect import report
from launcher import Node, environment, goatq_binary, until

each_release = pytest.mark.parametrize("release", files.RELEASES, ids="0.{}".format)


@contextmanager
def unpacked(release: int, folder: Path) -> Iterator[Archive]:
    archive = files.unpack(release, folder, goatq_binary())
    with ExitStack() as stack:
        for site in archive.sites:
            stack.enter_context(site.closing())
        yield archive


def level(node: Node) -> int:
    return int(re.findall(r"^goatq_format_level (\d+)", node.get("/metrics"), re.MULTILINE)[0])


def first_time(log: Path) -> float:
    """Returns the base timestamp of a file's first batch, in seconds."""
    return int.from_bytes(log.read_bytes()[27:35], signed=True) / 1000


def start(archive: Archive) -> None:
    """Starts the nodes that do not run, and waits until all serve."""
    everyone = [node for site in archive.sites for node in site.nodes.values()]
    for site in archive.sites:
        site.start()
    for node in everyone:
        node.wait_ready()
    assert all(level(node) >= 5 for node in everyone)


def check_whole(archive: Archive) -> None:
    site = archive.main
    site.wait_in_sync()
    kinds = [transactions, records, configs, access, groups, queues, nodes]
    if site.release >= 3:
        kinds += [sqs_queues, registry]
    if site.release >= 9:
        kinds += [teams, guardrails, resets, audit]
    for kind in kinds:
        report(kind.__name__)
        kind.check(site)
    for kind in [*kinds, tiers] if site.release >= 2 else kinds:
        if hasattr(kind, "resume"):
            report(f"resume {kind.__name__}")
            kind.resume(site)
    if archive.source:
        report("mirror")
        mirrors.extend(site, archive.source)
    if archive.source and site.release >= 9:
        report("standby and skips")
        standby.check(site)
        standby.resume(site, archive.source)
        # After `tiers`, which claims the store.
        skips.resume(site)
    report("compare")
    for each in archive.sites:
        for topic in each.manifest.topics:
            logs.compare(each, topic)


def check_undamaged(archive: Archive) -> None:
    for site in archive.sites:
        nodes.check_undamaged(site)


@each_release
def test_opens_whole(release: int, folder: Path) -> None:
    with unpacked(release, folder) as archive:
        started = time.time()
        start(archive)
        check_whole(archive)
        check_undamaged(archive)
        # Leaders move off the broker in maintenance. A follower then truncates any new, uncommitted records.
        truncated = [path for node in archive.main.nodes for path in archive.main.files(node, "*/truncated/*")]
        assert not [path for path in truncated if first_time(path) < started]
        assert all("replayed journal" in node.output() for node in archive.main.nodes.values())
    if release >= 2:
        backups.check_restore(archive.main)


@each_release
def test_opens_after_kills(release: int, folder: Path, request: pytest.FixtureRequest) -> None:
    seed = request.config.getoption("--seed")
    random = Random(f"{seed} {release}")
    with unpacked(release, folder) as archive:
        for kill in kills.plan(random, release, request.config.getoption("--kill-at")):
            print(f"--seed={seed}: {kill}")
            kills.carry_out(archive.main, kill, random)
        start(archive)
        check_whole(archive)
        check_undamaged(archive)


def wipe(node: Node) -> None:
    for data in list(node.folder.glob("**/data")):
        shutil.rmtree(data)


def test_a_silent_voter_holds_the_migration_until_it_is_declared_lost(folder: Path) -> None:
    with unpacked(2, folder) as archive:
        first, second, _ = archive.main.nodes.values()
        for node in first, second:
            node.start()
        for node in first, second:
            node.wait_unready("the voters that do not respond: 3.")
        second.stop()
        second.settings["format.migration.lost.voters"] = 3
        second.start()
        until("the level has risen", lambda: "now keeps its unfinished jobs" in first.output())
        start(archive)
        check_whole(archive)
        check_undamaged(archive)


def test_a_voter_with_an_empty_disk_does_not_hold_the_migration(folder: Path) -> None:
    with unpacked(1, folder) as archive:
        wipe(archive.main.nodes[3])
        start(archive)
        # No killed replica of a page-cache topic is eligible, so the operator decides if the new disk was the last.
        for topic in archive.main.goatq("topic list --internal"):
            if topic["offline"]:
                assert archive.main.manifest.configs[f"{TOPIC}/{topic['name']}"]["durability"] == "page-cache"
                archive.main.goatq(f"cluster unclean --topic {topic['name']} --elect")
        check_whole(archive)


def test_a_lost_quorum_is_recovered_from_old_data(folder: Path) -> None:
    with unpacked(1, folder) as archive:
        survivor, *lost = archive.main.nodes.values()
        for node in lost:
            wipe(node)
        survivor.start()
        survivor.wait_unready("2,3. Start them with this release. If half of the voters or more are gone for good, run")
        survivor.stop()
        command = [goatq_binary(), "cluster", "recover", f"--config={survivor.write_config()}", "--execute"]
        subprocess.run(command, env=environment(), check=True)
        survivor.start()
        start(archive)
        check_whole(archive)
