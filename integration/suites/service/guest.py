"""Boots the guest, which has no network, and runs commands in it over a serial port."""

import os
import select
import subprocess
from pathlib import Path

from service import image

TIMEOUT_S = 900
KERNEL_OPTIONS = (
    "root=/dev/nvme0n1 rw console=ttyS0 quiet panic=-1 tsc=reliable"
    # The rest only saves emulated instructions.
    " mitigations=off norandmaps init_on_alloc=0 audit=0 apparmor=0 transparent_hugepage=never cryptomgr.notests"
    " systemd.mask=getty.target systemd.mask=timers.target systemd.mask=e2scrub_reap.service"
)


class Guest:
    """Has an empty disk with the label `data`, and one with the label `packages` that holds the files of `packages`."""

    def __init__(self, folder: Path, packages: Path) -> None:
        base = image.build()
        (folder / "data").mkdir()
        disks = {"root": base / "disk", "packages": folder / "data/packages.img", "data": folder / "data/data.img"}
        image.run("mke2fs", "-qt", "ext4", "-L", "packages", "-d", packages, disks["packages"], "1G")
        image.run("mke2fs", "-qt", "ext4", "-L", "data", disks["data"], "2G")
        # Emulation works everywhere; on some virtual machines /dev/kvm opens but the guest hangs.
        command = ["qemu-system-x86_64", "-accel", "tcg", "-cpu", "Westmere", "-m", "2G", "-nodefaults"]
        command += ["-display", "none", "-serial", f"file:{folder}/console.log", "-serial", "stdio"]
        command += ["-kernel", f"{base}/kernel", "-append", KERNEL_OPTIONS]
        for name, file in disks.items():
            command += ["-drive", f"id={name},file={file},format=raw,if=none,snapshot=on"]
        # As namespaces of one controller, the disks get their numbers in this order.
        command += ["-device", "nvme,serial=disks"]
        for name in disks:
            command += ["-device", f"nvme-ns,drive={name}"]
        self.qemu = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)

    def run(self, script: str, status: int = 0) -> str:
        """Runs a Bash script as root, up to its first failure. Checks its exit status, and returns its output."""
        print(f"$ {script}", flush=True)
        assert self.qemu.stdin
        self.qemu.stdin.write(script.encode() + b"\0")
        output = self.read_field()
        found = int(self.read_field())
        print(output, end="", flush=True)
        assert found == status, f"`{script}` exited with {found}:\n{output}"
        return output

    def wait_for_boot(self) -> None:
        while self.read_field() != "booted":
            pass

    def reboot(self) -> None:
        assert self.qemu.stdin
        self.qemu.stdin.write(b"systemctl reboot\0")
        self.wait_for_boot()

    def read_field(self) -> str:
        assert self.qemu.stdout
        field = bytearray()
        while not field.endswith(b"\0"):
            assert select.select([self.qemu.stdout], [], [], TIMEOUT_S)[0], f"the guest is silent after {field!r}"
            byte = os.read(self.qemu.stdout.fileno(), 1)
            assert byte, "QEMU has exited"
            field += byte
        return field[:-1].decode(errors="replace")

    def close(self) -> None:
        self.qemu.kill()
        self.qemu.wait()
