"""While a provider, a KDC or a file hangs, a node goes on with what it holds, reports the fault, and can be stopped."""

import os
import shutil
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from launcher import SHORT_SESSION_MS, Node, Process, reserve_address, reserve_port, write_properties
from security.harness import GOATQ, Settings, attempt, logins, run, start_node, wait_until
from security.providers import (
    CLAIMS,
    JWKS_URL,
    KERBEROS,
    OAUTH,
    REALM,
    SERVICE,
    IdentityProvider,
    jaas_keytab,
    jaas_oauth,
)

TOKEN_URL = "sasl.oauthbearer.token.endpoint.url"


def replace(path: Path, content: bytes | None) -> None:
    """Replaces a file at once. Without content it becomes a pipe, on which every reader hangs."""
    new = path.with_suffix(".new")
    if content is None:
        os.mkfifo(new)
    else:
        new.write_bytes(content)
    new.replace(path)


def fails(node: Node, credential: str) -> bool:
    return f'goatq_sasl_renewal_failed{{credential="{credential}"}} 1' in node.get("/metrics")


def expect_report(node: Node, credential: str, cause: str) -> None:
    wait_until(lambda: fails(node, credential), f"the metric of the {credential}")
    wait_until(lambda: cause in attempt(GOATQ, "cluster", "doctor", "-b", node.address), f"the doctor says {cause}")


def log_in(node: Node, settings: Settings) -> str:
    path = write_properties(node.folder / "client.properties", {"security.protocol": "SASL_PLAINTEXT"} | settings)
    address = str(node.settings["listeners"]).rsplit("//", 1)[1]
    return attempt(GOATQ, "topic", "list", "-b", address, "--command-config", path)


def log_in_with(node: Node, token: str) -> str:
    (node.folder / "token").write_text(token)
    return log_in(node, jaas_oauth(f"file:{node.folder}/token"))


def oauth_node(folder: Path, settings: Settings) -> Node:
    listeners = f"PLAINTEXT://{reserve_address()},SASL_PLAINTEXT://{reserve_address()}"
    return start_node(folder, CLAIMS | {"listeners": listeners, "sasl.enabled.mechanisms": "OAUTHBEARER"} | settings)


@contextmanager
def cluster(folder: Path, mechanism: str, settings: Settings, broker_settings: Settings) -> Iterator[tuple[Node, Node]]:
    """Yields a controller, and a broker that logs in to it again every few seconds."""
    port = reserve_port()
    shared = settings | {
        "cluster.id": "goats-goats-goats-goaw",
        "controller.quorum.voters": f"1@localhost:{port}",
        "listener.security.protocol.map": "CONTROLLER:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT",
        "sasl.enabled.mechanisms": mechanism,
        "connections.max.reauth.ms": SHORT_SESSION_MS,
    }
    first = {"node.id": 1, "process.roles": "controller", "listeners": f"CONTROLLER://localhost:{port}"}
    second = broker_settings | {"node.id": 2, "process.roles": "broker"}
    with start_node(folder / "1", shared | first) as controller, start_node(folder / "2", shared | second) as broker:
        yield controller, broker


def expect_new_session(controller: Node) -> None:
    before = logins(controller)
    wait_until(lambda: logins(controller) > before, "a new session")


def test_a_key_set_endpoint_that_hangs_or_sends_nonsense(tmp_path: Path) -> None:
    provider = IdentityProvider()
    provider.responds.clear()
    settings: Settings = {"sasl.oauthbearer.jwks.endpoint.refresh.ms": 200, "sasl.login.read.timeout.ms": 1000}
    with provider.serve() as url, oauth_node(tmp_path, settings | {JWKS_URL: url}) as node:
        expect_report(node, "key_set", "logins: node 1 reports: cannot renew the key set from 127.0.0.1")
        provider.responds.set()
        assert log_in_with(node, provider.token()) == "ok"
        provider.faults = [(200, "<html>")] * 1000
        expect_report(node, "key_set", "does not name a JSON Web Key Set")
        assert log_in_with(node, provider.token()) == "ok"
        provider.published, provider.faults = ["ES256"], []
        assert log_in_with(node, provider.token("ES256")) == "ok"
        assert "invalid_token" in log_in_with(node, provider.token())
        provider.responds.clear()
        wait_until(lambda: fails(node, "key_set"), "a fetch hangs")
        assert log_in_with(node, provider.token("ES256")) == "ok"
        node.stop()


