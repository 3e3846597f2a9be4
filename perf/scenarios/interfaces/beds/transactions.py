"""Many open transactions in one partition."""

from dataclasses import replace

from kafka.protocol.admin import DescribeProducersRequest, DescribeTransactionsRequest, ListTransactionsRequest
from kafka.protocol.producer import (
    AddOffsetsToTxnRequest,
    AddPartitionsToTxnRequest,
    EndTxnRequest,
    InitProducerIdRequest,
    TxnOffsetCommitRequest,
)

from archives import logs
from interfaces.bed import Bed, record_batch
from interfaces.rows import CONSTANT, LINEAR, NAME, Row, command, kafka, metrics, request

# The longest that a node allows by default.
TIMEOUT_MS = 900_000
TRANSACTION_KEY = 1


class Transactional:
    """A transactional producer that always writes to the same partitions."""

    def __init__(self, bed: Bed, name: str) -> None:
        self.bed = bed
        bed.client.coordinator(name, TRANSACTION_KEY)()
        given = bed.call(InitProducerIdRequest, 4, transactional_id=name, transaction_timeout_ms=TIMEOUT_MS)
        self.state = logs.Producer(given["producer_id"], given["producer_epoch"], 0, name)
        self.identity = {"transactional_id": name, "producer_id": self.state.id, "producer_epoch": self.state.epoch}

    def begin(self, topic: str, partitions: int = 1) -> None:
        """Writes a record to each partition."""
        fields = {**self.identity, "topics": [{"name": topic, "partitions": list(range(partitions))}]}
        self.bed.call(AddPartitionsToTxnRequest, 3, **{f"v3_and_below_{key}": value for key, value in fields.items()})
        self.bed.write([topic], record_batch(["paid"], self.state), partitions, self.state.transactional_id)
        self.state = replace(self.state, sequence=self.state.sequence + 1)

    def add_offset(self, group: str, topic: str) -> None:
        self.bed.call(AddOffsetsToTxnRequest, 3, group_id=group, **self.identity)
        topics = [{"name": topic, "partitions": [{"partition_index": 0, "committed_offset": 0}]}]
        self.bed.call(TxnOffsetCommitRequest, 3, group_id=group, topics=topics, **self.identity)

    def commit(self) -> None:
        self.bed.call(EndTxnRequest, 3, committed=True, **self.identity)


class Transactions(Bed):
    things = "open transactions"
    usual_size = 100

    def fill(self) -> None:
        self.names = self.new_names(self.size)
        self.topic = self.new_name()
        self.create_topic(self.topic)
        self.start_group_coordinator()
        for name in self.names:
            Transactional(self, name).begin(self.topic)
        self.producer = Transactional(self, self.new_name())

    def transact(self, group: str) -> None:
        self.producer.begin(self.topic)
        self.producer.add_offset(group, self.topic)
        self.producer.commit()

    def describe_producers(self, _: str) -> None:
        self.call(DescribeProducersRequest, 0, topics=[{"name": self.topic, "partition_indexes": [0]}])


ROWS: list[Row[Transactions]] = [
    request("DescribeTransactions, one", CONSTANT, DescribeTransactionsRequest, 0, transactional_ids=[NAME]),
    request("ListTransactions", LINEAR, ListTransactionsRequest, 0),
    kafka("DescribeProducers", LINEAR, Transactions.describe_producers),
    metrics(LINEAR),
    command("transaction list", LINEAR),
    command("transaction describe NAME", CONSTANT),
    kafka("A transaction with a record and an offset", CONSTANT, Transactions.transact),
    kafka("FindCoordinator and InitProducerId", CONSTANT, Transactional).on_new_names(20),
]
