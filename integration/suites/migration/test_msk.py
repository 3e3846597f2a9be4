"""Logins with Amazon MSK's IAM. No real MSK runs here: a listener records them, and AWS's own code checks them."""

import json
import os
import socket
import struct
from base64 import urlsafe_b64decode
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from io import BufferedIOBase
from pathlib import Path
from socketserver import StreamRequestHandler, ThreadingTCPServer
from threading import Thread
from unittest.mock import patch
from urllib.parse import parse_qsl, urlsplit

import pytest
from aws_msk_iam_sasl_signer.MSKAuthTokenProvider import generate_auth_token_from_credentials_provider
from botocore.auth import SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import EnvProvider

from launcher import TIMEOUT_S, Cluster, reserve_address, write_properties
from migration.commands import attempt

HOST = "127.0.0.1"
REGION = "eu-west-1"
ENVIRONMENT = {
    "AWS_ACCESS_KEY_ID": "AKIDEXAMPLE",
    "AWS_SECRET_ACCESS_KEY": "made/up+secret",
    "AWS_SESSION_TOKEN": "made/up+token==",
    "AWS_REGION": REGION,
    "AWS_EC2_METADATA_DISABLED": "true",
}
# The login module and the handler of each mechanism, as MSK's manual has them.
CLIENTS = {
    "AWS_MSK_IAM": (
        "software.amazon.msk.auth.iam.IAMLoginModule",
        {"sasl.client.callback.handler.class": "software.amazon.msk.auth.iam.IAMClientCallbackHandler"},
    ),
    "OAUTHBEARER": (
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule",
        {"sasl.login.callback.handler.class": "software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler"},
    ),
}
SASL_HANDSHAKE = 17
API_VERSIONS = 18
SASL_AUTHENTICATE = 36
SASL_AUTHENTICATION_FAILED = 58

each_mechanism = pytest.mark.parametrize("mechanism", CLIENTS)


@dataclass
class Login:
    mechanism: str
    message: bytes


class Msk(ThreadingTCPServer):
    """Records each login, and relays the other requests to a plaintext listener."""

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__((HOST, 0), Connection)
        self.address = f"{HOST}:{self.server_address[1]}"
        self.upstream = reserve_address()
        self.accepts = True
        self.connections = 0
        self.logins: list[Login] = []
        # The keys of requests that came without a login.
        self.premature: list[int] = []


def receive(stream: BufferedIOBase) -> bytes:
    """Returns the next frame, which is empty at the end."""
    return stream.read(int.from_bytes(stream.read(4)))


def sized(data: bytes, width: int = 4) -> bytes:
    return len(data).to_bytes(width) + data


class Connection(StreamRequestHandler):
    server: Msk
    mechanism = ""
    is_authenticated = False

    def handle(self) -> None:
        self.server.connections += 1
        host, port = self.server.upstream.split(":")
        with suppress(ConnectionError), socket.create_connection((host, int(port))) as upstream:
            responses = upstream.makefile("rb")
            while request := receive(self.rfile):
                key, version, correlation_id, name_size = struct.unpack_from(">hh4sh", request)
                body = request[10 + max(name_size, 0) :]
                if key == SASL_HANDSHAKE:
                    response = correlation_id + self.handshake(body)
                elif key == SASL_AUTHENTICATE:
                    assert version == 1
                    response = correlation_id + self.authenticate(body)
                elif key == API_VERSIONS or self.is_authenticated:
                    upstream.sendall(sized(request))
                    response = receive(responses)
                    if key == API_VERSIONS:
                        response = response.replace(versions(SASL_AUTHENTICATE, 2), versions(SASL_AUTHENTICATE, 1))
                else:
                    self.server.premature.append(key)
                    return
                self.wfile.write(sized(response))

    def handshake(self, body: bytes) -> bytes:
        self.mechanism = body[2:].decode()
        return struct.pack(">hi", 0, len(CLIENTS)) + b"".join(sized(name.encode(), 2) for name in CLIENTS)

    def authenticate(self, body: bytes) -> bytes:
        self.server.logins.append(Login(self.mechanism, body[4:]))
        no_lifetime = bytes(8)
        if not self.server.accepts:
            return SASL_AUTHENTICATION_FAILED.to_bytes(2) + sized(b"Access denied", 2) + sized(b"") + no_lifetime
        self.is_authenticated = True
        accepted = b'{"version":"2020_10_22","request-id":"1"}' if self.mechanism == "AWS_MSK_IAM" else b""
        return struct.pack(">hh", 0, -1) + sized(accepted) + no_lifetime


