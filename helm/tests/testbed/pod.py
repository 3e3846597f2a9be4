"""Runs one pod with runc in its own network namespace, and reports its status as a kubelet would."""

import base64
import json
import os
import re
import ssl
import subprocess
import tempfile
import threading
import time
import urllib.request
from contextlib import suppress
from pathlib import Path
from urllib.error import HTTPError

from . import CommandError, Object, expand, run
from .containers import Image, bind, runtime_spec
from .control_plane import BRIDGE, HOST_IP, ControlPlane

VOLUME_REFRESH_SECONDS = 5


class Pod(threading.Thread):
    def __init__(self, api: ControlPlane, images: dict[str, Image], pod: Object, number: int) -> None:
        super().__init__(name=pod["metadata"]["name"], daemon=True)
        self.api, self.images, self.pod, self.spec, self.number = api, images, pod, pod["spec"], number
        self.uid, self.namespace = pod["metadata"]["uid"], pod["metadata"]["namespace"]
        self.path = f"/api/v1/namespaces/{self.namespace}"
        self.ip = f"10.88.{1 + number // 250}.{1 + number % 250}"
        self.directory = api.work / f"pods/{number}-{self.name}"
        self.runc = ("runc", "--root", str(api.work / "runc"))
        self.deleted = threading.Event()
        # Containers that failed, or did not stop within the grace period.
        self.faults: list[str] = []
        self.reported = ("", False)
        self.projected: dict[str, Object] = {}

    def run(self) -> None:
        self.directory.mkdir(parents=True)
        network, link = self.directory / "net", f"pod{self.number}"
        network.touch()
        run("unshare", f"--net={network}", "true")
        run("ip", "link", "add", link, "master", BRIDGE, "up", "type", "veth", "peer", "eth0", "netns", network)
        setup = f"link set lo up\nlink set eth0 up\naddr add {self.ip}/16 dev eth0\n"
        run("nsenter", f"--net={network}", "ip", "-batch", "-", stdin=setup)
        self.report("Pending")
        [main] = self.spec["containers"]
        succeeded = all(self.run_container(container) for container in [*self.spec.get("initContainers", []), main])
        while self.spec["restartPolicy"] == "Always" and not self.deleted.is_set():
            self.report("Running")
            if not self.deleted.wait(10):
                succeeded = self.run_container(main)
        run("ip", "link", "delete", link)
        run("umount", network)
        self.report("Succeeded" if succeeded else "Failed")
        self.deleted.wait()
        self.update("DELETE", "", {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})

    def run_container(self, container: Object) -> bool:
        image = self.images[container["image"]]
        env = dict(entry.split("=", 1) for entry in image.config["Env"])
        for entry in container["env"]:
            env[entry["name"]] = (
                self.resolve(entry["valueFrom"]) if "valueFrom" in entry else expand(entry["value"], env)
            )
        args = image.config["Entrypoint"] + [expand(word, env) for word in container["args"]]
        volumes = {volume["name"]: self.prepare(volume) for volume in self.spec["volumes"]}
        mounts = [bind(volumes[m["name"]], m["mountPath"], m.get("readOnly", False)) for m in container["volumeMounts"]]
        mounts.append(bind(self.api.work / "hosts", "/etc/hosts", True))
        process = {"args": args, "env": [f"{name}={value}" for name, value in env.items()]}
        spec = runtime_spec(self.pod, container, image, process, mounts, self.directory / "net")
        (self.directory / "config.json").write_text(json.dumps(spec))
        with (self.directory / "log").open("a") as log:
            command = [*self.runc, "run", self.uid]
            status = self.supervise(
                container,
                subprocess.Popen(command, cwd=self.directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log),
            )
        if status:
            self.faults.append(f"{self.name}/{container['name']} exited with {status}: {self.log()[-600:]}")
            print(self.faults[-1])
        return status == 0

    def supervise(self, container: Object, process: "subprocess.Popen[bytes]") -> int:
        refreshed = time.monotonic()
        while process.poll() is None and not self.deleted.wait(0.5):
            if "readinessProbe" in container:
                self.report(
                    "Running", self.probe(container, "readinessProbe") and self.probe(container, "livenessProbe")
                )
            if time.monotonic() > refreshed + VOLUME_REFRESH_SECONDS:
                refreshed = time.monotonic()
                # An uninstall may have deleted the source already.
                with suppress(HTTPError):
                    for volume in self.spec["volumes"]:
                        self.prepare(volume)
        process.terminate()
        try:
            return process.wait(self.spec["terminationGracePeriodSeconds"])
        except subprocess.TimeoutExpired:
            self.kill()
            return process.wait()

    def probe(self, container: Object, kind: str) -> bool:
        get = container[kind]["httpGet"]
        [port] = [port["containerPort"] for port in container["ports"] if port["name"] == get["port"]]
        # A kubelet does not verify certificates either.
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        with (
            suppress(OSError),
            urllib.request.urlopen(f"{get['scheme']}://{self.ip}:{port}{get['path']}", timeout=5, context=tls),
        ):
            return True
        return False

    def secret(self, name: str) -> dict[str, str]:
        data = self.api.request("GET", f"{self.path}/secrets/{name}")["data"]
        return {key: base64.b64decode(value).decode() for key, value in data.items()}

    def resolve(self, source: Object) -> str:
        if reference := source.get("secretKeyRef"):
            return self.secret(reference["name"])[reference["key"]]
        field = source["fieldRef"]["fieldPath"]
        if label := re.fullmatch(r"metadata\.labels\['(.*)'\]", field):
            return str(self.pod["metadata"]["labels"].get(label[1], ""))
        return {"metadata.name": self.name, "status.hostIP": HOST_IP}[field]

    def prepare(self, volume: Object) -> Path:
        """Creates or updates the volume's directory."""
        directory = self.directory / str(volume["name"])
        if claim := volume.get("persistentVolumeClaim"):
            directory = self.api.work / "volumes" / self.namespace / claim["claimName"]
        directory.mkdir(parents=True, exist_ok=True)
        os.chown(directory, 0, self.spec["securityContext"]["fsGroup"])
        directory.chmod(0o2775)
        if "secret" in volume:
            self.project(directory, self.secret(volume["secret"]["secretName"]))
        elif "configMap" in volume:
            self.project(
                directory, self.api.request("GET", f"{self.path}/configmaps/{volume['configMap']['name']}")["data"]
            )
        return directory

    def project(self, directory: Path, files: dict[str, str]) -> None:
        """Replaces all files at once, with the kubelet's layout of symbolic links."""
        if self.projected.get(directory.name) == files:
            return
        self.projected[directory.name] = files
        version = Path(tempfile.mkdtemp(prefix="..", dir=directory))
        version.chmod(0o755)
        for name, text in files.items():
            (version / name).write_text(text)
            with suppress(FileExistsError):
                (directory / name).symlink_to(f"..data/{name}")
        (directory / "..new").symlink_to(version.name)
        (directory / "..new").rename(directory / "..data")

    def report(self, phase: str, ready: bool = False) -> None:
        if self.reported != (phase, ready):
            self.reported = (phase, ready)
            now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
            conditions = [{"type": "Ready", "status": str(ready), "lastTransitionTime": now}]
            status = {"phase": phase, "podIP": self.ip, "hostIP": HOST_IP, "conditions": conditions}
            self.update("PATCH", "/status", {"metadata": {"uid": self.uid}, "status": status})

    def update(self, method: str, subresource: str, body: Object) -> None:
        try:
            self.api.request(method, f"{self.path}/pods/{self.name}{subresource}", body)
        except HTTPError as error:
            # The pod is gone, or a new one has its name.
            if error.code not in (404, 409):
                raise

    def log(self) -> str:
        return (self.directory / "log").read_text()

    def execute(self, *command: str) -> str:
        return run(*self.runc, "exec", self.uid, *command)

    def kill(self) -> None:
        with suppress(CommandError):
            run(*self.runc, "kill", self.uid, "KILL")
