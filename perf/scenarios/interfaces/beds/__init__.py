"""Each kind of bed, with its rows."""

from typing import Any

from interfaces.bed import Bed
from interfaces.beds import (
    access,
    backlog,
    connections,
    copies,
    groups,
    members,
    partitions,
    patterns,
    queues,
    records,
    subjects,
    topics,
    transactions,
)
from interfaces.rows import Row

BEDS: dict[type[Bed], list[Row[Any]]] = {
    topics.Topics: topics.ROWS,
    partitions.Partitions: partitions.ROWS,
    records.Records: records.ROWS,
    groups.Groups: groups.ROWS,
    members.Members: members.ROWS,
    patterns.Patterns: patterns.ROWS,
    transactions.Transactions: transactions.ROWS,
    access.Users: access.ROWS,
    connections.Connections: connections.ROWS,
    queues.Queues: queues.ROWS,
    backlog.Backlog: backlog.ROWS,
    subjects.Subjects: subjects.SUBJECT_ROWS,
    subjects.Versions: subjects.VERSION_ROWS,
    copies.Copies: copies.ROWS,
}
