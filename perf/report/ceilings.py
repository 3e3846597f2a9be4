"""Measures what would limit a node with more cores: each thread's busy share and each lock's hold time."""

import time
from typing import Any

from loads import Loads
from processes import thread_seconds
from results import Sample
from servers import MeteredGoatq

THREADS = {"network threads": "(net-", "commit thread": "(commit-"}
# Each lock, and the APIs whose requests take it.
LOCKS = {"commit_queue": "Produce", "fetch_sessions": "Fetch", "quota_meters": "Produce|Fetch"}
REQUESTS = "kafka_network_requestmetrics_requests_total"
THREAD_MEASURES = tuple(f"{name}, % of a core" for name in THREADS)
LOCK_MEASURES = tuple(f"{name} lock, µs/request" for name in LOCKS)


def measure(loads: Loads, broker: MeteredGoatq, command: str, **options: Any) -> Sample:
    def counters() -> dict[str, float]:
        values = {"s": time.monotonic()} | {name: thread_seconds(broker.pids, part) for name, part in THREADS.items()}
        for lock, apis in LOCKS.items():
            values[lock] = broker.metric("goatq_lock_hold_seconds_total", f'lock="{lock}"')
            values[apis] = broker.metric(REQUESTS, f'request="({apis})"')
        return values

    with loads.topic(broker) as topic:
        before = counters()
        sample = loads.measure(broker, command, topic=topic, warm_up=0, **options)
        used = {name: value - before[name] for name, value in counters().items()}
    shares = (100 * used[name] / used["s"] for name in THREADS)
    holds = (1e6 * used[lock] / max(1, used[apis]) for lock, apis in LOCKS.items())
    rates = {"produce requests/s": used["Produce"] / used["s"], "fetch requests/s": used["Fetch"] / used["s"]}
    return sample | rates | dict(zip(THREAD_MEASURES + LOCK_MEASURES, [*shares, *holds], strict=True))
