"""Three secured nodes that the manual's guide has set up for two teams, and a client's ways into them."""

import base64
import json
import os
import subprocess
import urllib.error
import urllib.request
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from confluent_kafka import KafkaError, Producer

from launcher import TIMEOUT_S, Cluster, Node, goatq_binary, reserve_address, until, write_properties
from security.providers import CLAIMS, JWKS_URL, KAFKA
from sqs.secured.logins import ADMIN, PASSWORD, SCRAM_ADMIN, secured_cluster

REGISTRY = "schema.registry.listener"
SCRAM = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-256"}
SCHEMA = {"schema": '"string"'}
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def scram_file(user: str, password: str, options: str = "") -> dict[str, str]:
    module = f"{KAFKA}.scram.ScramLoginModule required"
    return SCRAM | {"sasl.jaas.config": f'{module} username="{user}" password="{password}" {options};'}


def team_cluster(folder: Path, jwks_url: str) -> Cluster:
    settings = {
        **SCRAM_ADMIN,
        **CLAIMS,
        JWKS_URL: jwks_url,
        "default.replication.factor": 3,
        "transaction.state.log.num.partitions": 3,
        "group.initial.rebalance.delay.ms": 0,
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,OAUTHBEARER",
        "sasl.oauthbearer.groups.claim.name": "groups",
        "delegation.token.secret.key": "a secret of the brokers",
    }
    cluster = secured_cluster(folder, settings, 3)
    write_properties(folder / "admin.properties", scram_file(ADMIN, PASSWORD))
    for number, node in cluster.nodes.items():
        node.settings[REGISTRY] = reserve_address()
        node.settings["broker.rack"] = f"zone-{number}"
    return cluster


@dataclass(frozen=True)
class Login:
    """One client's credentials, in the form that each interface takes."""

    cluster: Cluster
    librdkafka: dict[str, Any]
    file: Path
    authorization: str

    @classmethod
    def of_password(cls, cluster: Cluster, folder: Path, user: str, password: str) -> Login:
        settings = SCRAM | {"bootstrap.servers": cluster.bootstrap, "sasl.username": user, "sasl.password": password}
        file = write_properties(folder / f"{user}-login.properties", scram_file(user, password))
        return cls(cluster, settings, file, "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode())

    def goatq(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        target = {"GOATQ_BOOTSTRAP_SERVER": self.cluster.bootstrap, "GOATQ_COMMAND_CONFIG": str(self.file)}
        variables = target | {"PATH": os.environ["PATH"]}
        return subprocess.run([goatq_binary(), *arguments], env=variables, capture_output=True, text=True, check=False)

    def result(self, *arguments: str) -> Any:
        done = self.goatq(*arguments, "--json", "--yes")
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def http(self, url: str, body: object = None, method: str | None = None) -> tuple[int, Any]:
        headers = {"Authorization": self.authorization, "Content-Type": "application/json"}
        data = None if body is None else json.dumps(body).encode()
        try:
            with DIRECT.open(urllib.request.Request(url, data, headers, method=method), timeout=TIMEOUT_S) as response:
                return response.status, json.load(response)
        except urllib.error.HTTPError as refusal:
            with refusal:
                return refusal.code, json.load(refusal)

    def console(self, node: Node, route: str, body: object = None, method: str | None = None) -> tuple[int, Any]:
        return self.http(f"http://{node.http}/api/v1/{route}", body, method)

    def register(self, node: Node, subject: str) -> int:
        """Returns the status, once the registry has started."""
        url = f"http://{node.settings[REGISTRY]}/subjects/{subject}/versions"
        until("the registry serves", lambda: self.http(url, SCHEMA)[0] < 500)
        return self.http(url, SCHEMA)[0]


def send(producer: Producer, topic: str) -> str:
    """Writes one record. Returns "ok", or the name of its error."""
    errors: list[KafkaError | None] = []
    producer.produce(topic, b"record", on_delivery=lambda error, _: errors.append(error))
    producer.flush(TIMEOUT_S)
    return "ok" if errors[0] is None else errors[0].name()
