"""The counters and the latency of block devices, loop devices, and the page cache."""

import mmap
import os
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from launcher.process import output

SECTOR_BYTES = 512
BLOCK_BYTES = 4096
# The columns of /sys/block/*/stat.
COLUMNS = {"reads": 0, "sectors read": 2, "writes": 4, "sectors written": 6, "flushes": 15}


def device_of(directory: Path) -> Path:
    """Returns the sysfs folder of the directory's whole disk. It does not exist for tmpfs or overlayfs."""
    number = directory.stat().st_dev
    device = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve()
    return device.parent if (device / "partition").exists() else device


def counters(directories: Iterable[Path]) -> Counter[str]:
    """Sums the work of the directories' disks, whichever process caused it."""
    total: Counter[str] = Counter()
    for device in filter(Path.exists, set(map(device_of, directories))):
        values = (device / "stat").read_text().split()
        total.update({name: int(values[column]) for name, column in COLUMNS.items()})
    return total


def time_synced_writes(directory: Path, count: int, rate: int) -> list[float]:
    """Overwrites `rate` blocks of a file per second, direct and synced. Returns the seconds that each write took."""
    path = directory / "synced"
    with ExitStack() as resources:
        file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_DIRECT | os.O_DSYNC, 0o600)
        resources.callback(path.unlink)
        resources.callback(os.close, file)
        # Direct writes need aligned memory.
        block = resources.enter_context(mmap.mmap(-1, BLOCK_BYTES))
        block.write(os.urandom(BLOCK_BYTES))
        # A write that allocates its block would also wait for the file system's journal.
        for index in range(count):
            os.pwrite(file, block, index * BLOCK_BYTES)
        latencies = []
        first_due = time.monotonic()
        for index in range(count):
            time.sleep(max(0, first_due + index / rate - time.monotonic()))
            started = time.monotonic()
            os.pwrite(file, block, index * BLOCK_BYTES)
            latencies.append(time.monotonic() - started)
        return latencies


@contextmanager
def loop_disk(directory: Path, gib: int) -> Iterator[Path]:
    """Mounts a new ext4 file system, in a sparse file beside the directory. Needs root."""
    image = directory.with_suffix(".img")
    directory.mkdir()
    output("mkfs.ext4", "-q", "-E", "lazy_itable_init=1,lazy_journal_init=1", image, f"{gib}G")
    output("mount", "-o", "loop,noinit_itable", image, directory)
    try:
        output("losetup", "--direct-io=on", f"/dev/{device_of(directory).name}")
        # Unmounting now frees both the device and its space.
        image.unlink()
        yield directory
    finally:
        output("umount", "--lazy", directory)


@contextmanager
def freed_in_parallel(directories: Iterable[Path]) -> Iterator[None]:
    """Keeps files open while the block deletes them, so that many threads can free their space afterwards.

    A file system mounted with `discard` can take milliseconds for each file, and brokers delete one at a time.
    """
    descriptors = []
    for directory in directories:
        for parent, _, files in os.walk(directory):
            for name in (".", *files):
                with suppress(FileNotFoundError):
                    descriptors.append(os.open(f"{parent}/{name}", os.O_PATH))
    try:
        yield
    finally:
        with ThreadPoolExecutor(32) as pool:
            pool.map(os.close, descriptors)


@contextmanager
def dirty_limit(directory: Path, mib: int) -> Iterator[None]:
    """Makes writers wait once the page cache owes this much to the directory's disk. Needs root and Linux 6.2.

    A memory cgroup of version 1 would not do, because the kernel's write-back ignores it.
    """
    settings = device_of(directory) / "bdi"
    if not (settings / "max_bytes").exists():
        raise RuntimeError("limiting a disk's dirty pages needs Linux 6.2 or later")
    with ExitStack() as restore:
        # The kernel stores the sizes as ratios, and a loop device keeps them for its next user.
        for name in ("strict_limit", "max_ratio_fine", "min_ratio_fine"):
            restore.callback((settings / name).write_text, (settings / name).read_text())
        (settings / "strict_limit").write_text("1")
        (settings / "max_bytes").write_text(str(mib << 20))
        # Otherwise a disk that was idle starts with a far smaller share.
        (settings / "min_ratio_fine").write_text((settings / "max_ratio_fine").read_text())
        yield


def evict(directory: Path) -> None:
    """Removes the directory's files from the page cache."""
    os.sync()
    for path in directory.rglob("*"):
        with suppress(FileNotFoundError, IsADirectoryError), path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
