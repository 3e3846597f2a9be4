"""A real etcd, API server, controller manager and scheduler, on the loopback of the test's network namespace."""

import json
import os
import secrets
import ssl
import subprocess
import urllib.request
from contextlib import ExitStack
from pathlib import Path

from . import Object, run, wait_until

BRIDGE = "pods"
HOST_IP = "10.88.0.1"
SERVER = "https://127.0.0.1:6443"


class ControlPlane:
    def __init__(self, work: Path, cleanup: ExitStack) -> None:
        if os.getpid() != 1 or run("ip", "route"):
            raise RuntimeError("the test needs its own namespaces; run helm/tests/check kubernetes")
        self.work, self.cleanup, self.token = work, cleanup, secrets.token_hex()
        links = f"link set lo up\nlink add {BRIDGE} address 02:00:00:00:00:01 up type bridge\n"
        run("ip", "-batch", "-", stdin=f"{links}addr add {HOST_IP}/16 dev {BRIDGE}\n")
        os.environ.update(KUBECONFIG=str(work / "kubeconfig"), KUBECACHEDIR=str(work / "cache"))
        run("openssl", "genrsa", "-out", work / "sa.key", 2048)
        (work / "tokens.csv").write_text(f"{self.token},admin,1,system:masters\n")
        self.start("etcd --data-dir=etcd --unsafe-no-fsync")
        self.start(
            f"kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address=127.0.0.1 --advertise-address={HOST_IP}"
            " --cert-dir=certs --token-auth-file=tokens.csv --authorization-mode=RBAC"
            " --service-cluster-ip-range=10.96.0.0/24 --service-account-issuer=https://localhost"
            " --service-account-key-file=sa.key --service-account-signing-key-file=sa.key"
            " --disable-admission-plugins=TaintNodesByCondition"
        )
        ca = work / "certs/apiserver.crt"
        run("kubectl", "config", "set-cluster", "test", f"--server={SERVER}", f"--certificate-authority={ca}")
        run("kubectl", "config", "set-credentials", "admin", f"--token={self.token}")
        run("kubectl", "config", "set-context", "test", "--cluster=test", "--user=admin")
        run("kubectl", "config", "use-context", "test")
        wait_until("the API server is ready", lambda: run("kubectl", "get", "--raw=/readyz"))
        self.tls = ssl.create_default_context(cafile=ca)
        common = "--kubeconfig=kubeconfig --secure-port=0 --leader-elect=false"
        # No kubelet sends heartbeats, so the node lifecycle controller would evict every pod.
        self.start(f"kube-controller-manager {common} --controllers=*,-nodelifecycle --flex-volume-plugin-dir=flex")
        self.start(f"kube-scheduler {common}")

    def start(self, command: str) -> None:
        words = command.split()
        with (self.work / f"{words[0]}.log").open("w") as log:
            process = self.cleanup.enter_context(subprocess.Popen(words, cwd=self.work, stdout=log, stderr=log))
        self.cleanup.callback(process.kill)

    def request(self, method: str, path: str, body: Object | None = None) -> Object:
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": content_type}
        request = urllib.request.Request(
            SERVER + path, json.dumps(body).encode() if body else None, headers, method=method
        )
        with urllib.request.urlopen(request, context=self.tls, timeout=60) as response:
            return dict(json.load(response))

    def items(self, path: str) -> list[Object]:
        return list(self.request("GET", path)["items"])
