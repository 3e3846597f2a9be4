"""Starts a Kubernetes cluster and runs a command against it: python -m testbed.cluster CACHE COMMAND...

The kubelet, containerd and kube-proxy run in the guest. The control plane, CoreDNS, the registry and the command run
beside QEMU, in network, mount and pid namespaces that have no route out. Everything in them ends with the command.
"""

import os
import secrets
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from . import GUEST_IP, HOST_IP, guest, registry, run, wait_until
from .api import Api

SERVICES = "10.96.0.0/24"
NETWORK = f"""link set lo up
tuntap add guest mode tap
link set guest up
address add {HOST_IP}/24 dev guest
route add 10.244.0.0/24 via {GUEST_IP}
route add {SERVICES} via {GUEST_IP}
"""
# The 30 seconds are kubeadm's. They decide how soon peers find a replaced pod. The template stands for the upstream
# resolver, which knows no name that ends in `svc`.
COREFILE = f""".:53 {{
  bind {HOST_IP}
  kubernetes cluster.local in-addr.arpa {{
    kubeconfig kubeconfig test
    ttl 30
  }}
  template ANY ANY svc {{
    rcode NXDOMAIN
  }}
  cache 30
}}
"""


class Cluster:
    def __init__(self, work: Path) -> None:
        self.work = work
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, command: str) -> None:
        words = shlex.split(command)
        with (self.work / f"{words[0]}.log").open("w") as log:
            self.processes[words[0]] = subprocess.Popen(
                words, cwd=self.work, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def wait_for(self, description: str, *kubectl_arguments: str) -> None:
        def probe() -> str:
            for name, process in self.processes.items():
                if process.poll() is not None:
                    sys.exit(f"{name} has stopped; see the logs in {self.work}")
            return run("kubectl", *kubectl_arguments)

        wait_until(f"{description}; see the logs in {self.work}", probe, 600, interval=2)

    def start_control_plane(self, node_grace_period: str = "5m") -> None:
        token, ca = secrets.token_hex(), self.work / "certs/apiserver.crt"
        run("openssl", "genrsa", "-out", self.work / "sa.key", 2048)
        (self.work / "tokens.csv").write_text(f"{token},admin,1,system:masters\n")
        self.start("etcd --data-dir=etcd --unsafe-no-fsync")
        self.start(
            f"kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address={HOST_IP} --advertise-address={HOST_IP}"
            " --cert-dir=certs --token-auth-file=tokens.csv --authorization-mode=RBAC"
            f" --service-cluster-ip-range={SERVICES} --service-account-issuer=https://localhost"
            " --service-account-key-file=sa.key --service-account-signing-key-file=sa.key"
            " --kubelet-preferred-address-types=InternalIP"
        )
        wait_until("the API server has a certificate", ca.with_suffix(".key").exists)
        server = (f"--server=https://{HOST_IP}:6443", f"--certificate-authority={ca}", "--embed-certs")
        run("kubectl", "config", "set-cluster", "test", *server)
        run("kubectl", "config", "set-credentials", "admin", f"--token={token}")
        run("kubectl", "config", "set-context", "test", "--cluster=test", "--user=admin")
        run("kubectl", "config", "use-context", "test")
        self.wait_for("the API server is ready", "get", "--raw=/readyz")
        common = "--kubeconfig=kubeconfig --secure-port=0 --leader-elect=false"
        self.start(f"kube-scheduler {common}")
        self.start(
            f"kube-controller-manager {common} --flex-volume-plugin-dir=flex"
            f" --node-monitor-grace-period={node_grace_period}"
            f" --service-account-private-key-file=sa.key --root-ca-file={ca}"
        )

    def start_dns(self) -> None:
        """The command resolves names as a pod does."""
        (self.work / "Corefile").write_text(COREFILE)
        (self.work / "resolv.conf").write_text(f"nameserver {HOST_IP}\nsearch cluster.local\noptions ndots:5\n")
        run("mount", "--bind", self.work / "resolv.conf", "/etc/resolv.conf")
        self.start("coredns")


def create_volumes(api: Api) -> None:
    """Offers the directories that the guest's init creates. Unlike `hostPath`, `local` volumes apply `fsGroup`."""
    default = {"storageclass.kubernetes.io/is-default-class": "true"}
    storage_class = {"provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer"}
    metadata = {"name": "local", "annotations": default}
    api.create("/apis/storage.k8s.io/v1/storageclasses", {"metadata": metadata, **storage_class})
    on_guest = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["guest"]}]}
    for number in range(1, 101):
        spec = {
            "storageClassName": "local",
            "capacity": {"storage": "1Ti"},
            "accessModes": ["ReadWriteOnce"],
            "local": {"path": f"/volumes/{number}"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [on_guest]}},
        }
        api.create("/api/v1/persistentvolumes", {"metadata": {"name": f"disk-{number}"}, "spec": spec})


def isolate(network: str) -> Path:
    """Runs this program again in namespaces of its own, and sets up their network. Returns a directory to work in."""
    if os.getpid() != 1:
        namespaces = ("--net", "--mount", "--pid", "--mount-proc", "--kill-child")
        os.execvp("unshare", ["unshare", *namespaces, sys.executable, *sys.orig_argv[1:]])
    # Process 1 ignores a signal that has no handler.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if run("ip", "route"):
        sys.exit("the cluster needs an empty network namespace; run helm/tests/check")
    work = Path(tempfile.mkdtemp(prefix="goatq-kubernetes-"))
    print(f"starting Kubernetes; logs are in {work}", flush=True)
    os.environ.update(TESTBED=str(work), KUBECONFIG=str(work / "kubeconfig"), KUBECACHEDIR=str(work / "cache"))
    # Nothing here can reach a proxy.
    os.environ.update(no_proxy="*", NO_PROXY="*")
    run("ip", "-batch", "-", stdin=network)
    return work


def main(cache: str, *command: str) -> int:
    # The first call has the network, for the guest's packages. The second finds the guest in the cache.
    built = guest.build(Path(cache))
    work = isolate(NETWORK)
    cluster = Cluster(work)
    try:
        cluster.start_control_plane()
        cluster.start(guest.command(built, work, tap="guest"))
        cluster.start_dns()
        registry.push_busybox(built / "initramfs/bin")
        registry.push_goatq(registry.CURRENT_TAG, os.environ["GOATQ"])
        registry.serve()
        create_volumes(Api())
        cluster.wait_for("the guest is ready", "wait", "node/guest", "--for=condition=Ready", "--timeout=10s")
        print("Kubernetes is ready", flush=True)
        return subprocess.call(command)
    finally:
        for name in ("registry", "etcd", "initramfs"):
            shutil.rmtree(work / name, ignore_errors=True)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
