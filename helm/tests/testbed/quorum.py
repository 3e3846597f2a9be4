"""Checks that the metadata quorum keeps committing."""

import itertools
import threading
import time
from concurrent.futures import Future
from typing import Self

from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from . import Object, wait_until

INTERVAL = 2


class QuorumProbe(threading.Thread):
    """Changes a harmless config through each broker in turn, so that one stopped broker does not hide the quorum."""

    def __init__(self, client: Object, brokers: list[int]) -> None:
        super().__init__(daemon=True)
        self.admin, self.brokers = AdminClient(client), brokers
        self.commits: list[float] = []
        self.stopped = threading.Event()

    def __enter__(self) -> Self:
        self.start()
        wait_until("the quorum commits", lambda: len(self.commits) >= len(self.brokers))
        self.commits = self.commits[-1:]
        return self

    def __exit__(self, *_: object) -> None:
        self.stopped.set()
        self.join()
        self.commits.append(time.monotonic())
        # A late callback must not drop the last reference: librdkafka aborts if its own thread destroys a client.
        del self.admin

    def run(self) -> None:
        latest: dict[int, Future[None]] = {}
        for value, broker in enumerate(itertools.cycle(self.brokers), start=20_000):
            # One request per broker at a time, or a slow broker would fall further and further behind.
            if broker not in latest or latest[broker].done():
                entry = ConfigEntry("log.cleaner.backoff.ms", str(value), incremental_operation=AlterConfigOpType.SET)
                resource = ConfigResource("broker", str(broker), incremental_configs=[entry])
                latest[broker] = self.admin.incremental_alter_configs([resource], request_timeout=60)[resource]
                latest[broker].add_done_callback(self.record)
            if self.stopped.wait(INTERVAL):
                return

    def record(self, result: Future[None]) -> None:
        if self.stopped.is_set():
            return
        if error := result.exception():
            print(f"{time.strftime('%T')} a probe of the quorum failed: {error}")
        else:
            self.commits.append(time.monotonic())

    def longest_gap(self) -> float:
        """Returns the longest time between two commits, in seconds."""
        return max(later - earlier for earlier, later in itertools.pairwise(self.commits))
