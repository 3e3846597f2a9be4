"""Builds the guest's kernel and root disk: a minimal Debian, installed so that apt and dpkg work in it."""

import hashlib
import re
import subprocess
import tempfile
from pathlib import Path

CACHE = Path.home() / ".cache/goatq-ci/service"
SUITE = "bookworm"
# Debian's and Ubuntu's servers have needrestart, which restarts services after apt has replaced their files.
PACKAGES = "adduser,dbus,needrestart,sudo,systemd-sysv,udev"
# Runs the scripts that arrive on the second serial port. A NUL ends each script, its output and its exit status.
SHELL = r"""stty raw -echo
printf '\0booted\0'
while IFS= read -rd '' script; do
  (set -e; eval "$script") </dev/null 2>&1 | cat
  printf '\0%s\0' "${PIPESTATUS[0]}"
done
"""
SHELL_UNIT = """[Service]
ExecStart=/bin/bash /etc/shell
StandardInput=tty
TTYPath=/dev/ttyS1
Environment=DEBIAN_FRONTEND=noninteractive
"""


def run(*command: str | Path, cwd: Path | None = None) -> str:
    return subprocess.run(command, cwd=cwd, check=True, text=True, stdout=subprocess.PIPE).stdout


def build() -> Path:
    """Returns a folder with the files `kernel` and `disk`. Needs root and Debian's package archive."""
    image = CACHE / hashlib.sha256(Path(__file__).read_bytes()).hexdigest()[:12]
    if image.exists():
        return image
    CACHE.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=CACHE) as name:
        folder = Path(name)
        (folder / "image").mkdir()
        fetch_kernel(folder).rename(folder / "image/kernel")
        options = ("--quiet", "--variant=apt", "--dpkgopt=force-unsafe-io", f"--include={PACKAGES}")
        run("unshare", "--mount", "mmdebstrap", *options, SUITE, folder / "root")
        configure(folder / "root/etc")
        run("mke2fs", "-q", "-t", "ext4", "-d", folder / "root", folder / "image/disk", "4G")
        (folder / "image").rename(image)
    return image


def configure(etc: Path) -> None:
    (etc / "hostname").write_text("localhost\n")
    (etc / "hosts").write_text("127.0.0.1 localhost\n")
    (etc / "shell").write_text(SHELL)
    (etc / "systemd/system/shell.service").write_text(SHELL_UNIT)
    (etc / "systemd/system/multi-user.target.wants/shell.service").symlink_to("../shell.service")
    # Ubuntu's default: restart without asking. The guest has no kernel or microcode to check.
    (etc / "needrestart/conf.d/guest.conf").write_text(
        "$nrconf{restart} = 'a'; $nrconf{kernelhints} = 0; $nrconf{ucodehints} = 0;\n"
    )


def fetch_kernel(folder: Path) -> Path:
    """The cloud kernel has NVMe and ext4 built in, so it needs no initramfs and no modules."""
    run("apt-get", "-qq", "update")
    package = re.findall(r"Depends: (linux-image-\S+)", run("apt-cache", "depends", "linux-image-cloud-amd64"))[0]
    run("apt-get", "-qq", "download", package, cwd=folder)
    run("dpkg-deb", "--extract", next(folder.glob("*.deb")), folder / "kernel")
    return next(folder.glob("kernel/boot/vmlinuz-*"))
