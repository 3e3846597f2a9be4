"""SASL logins. Only User:ada has any rights, so a produced record also proves the principal."""

import time
from types import SimpleNamespace

import pytest

from launcher import SHORT_SESSION_MS, reserve_port, write_properties
from security.harness import (
    AUTHORIZER,
    GOATQ,
    attempt,
    config_check,
    kcat,
    librdkafka,
    logins,
    run,
    start_node,
    wait_until,
)
from security.providers import (
    CLAIMS,
    ISSUER,
    JWKS_URL,
    KAFKA,
    KERBEROS,
    OAUTH,
    SERVICE,
    IdentityProvider,
    jaas_keytab,
    jaas_oauth,
)

PLAIN = f"{KAFKA}.plain.PlainLoginModule required"
SCRAM = f"{KAFKA}.scram.ScramLoginModule required"
PASSWORD_MECHANISMS = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]
PASSWORD = "a b;=,é"
JAVA_REFUSED = "SaslAuthenticationException"


def plaintext(port):
    return {"bootstrap.servers": f"localhost:{port}", "security.protocol": "SASL_PLAINTEXT"}


@pytest.fixture(scope="module")
def stores(tmp_path_factory):
    directory = tmp_path_factory.mktemp("stores")
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    for command in [
        f"{request} -subj /CN=ca -keyout ca.key -out ca.pem",
        (
            f"{request} -subj /CN=localhost -keyout server.pem -out server.pem -CA ca.pem -CAkey ca.key "
            "-addext subjectAltName=DNS:localhost,IP:127.0.0.1 -addext basicConstraints=CA:false"
        ),
    ]:
        run(*command.split(), cwd=directory)
    return directory


@pytest.fixture(scope="module")
def broker(tmp_path_factory, kdc, stores):
    """A node with a SASL_SSL listener for every mechanism, and a listener with other users and short sessions."""
    directory, port, short_port = tmp_path_factory.mktemp("node"), reserve_port(), reserve_port()
    (directory / "jaas.conf").write_text(f"""
        KafkaServer {{
            {PLAIN} user_ada = '{PASSWORD}';  // PLAIN users
            {SCRAM} username="ada" password="{PASSWORD}";
            {KERBEROS} useKeyTab=true storeKey=true keyTab="${{keytabs}}/kafka.keytab" principal="{SERVICE}";
        }};
        /* A listener's section replaces KafkaServer. */
        short.KafkaServer {{ {PLAIN} user_ada="short"; }};""")
    provider = IdentityProvider()
    with provider.serve() as token_url, provider.serve(stores / "server.pem") as jwks_url:
        settings = {
            "listeners": f"MAIN://127.0.0.1:{port},SHORT://127.0.0.1:{short_port}",
            "advertised.listeners": f"MAIN://localhost:{port},SHORT://localhost:{short_port}",
            "listener.security.protocol.map": "MAIN:SASL_SSL,SHORT:SASL_PLAINTEXT",
            "inter.broker.listener.name": "MAIN",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": stores / "server.pem",
            "sasl.enabled.mechanisms": ",".join([*PASSWORD_MECHANISMS, "OAUTHBEARER", "GSSAPI"]),
            "listener.name.short.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
            "listener.name.short.connections.max.reauth.ms": 3000,
            "listener.name.main.oauthbearer.sasl.jaas.config": f'{OAUTH} ssl.truststore.location="{stores}/ca.pem";',
            "listener.name.main.oauthbearer.sasl.server.callback.handler.class": (
                f"{KAFKA}.oauthbearer.OAuthBearerValidatorCallbackHandler"
            ),
            JWKS_URL: jwks_url,
            "sasl.kerberos.service.name": "kafka",
            "sasl.kerberos.principal.to.local.rules": "RULE:[2:$1-$2](batch-.*)s/batch-//L,DEFAULT",
            "delegation.token.secret.key": "token secret",
            "super.users": "User:ada",
        }
        env = {"KAFKA_OPTS": f"-Dkeytabs={kdc} -Djava.security.auth.login.config={directory}/jaas.conf"}
        with start_node(directory, AUTHORIZER | CLAIMS | settings, env) as node:
            tls = plaintext(port) | {"security.protocol": "SASL_SSL"}
            yield SimpleNamespace(
                node=node,
                provider=provider,
                token_url=token_url,
                java=tls | {"ssl.truststore.type": "PEM", "ssl.truststore.location": stores / "ca.pem"},
                librdkafka=tls | {"ssl.ca.location": f"{stores}/ca.pem", "broker.address.family": "v4"},
                short=plaintext(short_port) | {"broker.address.family": "v4"},
            )


