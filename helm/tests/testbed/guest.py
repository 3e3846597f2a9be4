"""Builds the guest that runs the kubelet. A kubelet changes machine-wide settings, so it must not run on the host."""

import hashlib
import inspect
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from . import CHART, run

PACKAGES = "busybox-static conntrack containerd containernetworking-plugins crun iproute2 iptables mount util-linux"
PROGRAMS = ("kubelet", "kube-proxy")
# In the order in which they load.
DISK_MODULES = "virtio_ring virtio virtio_pci_modern_dev virtio_pci_legacy_dev virtio_pci virtio_blk"
KERNEL_OPTIONS = (
    "console=ttyS0 quiet panic=-1 tsc=reliable"
    # These only save emulated instructions.
    " mitigations=off norandmaps init_on_alloc=0 audit=0 apparmor=0 transparent_hugepage=never highres=off preempt=none"
)


def build(cache: Path) -> Path:
    """Returns a directory with the guest's kernel, disk and initramfs files. Needs Debian's package archive."""
    recipe = inspect.getsource(build) + inspect.getsource(unpack_packages) + inspect.getsource(complete_root)
    recipe += PACKAGES + DISK_MODULES + run("kubelet", "--version")
    guest = cache / hashlib.sha256(recipe.encode()).hexdigest()[:12]
    if guest.exists():
        return guest
    print("building the guest's disk", flush=True)
    cache.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=cache) as directory:
        root, result = Path(directory, "root"), Path(directory, "result")
        version = unpack_packages(root)
        complete_root(root, version)
        for name in ("bin", "modules"):
            (result / "initramfs" / name).mkdir(parents=True)
        shutil.copy(root / "bin/busybox", result / "initramfs/bin")
        (result / "initramfs/bin/sh").symlink_to("busybox")
        for number, name in enumerate(DISK_MODULES.split()):
            shutil.copy(next(root.glob(f"lib/modules/**/{name}.ko")), result / f"initramfs/modules/{number}.ko")
        shutil.copy(root / f"boot/vmlinuz-{version}", result / "kernel")
        run("mke2fs", "-q", "-t", "ext4", "-O", "^has_journal", "-d", root, result / "disk", "16G")
        result.rename(guest)
    return guest


def unpack_packages(root: Path) -> str:
    """Unpacks the packages and their dependencies without installing them. Returns the kernel's version."""
    run("apt-get", "-qq", "update")
    version = re.findall(r"Depends: linux-image-(\S+)", run("apt-cache", "depends", "linux-image-cloud-amd64"))[0]
    nothing_installed = ("--simulate", "--option=Dir::State::status=/dev/null", "--no-install-recommends")
    names = re.findall(r"(?m)^Inst (\S+)", run("apt-get", *nothing_installed, "install", *PACKAGES.split()))
    run("env", "-C", root.parent, "apt-get", "download", *names, f"linux-image-{version}")
    for package in root.parent.glob("*.deb"):
        run("dpkg-deb", "--extract", package, root)
    return str(version)


def complete_root(root: Path, version: str) -> None:
    """Adds the Kubernetes programs, and what the packages' installation scripts would have created."""
    busybox = root / "bin/busybox"
    run(busybox, "depmod", "-b", root, version)
    for program in PROGRAMS:
        shutil.copy(shutil.which(program) or program, root / "usr/bin")
    (root / "busybox").mkdir()
    for link in ("bin/sh", "sbin/modprobe", *(f"busybox/{applet}" for applet in run(busybox, "--list").split())):
        (root / link).symlink_to("/bin/busybox")
    for family in ("iptables", "ip6tables"):
        for suffix in ("", "-save", "-restore"):
            (root / f"usr/sbin/{family}{suffix}").symlink_to("xtables-legacy-multi")


def command(guest: Path, work: Path, tap: str) -> str:
    """Packs this run's files into an initramfs. Returns the command that boots the guest, to run in `work`."""
    files = work / "initramfs"
    shutil.copytree(guest / "initramfs", files, symlinks=True)
    shutil.copytree(CHART / "tests/guest/root", files, dirs_exist_ok=True)
    shutil.copy(work / "kubeconfig", files / "etc/kubernetes")
    names = "\n".join(str(path.relative_to(files)) for path in sorted(files.rglob("*")))
    archive = ("cpio", "--quiet", "--create", "--format=newc", "--file", work / "initrd")
    subprocess.run(archive, input=names, text=True, cwd=files, check=True)
    for name in ("kernel", "disk"):
        (work / name).symlink_to(guest / name)
    # Emulation works everywhere; on some virtual machines /dev/kvm opens but the guest hangs.
    return (
        "qemu-system-x86_64 -accel tcg,thread=multi -cpu Westmere -smp 2 -m 6G -nodefaults -display none -no-reboot"
        f" -serial file:guest.log -kernel kernel -initrd initrd -append '{KERNEL_OPTIONS}'"
        " -drive file=disk,format=raw,if=virtio,cache=unsafe,snapshot=on"
        f" -netdev tap,id=net,ifname={tap},script=no,downscript=no -device virtio-net-pci,netdev=net,romfile="
    )
