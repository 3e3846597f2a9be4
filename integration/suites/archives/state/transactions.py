"""Idempotent producers, and committed, aborted and open transactions with their group offsets."""

import time
from dataclasses import asdict, replace

from kafka.protocol.admin import DescribeTransactionsRequest
from kafka.protocol.producer import (
    AddOffsetsToTxnRequest,
    AddPartitionsToTxnRequest,
    EndTxnRequest,
    InitProducerIdRequest,
    TxnOffsetCommitRequest,
)

from archives import logs
from archives.client import Message, Target
from archives.logs import Producer
from archives.settings import INT_MAX
from archives.sites import Site
from launcher import until

# The first transaction is open at the kill, and overdue at every test. The second has the longest timeout, 25 days.
OPEN = {"overdue": 50_000, "patient": INT_MAX}


def coordinator(site: Site, name: str | None) -> Target:
    return site.client.coordinator(name, 1) if name else None


def identity(producer: Producer) -> Message:
    return {"transactional_id": producer.transactional_id, "producer_id": producer.id, "producer_epoch": producer.epoch}


def new_producer(site: Site, name: str | None = None, timeout_ms: int = 600_000) -> Producer:
    fields = {"transactional_id": name, "transaction_timeout_ms": timeout_ms}
    response = site.client.call(InitProducerIdRequest, 4, coordinator(site, name), **fields)
    return Producer(response["producer_id"], response["producer_epoch"], 0, name)


def describe(site: Site, name: str) -> Message:
    response = site.client.call(DescribeTransactionsRequest, 0, coordinator(site, name), transactional_ids=[name])
    return dict(response["transaction_states"][0])


def begin(site: Site, producer: Producer, topic: str) -> None:
    """Writes two records, and has the group of the topic's name commit the offset after them."""
    to = coordinator(site, producer.transactional_id)
    fields = identity(producer) | {"topics": [{"name": topic, "partitions": [0]}]}
    site.client.call(AddPartitionsToTxnRequest, 3, to, **{f"v3_and_below_{key}": it for key, it in fields.items()})
    logs.append(site, topic, logs.values("debit", "credit"), producer=producer, since_ms=logs.FUTURE_MS)
    site.client.call(AddOffsetsToTxnRequest, 3, to, group_id=topic, **identity(producer))
    offset = {"partition_index": 0, "committed_offset": site.manifest.topics[topic][0].end, "committed_metadata": ""}
    fields = identity(producer) | {"group_id": topic, "topics": [{"name": topic, "partitions": [offset]}]}
    site.client.call(TxnOffsetCommitRequest, 3, site.client.coordinator(topic), **fields)


def note_end(site: Site, name: str, topic: str, commits: bool) -> None:
    state = "CompleteCommit" if commits else "CompleteAbort"
    until(f"transaction {name} is {state}", lambda: describe(site, name)["transaction_state"] == state)
    partition = site.manifest.topics[topic][0]
    if commits:
        partition.records += partition.uncommitted[-2:]
        del partition.uncommitted[-2:]
        site.manifest.offsets[topic] = {f"{topic}/0": [partition.end, ""]}
    # The marker.
    partition.end += 1


def end(site: Site, producer: Producer, topic: str, commits: bool) -> None:
    name = str(producer.transactional_id)
    site.client.call(EndTxnRequest, 3, coordinator(site, name), committed=commits, **identity(producer))
    note_end(site, name, topic, commits)


def transact(site: Site, producer: Producer, topic: str, *outcomes: bool) -> None:
    for commits in outcomes:
        begin(site, producer, topic)
        end(site, producer, topic, commits)


def write_idempotent(site: Site, name: str) -> None:
    """A replica counts a producer's expiry from its last timestamp, so that is in the future."""
    producer = new_producer(site)
    for _ in range(2):
        before = replace(producer)
        records = logs.append(site, "idempotent", logs.values(name, name), producer=producer, since_ms=logs.FUTURE_MS)
    site.facts.setdefault("idempotent", []).append({"producer": asdict(before), "records": records})


def write(site: Site) -> None:
    site.create_topic("idempotent")
    write_idempotent(site, "in a producer snapshot")
    site.create_topic("payments", logs.ROLLING)
    transact(site, new_producer(site, "payer"), "payments", True, False, True, False, False, True)
    for name in OPEN:
        site.create_topic(name)


def write_late(site: Site) -> None:
    write_idempotent(site, "after the recovery point")
    payer = new_producer(site, "payer")
    transact(site, payer, "payments", True, False)
    site.facts["payer"] = asdict(payer)


def write_last(site: Site) -> None:
    for name, timeout_ms in OPEN.items():
        producer = new_producer(site, name, timeout_ms)
        transact(site, producer, name, True)
        site.facts[name] = {"due": time.time() + timeout_ms / 1000}
        begin(site, producer, name)
        site.facts[name]["producer"] = asdict(producer)
        assert describe(site, name)["transaction_state"] == "Ongoing"


def check(site: Site) -> None:
    """Ends the open transactions, so that the later checks can read their topics."""
    for name in OPEN:
        left_s = site.facts[name]["due"] - time.time()
        if left_s > 60:
            assert describe(site, name)["transaction_state"] == "Ongoing"
            found = logs.read(site, name, 0, site.client.leader(name)())
            assert found.records == site.manifest.topics[name][0].records
            end(site, Producer(**site.facts[name]["producer"]), name, commits=True)
        else:
            note_end(site, name, name, commits=False)
            # A coordinator that is killed while it aborts writes the marker again.
            partition = site.manifest.topics[name][0]
            partition.end = max(partition.end, logs.read(site, name, 0, site.client.leader(name)()).end)
    payer = describe(site, "payer")
    expected = site.facts["payer"]
    assert (payer["producer_id"], payer["producer_epoch"]) == (expected["id"], expected["epoch"])
    assert payer["transaction_state"] == "CompleteAbort"
    for last in site.facts["idempotent"]:
        retry = logs.encode(last["records"], Producer(**last["producer"]))
        assert logs.send(site, "idempotent", 0, retry) == last["records"][0][0], "a retry was stored again"


def resume(site: Site) -> None:
    transact(site, Producer(**site.facts["payer"]), "payments", True)
    used = [site.facts["payer"]["id"], *(it["producer"]["id"] for it in site.facts["idempotent"])]
    used += [site.facts[name]["producer"]["id"] for name in OPEN]
    assert new_producer(site).id > max(used)
