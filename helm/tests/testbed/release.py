"""A Helm release named goatq, in a namespace of its own that enforces Pod Security `restricted`."""

import base64
from pathlib import Path

from . import CHART, Object, run, wait_until
from .nodes import Nodes
from .pod import Pod


class Release:
    def __init__(self, nodes: Nodes, namespace: str) -> None:
        self.nodes, self.api, self.namespace = nodes, nodes.api, namespace
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.api.request("POST", "/api/v1/namespaces", {"metadata": {"name": namespace, "labels": labels}})
        self.plaintext = {"bootstrap.servers": f"goatq.{namespace}.svc:9092", "log_level": 2}

    def helm(self, command: str, *arguments: object) -> str:
        return run("helm", command, "goatq", "--namespace", self.namespace, *arguments)

    def kubectl(self, *arguments: object) -> str:
        return run("kubectl", "--namespace", self.namespace, *arguments)

    def install(self, *arguments: object, chart: Path = CHART) -> None:
        self.helm("install", chart, *arguments)
        self.wait_for_rollout()

    def upgrade(self, *settings: str) -> None:
        self.helm("upgrade", CHART, "--reuse-values", *(f"--set={setting}" for setting in settings))
        self.wait_for_rollout()

    def wait_for_rollout(self) -> None:
        def is_done(pool: Object) -> bool:
            counts = {pool["status"].get(key, 0) for key in ("replicas", "readyReplicas", "updatedReplicas")}
            is_current = pool["status"].get("observedGeneration") == pool["metadata"]["generation"]
            return bool(is_current) and counts == {pool["spec"]["replicas"]}

        path = f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets"
        wait_until("all pods are updated and ready", lambda: self.faults() or all(map(is_done, self.api.items(path))))
        assert not self.faults(), self.faults()

    def stop(self) -> None:
        self.kubectl("scale", "statefulset", "--all", "--replicas=0")
        wait_until("the nodes have stopped", lambda: not self.running())

    def pods(self) -> list[Pod]:
        """Returns every pod that has run here, oldest first."""
        return [pod for pod in list(self.nodes.pods.values()) if pod.namespace == self.namespace]

    def running(self) -> dict[str, Pod]:
        return {pod.name: pod for pod in self.pods() if pod.is_alive() and pod.spec["restartPolicy"] == "Always"}

    def faults(self) -> list[str]:
        """Returns the nodes' failures. A failed hook fails its Helm command."""
        return [fault for pod in self.pods() if pod.spec["restartPolicy"] == "Always" for fault in pod.faults]

    def goatq(self, command: str) -> str:
        return self.running()["goatq-0"].execute("goatq", *command.split())

    def secret(self, name: str, key: str) -> str:
        data = self.api.request("GET", f"/api/v1/namespaces/{self.namespace}/secrets/{name}")["data"]
        return base64.b64decode(data[key]).decode()

    def login(self, user: str, password: str = "") -> Object:
        return self.plaintext | {
            "security.protocol": "SASL_SSL",
            "ssl.ca.pem": self.secret("goatq-tls", "ca.crt"),
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": user,
            "sasl.password": password or self.secret("goatq-user-passwords", f"password-{user}"),
        }
