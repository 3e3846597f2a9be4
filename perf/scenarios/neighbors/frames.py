"""Requests for what a stock client cannot do, or cannot do cheaply: stop reading, or stand in for a thousand."""

import asyncio
import base64
import hashlib
import hmac
import secrets
import ssl
import time
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import cache
from struct import pack, unpack_from

from crc32c import crc32c

# API keys with their versions.
PRODUCE, FETCH, METADATA, FIND_COORDINATOR = (0, 3), (1, 7), (3, 7), (10, 0)
SASL_HANDSHAKE, INIT_PRODUCER_ID, SASL_AUTHENTICATE, CONSUMER_GROUP_HEARTBEAT = (17, 1), (22, 0), (36, 0), (68, 0)
HEARTBEAT_WITH_PATTERN = (68, 1)
NULL = NO_TAGS = b"\0"
TIMEOUT_S = 30


class Refused(Exception):
    """A response with an error code."""


def check_code(response: bytes, position: int) -> None:
    if code := unpack_from(">h", response, position)[0]:
        raise Refused(f"error {code}")


def string(text: str) -> bytes:
    return pack(">h", len(text)) + text.encode()


def sized(data: bytes) -> bytes:
    return pack(">i", len(data)) + data


def array(items: Iterable[bytes]) -> bytes:
    listed = list(items)
    return pack(">i", len(listed)) + b"".join(listed)


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def compact(text: str) -> bytes:
    return varint(len(text) + 1) + text.encode()


def fetch(partitions: Mapping[str, list[int]], opens_session: bool) -> bytes:
    """Asks for the start of each partition, with the size limits of the Java consumer."""
    topics = (
        string(topic) + array(pack(">iqqi", index, 0, -1, 1 << 20) for index in indexes)
        for topic, indexes in partitions.items()
    )
    return pack(">iiiibii", -1, 500, 1, 50 << 20, 0, 0, 0 if opens_session else -1) + array(topics) + array([])


def first_produce(topic: str, partitions: list[int], id_and_epoch: bytes) -> bytes:
    """Writes one empty record to each partition, with acks=all."""
    record, now = b"\x0c\0\0\0\1\0\0", int(time.time() * 1000)
    body = pack(">hiqq", 0, 0, now, now) + id_and_epoch + pack(">i", 0) + array([record])
    batch = sized(bytes(8) + sized(pack(">ibI", -1, 2, crc32c(body)) + body))
    data = string(topic) + array(pack(">i", index) + batch for index in partitions)
    return pack(">hhi", -1, -1, TIMEOUT_S * 1000) + array([data])


@cache
def scram_client_key(password: str, salt: str, iterations: int) -> bytes:
    salted = hashlib.pbkdf2_hmac("sha256", password.encode(), base64.b64decode(salt), iterations)
    return hmac.digest(salted, b"Client Key", "sha256")


@dataclass
class Connection:
    client_id: str
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    async def read(self, size: int) -> bytes:
        async with asyncio.timeout(TIMEOUT_S):
            return await self.reader.readexactly(size)

    async def send(self, api: tuple[int, int], body: bytes) -> int:
        """Returns the size of the response's body, and leaves that unread."""
        self.writer.write(sized(pack(">hhi", *api, 0) + string(self.client_id) + body))
        return int.from_bytes((await self.read(8))[:4]) - 4

    async def call(self, api: tuple[int, int], body: bytes) -> bytes:
        return await self.read(await self.send(api, body))

    async def authenticate(self, message: str) -> str:
        response = await self.call(SASL_AUTHENTICATE, sized(message.encode()))
        check_code(response, 0)
        return response[8 + max(0, unpack_from(">h", response, 2)[0]) :].decode()

    async def log_in(self, user: str, password: str) -> None:
        check_code(await self.call(SASL_HANDSHAKE, string("SCRAM-SHA-256")), 0)
        first = f"n={user},r={secrets.token_hex(16)}"
        challenge = await self.authenticate(f"n,,{first}")
        fields = dict(item.split("=", 1) for item in challenge.split(","))
        key, final = scram_client_key(password, fields["s"], int(fields["i"])), f"c=biws,r={fields['r']}"
        signature = hmac.digest(hashlib.sha256(key).digest(), f"{first},{challenge},{final}".encode(), "sha256")
        proof = bytes(left ^ right for left, right in zip(key, signature, strict=True))
        await self.authenticate(f"{final},p={base64.b64encode(proof).decode()}")


@asynccontextmanager
async def connect(address: str, client_id: str, tls: ssl.SSLContext | None = None) -> AsyncIterator[Connection]:
    host, port = address.split(":")
    reader, writer = await asyncio.wait_for(asyncio.open_connection(host, int(port), ssl=tls), TIMEOUT_S)
    try:
        yield Connection(client_id, reader, writer)
    finally:
        writer.transport.abort()


class Member:
    """A member of a KIP-848 group, which accepts each assignment with its next heartbeat."""

    def __init__(self, connection: Connection, group: str, topics: list[str], pattern: str | None = None) -> None:
        self.connection, self.ids = connection, compact(group) + compact(secrets.token_hex(11))
        self.subscription = varint(len(topics) + 1) + b"".join(map(compact, topics))
        self.unchanged = NULL
        self.api = CONSUMER_GROUP_HEARTBEAT
        if pattern:
            self.subscription += compact(pattern)
            self.unchanged += NULL
            self.api = HEARTBEAT_WITH_PATTERN
        self.epoch, self.owned = 0, varint(1)

    async def heartbeat(self) -> None:
        changes = pack(">i", 300_000) + self.subscription if self.epoch == 0 else pack(">i", -1) + self.unchanged
        request = NO_TAGS + self.ids + pack(">i", self.epoch) + NULL * 2 + changes + NULL + self.owned + NO_TAGS
        response = await self.connection.call(self.api, request)
        check_code(response, 5)
        after_member_id = response[8 + max(1, response[8]) :]
        self.epoch, _interval, has_assignment = unpack_from(">iib", after_member_id)
        self.owned = after_member_id[9:-2] if has_assignment == 1 else NULL

    async def leave(self) -> None:
        self.epoch, self.owned = -1, NULL
        await self.heartbeat()
