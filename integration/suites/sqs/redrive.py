"""A queue with its dead-letter queue, and the move tasks that empty the latter."""

from dataclasses import dataclass
from typing import Any, Self

from launcher import Node, until
from sqs.testbed import ANY_KEY, Key, Queue


@dataclass(frozen=True)
class Redrive:
    source: Queue
    dead_letters: Queue

    @classmethod
    def create(cls, node: Node, key: Key = ANY_KEY, /, **attributes: str) -> Self:
        """Creates two queues. A message that fails once in the first goes to the second."""
        dead_letters = Queue.create(node, key, **attributes)
        source = Queue.create(node, key, **attributes, RedrivePolicy=dead_letters.as_dead_letter_queue(1))
        return cls(source, dead_letters)

    def fail(self, texts: list[str], **parameters: object) -> None:
        """Sends messages, and waits until they are the only dead letters."""
        self.source.send_all(texts, **parameters)
        self.source.take(len(texts), VisibilityTimeout=0)
        self.dead_letters.expect(visible=len(texts))

    def start(self, **parameters: object) -> str:
        started = self.dead_letters.sqs.start_message_move_task(SourceArn=self.dead_letters.arn, **parameters)
        return str(started["TaskHandle"])

    def cancel(self, handle: str) -> int:
        cancelled = self.dead_letters.sqs.cancel_message_move_task(TaskHandle=handle)
        return int(cancelled["ApproximateNumberOfMessagesMoved"])

    def tasks(self) -> list[dict[str, Any]]:
        """Returns the newest first."""
        listed = self.dead_letters.sqs.list_message_move_tasks(SourceArn=self.dead_letters.arn, MaxResults=10)
        return list(listed.get("Results", []))

    def await_end(self) -> dict[str, Any]:
        until("the move task has ended", lambda: self.tasks()[0]["Status"] not in ("RUNNING", "CANCELLING"))
        return self.tasks()[0]
