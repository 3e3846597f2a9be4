"""Creates consumer groups that each have one member and one committed offset: groups.py PORT TOPIC COUNT.

Half use the classic protocol and half KIP-848. A client library would need threads and connections for every group.
"""

import socket
import struct
import sys
import time
from concurrent.futures import ThreadPoolExecutor

THREADS = 32
TIMEOUT_MS = 600_000
OFFSET_COMMIT, FIND_COORDINATOR, JOIN_GROUP, SYNC_GROUP, CONSUMER_GROUP_HEARTBEAT = 8, 10, 11, 14, 68
COORDINATOR_ERRORS = (14, 15, 16)


def int32(value: int) -> bytes:
    return struct.pack(">i", value)


def string(text: bytes) -> bytes:
    return struct.pack(">h", len(text)) + text


def compact(text: bytes) -> bytes:
    return bytes([len(text) + 1]) + text


def take_string(data: bytes) -> tuple[bytes, bytes]:
    end = 2 + int.from_bytes(data[:2], "big")
    return data[2:end], data[end:]


class Client:
    """One connection to each broker on loopback."""

    def __init__(self) -> None:
        self.connections: dict[int, socket.socket] = {}

    def call(self, port: int, key: int, version: int, body: bytes, error_at: int) -> bytes:
        """Returns the response after its error code, retrying while the coordinator loads."""
        if port not in self.connections:
            self.connections[port] = socket.create_connection(("127.0.0.1", port), timeout=120)
        request = struct.pack(">hhi", key, version, 0) + string(b"groups") + body
        for _ in range(300):
            self.connections[port].sendall(int32(len(request)) + request)
            with self.connections[port].makefile("rb") as stream:
                response = stream.read(int.from_bytes(stream.read(4), "big"))[4:][error_at:]
            (error,) = struct.unpack_from(">h", response)
            if error == 0:
                return response[2:]
            if error not in COORDINATOR_ERRORS:
                break
            time.sleep(0.2)
        raise RuntimeError(f"API {key} failed with error code {error}")

    def join_classic(self, port: int, group: bytes, topic: bytes) -> None:
        subscription = b"\0\0" + int32(1) + string(topic) + int32(-1)
        protocols = string(b"consumer") + int32(1) + string(b"range") + int32(len(subscription)) + subscription
        joined = self.call(port, JOIN_GROUP, 2, string(group) + int32(TIMEOUT_MS) * 2 + string(b"") + protocols, 4)
        generation, (_protocol, rest) = joined[:4], take_string(joined[4:])
        leader, _ = take_string(rest)
        self.call(port, SYNC_GROUP, 1, string(group) + generation + string(leader) + int32(0), 4)

    def join_consumer(self, port: int, group: bytes, topic: bytes) -> None:
        null, no_tags, no_items, one_item = b"\0", b"\0", b"\1", b"\2"
        member = compact(group) + compact(b"") + int32(0) + null * 2 + int32(TIMEOUT_MS)
        subscription = one_item + compact(topic) + null + no_items
        self.call(port, CONSUMER_GROUP_HEARTBEAT, 0, no_tags + member + subscription + no_tags, 5)


def create_groups(bootstrap: int, topic: bytes, numbers: range) -> None:
    client = Client()
    offsets = int32(1) + string(topic) + int32(1) + struct.pack(">iq", 0, 0) + string(b"")
    for number in numbers:
        group = b"%s-%d" % (topic, number)
        port = int.from_bytes(client.call(bootstrap, FIND_COORDINATOR, 0, string(group), 0)[-4:], "big")
        client.call(port, OFFSET_COMMIT, 5, string(group) + int32(-1) + string(b"") + offsets, -2)
        (client.join_classic if number % 2 else client.join_consumer)(port, group, topic)


def main() -> None:
    port, topic, count = int(sys.argv[1]), sys.argv[2].encode(), int(sys.argv[3])
    with ThreadPoolExecutor(THREADS) as pool:
        list(pool.map(lambda first: create_groups(port, topic, range(first, count, THREADS)), range(THREADS)))


if __name__ == "__main__":
    main()
