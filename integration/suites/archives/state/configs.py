"""Dynamic configs of topics, brokers, groups and client metrics, and quotas."""

from kafka.protocol.admin import AlterClientQuotasRequest, DescribeClientQuotasRequest, DescribeConfigsRequest

from archives.client import Message
from archives.sites import BROKER, CLIENT_METRICS, GROUP, TOPIC, Site

# The sources that DescribeConfigs names for a dynamic config of a resource itself.
SOURCES = {TOPIC: 1, BROKER: 2, CLIENT_METRICS: 7, GROUP: 8}
CLUSTER_WIDE = 3


def keep_records(site: Site) -> None:
    """Most records are from 2020, so a node that overlooks this config even briefly deletes them."""
    site.configure(BROKER, "", {"log.retention.ms": "-1"})


def set_quota(site: Site, entity: dict[str, str | None], key: str, value: float | None) -> None:
    names = [{"entity_type": kind, "entity_name": name} for kind, name in entity.items()]
    change = {"key": key, "value": value or 0.0, "remove": value is None}
    site.client.call(AlterClientQuotasRequest, 1, entries=[{"entity": names, "ops": [change]}])
    quotas = site.facts.setdefault("quotas", {})
    quotas[quota_name(names, key)] = value
    site.facts["quotas"] = {name: it for name, it in quotas.items() if it is not None}


def quota_name(entity: list[Message], key: str) -> str:
    return " ".join([*sorted(f"{it['entity_type']}={it['entity_name']}" for it in entity), key])


def write(site: Site) -> None:
    keep_records(site)
    site.configure(BROKER, "", {"message.max.bytes": "2000000", "log.index.interval.bytes": "2048"})
    site.configure(BROKER, "2", {"log.cleaner.backoff.ms": "400"})
    site.configure(
        GROUP, "tuned", {"consumer.heartbeat.interval.ms": "6000", "share.isolation.level": "read_committed"}
    )
    if site.release >= 2:
        site.configure(CLIENT_METRICS, "sampled", {"interval.ms": "60000", "match": "client_id=sampled"})
    set_quota(site, {"user": "ada"}, "producer_byte_rate", 1e6)
    set_quota(site, {"user": "ada"}, "consumer_byte_rate", 5e6)
    set_quota(site, {"user": "grace", "client-id": "reports"}, "consumer_byte_rate", 2e6)
    set_quota(site, {"client-id": None}, "producer_byte_rate", 1e9)


def write_late(site: Site) -> None:
    site.configure(BROKER, "", {"log.index.interval.bytes": None})
    site.configure(TOPIC, "orders", {"max.message.bytes": "765432"})
    site.configure(GROUP, "tuned", {"consumer.heartbeat.interval.ms": "7000"})
    set_quota(site, {"user": "ada"}, "producer_byte_rate", None)
    set_quota(site, {"user": "grace"}, "consumer_byte_rate", 3e6)


def describe(site: Site, node: int, resources: list[str]) -> list[Message]:
    wanted = [{"resource_type": int(it.split("/")[0]), "resource_name": it.split("/")[1]} for it in resources]
    wanted = [it | {"configuration_keys": None} for it in wanted]
    return list(site.client.call(DescribeConfigsRequest, 4, node, resources=wanted)["results"])


def dynamic(site: Site, node: int, resources: list[str]) -> dict[str, dict[str, str]]:
    found = {}
    for result in describe(site, node, resources):
        source = SOURCES[result["resource_type"]] if result["resource_name"] else CLUSTER_WIDE
        configs = {it["name"]: it["value"] for it in result["configs"] if it["config_source"] == source}
        found[f"{result['resource_type']}/{result['resource_name']}"] = configs
    return found


def note(site: Site, *resources: str) -> None:
    """Notes the configs that the release itself has chosen, as for a new queue."""
    # A node that has passed a change on responds once it has applied all earlier ones.
    site.configure(BROKER, "1", {"log.cleaner.backoff.ms": None})
    site.manifest.configs |= dynamic(site, 1, list(resources))


def check_quotas(site: Site, node: int) -> None:
    entries = site.client.call(DescribeClientQuotasRequest, 1, node, components=[], strict=False)["entries"]
    found = {quota_name(entry["entity"], it["key"]): it["value"] for entry in entries for it in entry["values"]}
    assert found == site.facts["quotas"]


def check(site: Site) -> None:
    for node in site.nodes:
        others = {f"{BROKER}/{other}" for other in site.nodes if other != node}
        expected = {name: configs for name, configs in site.manifest.configs.items() if name not in others}
        assert dynamic(site, node, list(expected)) == expected
        check_quotas(site, node)
