"""Builds images and serves them to the guest. `python -m testbed.registry TAG BINARY` adds the image goatq:TAG."""

import hashlib
import os
import platform
import re
import shutil
import sys
import tempfile
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import yaml

from . import CHART, HOST_IP, run

CURRENT_TAG = yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"]


def store() -> Path:
    """Holds a directory NAME:TAG for each image, with its manifest and with its blobs named by their digests."""
    return Path(os.environ["TESTBED"], "registry")


def push(name: str, context: Path, dockerfile: str) -> None:
    (context / "Dockerfile").write_text(dockerfile)
    shutil.rmtree(store() / name, ignore_errors=True)
    store().mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as state:
        buildah = ("buildah", "--root", f"{state}/images", "--runroot", f"{state}/run", "--storage-driver=vfs")
        run(*buildah, "build", "--pull-never", "--tag", name, context)
        run(*buildah, "push", "--disable-compression", name, f"dir:{store() / name}")


def push_goatq(tag: str, binary: str, chart: Path = CHART) -> None:
    """Builds the Dockerfile's last stage. The binary replaces its build stage, and this machine's libc its base."""
    stage = re.split(r"(?m)^FROM .*", (chart / "image/Dockerfile").read_text())[-1].replace("--from=build ", "")
    with tempfile.TemporaryDirectory() as directory:
        context = Path(directory)
        for path in {"base/etc", "base/tmp", "base/var/lib/goatq", *re.findall(r"out/[\w/]+", stage)} - {"out/goatq"}:
            (context / path).mkdir(parents=True)
        run("strip", "-o", context / "out/goatq", binary)
        # The image's loader searches only Debian's folders.
        libraries = run("env", f"LD_LIBRARY_PATH=/lib/{platform.machine()}-linux-gnu", "ldd", binary)
        run("cp", "--dereference", "--parents", *re.findall(r"/\S+", libraries), context / "base")
        (context / "base/etc/nsswitch.conf").write_text("hosts: files dns\n")
        push(f"goatq:{tag}", context, f"FROM scratch\nCOPY base /\nENV PATH=/usr/local/bin{stage}")


def push_busybox(binaries: Path) -> None:
    """Builds the image that holds each pod's namespaces."""
    with tempfile.TemporaryDirectory() as directory:
        shutil.copytree(binaries, Path(directory, "bin"), symlinks=True)
        push("busybox:1", Path(directory), 'FROM scratch\nCOPY bin /bin\nCMD ["/bin/busybox", "sleep", "365d"]\n')


def digest(file: Path) -> str:
    return f"sha256:{hashlib.sha256(file.read_bytes()).hexdigest()}" if file.suffix else f"sha256:{file.name}"


class Pulls(BaseHTTPRequestHandler):
    """The two requests of the OCI distribution API that a pull needs."""

    def find(self) -> Path | None:
        found = re.search(r"/(\w+)/(manifests|blobs)/([\w.:-]+)", self.path)
        if not found:
            return None
        name, _, reference = found.groups()
        files = store().glob(f"{name}:*/*")
        return next(
            (file for file in files if reference == digest(file)), store() / f"{name}:{reference}/manifest.json"
        )

    def do_GET(self) -> None:
        file = self.find()
        if not file or not file.exists():
            self.send_error(404)
            return
        self.send_response(200)
        self.send_header("Content-Type", "application/vnd.oci.image.manifest.v1+json" if file.suffix else "*/*")
        self.send_header("Content-Length", str(file.stat().st_size))
        self.send_header("Docker-Content-Digest", digest(file))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(file.read_bytes())

    do_HEAD = do_GET

    def log_message(self, format: str, *arguments: object) -> None:
        """Logs nothing: the kubelet reports a failed pull."""


def serve() -> None:
    threading.Thread(target=ThreadingHTTPServer((HOST_IP, 5000), Pulls).serve_forever, daemon=True).start()


if __name__ == "__main__":
    push_goatq(sys.argv[1], sys.argv[2])