def versions(key: int, newest: int) -> bytes:
    """Returns a row of an ApiVersions response."""
    return struct.pack(">hhh", key, 0, newest)


@pytest.fixture(autouse=True)
def static_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nodes, commands and AWS's signer get only made-up keys, so none of them asks a metadata service."""
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    for name, value in ENVIRONMENT.items():
        monkeypatch.setenv(name, value)


@pytest.fixture
def msk(folder: Path) -> Iterator[Msk]:
    """Stands before a node with one record in the topic `orders`."""
    with Msk() as server:
        source = Cluster(folder, {}, ids=[1], name="source")
        node = source.nodes[1]
        node.settings |= {
            "listeners": f"{node.settings['listeners']},RELAYED://{server.upstream}",
            "advertised.listeners": f"PLAINTEXT://{node.address},RELAYED://{server.address}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,RELAYED:PLAINTEXT",
        }
        with source:
            source.goatq("topic", "create", "orders", "-p1")
            source.goatq("topic", "produce", "orders", "--value=1")
            Thread(target=server.serve_forever, daemon=True).start()
            yield server
            server.shutdown()
    assert server.premature == []


def node(folder: Path, allowed: str) -> Cluster:
    return Cluster(folder, {"mirror.allowed.credentials": allowed}, ids=[1])


def client_file(folder: Path, mechanism: str, options: str = "") -> Path:
    module, handler = CLIENTS[mechanism]
    settings = {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": mechanism,
        "sasl.jaas.config": f"{module} required{options};",
    }
    return write_properties(folder / "client.properties", settings | handler)


def mirror(msk: Msk, config: Path) -> list[str]:
    return ["mirror", "create", "m", f"--source={msk.address}", f"--source-config={config}"]


def signing_time(text: str) -> datetime:
    signed = datetime.fromisoformat(text)
    assert timedelta() <= datetime.now(UTC) - signed < timedelta(minutes=5)
    return signed


def query(url: str) -> dict[str, str]:
    return dict(parse_qsl(urlsplit(url).query, strict_parsing=True))


def token_url(token: str) -> str:
    assert set(token).isdisjoint("+/="), "a token is URL-safe Base64 without padding"
    return urlsafe_b64decode(token + "==").decode()


def check_bearer(message: bytes) -> None:
    header, auth, *rest = message.decode().split("\x01")
    assert (header, rest) == ("n,,", ["", ""])
    assert auth.startswith("auth=Bearer ")
    sent = token_url(auth.removeprefix("auth=Bearer "))
    with patch("botocore.auth.get_current_datetime", return_value=signing_time(query(sent)["X-Amz-Date"])):
        token, _ = generate_auth_token_from_credentials_provider(REGION, EnvProvider())
    expected = token_url(token)
    assert sent.partition("?")[0] == expected.partition("?")[0]
    assert query(sent)["User-Agent"].startswith("goatq/")
    assert query(sent) == query(expected) | {"User-Agent": query(sent)["User-Agent"]}


def check_json(message: bytes) -> None:
    sent = json.loads(message)
    request = AWSRequest(method="GET", url=f"https://{HOST}/", params={"Action": "kafka-cluster:Connect"})
    with patch("botocore.auth.get_current_datetime", return_value=signing_time(sent["x-amz-date"])):
        SigV4QueryAuth(EnvProvider().load(), "kafka-cluster", REGION, expires=900).add_auth(request)
    signed = {name.lower(): value for name, value in query(request.url).items()}
    assert sent.pop("user-agent").startswith("goatq/")
    assert sent == signed | {"version": "2020_10_22", "host": HOST}