@pytest.fixture
def goatq(tmp_path):
    """goatQ's own client, which reads the properties of both other clients."""

    def call(settings):
        path, address = write_properties(tmp_path / "client.properties", settings), settings["bootstrap.servers"]
        return attempt(GOATQ, "cluster", "status", "--bootstrap-server", address, "--command-config", path)

    return call


def jaas_password(mechanism, password, user="ada", options=""):
    module = PLAIN if mechanism == "PLAIN" else SCRAM
    return {
        "sasl.mechanism": mechanism,
        "sasl.jaas.config": f'{module} username="{user}" password="{password}" {options};',
    }


def librdkafka_password(mechanism, password):
    return {"sasl.mechanism": mechanism, "sasl.username": "ada", "sasl.password": password}


def librdkafka_token(token):
    return {"sasl.mechanism": "OAUTHBEARER", "oauth_cb": lambda _: (token, time.time() + 3600)}


@pytest.mark.parametrize("mechanism", PASSWORD_MECHANISMS)
def test_passwords(broker, java, goatq, mechanism):
    for password, expected in [(PASSWORD, "ok"), ("short", "wrong password")]:
        for client, settings in [
            (java, broker.java | jaas_password(mechanism, password)),
            (librdkafka, broker.librdkafka | librdkafka_password(mechanism, password)),
        ]:
            for result in [client(settings), goatq(settings)]:
                assert result == "ok" if expected == "ok" else expected in result
    assert PASSWORD not in broker.node.output()


def test_each_listener_has_its_own_mechanisms_and_users(broker, java):
    assert java(broker.short | jaas_password("PLAIN", "short")) == "ok"
    assert JAVA_REFUSED in java(broker.short | jaas_password("PLAIN", PASSWORD))
    assert "UnsupportedSaslMechanism" in java(broker.short | jaas_password("SCRAM-SHA-512", PASSWORD))


def test_clients_reauthenticate_on_an_open_connection(broker, java):
    settings = broker.short | jaas_password("SCRAM-SHA-256", PASSWORD)
    assert java(settings) == "ok"
    assert java(settings, "produce", "1") == "ok"
    after_the_session = time.monotonic() + 4
    settings = broker.short | librdkafka_password("PLAIN", "short") | {"retries": 0}
    assert librdkafka(settings, until=lambda: time.monotonic() > after_the_session) == "ok"


def test_oauth_client_credentials(broker, java, goatq):
    def client(name, secret):
        return broker.java | jaas_oauth(broker.token_url, f"clientId={name} clientSecret={secret} extension_pool=a")

    assert java(client("ada", "secret")) == goatq(client("ada", "secret")) == "ok"
    assert "AuthorizationException" in java(client("eve", "secret"))
    assert "invalid_client" in goatq(client("ada", "wrong"))
    oidc = {"method": "oidc", "client.id": "ada", "client.secret": "secret", "token.endpoint.url": broker.token_url}
    settings = {"sasl.mechanism": "OAUTHBEARER"} | {f"sasl.oauthbearer.{key}": value for key, value in oidc.items()}
    assert librdkafka(broker.librdkafka | settings) == goatq(broker.librdkafka | settings) == "ok"