def test_a_command_repeats_a_token_request(tmp_path: Path) -> None:
    provider = IdentityProvider()
    with provider.serve() as url, oauth_node(tmp_path, {JWKS_URL: url}) as node:
        client = jaas_oauth(url, "clientId=ada clientSecret=secret")
        assert log_in(node, client) == "ok"
        provider.faults = [(429, {}), (503, {}), (200, "<html>")]
        assert log_in(node, client) == "ok"
        provider.faults = [(503, {})] * 1000
        error = log_in(node, client | {"sasl.login.retry.backoff.max.ms": 300})
        assert "cannot get a token" in error and "503" in error and "running broker" not in error


def test_a_token_endpoint_that_hangs(tmp_path: Path) -> None:
    provider = IdentityProvider(lifetime=40)
    with provider.serve() as url:
        login = {"sasl.jaas.config": f"{OAUTH} clientId=kafka clientSecret=secret;", "sasl.login.read.timeout.ms": 500}
        settings = CLAIMS | login | {JWKS_URL: url, TOKEN_URL: url}
        with cluster(tmp_path, "OAUTHBEARER", settings, {}) as (controller, broker):
            provider.responds.clear()
            expect_report(broker, "token", "cannot renew the token from 127.0.0.1")
            expect_new_session(controller)
            broker.stop()


def test_a_token_file_that_hangs(tmp_path: Path) -> None:
    provider, path = IdentityProvider(), tmp_path / "token"
    path.write_text(provider.token())
    with provider.serve() as url:
        settings = CLAIMS | {"sasl.jaas.config": f"{OAUTH};", JWKS_URL: url, TOKEN_URL: f"file:{path}"}
        with cluster(tmp_path, "OAUTHBEARER", settings, {}) as (controller, broker):
            replace(path, None)
            expect_report(broker, "token", f"{path} did not arrive")
            expect_new_session(controller)
            replace(path, provider.token(jti="second").encode())
            wait_until(lambda: not fails(broker, "token"), "the node reads the new file")
            broker.stop()


def test_a_keytab_that_hangs_breaks_or_changes(tmp_path: Path, kdc: Path) -> None:
    path = tmp_path / "node.keytab"
    shutil.copy(kdc / "kafka.keytab", path)
    settings = {
        "listeners": f"PLAINTEXT://{reserve_address()},SASL_PLAINTEXT://localhost:{reserve_port()}",
        "sasl.enabled.mechanisms": "GSSAPI",
        "sasl.jaas.config": f'{KERBEROS} keyTab="{path}" principal="*";',
    }
    with start_node(tmp_path, settings) as node:
        for content, cause in [(b"nonsense", "cannot use the keytab"), (None, "did not arrive")]:
            replace(path, content)
            expect_report(node, "keytab", cause)
            assert log_in(node, jaas_keytab(kdc, "ada")) == "ok"
        replace(path, (kdc / "other.keytab").read_bytes())
        wait_until(lambda: log_in(node, jaas_keytab(kdc, "ada", service="other")) == "ok", "the new keytab applies")
        assert "invalid credentials" in log_in(node, jaas_keytab(kdc, "ada"))
        node.stop()


def test_a_kdc_that_hangs(tmp_path: Path, kdc: Path, kdc_process: Process) -> None:
    server = {"sasl.jaas.config": f'{KERBEROS} keyTab="{kdc}/kafka.keytab" principal="{SERVICE}";'}
    client = {"sasl.jaas.config": f'{KERBEROS} keyTab="{kdc}/brief.keytab" principal="brief@{REALM}";'}
    with cluster(tmp_path, "GSSAPI", server, client) as (controller, broker):
        kdc_process.send_signal(signal.SIGSTOP)
        try:
            expect_report(broker, "ticket", "cannot renew the Kerberos ticket for kafka@localhost")
            expect_new_session(controller)
        finally:
            kdc_process.send_signal(signal.SIGCONT)
        wait_until(lambda: not fails(broker, "ticket"), "a new ticket")
        expect_new_session(controller)
        broker.stop()


def test_a_new_truststore_for_the_provider_applies(tmp_path: Path) -> None:
    for name in ["old", "new"]:
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=login"
        run(*f"{request} -addext subjectAltName=IP:127.0.0.1 -keyout {name} -out {name}".split(), cwd=tmp_path)
    provider, module = IdentityProvider(), f'{OAUTH} ssl.truststore.location="{tmp_path}/old";'
    with (
        provider.serve(tmp_path / "new") as url,
        oauth_node(tmp_path, {JWKS_URL: url, "sasl.jaas.config": module}) as node,
    ):
        expect_report(node, "key_set", "certificate")
        replace(tmp_path / "old", (tmp_path / "new").read_bytes())
        wait_until(lambda: log_in_with(node, provider.token()) == "ok", "the node trusts the provider")
