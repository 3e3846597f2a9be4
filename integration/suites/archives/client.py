"""Single requests through kafka-python, with dictionaries for messages.

A stock producer or consumer hides what the archives must fix: sequences, batches, member ids and the replica to ask.
"""

from collections.abc import Callable, Iterator
from typing import Any

from kafka.admin import KafkaAdminClient
from kafka.errors import KafkaError, for_code
from kafka.protocol.metadata import FindCoordinatorRequest, MetadataRequest

from launcher import until

Message = dict[str, Any]
Target = int | Callable[[], int] | None
"""A node, a function that finds one for each attempt, or any node."""

CONCURRENT_TRANSACTIONS = 51


class NotYet(Exception):
    """A retriable error."""


def build(kind: Any, fields: Message) -> Any:
    def convert(name: str, value: Any) -> Any:
        field = kind.fields[name]
        return [build(field.data_class, item) for item in value] if value and field.is_struct_array() else value

    return kind(**{name: convert(name, value) for name, value in fields.items()})


def error_codes(message: Message) -> Iterator[int]:
    for name, value in message.items():
        if name.endswith("error_code") and value:
            yield value
        elif isinstance(value, list):
            yield from (code for item in value if isinstance(item, dict) for code in error_codes(item))


class Client:
    def __init__(self, bootstrap: str) -> None:
        self.admin = KafkaAdminClient(bootstrap_servers=bootstrap, reconnect_backoff_max_ms=200)

    def send(self, kind: Any, version: int, to: Target = None, /, **fields: Any) -> Message:
        """Sends a request once, and returns the response with its error codes."""
        request = build(kind, fields)
        request.API_VERSION = version
        node = to() if callable(to) else to
        connections = self.admin._manager

        async def exchange() -> Any:
            if node is not None and connections.cluster.broker_metadata(node) is None:
                await connections.cluster.request_update()
            return await connections.send(request, node_id=node)

        try:
            return dict(connections.run(exchange).to_dict(json=False))
        except KafkaError as error:
            raise NotYet(repr(error)) from error

    def call(self, kind: Any, version: int, to: Target = None, /, **fields: Any) -> Message:
        """Repeats a request until it succeeds. An error that is not retriable fails."""
        responses: list[Message] = []

        def succeeds() -> bool:
            response = self.send(kind, version, to, **fields)
            for code in error_codes(response):
                is_retriable = for_code(code).retriable or code == CONCURRENT_TRANSACTIONS
                raise (NotYet if is_retriable else AssertionError)(f"{for_code(code).__name__} in {response}")
            responses.append(response)
            return True

        until(f"{kind.__name__} succeeds", succeeds, (NotYet,))
        return responses[0]

    def topics(self, *names: str) -> dict[str, list[Message]]:
        """Returns the partitions of these topics, or of all."""
        topics = [{"name": name} for name in names] or None
        response = self.call(MetadataRequest, 9, topics=topics, allow_auto_topic_creation=False)
        return {
            topic["name"]: sorted(topic["partitions"], key=lambda partition: partition["partition_index"])
            for topic in response["topics"]
        }

    def leader(self, topic: str, partition: int = 0) -> Callable[[], int]:
        return lambda: int(self.topics(topic)[topic][partition]["leader_id"])

    def coordinator(self, key: str, key_type: int = 0) -> Callable[[], int]:
        return lambda: int(self.call(FindCoordinatorRequest, 3, key=key, key_type=key_type)["node_id"])
