"""Many idle connections, each with its own client id."""

from kafka.protocol.metadata import MetadataRequest

import frames
from interfaces.bed import Bed
from interfaces.rows import CONSTANT, LINEAR, Row, command, console, metrics, request

NO_TOPICS = frames.array([]) + b"\0"


class Connections(Bed):
    things = "connections"
    usual_size = 300

    def fill(self) -> None:
        self.names = self.new_names(self.size)
        for client_id in self.names:
            # The node learns a client id from a request.
            self.loop.run(self.connect(client_id).call(frames.METADATA, NO_TOPICS))


ROWS: list[Row[Connections]] = [
    request("Metadata", CONSTANT, MetadataRequest, 9, topics=[]),
    console("GET clients/connections", LINEAR),
    console("GET clients/traffic?interval=200ms", LINEAR),
    metrics(LINEAR),
    command("cluster connections", LINEAR),
    command("cluster connections --client-id NAME", LINEAR),
    command("cluster top --interval 200ms", LINEAR),
]
