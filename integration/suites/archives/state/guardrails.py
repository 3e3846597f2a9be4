"""A default guardrail, one with every bound, and a deleted one."""

from typing import Any

from archives.sites import Site
from archives.state import access

# By option: its value, and the field and the value that `guardrail list` shows.
BOUNDS: dict[str, tuple[str, str, object]] = {
    "min-replicas": ("2", "min_replicas", 2),
    "max-replicas": ("5", "max_replicas", 5),
    "min-isr": ("1", "min_insync_replicas", 1),
    "max-partitions": ("48", "max_partitions", 48),
    "max-total-partitions": ("200", "max_total_partitions", 200),
    "max-retention": ("365d", "max_retention_ms", 365 * 86_400_000),
    "max-retention-bytes": ("10GiB", "max_retention_bytes", 10 << 30),
    "min-durability": ("fsync-majority", "min_durability", "fsync-majority"),
    "unclean-elections": ("deny", "forbids_unclean_elections", True),
}


def limit_partitions(site: Site, prefix: str, limit: int) -> None:
    """The empty prefix is that of the default rule."""
    site.goatq(f"guardrail set {prefix or '--default'} --max-partitions={limit}")
    site.facts.setdefault("guardrails", {}).setdefault(prefix, {})["max_partitions"] = limit


def write(site: Site) -> None:
    limit_partitions(site, "", 25)
    limit_partitions(site, "lifted-", 1)
    site.goatq(f"guardrail set team- {' '.join(f'--{option}={it[0]}' for option, it in BOUNDS.items())}")
    site.facts["guardrails"]["team-"] = {field: value for _, field, value in BOUNDS.values()}


def write_late(site: Site) -> None:
    limit_partitions(site, "", 30)
    site.goatq("guardrail delete lifted-")
    del site.facts["guardrails"]["lifted-"]


def rules(site: Site) -> dict[str, dict[str, Any]]:
    """Returns the bounds that each rule sets."""
    fields = [field for _, field, _ in BOUNDS.values()]
    listed = site.goatq("guardrail list")["rules"]
    return {rule["prefix"]: {field: rule[field] for field in fields if rule[field]} for rule in listed}


def check_rules(site: Site) -> None:
    assert rules(site) == site.facts["guardrails"]


def check(site: Site) -> None:
    check_rules(site)
    # Administrators are exempt.
    refused = site.attempt(
        "topic create team-wide --partitions=49", access.token_login(*site.facts["token with groups"])
    )
    assert "POLICY_VIOLATION" in refused.stderr and "at most 48" in refused.stderr, refused.stderr
