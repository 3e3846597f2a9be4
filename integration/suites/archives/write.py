"""Has a release write its archive: `integration/run archive N`, which passes N and the binary of release 0.N."""

import shutil
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from archives import files, logs
from archives.settings import node_settings
from archives.sites import Archive, Manifest, Site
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


def write_early(site: Site, source: Site | None) -> None:
    for kind in configs, access, records, transactions, groups, queues, nodes:
        kind.write(site)
    if source:
        tiers.write(site)
        mirrors.write(site, source)
    if site.release >= 3:
        sqs_queues.write(site)
        registry.write(site)
    if source and site.release >= 9:
        for kind in teams, guardrails, audit, skips:
            kind.write(site)
        standby.write(site, source)
    if site.release >= 2:
        backups.write(site)


def write_late(site: Site, source: Site | None) -> None:
    for kind in configs, access, records, transactions, groups, queues:
        kind.write_late(site)
    if site.release >= 3:
        sqs_queues.write_late(site)
        registry.write_late(site)
    if site.release >= 9:
        for kind in teams, guardrails, resets, audit:
            kind.write_late(site)
    if source:
        tiers.write_late(site)
        mirrors.extend(site, source)
        backups.write_late(site)
    nodes.write_late(site)


def write_last_and_kill(archive: Archive) -> None:
    site = archive.main
    site.wait_in_sync()
    for topic in site.manifest.topics:
        logs.compare(site, topic)
    transactions.write_last(site)
    holder = queues.hold_job(site) if site.release >= 2 else None
    deadline = min(time.time() + queues.lock_s(site) / 2, site.facts["overdue"]["due"])
    nodes.write_last(site)
    site.kill([node for it in archive.sites for node in it.nodes.values()])
    assert time.time() < deadline, "the machine is too busy: a lock or a transaction may have timed out"
    if holder:
        holder.close()


def main(release: int, binary: str) -> None:
    folder = Path(tempfile.mkdtemp(prefix="goatq-"))
    report(f"the logs are in {folder}")

    def new_site(name: str, size: int) -> Site:
        return Site(folder, name, release, Manifest(node_settings(release, name, size)), binary)

    archive = Archive(new_site("node", 3), new_site("source", 1) if release >= 2 else None)
    if release >= 9:
        teams.write_bearer_token(archive.main)
    with ExitStack() as running:
        for site in archive.sites:
            running.enter_context(site.closing())
            site.cluster.start(*site.nodes)
        write_early(archive.main, archive.source)
        report("filling the metadata log up to a snapshot")
        nodes.write_snapshots(archive.main)
        report("restarting, and writing the rest")
        nodes.restart(archive.main)
        write_late(archive.main, archive.source)
        write_last_and_kill(archive)
    nodes.assert_reached(archive.main)
    if archive.source:
        mirrors.assert_reached(archive.main)
    if release >= 9:
        skips.assert_reached(archive.main)
        standby.assert_reached(archive.main)
    path = files.pack(archive)
    report(f"wrote {path}, {path.stat().st_size} bytes")
    shutil.rmtree(folder)


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2])
