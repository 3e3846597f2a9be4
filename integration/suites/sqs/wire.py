"""HTTP requests that no SDK would send, or would not abandon."""

import socket
from collections.abc import Mapping
from dataclasses import dataclass
from http import HTTPStatus
from http.client import HTTPResponse
from xml.etree import ElementTree

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from launcher import TIMEOUT_S, Node
from sqs.testbed import REGION, Key, address, endpoint


@dataclass(frozen=True)
class Response:
    status: int
    # The error's code as SDKs report it, or "ok".
    code: str


def headers(operation: str) -> dict[str, str]:
    return {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": f"AmazonSQS.{operation}"}


def signed_headers(node: Node, key: Key, operation: str, body: bytes) -> dict[str, str]:
    request = AWSRequest("POST", f"{endpoint(node)}/", headers(operation), body)
    SigV4Auth(Credentials(key.id, key.secret), "sqs", REGION).add_auth(request)
    return dict(request.headers)


def signed_get(node: Node, key: Key, path: str, **parameters: str) -> tuple[dict[str, str], str]:
    """Returns the headers, and the method with its target, of a request in the query protocol."""
    request = AWSRequest("GET", endpoint(node) + path, params=parameters)
    SigV4Auth(Credentials(key.id, key.secret), "sqs", REGION).add_auth(request)
    return dict(request.headers), f"GET {request.prepare().url.removeprefix(endpoint(node))}"


def begin(node: Node, fields: Mapping[str, object], target: str = "POST /") -> socket.socket:
    """Connects and sends the head of a request."""
    host, port = address(node).split(":")
    connection = socket.create_connection((host, int(port)), TIMEOUT_S)
    fields = {"Host": address(node), **fields}
    lines = [f"{target} HTTP/1.1", *(f"{name}: {value}" for name, value in fields.items())]
    connection.sendall("\r\n".join([*lines, "", ""]).encode())
    return connection


def send(node: Node, fields: Mapping[str, object], body: bytes) -> socket.socket:
    connection = begin(node, {**fields, "Content-Length": len(body)})
    connection.sendall(body)
    return connection


def read(connection: socket.socket) -> Response:
    """Reads the response, and closes the connection."""
    with connection, HTTPResponse(connection) as response:
        response.begin()
        body = response.read().decode()
    if response.status == HTTPStatus.OK:
        return Response(response.status, "ok")
    if body.startswith("<"):
        return Response(response.status, ElementTree.fromstring(body).findtext("{*}Error/{*}Code", ""))
    return Response(response.status, response.getheader("x-amzn-query-error", "").removesuffix(";Sender"))


def post(node: Node, fields: Mapping[str, object], body: bytes) -> Response:
    return read(send(node, fields, body))