@pytest.mark.parametrize(
    ("claims", "cause"),
    [
        ({}, None),
        ({"lifetime": -60}, "has expired"),
        ({"aud": "billing"}, "expected.audience"),
        ({"iss": "https://other.test"}, "expected.issuer"),
        ({"algorithm": "ES256"}, "not signed by a key in the JWKS"),
    ],
)
def test_bearer_tokens(broker, java, goatq, tmp_path, claims, cause):
    token = broker.provider.token(**claims)
    (tmp_path / "token").write_text(token)
    settings = broker.java | jaas_oauth(f"file:{tmp_path}/token")
    for result in [java(settings), goatq(settings), librdkafka(broker.librdkafka | librdkafka_token(token))]:
        assert "invalid_token" in result if cause else result == "ok"
    wait_until(lambda: not cause or cause in broker.node.output(), "the cause in the log")
    assert token not in broker.node.output()


def test_unsigned_tokens_are_refused(broker, java):
    claims = {"sub": "ada", "iss": ISSUER, "aud": "kafka"}
    options = " ".join(f'unsecuredLoginStringClaim_{name}="{value}"' for name, value in claims.items())
    unsecured = {"sasl.mechanism": "OAUTHBEARER", "sasl.jaas.config": f"{OAUTH} {options};"}
    assert "invalid_token" in java(broker.java | unsecured)
    assert "invalid_token" in librdkafka(broker.librdkafka | librdkafka_token(broker.provider.token("none")))


def test_signing_keys_rotate_and_outlast_the_provider(tmp_path):
    provider, port, provider_port = IdentityProvider(), reserve_port(), reserve_port()
    settings = {
        "listeners": f"SASL_PLAINTEXT://127.0.0.1:{port}",
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        JWKS_URL: f"http://127.0.0.1:{provider_port}",
    }

    def accepts(algorithm):
        connection = plaintext(port) | {"broker.address.family": "v4"}
        return librdkafka(connection | librdkafka_token(provider.token(algorithm))) == "ok"

    assert "refused" in config_check(tmp_path, CLAIMS | settings)
    with start_node(tmp_path, CLAIMS | settings):
        with provider.serve(port=provider_port):
            assert accepts("RS256")
            provider.published = ["ES256"]
            wait_until(lambda: accepts("ES256"), "the new key")
        assert not accepts("RS256")
        assert accepts("ES256")


def test_kerberos(broker, java, goatq, kdc):
    for client in [java, goatq]:
        assert client(broker.java | jaas_keytab(kdc, "ada")) == "ok"
        assert client(broker.java | jaas_keytab(kdc, "batch/ADA")) == "ok"
        assert "invalid credentials" in client(broker.java | jaas_keytab(kdc, "ada", service="other"))
    assert "AuthorizationException" in java(broker.java | jaas_keytab(kdc, "eve"))
    cached_ticket = broker.librdkafka | {"sasl.mechanism": "GSSAPI", "sasl.kerberos.min.time.before.relogin": 0}
    assert kcat(cached_ticket) == goatq(cached_ticket) == "ok"
    assert "invalid credentials" in kcat(cached_ticket | {"sasl.kerberos.service.name": "other"})


@pytest.mark.parametrize("mechanism", PASSWORD_MECHANISMS[1:])
def test_delegation_tokens(broker, java, goatq, mechanism):
    owner = broker.java | jaas_password("PLAIN", PASSWORD)
    token_id, hmac = java(owner, "create-token", "").split()
    holder = broker.java | jaas_password(mechanism, hmac, token_id, "tokenauth=true")
    assert java(holder) == goatq(holder) == "ok"
    assert JAVA_REFUSED in java(broker.java | jaas_password(mechanism, hmac, token_id))
    assert "UnsupportedByAuthentication" in java(holder, "create-token", "")
    assert java(owner, "renew-token", hmac) == java(owner, "expire-token", hmac) == "ok"
    assert JAVA_REFUSED in java(holder)
    assert hmac not in broker.node.output()


