"""Runs docs/operate/standby.md and a restore on two secured clusters, with applications."""

import secrets
import shutil
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from expect import report
from launcher import REPLICATED, Cluster, reserve_address, until
from recovery.applications import INVOICES, JOBS, ORDERS, PARTITIONS, PASSWORD, USER, Phase, read
from schemas.testbed import LISTENER
from sqs.secured.logins import await_outcome, create_key, secured_cluster
from sqs.testbed import Key, bodies, client

KEYS = "secrets.encryption.keys"
OLD_KEY, NEW_KEY = secrets.token_hex(32), secrets.token_hex(32)
SETTINGS = REPLICATED | {
    KEYS: OLD_KEY,
    "transaction.state.log.num.partitions": "3",
    "group.initial.rebalance.delay.ms": "0",
}


def site(folder: Path) -> Cluster:
    cluster = secured_cluster(folder, SETTINGS, 3)
    for node in cluster.nodes.values():
        node.settings[LISTENER] = reserve_address()
    return cluster


def source(cluster: Cluster) -> list[str]:
    return [f"--source={cluster.bootstrap}", f"--source-config={cluster.env['GOATQ_COMMAND_CONFIG']}"]


def compare(cluster: Cluster, other: Cluster) -> Any:
    config = other.env["GOATQ_COMMAND_CONFIG"]
    return cluster.goatq("cluster", "compare", f"--with-cluster={other.bootstrap}", f"--with-config={config}")


def add_user(cluster: Cluster, name: str) -> Key:
    password = cluster.nodes[1].folder / "password"
    password.write_text(PASSWORD)
    cluster.goatq("user", "create", name, f"--password-file={password}")
    resources = ["--topic=*", "--group=*", "--transactional-id=*", "--subject=*"]
    cluster.goatq("acl", "create", f"--allow-principal={name}", "--operation=All", *resources)
    return create_key(cluster, name)


def restart(cluster: Cluster, keys: str = OLD_KEY) -> None:
    cluster.kill()
    for node in cluster.nodes.values():
        node.settings[KEYS] = keys
    cluster.start(*cluster.nodes)
    cluster.goatq("cluster", "wait")


def switch(old: Cluster, new: Cluster) -> None:
    new.goatq("mirror", "promote", "dr")
    compare(new, old)


def assert_exact(cluster: Cluster, key: Key, phases: list[Phase]) -> None:
    """Finishes the waiting work. Each order then has one invoice, and each job has run once."""
    last = Phase("last", cluster, key)
    orders = sorted(order for phase in phases for order in phase.orders)
    with ThreadPoolExecutor() as pool:
        copier = pool.submit(last.copy)
        try:
            until("all orders are copied", lambda: len(read(cluster, INVOICES)) >= len(orders))
        finally:
            last.stopping.set()
        copier.result()
    assert read(cluster, ORDERS) == orders
    assert read(cluster, INVOICES) == orders
    sent = sorted(job for phase in phases for job in phase.sent)
    finished = [job for phase in phases for job in phase.finished]
    last.queue.expect(visible=len(sent) - len(finished))
    assert sorted(finished + bodies(last.queue.take(len(sent) - len(finished)))) == sent
    report(f"exact: {len(orders)} orders and {len(sent)} jobs")


def assert_reported(reversal: Any, lost: Phase) -> None:
    tails = [each for each in reversal["diverged"] if each["topic"] == ORDERS]
    offsets = [(it["partition"], offset) for it in tails for offset in range(it["first_offset"], it["last_offset"] + 1)]
    assert sorted(offsets) == sorted(lost.positions)
    assert {ORDERS, INVOICES} <= set(reversal["kept"])


def rotate_wipe_and_restore(cluster: Cluster, backups: Path) -> None:
    restart(cluster, f"{NEW_KEY},{OLD_KEY}")
    cluster.goatq("cluster", "encrypt-secrets")
    cluster.goatq("backup", "create", str(backups))
    cluster.kill()
    for node in cluster.nodes.values():
        shutil.rmtree(node.data)
    restart(cluster, NEW_KEY)
    cluster.goatq("backup", "restore", str(backups))
    cluster.goatq("cluster", "compare", f"--with-backup={backups}")


def test_drill(folder: Path) -> None:
    phases: list[Phase] = []

    @contextmanager
    def running(name: str, cluster: Cluster) -> Iterator[None]:
        report(name)
        phases.append(Phase(name, cluster, key))
        with phases[-1].running():
            yield

    with site(folder / "primary") as primary, site(folder / "standby") as standby:
        key, revoked = add_user(primary, USER), add_user(primary, "contractor")
        for topic in (ORDERS, INVOICES):
            primary.goatq("topic", "create", topic, f"--partitions={PARTITIONS}")
        for queue in (JOBS, "retired"):
            client(primary.nodes[1], key).create_queue(QueueName=queue, Attributes={"VisibilityTimeout": "3600"})
        with running("before", primary):
            standby.goatq("mirror", "create", "dr", *source(primary), "--copy=users,quotas,group-configs")
        switch(primary, standby)

        with running("planned", standby):
            standby.goatq("user", "delete", "contractor")
            standby.goatq("acl", "delete", "--principal=contractor")
            newcomer = add_user(standby, "newcomer")
            sqs = client(standby.nodes[1], key)
            sqs.delete_queue(QueueUrl=sqs.get_queue_url(QueueName="retired")["QueueUrl"])
            sqs.create_queue(QueueName="steps.fifo", Attributes={"FifoQueue": "true"})
            phases[-1].queue.call("set_queue_attributes", Attributes={"VisibilityTimeout": "1800"})
            assert primary.goatq("mirror", "reverse", "dr", *source(standby))["diverged"] == []
        switch(standby, primary)
        with running("returned", primary):
            assert standby.goatq("mirror", "reverse", "dr", *source(primary))["diverged"] == []
        until("the standby has caught up", lambda: compare(standby, primary), (AssertionError,))

        # The standby misses exactly one phase.
        standby.kill()
        with running("lost", primary):
            pass
        lost = phases.pop()
        primary.kill()
        restart(standby)
        standby.goatq("mirror", "promote", "dr", "--force")
        with running("forced", standby):
            restart(primary)
            assert_reported(primary.goatq("mirror", "reverse", "dr", *source(standby)), lost)
        switch(standby, primary)
        standby.kill()
        with running("recovered", primary):
            pass

        rotate_wipe_and_restore(primary, folder / "backups")
        with running("restored", primary):
            await_outcome(primary, newcomer, "ok")
            await_outcome(primary, revoked, "InvalidClientTokenId")
        assert phases[-1].queue.attributes()["VisibilityTimeout"] == "1800"
        urls = client(primary.nodes[1], key).list_queues()["QueueUrls"]
        assert sorted(url.rsplit("/", 1)[1] for url in urls) == [JOBS, "steps.fifo"]
        assert_exact(primary, key, phases)
