"""A model of a cloud volume: XFS on a loop device, on a FUSE file in memory whose replies are held back.

Reads and writes share one bandwidth, whereas nbdkit's rate filter and cgroups give each direction its own.
Run as a program, this serves the file in its argument, and reads lines of "LATENCY_S BYTES_PER_S IOPS" until its input
ends.
"""

import ctypes
import errno
import math
import os
import select
import struct
import subprocess
import sys
import time
from collections import deque
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from launcher.process import output
from launcher.waiting import until

# Large enough for a journal of 2 GiB by default.
SIZE = 40 << 30
MAX_REQUEST_BYTES, MAX_IN_FLIGHT = 1 << 20, 1024
# As on gp3, a larger request counts as several operations.
OPERATION_BYTES = 256 << 10
# Unused operations stay available for this long, so their limit adds no latency to a light load.
OPERATION_CREDIT_S = 0.05
# From linux/fuse.h.
GETATTR, OPEN, READ, WRITE, STATFS, INIT, FALLOCATE = 3, 14, 15, 16, 17, 26, 43
FORGET, INTERRUPT, BATCH_FORGET = 2, 36, 42
ASYNC_READ, BIG_WRITES, ASYNC_DIO, MAX_PAGES = 1, 1 << 5, 1 << 15, 1 << 22
HEADER_BYTES, WRITE_HEADER_BYTES = 40, 80
PR_SET_IO_FLUSHER = 57
LIBC = ctypes.CDLL(None, use_errno=True)


