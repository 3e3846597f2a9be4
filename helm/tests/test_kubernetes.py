"""Installs, rolls, scales and upgrades releases under load, in the cluster that `testbed.cluster` starts."""

import json
import os
import socket
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient, ClusterMetadata, ConfigResource, NewTopic

from testbed import CHART, GUEST_IP, VALUES, CommandError, Object, registry, run, wait_until
from testbed.load import TOPIC, Load
from testbed.quorum import QuorumProbe
from testbed.release import Release

GUEST_VALUES = CHART / "tests/guest/values"
SLOW = f"--values={GUEST_VALUES}/slow.yaml"
# Shortens the rolls whose acknowledgement delay is not a target.
NO_DNS_WAIT = "rollingRestart.dnsCacheSeconds=0"
# Shortens the Job that runs after each upgrade.
PROVISIONED = "provisioning.enabled=false"
# A quorum that waits for DNS caches to expire is away for longer than this, in seconds.
LONGEST_QUORUM_GAP = 25


def metadata(client: Object) -> ClusterMetadata:
    return AdminClient(client).list_topics(timeout=120)


def create_topic(client: Object) -> None:
    admin = AdminClient(client)
    admin.create_topics([NewTopic(TOPIC, 3)], request_timeout=120)[TOPIC].result()


def topic_config(client: Object, key: str) -> str:
    admin, topic = AdminClient(client), ConfigResource("topic", TOPIC)
    return str(admin.describe_configs([topic])[topic].result()[key].value)


def wait_for_replicas_on(client: Object, brokers: set[int]) -> None:
    admin = AdminClient(client)

    def is_spread() -> bool:
        partitions = admin.list_topics(TOPIC, timeout=120).topics[TOPIC].partitions.values()
        in_sync = all(len(partition.isrs) == len(partition.replicas) == 3 for partition in partitions)
        return in_sync and {broker for partition in partitions for broker in partition.replicas} == brokers

    wait_until(f"three replicas of each partition are in sync on {brokers}", is_spread, interval=2)


def status(release: Release) -> Object:
    return dict(json.loads(release.goatq("cluster status --json --wait=1m")))


def roll(release: Release, client: Object, *settings: str) -> None:
    """Upgrades a release whose pools have three pods. Every pod must be replaced while the quorum keeps committing."""
    before, history = release.pods.existing(), release.pods.availability
    start = len(history)
    with QuorumProbe(client, list(metadata(client).brokers)) as quorum:
        release.upgrade(*settings)
    print(f"the quorum committed {len(quorum.commits) - 2} probes, at most {quorum.longest_gap():.1f} s apart")
    assert not release.pods.uids() & {pod.uid for pod in before.values()}
    for pool in {pod.pool for pod in before.values()}:
        assert min(available[pool] for available in history[start:]) == 2, f"two pods of {pool} were not ready"
    assert quorum.longest_gap() < LONGEST_QUORUM_GAP


@dataclass
class Production:
    release: Release
    admin: Object
    load: Load


@contextmanager
def installed_for_production(name: str, *arguments: str, chart: Path = CHART) -> Iterator[Production]:
    """Three dedicated controllers and three brokers with TLS, SCRAM and ACLs. A provisioned user writes and reads."""
    password = 'a "quoted", $(ODD) \\ password'
    files = (chart / "values-production.yaml", GUEST_VALUES / "scaled-down.yaml", GUEST_VALUES / "provisioned.yaml")
    with Release(name) as release:
        release.kubectl("create", "secret", "generic", "billing-login", f"--from-literal=password={password}")
        release.install(*(f"--values={file}" for file in files), SLOW, *arguments, chart=chart)
        with Load(release.login("billing", password)) as load:
            load.checkpoint("install the production values")
            yield Production(release, release.login("admin"), load)


@pytest.fixture(scope="class")
def production() -> Iterator[Production]:
    with installed_for_production("production") as installed:
        yield installed


