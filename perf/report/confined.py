"""Brokers as containers and cloud machines confine them: without io_uring, or on a disk with a rate limit.

Run as a program, this denies io_uring to the command in its arguments.
"""

import ctypes
import errno
import os
import struct
import sys
from pathlib import Path

# The number of io_uring_setup on every architecture.
IO_URING_SETUP = 425
PR_SET_NO_NEW_PRIVS, PR_SET_SECCOMP, SECCOMP_MODE_FILTER = 38, 22, 2
# An entry-level cloud SSD.
DISK_BYTES_PER_S, DISK_WRITES_PER_S = 125_000_000, 3000


def deny_io_uring() -> None:
    load_number, jump_if_equal, finish, fail, allow = 0x20, 0x15, 0x06, 0x0005_0000, 0x7FFF_0000
    steps = [
        (load_number, 0, 0, 0),
        (jump_if_equal, 0, 1, IO_URING_SETUP),
        (finish, 0, 0, fail | errno.EPERM),
        (finish, 0, 0, allow),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    program = struct.pack("HP", len(steps), ctypes.addressof(code))
    prctl = ctypes.CDLL(None, use_errno=True).prctl
    if prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) or prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, program, 0, 0):
        raise OSError(ctypes.get_errno(), "cannot install a seccomp filter")


def limit_disk(pid: int, directory: Path) -> Path:
    """Moves a process into a new cgroup that limits its writes to the directory's disk. Needs root."""
    number = directory.stat().st_dev
    device = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve()
    disk = ((device.parent if (device / "partition").exists() else device) / "dev").read_text().strip()
    if Path("/sys/fs/cgroup/blkio").is_dir():
        own = next(line for line in Path("/proc/self/cgroup").read_text().splitlines() if ":blkio:" in line)
        parent = Path("/sys/fs/cgroup/blkio" + own.partition(":blkio:")[2])
        limits = {
            "blkio.throttle.write_bps_device": f"{disk} {DISK_BYTES_PER_S}",
            "blkio.throttle.write_iops_device": f"{disk} {DISK_WRITES_PER_S}",
        }
    else:
        parent, limits = Path("/sys/fs/cgroup"), {"io.max": f"{disk} wbps={DISK_BYTES_PER_S} wiops={DISK_WRITES_PER_S}"}
    group = parent / f"goatq-report-{pid}"
    group.mkdir()
    try:
        for name, value in {**limits, "cgroup.procs": str(pid)}.items():
            (group / name).write_text(value)
    except OSError:
        group.rmdir()
        raise
    return group


if __name__ == "__main__":
    deny_io_uring()
    os.execv(sys.argv[1], sys.argv[1:])
