"""Three queues with many messages: waiting ones, delayed ones, and those of a FIFO queue."""

from itertools import batched

from interfaces.bed import Bed
from interfaces.beds.queues import pass_message
from interfaces.rows import CONSTANT, Row, command, console, sqs
from launcher import check

LONGEST_DELAY_S = 900


class Backlog(Bed):
    things = "messages"
    usual_size = 1000
    has_sqs = True

    def fill(self) -> None:
        self.names = self.new_names(1)
        self.delayed = self.new_name()
        self.fifo = f"{self.new_name()}.fifo"
        self.create(self.names[0], {})
        self.create(self.delayed, {}, DelaySeconds=LONGEST_DELAY_S)
        self.create(self.fifo, {"FifoQueue": "true", "ContentBasedDeduplication": "true"})

    def create(self, queue: str, attributes: dict[str, str], **parameters: object) -> None:
        self.sqs("CreateQueue", QueueName=queue, Attributes=attributes)
        for bodies in batched(self.new_names(self.size), 10):
            if queue == self.fifo:
                parameters["MessageGroupId"] = self.new_name()
            entries = [{"Id": body, "MessageBody": body, **parameters} for body in bodies]
            failed = self.sqs("SendMessageBatch", queue, Entries=entries).get("Failed")
            check(not failed, f"SendMessageBatch failed: {failed}")

    def pass_fifo_message(self, _: str) -> None:
        pass_message(self, self.fifo, MessageGroupId=self.new_name())


ROWS: list[Row[Backlog]] = [
    Row("SQS", "Send, receive and delete", CONSTANT, pass_message),
    Row("SQS", "Send, receive and delete, beside delayed", CONSTANT, lambda bed, _: pass_message(bed, bed.delayed)),
    Row("SQS", "Send, receive and delete, FIFO", CONSTANT, Backlog.pass_fifo_message),
    sqs("GetQueueAttributes", CONSTANT, AttributeNames=["All"]),
    console("GET queue?name=NAME", CONSTANT),
    command("queue describe NAME", CONSTANT),
    command("queue peek NAME --count 1", CONSTANT),
]