class TestProduction:
    """The tests share one release and leave it as they found it. The records are compared after the last."""

    def test_install(self, production: Production) -> None:
        release, admin, billing = production.release, production.admin, production.load.client
        with pytest.raises(CommandError, match="violates PodSecurity"):
            release.kubectl("run", "unrestricted", "--image=goatq", "--dry-run=server")
        assert metadata(admin).cluster_id == release.secret("goatq-kraft", "cluster-id")
        assert set(metadata(admin).topics) - {"__consumer_offsets"} == {TOPIC, "private"}
        assert set(metadata(billing).topics) == {TOPIC}
        assert topic_config(admin, "min.insync.replicas") == "2"
        assert topic_config(admin, "retention.ms") == "86400000"
        with pytest.raises(CommandError, match="(?i)authentication"):
            release.goatq("topic list -X sasl.password=wrong")
        outside = metadata(billing | {"bootstrap.servers": f"{GUEST_IP}:30100"}).brokers.values()
        assert {f"{each.host}:{each.port}" for each in outside} == {f"{GUEST_IP}:{30100 + n}" for n in range(3)}
        release.helm("test")
        production.load.checkpoint("helm test")

    def test_delete_one_pod(self, production: Production) -> None:
        for name in ("goatq-broker-101", "goatq-1"):
            production.release.replace(name)
            seconds = production.release.pods.existing()[name].seconds_to_ready()
            production.load.checkpoint(f"delete {name}")
            print(f"TARGET 10 s: {name} was ready {seconds:.0f} s after its start")

    def test_roll(self, production: Production) -> None:
        production.load.checkpoint("before the roll")
        roll(production.release, production.admin, r"config.log\.retention\.hours=48", PROVISIONED)
        slowest = production.load.checkpoint("roll")
        print(f"TARGET 2 s: the roll delayed an acknowledgement by at most {slowest:.1f} s")

    def test_delete_all_pods(self, production: Production) -> None:
        production.release.replace(*production.release.pods.existing())
        production.load.checkpoint("delete all pods")

    def test_scale_brokers(self, production: Production) -> None:
        release, admin = production.release, production.admin
        before, address = release.pods.uids(), (GUEST_IP, 30100)
        certificate = ssl.get_server_certificate(address)
        release.upgrade(
            "broker.replicaCount=4", PROVISIONED, f"tls.autoGenerated.extraSans={{{GUEST_IP},kafka.example}}"
        )
        release.goatq("cluster balance --yes --wait=1m")
        wait_for_replicas_on(admin, {100, 101, 102, 103})
        production.load.checkpoint("grow to four brokers")
        release.upgrade("broker.replicaCount=3")
        assert all(103 not in partition.replicas for partition in metadata(admin).topics[TOPIC].partitions.values())
        assert {node["id"] for node in status(release)["nodes"]} == {0, 1, 2, 100, 101, 102}
        wait_for_replicas_on(admin, {100, 101, 102})
        production.load.checkpoint("drain and remove the fourth")
        wait_until("the certificate is new", lambda: ssl.get_server_certificate(address) != certificate, interval=5)
        assert release.pods.uids() == before, "scaling or a new certificate restarted a pod"

    def test_grow_onto_a_kept_volume(self, production: Production) -> None:
        production.release.upgrade("broker.replicaCount=4")
        production.release.goatq("cluster balance --yes --wait=1m")
        wait_for_replicas_on(production.admin, {100, 101, 102, 103})
        production.release.upgrade("broker.replicaCount=3")
        production.load.checkpoint("grow onto the fourth broker's volume, and shrink")

    def test_refused_drain(self, production: Production) -> None:
        release = production.release
        before = release.pods.uids()
        with pytest.raises(CommandError, match="pre-upgrade hooks failed"):
            release.upgrade("broker.replicaCount=2", "provisioning.waitTimeout=1m")
        assert release.pods.uids() == before
        release.goatq("cluster drain 102 --undo")
        production.load.checkpoint("refuse a drain")


def test_https_probes_and_a_reinstall() -> None:
    values = (SLOW, "--set=listeners.client.protocol=SASL_SSL,broker.replicaCount=1", f"--set={NO_DNS_WAIT}")
    with Release("reinstall") as release:
        release.install(*values)
        client = release.login("user1")
        create_topic(client)
        with Load(client) as load:
            release.upgrade("http.tls=true", "console.enabled=true")
            load.checkpoint("turn on HTTPS")
        release.helm("uninstall")
        release.wait_until_stopped()
        old_password = release.secret("goatq-user-passwords", "inter-broker-password")
        release.install(*values, "--set=sasl.interbroker.password=changed")
        load.verify(client)
        with pytest.raises(CommandError, match="(?i)authentication"):
            release.goatq(f"topic list -X sasl.password={old_password}")


def test_grow_from_one_controller_to_three() -> None:
    with Release("grow") as release:
        release.install(SLOW, f"--set={NO_DNS_WAIT}")
        create_topic(release.plaintext)
        with Load(release.plaintext) as load:
            load.checkpoint("install one node")
            with pytest.raises(CommandError, match="autoJoin"):
                release.upgrade("controller.replicaCount=3")
            release.upgrade("controller.autoJoin=true")
            load.checkpoint("turn on auto-join")
            release.upgrade("controller.replicaCount=3")
            assert status(release)["quorum"]["voters"] == [0, 1, 2]
            load.checkpoint("grow to three controllers")