class Device:
    """Transfers take turns in the order of arrival. Their latencies overlap, and a flush is free."""

    def __init__(self, path: str) -> None:
        self.fuse = os.open("/dev/fuse", os.O_RDWR)
        # Portable builds of Python lack os.memfd_create.
        self.content: int = LIBC.memfd_create(b"volume", 0)
        if self.content < 0:
            raise OSError(ctypes.get_errno(), "cannot create the volume's memory")
        os.ftruncate(self.content, SIZE)
        self.latency_s, self.bytes_per_s, self.iops = 0.0, math.inf, math.inf
        # When each limit has admitted all requests so far.
        self.bytes_due = self.operations_due = 0.0
        # The due time, request id and body of each reply.
        self.held: deque[tuple[float, int, bytes]] = deque()
        options = f"fd={self.fuse},rootmode=100000,user_id=0,group_id=0,allow_other"
        if LIBC.mount(b"goatq-volume", path.encode(), b"fuse", 0, options.encode()):
            raise OSError(ctypes.get_errno(), "cannot mount a FUSE file; this needs root")

    def reply(self, request_id: int, body: bytes = b"", error: int = 0) -> None:
        # The kernel drops its open requests when the file is unmounted.
        with suppress(FileNotFoundError):
            os.writev(self.fuse, [struct.pack("IiQ", 16 + len(body), -error, request_id), body])

    def handle(self, request: memoryview) -> None:
        operation, request_id = struct.unpack_from("4xIQ", request)
        if operation in (READ, WRITE):
            offset, size = struct.unpack_from("8xQI", request, HEADER_BYTES)
            now = time.monotonic()
            self.bytes_due = max(self.bytes_due, now) + size / self.bytes_per_s
            operations = math.ceil(size / OPERATION_BYTES)
            self.operations_due = max(self.operations_due, now - OPERATION_CREDIT_S) + operations / self.iops
            if operation == READ:
                body = os.pread(self.content, size, offset)
            else:
                body = struct.pack("I4x", os.pwrite(self.content, request[WRITE_HEADER_BYTES:], offset))
            self.held.append((max(self.bytes_due, self.operations_due) + self.latency_s, request_id, body))
        elif operation == FALLOCATE:
            offset, size, mode = struct.unpack_from("8xQQI", request, HEADER_BYTES)
            failed = LIBC.fallocate(self.content, mode, ctypes.c_int64(offset), ctypes.c_int64(size))
            self.reply(request_id, error=ctypes.get_errno() if failed else 0)
        elif operation == INIT:
            version, flags = (7, 31), ASYNC_READ | BIG_WRITES | ASYNC_DIO | MAX_PAGES
            limits = (MAX_IN_FLIGHT, MAX_IN_FLIGHT, MAX_REQUEST_BYTES, MAX_REQUEST_BYTES // 4096)
            self.reply(request_id, struct.pack("II4xIHHI4xH34x", *version, flags, *limits))
        elif operation == GETATTR:
            valid_s, inode, mode, links = 86_400, 1, 0o100600, 1
            self.reply(request_id, struct.pack("Q8xQQ44xII20x", valid_s, inode, SIZE, mode, links))
        elif operation == STATFS:  # A loop device discards only if it learns a block size.
            self.reply(request_id, struct.pack("40xI36x", 4096))
        elif operation == OPEN:
            self.reply(request_id, bytes(16))
        elif operation not in (FORGET, INTERRUPT, BATCH_FORGET):
            self.reply(request_id, error=errno.ENOSYS)

    def serve(self) -> None:
        buffer = memoryview(bytearray(2 * MAX_REQUEST_BYTES))
        while True:
            wait_s = max(0, self.held[0][0] - time.monotonic()) if self.held else None
            ready, _, _ = select.select([0, self.fuse], [], [], wait_s)
            if 0 in ready:
                if not (words := os.read(0, 4096).split()):
                    return
                self.latency_s, self.bytes_per_s, self.iops = map(float, words[-3:])
            if self.fuse in ready:
                self.handle(buffer[: os.readv(self.fuse, [buffer])])
            while self.held and self.held[0][0] <= time.monotonic():
                self.reply(*self.held.popleft()[1:])


class Volume:
    """Stays mounted until `resources` closes. It has no limits outside `limited`."""

    def __init__(self, directory: Path, resources: ExitStack) -> None:
        self.directory, image = directory, directory.with_suffix(".img")
        directory.mkdir()
        image.touch()
        # Its own session lets the device outlive Ctrl-C, until the file system is unmounted.
        command = [sys.executable, __file__, str(image)]
        device = subprocess.Popen(command, stdin=subprocess.PIPE, text=True, start_new_session=True)
        self.control = resources.enter_context(device).stdin
        until("the volume has its device", lambda: image.stat().st_size > 0)
        try:
            loop = output("losetup", "--find", "--show", "--direct-io=on", image)
        finally:
            output("umount", "--lazy", image)
        try:
            output("mkfs.xfs", "-q", loop)
            output("mount", loop, directory)
        finally:
            # The kernel keeps a mounted device until it is unmounted.
            output("losetup", "--detach", loop)
        self.statistics = Path("/sys/block", Path(loop).name, "stat")
        resources.callback(output, "umount", "--lazy", directory)

    def transferred_bytes(self) -> int:
        fields = self.statistics.read_text().split()
        return 512 * (int(fields[2]) + int(fields[6]))

    def sync(self) -> None:
        output("sync", "--file-system", self.directory)

    @contextmanager
    def limited(self, mb_per_s: float, latency_s: float = 0.001, iops: float = math.inf) -> Iterator[None]:
        self.sync()
        # Frees the memory of deleted files.
        output("fstrim", self.directory)
        print(latency_s, mb_per_s * 1e6, iops, file=self.control, flush=True)
        try:
            yield
        finally:
            print(0, math.inf, math.inf, file=self.control, flush=True)


if __name__ == "__main__":
    # A disk waits neither for a core nor for write-back to itself.
    os.nice(-10)
    LIBC.prctl(PR_SET_IO_FLUSHER, 1, 0, 0, 0)
    try:
        Device(sys.argv[1]).serve()
    except OSError as error:
        if error.errno not in (errno.ENODEV, errno.ECONNABORTED):  # The loop device has let go of the file.
            raise
