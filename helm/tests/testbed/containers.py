"""Builds images with buildah and describes containers to runc."""

import json
import re
from dataclasses import dataclass
from pathlib import Path

from . import CHART, Object, run


@dataclass
class Image:
    root: str
    config: Object


def build_image(work: Path, name: str, binary: str) -> Image:
    """Builds the Dockerfile's last stage. The binary replaces its build stage, and this machine's libc its base."""
    context = work / name.replace(":", "-")
    stage = re.split(r"(?m)^FROM .*", (CHART / "image/Dockerfile").read_text())[-1].replace("--from=build ", "")
    for directory in {"base/etc", *re.findall(r"out/\S+", stage)} - {"out/goatq"}:
        (context / directory).mkdir(parents=True)
    run("cp", binary, context / "out/goatq")
    run("cp", "--dereference", "--parents", *re.findall(r"/\S+", run("ldd", binary)), context / "base")
    (context / "base/etc/nsswitch.conf").write_text("hosts: files\n")
    (context / "base/etc/host.conf").write_text("multi on\n")
    (context / "Dockerfile").write_text(f"FROM scratch\nCOPY base /\nENV PATH=/usr/local/bin{stage}")
    buildah = ("buildah", "--root", work / "images", "--runroot", work / "buildah", "--storage-driver=vfs")
    run(*buildah, "build", "--pull-never", "--tag", name, context)
    container = run(*buildah, "from", "--pull-never", name).strip()
    config = json.loads(run(*buildah, "inspect", container))["OCIv1"]["config"]
    return Image(run(*buildah, "mount", container).strip(), config)


def bind(source: Path, destination: str, read_only: bool) -> Object:
    options = ["bind", "ro" if read_only else "rw"]
    return {"type": "bind", "source": str(source), "destination": destination, "options": options}


def runtime_spec(
    pod: Object, container: Object, image: Image, process: Object, mounts: list[Object], network: Path
) -> Object:
    """Applies the container's user, memory limit and file system settings. It gets no capabilities."""
    security = pod["spec"]["securityContext"] | container["securityContext"]
    memory = container["resources"]["limits"]["memory"]
    return {
        "ociVersion": "1.0.2",
        "hostname": pod["metadata"]["name"],
        "root": {"path": image.root, "readonly": security["readOnlyRootFilesystem"]},
        "process": {
            **process,
            "cwd": "/",
            "user": {"uid": security["runAsUser"], "gid": security["runAsGroup"]},
            "capabilities": {},
            "noNewPrivileges": not security["allowPrivilegeEscalation"],
        },
        "mounts": [
            {"type": "proc", "source": "proc", "destination": "/proc"},
            {"type": "tmpfs", "source": "tmpfs", "destination": "/dev"},
            {"type": "cgroup", "source": "cgroup", "destination": "/sys/fs/cgroup", "options": ["ro"]},
            *mounts,
        ],
        "linux": {
            "namespaces": [
                {"type": "network", "path": str(network)},
                *({"type": kind} for kind in ("pid", "mount", "ipc", "uts")),
            ],
            "resources": {"memory": {"limit": int(memory[:-2]) << {"Mi": 20, "Gi": 30}[memory[-2:]]}},
            # The part of the runtimes' default profile that changes what goatQ does.
            "seccomp": {
                "defaultAction": "SCMP_ACT_ALLOW",
                "syscalls": [{"names": ["io_uring_setup"], "action": "SCMP_ACT_ERRNO"}],
            },
        },
    }
