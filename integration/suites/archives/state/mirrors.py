"""A running, a promoted and a reversed mirror. The running ones must go on with their stored logins."""

from dataclasses import replace

from archives import logs
from archives.settings import MIRROR_USER
from archives.sites import TOPIC, Site
from archives.state import access, configs, groups
from launcher import until, write_properties

PASSWORD = "mirror-password"


def source_options(source: Site) -> str:
    path = write_properties(source.folder / "source.properties", access.login(MIRROR_USER, access.SHA_256, PASSWORD))
    return f"--source={source.sasl_address} --source-config={path}"


def expect_copy(site: Site, source: Site, topic: str) -> None:
    """Waits until the replicas of `site` have what was written to `source`."""
    written = source.manifest.topics[topic][0]
    known = site.manifest.topics.get(topic)
    replicas = known[0].replicas if known else site.client.topics(topic)[topic][0]["replica_nodes"]
    site.manifest.topics[topic] = [replace(written, replicas=replicas, records=[*written.records])]
    logs.compare(site, topic)


def write_reversed(site: Site, source: Site) -> None:
    """Fails a topic over to the source, and back as far as the reversal, which sets five records aside."""
    site.create_topic("returned")
    logs.fill(site, "returned", 2)
    source.goatq(f"mirror create back --source={site.cluster.bootstrap} --topics=returned --groups=none --no-acls")
    expect_copy(source, site, "returned")
    source.goatq("mirror promote back")
    logs.append(site, "returned", logs.values(*["diverged"] * 5))
    logs.fill(source, "returned", 2)
    site.goatq(f"mirror reverse back {source_options(source)}")
    expect_copy(site, source, "returned")
    assert all(site.files(node, "returned-0/diverged/*") for node in site.nodes)
    site.facts["mirrored"].append("returned")
    # They follow the source from now on.
    del site.manifest.configs[f"{TOPIC}/returned"]


def write(site: Site, source: Site) -> None:
    configs.keep_records(source)
    access.set_password(source, MIRROR_USER, access.SHA_256, PASSWORD)
    access.create_acls(source, access.acl("reader", "mirrored", access.READ))
    copies = {"mirrored": "--copy=users" if site.release >= 3 else "", "promoted": "--no-acls"}
    for topic, options in copies.items():
        source.create_topic(topic)
        logs.fill(source, topic, 2, codec="zstd")
        groups.commit(source, f"{topic}-readers", topic, 0, 4)
        selection = f"--topics={topic} --groups={topic}-readers {options}"
        site.goatq(f"mirror create {topic} {source_options(source)} {selection}")
        expect_copy(site, source, topic)
    site.facts["acls"] += source.facts["acls"]
    until("the ACL is copied", lambda: access.acls(site, 1) == sorted(site.facts["acls"]))
    if site.release >= 3:
        access.note_password(site, MIRROR_USER, access.SHA_256, PASSWORD)
        until("the user is copied", lambda: access.credentials(site, 1) == site.facts["logins"].keys())
    site.manifest.offsets |= source.manifest.offsets
    until("the offset is copied", lambda: groups.committed(site, "mirrored-readers"))
    site.goatq("mirror promote promoted")
    configs.note(site, f"{TOPIC}/promoted")
    logs.fill(site, "promoted", 1)
    site.facts["mirrored"] = ["mirrored"]
    if site.release >= 4:
        write_reversed(site, source)


def assert_reached(site: Site) -> None:
    metadata = b"".join(path.read_bytes() for path in site.files(1, "__cluster_metadata-0/*"))
    assert (PASSWORD.encode() in metadata) == (site.release < 4), "releases from 0.4 encrypt the login"


def extend(site: Site, source: Site) -> None:
    for topic in site.facts["mirrored"]:
        logs.fill(source, topic, 1)
    for topic in site.facts["mirrored"]:
        expect_copy(site, source, topic)
    logs.fill(site, "promoted", 1)