@pytest.fixture
def short_tokens():
    provider = IdentityProvider(lifetime=SHORT_SESSION_MS // 1000)
    with provider.serve() as url:
        yield SimpleNamespace(provider=provider, url=url)


@pytest.mark.parametrize("mechanism", ["OAUTHBEARER", "GSSAPI"])
def test_a_broker_logs_in_to_its_controller_and_renews_its_session(short_tokens, kdc, tmp_path_factory, mechanism):
    port, controller_port = reserve_port(), reserve_port()
    shared = {
        "cluster.id": "goats-goats-goats-goaw",
        "controller.quorum.voters": f"1@localhost:{controller_port}",
        "listener.security.protocol.map": "CONTROLLER:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT",
        "inter.broker.listener.name": "INTERNAL",
        "sasl.enabled.mechanisms": mechanism,
        "sasl.mechanism.controller.protocol": mechanism,
        "sasl.mechanism.inter.broker.protocol": mechanism,
        "sasl.jaas.config": f"""{OAUTH} clientId=kafka clientSecret=secret;
            {KERBEROS} keyTab="{kdc}/kafka.keytab" principal="{SERVICE}";""",
        "sasl.oauthbearer.token.endpoint.url": short_tokens.url,
        JWKS_URL: short_tokens.url,
        "connections.max.reauth.ms": SHORT_SESSION_MS,
        "super.users": "User:kafka",
    }

    def start(node_id, role, listener):
        own = {"node.id": node_id, "process.roles": role, "listeners": listener}
        return start_node(tmp_path_factory.mktemp(role), AUTHORIZER | CLAIMS | shared | own)

    with (
        start(1, "controller", f"CONTROLLER://localhost:{controller_port}") as controller,
        start(2, "broker", f"INTERNAL://localhost:{port}") as node,
    ):
        assert "User:kafka" in controller.output()
        if mechanism == "OAUTHBEARER":
            issued = short_tokens.provider.issued
            wait_until(lambda: short_tokens.provider.issued > issued, "a new token")
        before = logins(controller)
        wait_until(lambda: logins(controller) > before, "a new session")
        node.wait_ready()


def test_config_check_names_the_cause(tmp_path, kdc, stores):
    def keytab(path):
        return {"sasl.jaas.config": f'{KERBEROS} keyTab="{path}" principal="{SERVICE}";'}

    missing, broken = tmp_path / "missing", tmp_path / "broken"
    broken.write_text(f'KafkaServer {{\n{PLAIN} user_ada="hunter2"\n}};')
    rules = {"sasl.kerberos.principal.to.local.rules": "RULE:[1:$2]"}
    with IdentityProvider().serve(stores / "server.pem") as untrusted_url:
        for mechanism, settings, cause in [
            ("PLAIN", {"java.security.auth.login.config": missing}, "No such file"),
            ("PLAIN", {"java.security.auth.login.config": broken}, "line 3, column 1"),
            ("PLAIN", {"listener.name.sasl_plaintext.plain.sasl.jaas.config": f'{PLAIN} a="hunter2'}, "closing quote"),
            ("SCRAM-SHA-512", {"sasl.server.callback.handler.class": "example.Custom"}, "must be one of"),
            ("OAUTHBEARER", CLAIMS, JWKS_URL),
            ("OAUTHBEARER", CLAIMS | {JWKS_URL: f"file:{missing}"}, "No such file"),
            ("OAUTHBEARER", CLAIMS | {JWKS_URL: f"file:{broken}"}, "JSON Web Key Set"),
            ("OAUTHBEARER", CLAIMS | {JWKS_URL: untrusted_url}, "certificate"),
            ("OAUTHBEARER", {JWKS_URL: untrusted_url}, "expected.issuer"),
            ("GSSAPI", keytab(missing), "not found"),
            ("GSSAPI", keytab(kdc / "ada.keytab"), "No key table entry"),
            ("GSSAPI", keytab(kdc / "kafka.keytab") | rules, "invalid rule"),
        ]:
            listener = {"listeners": "SASL_PLAINTEXT://127.0.0.1:9092", "sasl.enabled.mechanisms": mechanism}
            result = config_check(tmp_path, listener | settings)
            assert cause in result and "hunter2" not in result
