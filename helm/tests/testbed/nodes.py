"""Stands in for the kubelets, cluster DNS and kube-proxy of three Kubernetes nodes.

A real kubelet changes machine-wide kernel settings. Names and node ports follow the control plane's EndpointSlices.
"""

import select
import socket
import threading
from contextlib import suppress

from . import Object, run
from .containers import Image
from .control_plane import HOST_IP, ControlPlane
from .pod import Pod

VOLUMES = 40
# Containers have the file mounted, so it is overwritten in place and keeps its size.
HOSTS_BYTES = 4096


class Nodes(threading.Thread):
    def __init__(self, api: ControlPlane, images: dict[str, Image]) -> None:
        super().__init__(daemon=True)
        self.api, self.images = api, images
        self.pods: dict[str, Pod] = {}
        self.node_ports: dict[int, tuple[str, int]] = {}
        self.stopped = threading.Event()
        for name in ("node-a", "node-b", "node-c"):
            metadata = {"name": name, "labels": {"kubernetes.io/hostname": name}}
            status = {"capacity": {"cpu": "16", "memory": "64Gi", "pods": "100"}}
            api.request("POST", "/api/v1/nodes", {"metadata": metadata, "status": status})
        # These let claims bind. The data goes into a directory named after the claim.
        spec = {"capacity": {"storage": "1Ti"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": str(api.work)}}
        for number in range(VOLUMES):
            api.request("POST", "/api/v1/persistentvolumes", {"metadata": {"name": f"disk-{number}"}, "spec": spec})
        (api.work / "hosts").write_text("127.0.0.1 localhost\n")
        # For the test's own clients. Only its mount namespace sees this.
        run("mount", "--bind", api.work / "hosts", "/etc/hosts")
        self.start()
        api.cleanup.callback(self.stop)

    def run(self) -> None:
        while not self.stopped.wait(0.5):
            self.sync_pods()
            self.sync_services()

    def stop(self) -> None:
        self.stopped.set()
        self.join()
        for pod in self.pods.values():
            pod.deleted.set()
        for pod in self.pods.values():
            pod.join()

    def sync_pods(self) -> None:
        scheduled = {pod["metadata"]["uid"]: pod for pod in self.api.items("/api/v1/pods") if "nodeName" in pod["spec"]}
        for uid in scheduled.keys() - self.pods.keys():
            self.pods[uid] = Pod(self.api, self.images, scheduled[uid], len(self.pods))
            self.pods[uid].start()
        for uid, pod in self.pods.items():
            if uid not in scheduled or "deletionTimestamp" in scheduled[uid]["metadata"]:
                pod.deleted.set()

    def sync_services(self) -> None:
        lines = ["127.0.0.1 localhost"]
        services = {service["metadata"]["uid"]: service for service in self.api.items("/api/v1/services")}
        for endpoints in self.api.items("/apis/discovery.k8s.io/v1/endpointslices"):
            for owner in endpoints["metadata"].get("ownerReferences", []):
                if service := services.get(owner["uid"]):
                    lines += self.publish(service, endpoints)
        with (self.api.work / "hosts").open("r+") as hosts:
            hosts.write("\n".join(lines).ljust(HOSTS_BYTES, "\n"))

    def publish(self, service: Object, endpoints: Object) -> list[str]:
        """Opens the Service's node ports, and returns its lines of the hosts file."""
        name = "{name}.{namespace}.svc".format(**service["metadata"])
        lines = []
        for endpoint in endpoints["endpoints"] or []:
            if not endpoint["conditions"]["ready"]:
                continue
            [ip] = endpoint["addresses"]
            lines.append(f"{ip} {endpoint['hostname']}.{name}" if "hostname" in endpoint else f"{ip} {name}")
            targets = {port["name"]: port["port"] for port in endpoints["ports"] or []}
            for port in service["spec"]["ports"]:
                if node_port := port.get("nodePort"):
                    is_new = node_port not in self.node_ports
                    self.node_ports[node_port] = (ip, targets[port["name"]])
                    if is_new:
                        threading.Thread(target=self.listen, args=[node_port], daemon=True).start()
        return lines

    def listen(self, port: int) -> None:
        with socket.create_server((HOST_IP, port)) as server:
            while True:
                threading.Thread(target=forward, args=[server.accept()[0], self.node_ports[port]], daemon=True).start()


def forward(client: socket.socket, target: tuple[str, int]) -> None:
    with suppress(OSError), client, socket.create_connection(target, 10) as pod:
        while True:
            for source in select.select([client, pod], [], [])[0]:
                if not (data := source.recv(1 << 16)):
                    return
                (pod if source is client else client).sendall(data)
