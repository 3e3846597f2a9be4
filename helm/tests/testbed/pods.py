"""Records what happens to the nodes' pods in a namespace."""

import json
import threading
import urllib.error
from collections import Counter
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from . import Object
from .api import Api


@dataclass(frozen=True)
class Pod:
    """The state of a pod, as the API server last reported it."""

    manifest: Object
    deleted: bool = False

    @property
    def name(self) -> str:
        return str(self.manifest["metadata"]["name"])

    @property
    def uid(self) -> str:
        return str(self.manifest["metadata"]["uid"])

    @property
    def pool(self) -> str:
        return str(self.manifest["metadata"]["generateName"].removesuffix("-"))

    @property
    def container(self) -> Object:
        return dict(self.manifest["status"].get("containerStatuses", [{"state": {}, "restartCount": 0}])[0])

    @property
    def ready_since(self) -> datetime | None:
        conditions = self.manifest["status"].get("conditions", [])
        times = [
            each["lastTransitionTime"] for each in conditions if (each["type"], each["status"]) == ("Ready", "True")
        ]
        return datetime.fromisoformat(times[0]) if times and not self.deleted else None

    @property
    def is_available(self) -> bool:
        return bool(self.ready_since) and "deletionTimestamp" not in self.manifest["metadata"]

    def seconds_to_ready(self) -> float:
        """From the container's start. The kubelet reports whole seconds."""
        assert self.ready_since
        return (
            self.ready_since - datetime.fromisoformat(self.container["state"]["running"]["startedAt"])
        ).total_seconds()

    def fault(self) -> str | None:
        """A node must neither restart nor need a SIGKILL."""
        if self.container["restartCount"]:
            return f"{self.name} restarted: {self.container.get('lastState')}"
        ended = self.container["state"].get("terminated", {})
        # The kubelet makes up a status for a container that it never started or has already removed.
        if ended.get("exitCode") and ended.get("reason") != "ContainerStatusUnknown":
            return f"{self.name} did not stop cleanly: {ended}"
        return None


class Pods:
    def __init__(self, api: Api, namespace: str) -> None:
        self.api, self.namespace = api, namespace
        self.by_uid: dict[str, Pod] = {}
        self.faults: list[str] = []
        # The number of available pods in each pool, after each change.
        self.availability: list[Counter[str]] = []
        threading.Thread(target=self.watch, daemon=True).start()

    def watch(self) -> None:
        # Without a resource version, the watch fails while the API server's cache of pods lags behind etcd.
        path, line = f"/api/v1/namespaces/{self.namespace}/pods?watch&resourceVersion=0&timeoutSeconds=86400", b""
        try:
            for line in self.api.lines(path):
                event = json.loads(line)
                self.record(Pod(event["object"], deleted=event["type"] == "DELETED"))
        finally:
            self.faults.append(f"the watch of the pods has ended after {line!r}")

    def record(self, pod: Pod) -> None:
        if pod.manifest["spec"]["restartPolicy"] != "Always":
            # A failed hook fails its Helm command.
            return
        self.by_uid = self.by_uid | {pod.uid: pod}
        self.availability.append(Counter(each.pool for each in self.by_uid.values() if each.is_available))
        if fault := pod.fault():
            self.faults.append(fault)

    def save_logs(self, directory: Path) -> None:
        """Saves the log of every pod that has run here, numbered in the order of their creation."""
        for number, pod in enumerate(self.by_uid.values()):
            kept = f"/api/v1/nodes/guest/proxy/logs/kept/pods/{self.namespace}_{pod.name}_{pod.uid}/goatq/0.log"
            try:
                (directory / f"{number:02}-{pod.name}.log").write_bytes(b"".join(self.api.lines(kept)))
            except urllib.error.HTTPError as error:
                print(f"no log of {pod.name}: {error}")

    def existing(self) -> dict[str, Pod]:
        return {pod.name: pod for pod in self.by_uid.values() if not pod.deleted}

    def uids(self) -> set[str]:
        return {pod.uid for pod in self.existing().values()}
