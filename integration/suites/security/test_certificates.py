"""Java and librdkafka clients log in by mutual TLS, with stores that keytool and openssl have just made."""

import json
import ssl
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from launcher import Node, reserve_port
from security.harness import AUTHORIZER, Java, Settings, librdkafka, run, start_node, wait_until

PASSWORD = "store-secret"
KEYTOOL = f"keytool -J-XX:TieredStopAtLevel=1 -noprompt -storepass {PASSWORD}"
SIGN = "openssl x509 -req -CAcreateserial -CA {0}.crt -CAkey {0}.key"
EC_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
# Both CAs have one name, so that Java offers the wrong CA's certificate and the broker has to refuse it.
COMMANDS = f"""
openssl req -x509 {EC_KEY} -subj /CN=CA -keyout ca.key -out ca.crt
openssl req -x509 {EC_KEY} -subj /CN=CA -keyout other.key -out other.crt
{KEYTOOL} -importcert -file ca.crt -storetype JKS -keystore trust.jks
{KEYTOOL} -genkeypair -keyalg RSA -dname CN=localhost -storetype JKS -keystore broker.jks -keypass key-secret
{KEYTOOL} -certreq -keystore broker.jks -keypass key-secret -file broker.csr
{SIGN.format("ca")} -in broker.csr -out broker.crt -days 2 -extfile extensions
{KEYTOOL} -importcert -alias ca -file ca.crt -keystore broker.jks
{KEYTOOL} -importcert -file broker.crt -keystore broker.jks -keypass key-secret
openssl req -new {EC_KEY} -subj /O=Example/CN=App -keyout app.key -out app.csr
{SIGN.format("ca")} -in app.csr -out app.crt -extfile extensions
{SIGN.format("ca")} -in app.csr -out no-extensions.crt
openssl pkcs12 -export -inkey ca.key -in ca.crt -name ca -passout pass:{PASSWORD} -out ca.p12
{KEYTOOL} -gencert -rfc -keystore ca.p12 -alias ca -startdate -2d -validity 1 -infile app.csr -outfile expired.crt
{SIGN.format("other")} -in app.csr -out wrong-ca.crt -extfile extensions
openssl pkcs12 -export -inkey app.key -in app.crt -passout pass:{PASSWORD} -out app.p12
{KEYTOOL} -importkeystore -srckeystore app.p12 -srcstorepass {PASSWORD} -deststoretype JKS -destkeystore app.jks
"""


@dataclass
class Broker:
    node: Node
    ports: dict[str, int]

    def java(self, listener: str, identity: str) -> Settings:
        files = self.node.folder
        settings = self.client(listener, identity) | {"ssl.truststore.location": files / "trust.jks"}
        if identity.endswith(".crt"):
            settings["ssl.keystore.type"] = "PEM"
            settings["ssl.keystore.key"] = (files / "app.key").read_text()
            settings["ssl.keystore.certificate.chain"] = (files / identity).read_text()
        return settings

    def librdkafka(self, listener: str, identity: str) -> Settings:
        files = self.node.folder
        settings = self.client(listener, identity) | {"ssl.ca.location": files / "ca.crt"}
        if identity.endswith(".crt"):
            settings |= {"ssl.key.location": files / "app.key", "ssl.certificate.location": files / identity}
        return settings

    def client(self, listener: str, identity: str) -> Settings:
        settings: Settings = {"bootstrap.servers": f"127.0.0.1:{self.ports[listener]}", "security.protocol": "SSL"}
        if identity.endswith((".p12", ".jks")):
            settings |= {"ssl.keystore.location": self.node.folder / identity, "ssl.keystore.password": PASSWORD}
        return settings

    def audited(self, event: str, field: str) -> list[str]:
        lines = [json.loads(line) for line in self.node.output().splitlines() if line.endswith("}")]
        return [line[field] for line in lines if line.get("event") == event]


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("certificates")
    (directory / "extensions").write_text("subjectAltName=IP:127.0.0.1\n")
    for command in COMMANDS.strip().splitlines():
        run(*command.split(), cwd=directory)
    return directory


@pytest.fixture
def broker(files: Path) -> Iterator[Broker]:
    """Has a TLS 1.3 listener with a JKS keystore, and a TLS 1.2 listener with a PKCS12 one."""
    ports = {"tls13": reserve_port(), "tls12": reserve_port()}
    settings = {
        "listeners": ",".join(f"{name.upper()}://127.0.0.1:{port}" for name, port in ports.items()),
        "listener.security.protocol.map": "TLS13:SSL,TLS12:SSL",
        "ssl.enabled.protocols": "TLSv1.3",
        "ssl.keystore.location": files / "broker.jks",
        "ssl.keystore.password": PASSWORD,
        "ssl.key.password": "key-secret",
        "ssl.truststore.location": files / "trust.jks",
        "ssl.truststore.password": PASSWORD,
        "ssl.client.auth": "required",
        "ssl.principal.mapping.rules": "RULE:^CN=(.*),O=Example$/$1/L,DEFAULT",
        "listener.name.tls12.ssl.enabled.protocols": "TLSv1.2",
        "listener.name.tls12.ssl.keystore.location": files / "app.p12",
        "super.users": "User:app",
    }
    with start_node(files, AUTHORIZER | settings) as node:
        yield Broker(node, ports)


def test_clients_log_in(broker: Broker, java: Java) -> None:
    for listener in broker.ports:
        assert java(broker.java(listener, "app.jks")) == "ok"
        for identity in ["app.p12", "app.crt", "no-extensions.crt"]:
            assert java(broker.java(listener, identity)) == "ok", (listener, identity)
            assert librdkafka(broker.librdkafka(listener, identity)) == "ok", (listener, identity)
    assert set(broker.audited("login", "principal")) == {"User:app"}


@pytest.mark.parametrize(
    ("identity", "reason"), [("expired.crt", "expired"), ("wrong-ca.crt", "BadSignature"), ("", "no certificates")]
)
def test_bad_certificates_are_refused(broker: Broker, java: Java, identity: str, reason: str) -> None:
    for listener in broker.ports:
        assert "SslAuthenticationException" in java(broker.java(listener, identity))
        assert "alert" in librdkafka(broker.librdkafka(listener, identity))
    wait_until(lambda: len(broker.audited("login_failed", "reason")) >= 4, "the audit events")
    assert all(reason in logged for logged in broker.audited("login_failed", "reason"))
    assert broker.audited("login", "principal") == []


def test_acls_apply_to_the_subject(broker: Broker, java: Java) -> None:
    assert "TopicAuthorizationException" in java(
        broker.java("tls13", "broker.jks") | {"ssl.key.password": "key-secret"}
    )
    assert set(broker.audited("denied", "principal")) == {"User:CN=localhost"}


def test_the_expiry_metric_agrees_with_openssl(broker: Broker, files: Path) -> None:
    for store, name in [("keystore", "broker.crt"), ("truststore", "ca.crt")]:
        end = subprocess.check_output(["openssl", "x509", "-noout", "-enddate", "-in", files / name], text=True)
        seconds = ssl.cert_time_to_seconds(end.strip().removeprefix("notAfter="))
        sample = f'goatq_tls_certificate_expiry_timestamp_seconds{{listener="TLS13",store="{store}"}} {seconds}'
        assert sample in broker.node.get("/metrics")
