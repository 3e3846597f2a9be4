"""A Helm release named goatq, in a namespace of its own that enforces Pod Security `restricted`."""

import base64
import os
import secrets
from pathlib import Path
from typing import Self

from . import CHART, CommandError, Object, run, wait_until
from .api import Api
from .pods import Pods

# The longest that one step may take on a busy machine, in seconds.
TIMEOUT = 900


class Release:
    def __init__(self, name: str) -> None:
        self.api, self.namespace = Api(), f"{name}-{secrets.token_hex(2)}"
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.api.create("/api/v1/namespaces", {"metadata": {"name": self.namespace, "labels": labels}})
        self.pods = Pods(self.api, self.namespace)
        self.plaintext = {
            "bootstrap.servers": f"goatq.{self.namespace}.svc:9092",
            "log_level": 2,
            # A connection attempt to a deleted pod gets no response, and librdkafka waits 30 seconds by default.
            "socket.connection.setup.timeout.ms": 10_000,
        }

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        """Saves the logs, and frees the guest's CPU for the next release."""
        if error:
            # pytest reports it only at the end of a long run.
            print(repr(error))
        faults = list(self.pods.faults)
        logs = Path(os.environ["TESTBED"], self.namespace)
        logs.mkdir()
        self.pods.save_logs(logs)
        (logs / "events.log").write_text(self.kubectl("events"))
        self.kubectl("delete", "statefulsets,jobs", "--all")
        self.kubectl("delete", "pods", "--all", "--now")
        assert not faults, faults

    def helm(self, command: str, *arguments: object) -> str:
        try:
            return run("helm", command, "goatq", "--namespace", self.namespace, f"--timeout={TIMEOUT}s", *arguments)
        except CommandError as error:
            error.add_note(self.kubectl("get", "pods"))
            raise

    def kubectl(self, *arguments: object) -> str:
        return run("kubectl", "--namespace", self.namespace, *arguments)

    def install(self, *arguments: object, chart: Path = CHART) -> None:
        self.helm("install", chart, *arguments)
        self.wait_for_rollout()

    def upgrade(self, *settings: str) -> None:
        self.helm("upgrade", CHART, "--reuse-values", "--wait", *(f"--set={setting}" for setting in settings))
        self.wait_for_rollout()

    def wait_for_rollout(self) -> None:
        def is_done() -> bool:
            assert not self.pods.faults, self.pods.faults
            pods = self.pods.existing().values()
            pools = self.api.items(f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets")
            return all(map(is_rolled_out, pools)) and all(pod.is_available for pod in pods)

        wait_until("all pods are updated and ready", is_done, TIMEOUT)

    def replace(self, *names: str) -> None:
        """Deletes pods, and waits until their successors are ready."""
        old = {self.pods.existing()[name].uid for name in names}
        self.kubectl("delete", "pod", "--wait=false", *names)

        def are_replaced() -> bool:
            return not old & self.pods.uids() and self.pods.existing().keys() >= set(names)

        wait_until("new pods exist", are_replaced, TIMEOUT)
        self.wait_for_rollout()

    def stop(self) -> None:
        self.kubectl("scale", "statefulset", "--all", "--replicas=0")
        self.wait_until_stopped()

    def wait_until_stopped(self) -> None:
        wait_until("the nodes have stopped", lambda: not self.pods.existing(), TIMEOUT)

    def goatq(self, command: str) -> str:
        return self.kubectl("exec", "goatq-0", "--", "goatq", *command.split())

    def secret(self, name: str, key: str) -> str:
        data = self.api.get(f"/api/v1/namespaces/{self.namespace}/secrets/{name}")["data"]
        return base64.b64decode(data[key]).decode()

    def login(self, user: str, password: str = "") -> Object:
        return self.plaintext | {
            "security.protocol": "SASL_SSL",
            "ssl.ca.pem": self.secret("goatq-tls", "ca.crt"),
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": user,
            "sasl.password": password or self.secret("goatq-user-passwords", f"password-{user}"),
        }


def is_rolled_out(pool: Object) -> bool:
    counts = {pool["status"].get(key, 0) for key in ("replicas", "readyReplicas", "updatedReplicas")}
    is_current = pool["status"].get("observedGeneration") == pool["metadata"]["generation"]
    return bool(is_current) and counts == {pool["spec"]["replicas"]}
