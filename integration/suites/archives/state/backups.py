"""Two backups, of which the second shares objects with the first."""

from dataclasses import asdict

from archives import logs
from archives.settings import node_settings
from archives.sites import Manifest, Partition, Site
from archives.state import access, configs, groups, guardrails, nodes, queues, registry, sqs_queues, standby, teams


def location(site: Site) -> str:
    return str(site.folder / "backups")


def write(site: Site) -> None:
    created = site.goatq(f"backup create {location(site)}")
    site.facts["first backup"] = {"id": created["id"], "orders": [asdict(it) for it in site.manifest.topics["orders"]]}


def write_late(site: Site) -> None:
    created = site.goatq(f"backup create {location(site)}")
    assert 0 < created["copied_bytes"] < created["bytes"] / 2, created
    site.facts["backup"] = asdict(site.manifest)


def new_cluster(site: Site) -> Site:
    """Returns an empty node, whose manifest says what the second backup holds."""
    manifest = Manifest(**site.facts["backup"] | {"settings": node_settings(site.release, "restored", 1)})
    for partitions in manifest.topics.values():
        for partition in partitions:
            partition.replicas = [1]
    return Site(site.folder, "restored", site.release, manifest, site.binary)


def check_restore(site: Site) -> None:
    restored = new_cluster(site)
    with restored.closing():
        restored.cluster.start(1)
        restored.goatq(f"backup restore {location(site)}")
        groups.check_offsets(restored)
        first = site.facts["first backup"]
        restored.goatq(f"backup restore {location(site)} --backup={first['id']} --topic=orders --rename-to=first")
        restored.manifest.topics["first"] = [Partition(**it | {"replicas": [1]}) for it in first["orders"]]
        for topic in restored.manifest.topics:
            logs.compare(restored, topic)
        access.check_lists(restored, 1)
        configs.check_quotas(restored, 1)
        if site.release >= 3:
            queues.check_deliveries(restored, "jobs")
            registry.check(restored)
        if site.release >= 4:
            sqs_queues.check_queue(restored, "sqs-steps.fifo")
        if site.release >= 9:
            teams.check_roles(restored)
            guardrails.check_rules(restored)
            nodes.check_retention(restored)
            queues.end_pause(restored)
            for group in "halted", standby.SHARED:
                queues.check_deliveries(restored, group)
