"""Relays between clients and brokers that can lose a response."""

import socket
import struct
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress


def frames(connection: socket.socket) -> Iterator[bytes]:
    with connection.makefile("rb") as stream:
        while size := stream.read(4):
            yield size + stream.read(int.from_bytes(size))


class Relays:
    """For each client id and API key in `to_lose`, the connection closes once in place of the broker's response."""

    def __init__(self) -> None:
        self.to_lose: set[tuple[str, int]] = set()

    @contextmanager
    def listen(self, port: int, broker_port: int) -> Iterator[None]:
        def accept() -> None:
            with suppress(OSError):
                while True:
                    threading.Thread(target=self.serve, args=(server.accept()[0], broker_port), daemon=True).start()

        with socket.create_server(("127.0.0.1", port)) as server:
            threading.Thread(target=accept, daemon=True).start()
            try:
                yield
            finally:
                server.shutdown(socket.SHUT_RDWR)

    def serve(self, client: socket.socket, broker_port: int) -> None:
        # Like Kafka, this handles a connection's requests one at a time. No application uses acks=0.
        with suppress(OSError), client, socket.create_connection(("127.0.0.1", broker_port)) as broker:
            responses = frames(broker)
            for request in frames(client):
                api_key, id_length = struct.unpack_from(">4xh6xh", request)
                kind = (request[14 : 14 + id_length].decode(), api_key)
                broker.sendall(request)
                if not (response := next(responses, None)):
                    return
                if kind in self.to_lose:
                    self.to_lose.discard(kind)
                    return
                client.sendall(response)