def test_turn_on_tls_and_sasl_between_nodes() -> None:
    with Release("secure") as release:
        client = release.plaintext
        release.install(SLOW, f"--set=controller.replicaCount=3,{NO_DNS_WAIT}")
        create_topic(client)
        with Load(client) as load:
            load.checkpoint("install three plaintext nodes")
            for change in (
                "controller.controllerOnly=true",
                "listeners.client.protocol=SASL_SSL",
                "listenerMigration.step=use",
            ):
                with pytest.raises(CommandError, match="cannot change"):
                    release.upgrade(change, "broker.replicaCount=1")
            for step in ("open", "use", "close"):
                roll(release, client, f"listenerMigration.step={step}")
                load.checkpoint(f"listener migration: {step}")
            wait_for_replicas_on(client, {0, 1, 2})
        for name, pod in release.pods.existing().items():
            with pytest.raises(ConnectionRefusedError):
                socket.create_connection((pod.manifest["status"]["podIP"], 9093), timeout=60)
            log = release.kubectl("logs", name)
            for listener in ("SECURE_CONTROLLER", "SECURE_INTERNAL"):
                assert f'"listener":"{listener}","mechanism":"SCRAM-SHA-512"' in log


def test_upgrade_from_the_last_release() -> None:
    old_chart, old_tag = Path(os.environ["OLD_CHART"]), "0.8.0"
    registry.push_goatq(old_tag, os.environ["GOATQ_OLD"], old_chart)
    with installed_for_production("upgrade", f"--set=image.tag={old_tag}", chart=old_chart) as production:
        release, admin, load = production.release, production.admin, production.load

        def check(step: str, tag: str, level: int) -> None:
            pods = release.pods.existing().values()
            assert {pod.manifest["spec"]["containers"][0]["image"] for pod in pods} == {f"goatq:{tag}"}
            assert json.loads(release.goatq("cluster upgrade --dry-run --json --wait=1m"))["from"] == level
            assert metadata(admin).cluster_id == release.secret("goatq-kraft", "cluster-id")
            assert topic_config(admin, "min.insync.replicas") == "2"
            wait_for_replicas_on(admin, {100, 101, 102})
            load.checkpoint(step)

        release.upgrade("image.tag=", NO_DNS_WAIT)
        check("upgrade", registry.CURRENT_TAG, 5)
        release.helm("rollback")
        release.wait_for_rollout()
        check("roll back", old_tag, 5)
        release.upgrade("image.tag=", NO_DNS_WAIT, PROVISIONED)
        check("upgrade again", registry.CURRENT_TAG, 5)
        release.goatq("cluster upgrade --yes --wait=1m")
        release.replace("goatq-broker-101")
        check("raise the level, and replace a broker", registry.CURRENT_TAG, 6)


def test_change_the_protocols_with_a_full_stop() -> None:
    with Release("full-stop") as release:
        release.install(SLOW, f"--set=controller.replicaCount=3,{NO_DNS_WAIT}")
        create_topic(release.plaintext)
        with Load(release.plaintext) as load:
            load.checkpoint("install three plaintext nodes")
        secure = ("listeners.client.protocol=SASL_SSL", "listeners.controller.protocol=SASL_SSL")
        for change in (["controller.replicaCount=5"], secure):
            with pytest.raises(CommandError, match="cannot change"):
                release.upgrade(*change)
        release.stop()
        release.upgrade(*secure)
        load.verify(release.login("user1"))


def test_mutual_tls_from_own_secrets(tmp_path: Path) -> None:
    with Release("own-secrets") as release:
        ca, ca_key, certificate, key = (tmp_path / name for name in ("ca.crt", "ca.key", "tls.crt", "tls.key"))
        request = ("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes")
        names = f"subjectAltName=DNS:goatq.{release.namespace}.svc,DNS:*.goatq-headless.{release.namespace}.svc"
        signing = ("-CA", ca, "-CAkey", ca_key, "-addext", names, "-addext", "basicConstraints=CA:FALSE")
        run(*request, "-subj", "/CN=ca", "-out", ca, "-keyout", ca_key)
        run(*request, "-subj", "/CN=nodes", "-out", certificate, "-keyout", key, *signing)
        files = (f"--from-file={file}" for file in (ca, certificate, key))
        release.kubectl("create", "secret", "generic", "own", *files)
        logins = ("--from-literal=password-user1=secret", "--from-literal=cluster-id=x8gk-Cp2Qr2Y1mQmHcQf0w")
        release.kubectl("create", "secret", "generic", "logins", *logins)
        release.install(f"--values={VALUES}/own-secrets.yaml", SLOW)
        login = {"sasl.mechanism": "PLAIN", "sasl.username": "user1", "sasl.password": "secret"}
        cluster = metadata(release.plaintext | login | {"security.protocol": "SASL_SSL", "ssl.ca.location": str(ca)})
        assert cluster.cluster_id == "x8gk-Cp2Qr2Y1mQmHcQf0w"
        assert len(cluster.brokers) == 5
