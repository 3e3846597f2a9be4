"""Starts a control plane with three machines and runs a command against it: python -m testbed.machines COMMAND...

No kubelet runs. Pods are scheduled and evicted as usual, and this program reports for them what a kubelet would.
"""

import shutil
import subprocess
import sys
import time
import urllib.error
from datetime import UTC, datetime
from http import HTTPStatus

from . import HOST_IP, Object
from .api import Api
from .cluster import Cluster, isolate

MACHINES = ("machine-0", "machine-1", "machine-2")
NETWORK = f"""link set lo up
address add {HOST_IP}/32 dev lo
"""


def create_machines(api: Api) -> None:
    room = {"cpu": "16", "memory": "64Gi", "pods": "100"}
    status = {"capacity": room, "allocatable": room, "conditions": [{"type": "Ready", "status": "True"}]}
    for name in MACHINES:
        metadata = {"name": name, "labels": {"kubernetes.io/hostname": name}}
        api.create("/api/v1/nodes", {"metadata": metadata, "status": status})


def create_volumes(api: Api) -> None:
    """Offers network volumes, which any machine can mount."""
    metadata = {"name": "network", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    storage_class = {"provisioner": "kubernetes.io/no-provisioner", "allowVolumeExpansion": True}
    api.create("/apis/storage.k8s.io/v1/storageclasses", {"metadata": metadata, **storage_class})
    for number in range(100):
        spec = {
            "storageClassName": "network",
            "capacity": {"storage": "1Ti"},
            "accessModes": ["ReadWriteOnce"],
            "csi": {"driver": "disks.example", "volumeHandle": str(number)},
        }
        api.create("/api/v1/persistentvolumes", {"metadata": {"name": f"disk-{number}"}, "spec": spec})


def report(api: Api, pod: Object) -> None:
    """A scheduled node is ready at once, a hook succeeds, and a deleted pod stops."""
    metadata = pod["metadata"]
    path = f"/api/v1/namespaces/{metadata['namespace']}/pods/{metadata['name']}"
    if "deletionTimestamp" in metadata:
        api.delete(path, {"gracePeriodSeconds": 0, "preconditions": {"uid": metadata["uid"]}})
    elif "nodeName" in pod["spec"] and pod["status"]["phase"] == "Pending":
        status: Object = {"phase": "Succeeded"}
        if pod["spec"]["restartPolicy"] == "Always":
            now = datetime.now(UTC).isoformat(timespec="seconds")
            status = {
                "phase": "Running",
                "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": now}],
            }
        api.patch(f"{path}/status", {"metadata": {"resourceVersion": metadata["resourceVersion"]}, "status": status})


def report_all(api: Api) -> None:
    for pod in api.items("/api/v1/pods"):
        try:
            report(api, pod)
        except urllib.error.HTTPError as error:
            # The pod has changed since it was listed.
            if error.code not in (HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT):
                raise


def main(*command: str) -> int:
    work = isolate(NETWORK)
    try:
        # The machines send no heartbeats.
        Cluster(work).start_control_plane(node_grace_period="24h")
        api = Api()
        create_machines(api)
        create_volumes(api)
        print("Kubernetes is ready", flush=True)
        process = subprocess.Popen(command)
        while process.poll() is None:
            report_all(api)
            time.sleep(0.5)
        return process.returncode
    finally:
        shutil.rmtree(work / "etcd", ignore_errors=True)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
