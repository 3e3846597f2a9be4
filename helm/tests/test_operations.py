"""Drains machines and changes volumes, on the control plane that `testbed.machines` starts. The pods run nothing."""

import json
import os
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from testbed import CHART, CommandError, Object, run, wait_until
from testbed.machines import MACHINES
from testbed.release import Release

PRODUCTION = f"--values={CHART}/values-production.yaml"
# Changes the ConfigMaps, which Helm applies before the StatefulSets.
OTHER_CHANGE = r"config.log\.retention\.hours=24"
BROKERS = {f"goatq-broker-{id}" for id in (100, 101, 102)}
CONTROLLERS = {f"goatq-{id}" for id in range(3)}


@pytest.fixture
def release() -> Iterator[Release]:
    with Release("operations") as release:
        yield release
    run("kubectl", "uncordon", *MACHINES)


@pytest.fixture(scope="module")
def old_chart(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The chart of release 0.7."""
    directory = tmp_path_factory.mktemp("old")
    run("git", "-C", CHART.parent, "archive", f"--output={directory}/chart.tar", "27fb5789", "helm")
    run("tar", "-C", directory, "-xf", directory / "chart.tar")
    return directory / "helm"


def objects(release: Release, kinds: str) -> list[Object]:
    return list(json.loads(release.kubectl("get", kinds, "--output=json"))["items"])


def shell(release: Release, commands: str) -> None:
    """Runs commands as a user would: in the root of the repository, with the release's namespace as the default."""
    config = shutil.copy(os.environ["KUBECONFIG"], Path(os.environ["TESTBED"], f"{release.namespace}.kubeconfig"))
    env = os.environ | {"KUBECONFIG": str(config)}
    run("kubectl", "config", "set-context", "--current", f"--namespace={release.namespace}", env=env)
    run("env", "-C", CHART.parent, "bash", "-ec", commands, env=env)


def commands_of(page: str, heading: str) -> str:
    section = (CHART.parent / "docs" / page).read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    [commands] = re.findall(r"(?s)```sh\n(.*?)```", section)
    return str(commands)


def refusal(release: Release, settings: str) -> str:
    """Returns why the chart refuses an upgrade, which must leave no trace."""

    def state() -> list[object]:
        # Helm keeps each revision in a Secret.
        found = objects(release, "configmaps,secrets,services,statefulsets")
        return [(each["metadata"]["uid"], each.get("data"), each.get("spec")) for each in found]

    before = state()
    with pytest.raises(CommandError, match="execution error") as error:
        release.upgrade(settings, OTHER_CHANGE)
    assert state() == before
    return str(error.value)


def steps_in(message: str) -> str:
    return "\n".join(re.findall(r"(?m)^  ((?:kubectl|helm) .*)", message)).replace(" CHART ", " ./helm ")


def claim_sizes(release: Release) -> dict[str, str]:
    claims = objects(release, "persistentvolumeclaims")
    assert not any("deletionTimestamp" in claim["metadata"] for claim in claims)
    return {claim["metadata"]["name"]: claim["spec"]["resources"]["requests"]["storage"] for claim in claims}


def selected(release: Release, budget: Object) -> set[str]:
    """Has the API server match a budget's selector against the pods."""
    selector = budget["spec"]["selector"]
    terms = [f"{key}={value}" for key, value in selector["matchLabels"].items()]
    for each in selector.get("matchExpressions", []):
        terms.append(f"{each['key']} {each['operator'].lower()} ({','.join(each['values'])})")
    names = release.kubectl("get", "pods", f"--selector={','.join(terms)}", "--output=name")
    return set(names.replace("pod/", "").split())


def budgets(release: Release) -> dict[str, set[str]]:
    return {each["metadata"]["name"]: selected(release, each) for each in objects(release, "poddisruptionbudgets")}


def pods_on(release: Release, machine: str) -> set[str]:
    pods = [pod for pod in objects(release, "pods") if pod["spec"]["restartPolicy"] == "Always"]
    return {pod["metadata"]["name"] for pod in pods if pod["spec"].get("nodeName") == machine}


def wait_for_pods_on(release: Release, machine: str, count: int) -> None:
    wait_until(f"{machine} has {count} pods", lambda: len(pods_on(release, machine)) == count)


def drain_each_machine(release: Release, pods_per_machine: int) -> None:
    for machine in MACHINES:
        assert len(pods_on(release, machine)) == pods_per_machine
        release.kubectl("drain", machine, "--timeout=120s")
        assert not pods_on(release, machine)
        # The evicted pods have nowhere to go, so no other may follow them.
        for other in set(MACHINES) - {machine}:
            for pod in pods_on(release, other):
                eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
                with pytest.raises(OSError, match="429"):
                    release.api.create(f"/api/v1/namespaces/{release.namespace}/pods/{pod}/eviction", eviction)
        release.kubectl("uncordon", machine)
        wait_for_pods_on(release, machine, pods_per_machine)
        release.wait_for_rollout()


def test_drain_each_machine_with_the_production_values(release: Release) -> None:
    release.install(PRODUCTION)
    drain_each_machine(release, pods_per_machine=2)
    release.upgrade(r"controller.podLabels.app\.kubernetes\.io/component=own")
    assert budgets(release) == {"goatq": CONTROLLERS, "goatq-broker": BROKERS}


def test_controllers_that_are_brokers_share_the_brokers_budget(release: Release) -> None:
    release.install(
        "--set=broker.replicaCount=2,controller.podAntiAffinityPreset=hard,broker.podAntiAffinityPreset=hard"
    )
    assert budgets(release) == {"goatq": {"goatq-0", "goatq-broker-100", "goatq-broker-101"}}
    drain_each_machine(release, pods_per_machine=1)


def test_upgrade_from_the_last_release_and_roll_back(release: Release, old_chart: Path) -> None:
    release.install(PRODUCTION, chart=old_chart)
    pods = release.pods.uids()
    path = f"/apis/policy/v1/namespaces/{release.namespace}/poddisruptionbudgets"
    start = release.api.get(path)["metadata"]["resourceVersion"]
    release.upgrade()
    assert budgets(release) == {"goatq": CONTROLLERS, "goatq-broker": BROKERS}
    assert not pods & release.pods.uids(), "every pod gets the new image"
    # No pod was in two budgets: the old one had let go of the brokers when theirs appeared.
    old = CONTROLLERS | BROKERS
    for line in release.api.lines(f"{path}?watch&resourceVersion={start}"):
        budget = json.loads(line)["object"]
        if budget["metadata"]["name"] == "goatq-broker":
            break
        old = selected(release, budget)
    assert old == CONTROLLERS
    drain_each_machine(release, pods_per_machine=2)
    release.helm("rollback", "--wait")
    release.wait_for_rollout()
    assert budgets(release) == {"goatq": CONTROLLERS | BROKERS}


def test_enlarge_a_volume_by_the_guide(release: Release) -> None:
    release.install(PRODUCTION)
    pods, sizes = release.pods.uids(), claim_sizes(release)
    assert "docs/operate/kubernetes.md#enlarge-a-volume" in refusal(release, "broker.persistence.size=400Gi")
    shell(release, commands_of("operate/kubernetes.md", "Enlarge a volume"))
    release.wait_for_rollout()
    assert claim_sizes(release) == sizes | {f"data-{pod}": "400Gi" for pod in BROKERS}
    assert release.pods.uids() == pods
    assert 'Set it to "400Gi"' in refusal(release, "broker.persistence.size=200Gi")
    # The new StatefulSet rolls the pods that it has adopted, and gives a new broker the new size.
    release.upgrade(OTHER_CHANGE, "broker.podAntiAffinityPreset=soft")
    assert not release.pods.uids() & pods
    release.upgrade("broker.replicaCount=4")
    assert claim_sizes(release)["data-goatq-broker-103"] == "400Gi"


def test_the_guide_mends_a_release_that_the_last_chart_left_failed(release: Release, old_chart: Path) -> None:
    release.install(PRODUCTION, chart=old_chart)
    with pytest.raises(CommandError, match="Forbidden"):
        release.helm("upgrade", old_chart, "--reuse-values", "--set=broker.persistence.size=400Gi")
    shell(release, commands_of("operate/kubernetes.md", "Enlarge a volume"))
    release.wait_for_rollout()
    assert claim_sizes(release)["data-goatq-broker-100"] == "400Gi"


def test_the_printed_steps_enlarge_every_volume_of_a_grown_cluster(release: Release) -> None:
    """It keeps its replication defaults and its claims, which are set to be deleted with their StatefulSet."""
    policy = "controller.persistence.retentionPolicy.whenDeleted=Delete"
    release.install(f"--set=controller.journal.enabled=true,broker.replicaCount=1,{policy}")
    # The removed broker leaves a claim behind.
    release.upgrade("broker.replicaCount=3")
    release.upgrade("broker.replicaCount=2")
    pods, configs = release.pods.uids(), objects(release, "configmaps")
    larger = "controller.persistence.size=20Gi,controller.journal.size=6Gi,broker.persistence.size=30Gi"
    shell(release, steps_in(refusal(release, larger)))
    release.wait_for_rollout()
    expected = {"data-goatq-0": "20Gi", "journal-goatq-0": "6Gi"} | {f"data-{pod}": "30Gi" for pod in BROKERS}
    assert claim_sizes(release) == expected
    assert [each["data"] for each in objects(release, "configmaps")] == [each["data"] for each in configs]
    assert release.pods.uids() == pods
    controllers, _ = objects(release, "statefulsets")
    assert controllers["spec"]["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] == "Delete"


def test_claims_that_were_enlarged_by_hand(release: Release) -> None:
    release.install("--set=controller.replicaCount=3")
    for claim, size in [("data-goatq-0", "20Gi"), ("data-goatq-1", "50G")]:
        release.kubectl(
            "patch", "pvc", claim, "-p", json.dumps({"spec": {"resources": {"requests": {"storage": size}}}})
        )
    release.upgrade()
    pods = release.pods.uids()
    patch, *rest = steps_in(refusal(release, "controller.persistence.size=20Gi")).splitlines()
    assert re.findall(r"data-\S+", patch) == ["data-goatq-2"]
    shell(release, patch)
    assert steps_in(refusal(release, "controller.persistence.size=20Gi")).splitlines() == rest
    shell(release, "\n".join(rest))
    release.wait_for_rollout()
    assert claim_sizes(release) == {"data-goatq-0": "20Gi", "data-goatq-1": "50G", "data-goatq-2": "20Gi"}
    assert release.pods.uids() == pods


@pytest.mark.parametrize(
    "sizes",
    [("1.5Gi", "1536Mi", "1610612736"), ("1.1Gi", "1126.4Mi"), ("1.23456Gi",), ("1000G", "1T"), ("1024Pi",)],
    ids=lambda sizes: sizes[0],
)
def test_an_equal_size_upgrades(release: Release, sizes: tuple[str, ...]) -> None:
    release.helm("install", CHART, f"--set=controller.persistence.size={sizes[0]}")
    for size in sizes:
        release.helm("upgrade", CHART, f"--set-string=controller.persistence.size={size}")


def test_other_changes_to_the_claims_are_refused_before_anything_changes(release: Release) -> None:
    release.helm("install", CHART)
    for setting, message in [
        ("controller.persistence.storageClass=fast", 'storageClass cannot change from "" to "fast"'),
        ("controller.persistence.accessModes={ReadWriteOncePod}", 'Set it to ["ReadWriteOnce"]'),
        ("controller.persistence.enabled=false", "would start without its data"),
        ("controller.journal.enabled=true", "goatq --cascade=orphan"),
    ]:
        assert message in refusal(release, setting)
