"""Connections to an OAuth provider in a company's network: its own certificates, and a proxy."""

from contextlib import contextmanager

import pytest

from launcher import Process, reserve_address, reserve_port, write_properties
from security.harness import GOATQ, attempt, run, start_node, wait_until
from security.providers import ISSUER, IdentityProvider

OAUTH = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required"
# The proxy connects from this address, so a provider can tell its connections from direct ones.
PROXY_SOURCE = "127.0.0.2"


@pytest.fixture
def pem(tmp_path):
    """A key and its self-signed certificate. OpenSSL marks such a certificate as a CA."""
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=login"
    run(*f"{request} -addext subjectAltName=IP:127.0.0.1 -keyout both.pem -out both.pem".split(), cwd=tmp_path)
    return tmp_path / "both.pem"


@pytest.fixture
def proxy(tmp_path):
    """The address of a proxy that needs the user `ada` and the password `p4ss`."""
    port, config, log = reserve_port(), tmp_path / "proxy.conf", tmp_path / "proxy.log"
    config.write_text(f'Port {port}\nListen 127.0.0.1\nBind {PROXY_SOURCE}\nBasicAuth ada p4ss\nLogFile "{log}"\n')
    with Process(["tinyproxy", "-d", "-c", config], log):
        wait_until(lambda: "Accepting connections" in log.read_text(), "the proxy to start")
        yield f"127.0.0.1:{port}"


@contextmanager
def broker(folder, url, options):
    """Yields a function that fetches a token with the given JAAS options and logs in with it."""
    address = reserve_address()
    settings = {
        "listeners": f"PLAINTEXT://{reserve_address()},SASL_PLAINTEXT://{address}",
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config": f"{OAUTH} {options};",
        "sasl.oauthbearer.jwks.endpoint.url": url,
        "sasl.oauthbearer.expected.issuer": ISSUER,
        "sasl.oauthbearer.expected.audience": "kafka",
    }

    def login(options):
        client = {
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "OAUTHBEARER",
            "sasl.oauthbearer.token.endpoint.url": url,
            "sasl.login.retry.backoff.max.ms": 0,
            "sasl.jaas.config": f"{OAUTH} clientId=ada clientSecret=secret {options};",
        }
        path = write_properties(folder / "client.properties", client)
        return attempt(GOATQ, "topic", "list", "-b", address, "--command-config", path)

    with start_node(folder, settings):
        yield login


def use_proxy(monkeypatch, url):
    for name in ["HTTP_PROXY", "HTTPS_PROXY"]:
        monkeypatch.setenv(name, url)
    monkeypatch.setenv("NO_PROXY", "")


def test_the_login_module_has_the_tls_settings_of_a_client(tmp_path, pem):
    trust, identity = f'ssl.truststore.location="{pem}"', f'ssl.keystore.location="{pem}"'
    with IdentityProvider().serve(pem, client_ca=pem) as url, broker(tmp_path, url, f"{trust} {identity}") as login:
        assert login(f"{trust} {identity}") == "ok"
        assert "certificate" in login(identity)
        assert "token.endpoint.url failed" in login(trust)


def test_a_provider_behind_a_proxy(tmp_path, pem, proxy, monkeypatch):
    use_proxy(monkeypatch, f"http://ada:p4ss@{proxy}")
    trust = f'ssl.truststore.location="{pem}"'
    provider = IdentityProvider().serve(pem, only_from=PROXY_SOURCE)
    with provider as url, broker(tmp_path, url, trust) as login:
        assert login(trust) == "ok"
        use_proxy(monkeypatch, f"http://ada:wr0ng@{proxy}")
        refusal = login(trust)
        assert "token.endpoint.url" in refusal and "wr0ng" not in refusal
        use_proxy(monkeypatch, f"http://ada:p4ss@{proxy}")
        monkeypatch.setenv("NO_PROXY", "other.example")
        assert "token.endpoint.url failed" in login(trust), "loopback is excluded by default"


def test_only_keys_go_through_a_proxy_in_plain_text(tmp_path, proxy, monkeypatch):
    use_proxy(monkeypatch, f"http://ada:p4ss@{proxy}")
    with IdentityProvider().serve(only_from=PROXY_SOURCE) as url, broker(tmp_path, url, "") as login:
        wait_until(lambda: f"GET {url}" in (tmp_path / "proxy.log").read_text(), "the broker asks for the keys")
        assert "token.endpoint.url failed" in login("")
    assert "POST" not in (tmp_path / "proxy.log").read_text()


def test_a_provider_that_only_direct_connections_reach(tmp_path, pem, proxy, monkeypatch):
    use_proxy(monkeypatch, f"http://ada:p4ss@{proxy}")
    trust = f'ssl.truststore.location="{pem}"'
    with IdentityProvider().serve(pem, only_from="127.0.0.1") as url, broker(tmp_path, url, trust) as login:
        assert login(trust) == "ok"
    assert "CONNECT" not in (tmp_path / "proxy.log").read_text()
