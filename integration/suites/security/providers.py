"""The servers that vouch for clients: MIT's KDC, and an OAuth token endpoint with its JWKS."""

import base64
import json
import ssl
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import jwt
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from launcher import Process, reserve_port
from security.harness import Settings, attempt, run, wait_until

REALM = "GOATQ.TEST"
ISSUER = "https://issuer.test"
SERVICE = f"kafka/localhost@{REALM}"
# The lifetime of the tickets of the principal "brief".
BRIEF_SECONDS = 50
KAFKA = "org.apache.kafka.common.security"
OAUTH = f"{KAFKA}.oauthbearer.OAuthBearerLoginModule required"
KERBEROS = "com.sun.security.auth.module.Krb5LoginModule required"
JWKS_URL = "sasl.oauthbearer.jwks.endpoint.url"
CLAIMS = {"sasl.oauthbearer.expected.issuer": ISSUER, "sasl.oauthbearer.expected.audience": "other,kafka"}


def jaas_oauth(url: str, options: str = "") -> Settings:
    return {
        "sasl.mechanism": "OAUTHBEARER",
        "sasl.jaas.config": f"{OAUTH} {options};",
        "sasl.login.callback.handler.class": f"{KAFKA}.oauthbearer.OAuthBearerLoginCallbackHandler",
        "sasl.oauthbearer.token.endpoint.url": url,
    }


def jaas_keytab(kdc: Path, principal: str, service: str = "kafka") -> Settings:
    options = f'useKeyTab=true keyTab="{kdc}/{principal.split("/")[0]}.keytab" principal="{principal}@{REALM}"'
    return {"sasl.mechanism": "GSSAPI", "sasl.jaas.config": f"{KERBEROS} {options} serviceName={service};"}


@contextmanager
def start_kdc(directory: Path) -> Iterator[Process]:
    """Runs a KDC, and writes krb5.conf and a NAME.keytab for each principal. The environment must name that file."""
    address = f"127.0.0.1:{reserve_port()}"
    (directory / "krb5.conf").write_text(f"""[libdefaults]
default_realm = {REALM}
dns_lookup_kdc = false
dns_canonicalize_hostname = false
qualify_shortname = ""
[realms]
{REALM} = {{
  kdc = {address}
  kdc_listen = {address}
  kdc_tcp_listen = {address}
  database_name = {directory}/database
  key_stash_file = {directory}/stash
}}
""")
    run("kdb5_util", "create", "-s", "-P", "master")
    for principal in [SERVICE, "other/localhost", "ada", "eve", "batch/ADA", "brief"]:
        lifetime = BRIEF_SECONDS if principal == "brief" else 86400
        run("kadmin.local", "addprinc", "-randkey", "-maxlife", f"{lifetime} seconds", principal)
        run("kadmin.local", "ktadd", "-k", directory / f"{principal.split('/')[0]}.keytab", principal)
    with Process(["krb5kdc", "-n"], directory / "kdc.log") as process:
        wait_until(lambda: attempt("kinit", "-kt", directory / "ada.keytab", "ada") == "ok", "the KDC to start")
        yield process


class IdentityProvider:
    """Issues tokens to any client whose secret is "secret", and publishes the keys named in `published`."""

    def __init__(self, lifetime: int = 3600) -> None:
        self.keys: dict[str, rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey] = {
            "RS256": rsa.generate_private_key(65537, 2048),
            "ES256": ec.generate_private_key(ec.SECP256R1()),
        }
        self.published = ["RS256"]
        # The lifetime of the tokens from the endpoint, and how many it has issued.
        self.lifetime = lifetime
        self.issued = 0
        # Requests hang while this is clear.
        self.responds = threading.Event()
        self.responds.set()
        # The statuses and documents that replace the next responses.
        self.faults: list[tuple[int, object]] = []

    def token(self, algorithm: str = "RS256", lifetime: int = 3600, **claims: object) -> str:
        now = int(time.time())
        claims = {"iss": ISSUER, "aud": "kafka", "sub": "ada", "iat": now - 600, "exp": now + lifetime} | claims
        return jwt.encode(claims, self.keys.get(algorithm, ""), algorithm, {"kid": algorithm})

    def jwks(self) -> object:
        keys = ((name, jwt.get_algorithm_by_name(name), self.keys[name].public_key()) for name in self.published)
        return {"keys": [algorithm.to_jwk(key, as_dict=True) | {"kid": name} for name, algorithm, key in keys]}

    @contextmanager
    def serve(
        self, key_and_certificate: Path | None = None, port: int = 0, client_ca: Path | None = None, only_from: str = ""
    ) -> Iterator[str]:
        """Yields the URL, which answers GET with the JWKS and POST with a token."""
        provider = self

        class Server(ThreadingHTTPServer):
            def verify_request(self, request: object, client_address: Any) -> bool:
                return only_from in ("", client_address[0])

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.respond(200, provider.jwks())

            def do_POST(self) -> None:
                form = self.rfile.read(int(self.headers["Content-Length"]))
                client, secret = base64.b64decode(self.headers["Authorization"].split()[1]).decode().split(":")
                if secret == "secret" and b"grant_type=client_credentials" in form:
                    provider.issued += 1
                    self.respond(200, {"access_token": provider.token(lifetime=provider.lifetime, sub=client)})
                else:
                    self.respond(401, {"error": "invalid_client"})

            def respond(self, status: int, document: object) -> None:
                provider.responds.wait()
                if provider.faults:
                    status, document = provider.faults.pop(0)
                body = json.dumps(document).encode()
                self.send_response_only(status)
                self.send_header("Content-Length", str(len(body)))
                self.send_header("Content-Type", "application/json")
                self.end_headers()
                self.wfile.write(body)

        with Server(("127.0.0.1", port), Handler) as server:
            if key_and_certificate:
                context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
                context.load_cert_chain(key_and_certificate)
                if client_ca:
                    context.load_verify_locations(client_ca)
                    context.verify_mode = ssl.CERT_REQUIRED
                server.socket = context.wrap_socket(server.socket, server_side=True)
            threading.Thread(target=server.serve_forever, args=[0.05]).start()
            try:
                yield f"{'https' if key_and_certificate else 'http'}://127.0.0.1:{server.server_port}/"
            finally:
                self.responds.set()
                server.shutdown()