def check_logins(msk: Msk, mechanism: str) -> None:
    logins = list(msk.logins)
    assert {login.mechanism for login in logins} == {mechanism}
    check = check_json if mechanism == "AWS_MSK_IAM" else check_bearer
    for login in logins:
        check(login.message)


@each_mechanism
@pytest.mark.parametrize("keys", ["temporary", "lasting"])
def test_a_command_signs_as_aws_does(
    msk: Msk, folder: Path, monkeypatch: pytest.MonkeyPatch, mechanism: str, keys: str
) -> None:
    if keys == "lasting":
        monkeypatch.delenv("AWS_SESSION_TOKEN")
    listed = attempt(msk.address, "topic", "list", f"--command-config={client_file(folder, mechanism)}")
    assert listed.returncode == 0, listed.stderr
    assert [topic["name"] for topic in json.loads(listed.stdout)] == ["orders"]
    check_logins(msk, mechanism)


@each_mechanism
def test_a_denied_login_gives_the_reason_and_no_secret(msk: Msk, folder: Path, mechanism: str) -> None:
    msk.accepts = False
    denied = attempt(msk.address, "topic", "list", f"--command-config={client_file(folder, mechanism)}")
    assert denied.returncode != 0
    assert "Access denied" in denied.stderr
    assert "made/up" not in denied.stdout + denied.stderr


@each_mechanism
def test_a_mirror_signs_as_aws_does_and_warns_of_iam(msk: Msk, folder: Path, mechanism: str) -> None:
    create = mirror(msk, client_file(folder, mechanism))
    with node(folder, "AWS_MSK_IAM") as copy:
        warnings = copy.goatq(*create, "--dry-run")["warnings"]
        assert any("logins and rights of Amazon MSK's IAM do not move" in warning for warning in warnings), warnings
        copy.goatq(*create)
        copy.goatq("mirror", "promote", "m", f"--timeout={TIMEOUT_S}")
        assert copy.partitions("orders")[0]["end_offset"] == 1
    check_logins(msk, mechanism)


@each_mechanism
@pytest.mark.parametrize("allowed", ["", "AWS_MSK_IAM@another.invalid"], ids=["unlisted", "other-host"])
def test_a_mirror_needs_the_operators_permission(msk: Msk, folder: Path, mechanism: str, allowed: str) -> None:
    create = mirror(msk, client_file(folder, mechanism))
    with node(folder, allowed) as copy:
        for options in ([], ["--dry-run"]):
            refused = attempt(copy.bootstrap, *create, *options)
            assert refused.returncode != 0
            assert "AWS_MSK_IAM must be listed in mirror.allowed.credentials" in refused.stderr
        assert copy.goatq("mirror", "status") == []
    assert msk.connections == 0


@each_mechanism
@pytest.mark.parametrize(
    ("option", "value", "remedy"),
    [
        ("awsProfileName", "shop", "aws configure export-credentials"),
        ("awsRoleArn", "arn:aws:iam::123456789012:role/shop", "aws sts assume-role"),
    ],
    ids=["profile", "role"],
)
def test_other_credentials_are_refused_with_a_remedy(
    msk: Msk, folder: Path, mechanism: str, option: str, value: str, remedy: str
) -> None:
    config = client_file(folder, mechanism, f' {option}="{value}"')
    with node(folder, "AWS_MSK_IAM") as copy:
        refusals = [
            attempt(msk.address, "topic", "list", f"--command-config={config}"),
            attempt(copy.bootstrap, *mirror(msk, config)),
        ]
    for refused in refusals:
        assert refused.returncode != 0
        assert f"{option} is not supported" in refused.stderr
        assert remedy in refused.stderr
    assert msk.connections == 0
