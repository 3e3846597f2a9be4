"""Tiered storage, backups and restores through the clients for Azure and Google."""

from contextlib import closing
from pathlib import Path

import pytest

from launcher import Cluster, until
from tiering.clouds import Azure, Google, container_signature
from tiering.store import BUCKET
from tiering.test_faults import STEPS, TOPIC, Reader, Writer
from tiering.topic import MB, SETTINGS, Topic

# A larger object is uploaded in parts.
PART_BYTES = 8 << 20
Cloud = Azure | Google


def cluster_on(store: Cloud, folder: Path, name: str) -> Cluster:
    location = {"remote.log.storage.url": f"{store.scheme}://{BUCKET}/{name}", "remote.log.storage.options": ""}
    return Cluster(folder, SETTINGS | location, name=name, env=store.variables)


def segment_sizes(store: Cloud, prefix: str) -> list[int]:
    return [size for key, size in store.sizes().items() if key.startswith(prefix) and key.endswith(".segment")]


def compare_records(cluster: Cluster, end: int) -> None:
    reader = Reader(cluster, 0)
    with closing(reader.consumer):
        reader.read_to(end)
        reader.check_offsets(end)


@pytest.mark.parametrize("cloud", [Azure, Google])
def test_a_topic_is_tiered_backed_up_and_restored(folder: Path, cloud: type[Cloud]) -> None:
    with cloud(folder) as store:
        backups = f"{store.scheme}://{BUCKET}/backups"
        with cluster_on(store, folder, "first") as cluster:
            writer = Writer(Topic(cluster, TOPIC, MB), 36 * MB)
            cluster.goatq("topic", "alter", TOPIC, f"-csegment.bytes={10 * MB}")
            for _ in range(STEPS):
                writer.send_step()
            writer.flush()
            nodes = cluster.nodes.values()
            oldest = f"{TOPIC}-?/{0:020}.log"
            until("the oldest records are only remote", lambda: not any(any(n.data.glob(oldest)) for n in nodes))
            assert max(segment_sizes(store, "first/")) > PART_BYTES
            killed = cluster.kill_leader(TOPIC)
            compare_records(cluster, writer.end)
            cluster.start(killed)

            full = cluster.goatq("backup", "create", backups)["copied_bytes"]
            writer.send_step()
            writer.flush()
            assert 0 < cluster.goatq("backup", "create", backups)["copied_bytes"] < full / 4
            before = {key for key in store.sizes() if key.startswith("backups/")}
            cluster.goatq("backup", "prune", backups, "--keep=1")
            assert before - store.sizes().keys()
            cluster.goatq("backup", "verify", backups)

            cluster.goatq("topic", "delete", TOPIC)
            until("the topic's objects are deleted", lambda: not segment_sizes(store, "first/"))
        with cluster_on(store, folder, "second") as cluster:
            cluster.goatq("cluster", "wait", "--brokers=3")
            cluster.goatq("backup", "restore", backups)
            compare_records(cluster, writer.end)


def test_azure_takes_a_signature_and_names_a_wrong_key_or_container(folder: Path) -> None:
    with Azure(folder) as store, Cluster(folder, {}, ids=[1], env=store.variables) as cluster:
        backups = f"az://{BUCKET}"
        with pytest.raises(AssertionError, match="ContainerNotFound"):
            cluster.goatq("backup", "create", "az://missing")
        cluster.env["AZURE_STORAGE_ACCOUNT_KEY"] = "d3Jvbmcga2V5"
        with pytest.raises(AssertionError, match="403 Forbidden"):
            cluster.goatq("backup", "create", backups)
        signature = f"-osas_key={container_signature()}"
        for _ in range(2):
            cluster.goatq("backup", "create", backups, signature)
        before = store.sizes()
        cluster.goatq("backup", "prune", backups, "--keep=1", signature)
        assert before.keys() - store.sizes().keys()
