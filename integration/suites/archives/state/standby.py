"""What mirrors copy from release 0.9 on: roles, guardrails, mapped principals and the start offsets of share groups.

A running mirror would copy lost state again. So the test changes it at the source: only a copy that is still marked as
the mirror's follows.
"""

from archives import logs
from archives.sites import CENTURY_MS, GROUP, TOPIC, Site
from archives.state import access, configs, guardrails, mirrors, queues, teams
from archives.state.access import ALLOW, DENY, DESCRIBE, LITERAL, READ, WRITE
from launcher import until

MIRROR = "mirrored"
COMPACTED = "mirrored-keys"
SHARED = "failed-over"
PRINCIPALS = {"mapped": {"Group:operators": "Role:operators"}, "accepted": ["Group:visitors"]}


def grant_to_operators(site: Site, source: Site, operation: int) -> None:
    access.create_acls(source, [TOPIC, "mirrored", LITERAL, "Group:operators", "*", operation, ALLOW])
    site.facts["acls"].append([TOPIC, "mirrored", LITERAL, "Role:operators", "*", operation, ALLOW])


def wait_for_copies(site: Site, source: Site) -> None:
    site.facts["roles"] |= {role: [*members] for role, members in source.facts["roles"].items()}
    site.facts["guardrails"] |= {prefix: {**bounds} for prefix, bounds in source.facts["guardrails"].items()}
    until("the ACLs are copied", lambda: access.acls(site, 1) == sorted(site.facts["acls"]))
    until("the roles are copied", lambda: teams.roles(site) == site.facts["roles"])
    until("the guardrails are copied", lambda: guardrails.rules(site) == site.facts["guardrails"])


def write_running(site: Site, source: Site) -> None:
    # A mirror stores when a compacted partition was last caught up.
    source.create_topic(COMPACTED, {"cleanup.policy": "compact", "delete.retention.ms": str(CENTURY_MS)})
    logs.fill(source, COMPACTED, 2)
    selection = f"--topics=mirrored,{COMPACTED} --groups=mirrored-readers --copy=users,guardrails"
    principals = "--map-principal=Group:operators=Role:operators --accept-deny=Group:visitors"
    teams.add_members(site, "operators", "User:olga")
    site.goatq(f"mirror create {MIRROR} --replace {mirrors.source_options(source)} {selection} {principals}")
    mirrors.expect_copy(site, source, COMPACTED)
    site.facts["mirrored"].append(COMPACTED)

    grant_to_operators(site, source, READ)
    denial: access.Acl = [TOPIC, "mirrored", LITERAL, "Group:visitors", "*", WRITE, DENY]
    grant: access.Acl = [TOPIC, "mirrored", LITERAL, "Role:readers", "*", READ, ALLOW]
    access.create_acls(source, denial, grant)
    site.facts["acls"] += [denial, grant]
    teams.add_members(source, "readers", "User:rita", "User:ray")
    guardrails.limit_partitions(source, "mirrored", 7)
    wait_for_copies(site, source)


def write_promoted(site: Site, source: Site) -> None:
    """Fails over a share group that has finished two of its three records."""
    source.create_topic(SHARED)
    source.configure(GROUP, SHARED, {"share.auto.offset.reset": "earliest"})
    queues.send_and_work(source, SHARED, "finished", "finished too")
    logs.append(source, SHARED, logs.values("waiting"))
    site.goatq(f"mirror create {SHARED} {mirrors.source_options(source)} --topics={SHARED} --groups={SHARED} --no-acls")
    mirrors.expect_copy(site, source, SHARED)
    site.goatq(f"mirror promote {SHARED}")
    configs.note(site, f"{TOPIC}/{SHARED}")
    site.facts["deliveries"][SHARED] = {"waiting": 1}


def write(site: Site, source: Site) -> None:
    write_running(site, source)
    write_promoted(site, source)


def assert_reached(site: Site) -> None:
    assert any(b'"caught_up"' in path.read_bytes() for path in site.files(1, "__cluster_metadata-0/*"))


def check(site: Site) -> None:
    # Progress that a node cannot read counts as a gap, which is a problem.
    [status] = site.goatq(f"mirror status {MIRROR}")
    assert (status["problems"], status["selection"]["principals"]) == ([], PRINCIPALS)


def resume(site: Site, source: Site) -> None:
    grant_to_operators(site, source, DESCRIBE)
    teams.remove_member(source, "readers", "User:ray")
    guardrails.limit_partitions(source, "mirrored", 8)
    wait_for_copies(site, source)
