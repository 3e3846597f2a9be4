"""Many empty queues."""

from concurrent.futures import ThreadPoolExecutor

from interfaces.bed import Bed
from interfaces.rows import CONSTANT, DOCTOR, LINEAR, NAME, Row, command, console, metrics, sqs
from launcher import check


class Queues(Bed):
    things = "queues"
    usual_size = 100
    has_sqs = True

    def fill(self) -> None:
        self.names = self.new_names(self.size)
        with ThreadPoolExecutor(32) as pool:
            list(pool.map(self.create, self.names))

    def create(self, queue: str) -> None:
        self.sqs("CreateQueue", QueueName=queue)

    def delete(self, queue: str) -> None:
        self.sqs("DeleteQueue", queue)

    def delete_by_command(self, queue: str) -> None:
        """SQS deletes only the queues that it has created."""
        self.goatq("queue", "delete", queue)

    def set_attribute(self, queue: str) -> None:
        self.sqs("SetQueueAttributes", queue, Attributes={"VisibilityTimeout": str(self.random.randrange(60, 3600))})

    def pause_and_resume(self, queue: str) -> None:
        self.goatq("queue", "pause", queue)
        self.goatq("queue", "resume", queue)


def pass_message(bed: Bed, queue: str, **parameters: object) -> None:
    """Sends a message, and receives and deletes one. The queue stays as long as it was."""
    bed.sqs("SendMessage", queue, MessageBody=bed.new_name(), **parameters)
    messages = bed.sqs("ReceiveMessage", queue, WaitTimeSeconds=10).get("Messages")
    check(messages, f"{queue} returned no message")
    bed.sqs("DeleteMessage", queue, ReceiptHandle=messages[0]["ReceiptHandle"])


ROWS: list[Row[Queues]] = [
    Row("SQS", "GetQueueUrl", CONSTANT, lambda bed, queue: bed.sqs("GetQueueUrl", QueueName=queue)),
    Row("SQS", "ListQueues", LINEAR, lambda bed, _: bed.sqs("ListQueues")),
    sqs("GetQueueAttributes", CONSTANT, AttributeNames=["All"]),
    sqs("ListQueueTags", CONSTANT),
    Row("SQS", "Send, receive and delete", CONSTANT, pass_message),
    console("GET queues", LINEAR),
    console("GET queue?name=NAME", CONSTANT),
    metrics(LINEAR),
    command("queue list", LINEAR),
    command("queue describe NAME", CONSTANT),
    command("queue send NAME job", CONSTANT),
    DOCTOR,
    Row("SQS", "SetQueueAttributes", CONSTANT, Queues.set_attribute),
    Row("SQS", "CreateQueue", CONSTANT, Queues.create).on_new_names(5, after=Queues.delete),
    Row("SQS", "DeleteQueue", CONSTANT, Queues.delete).on_new_names(5, before=Queues.create),
    console("POST queues", CONSTANT, {"name": NAME}).on_new_names(3, after=Queues.delete_by_command),
    command("queue create NAME", CONSTANT).on_new_names(3, after=Queues.delete_by_command),
    Row("command", "queue pause NAME, and resume", CONSTANT, Queues.pause_and_resume),
    command("topic create NAME", CONSTANT).on_new_names(5, after=Bed.delete_topic),
]
