"""One scenario per feature. Each yields twice: when it is set up, and when the nodes are to be killed.

Consumers stay open across the fault. Times are checked only as lower bounds.
"""

import time
from collections import Counter
from collections.abc import Iterator
from itertools import pairwise

from confluent_kafka import AcknowledgeType, KafkaError

from expect import equal, until
from launcher import check
from queues.consumers import Worker
from queues.testbed import Job, Queue

Steps = Iterator[None]
WEEK_MS = 7 * 86_400_000
DELAY_S = 10
LOCK_S = 10


def by_value(value: str) -> AcknowledgeType:
    """Acknowledges `reject-1` with REJECT, and so on."""
    return AcknowledgeType[value.split("-")[0].upper()]


def not_before(worker: Worker, prefix: str, earliest: float) -> None:
    first = min(delivery.received for delivery in worker.seen if delivery.value.startswith(prefix))
    check(first >= earliest, f"{prefix} was delivered {earliest - first:.3f} s early")


def two_members(queue: Queue) -> list[Worker]:
    """Returns two workers that take one record at a time, once both are assigned the partition."""
    workers = [queue.worker(1), queue.worker(1)]

    def are_assigned() -> bool:
        equal([worker.poll() for worker in workers], [[], []])
        members = queue.cluster.goatq("group", "describe", queue.name)["members"]
        return sum(bool(member["assignment"]) for member in members) == 2

    until("both members are assigned", are_assigned)
    return workers


def holder_first(workers: list[Worker]) -> list[Worker]:
    until("a worker holds a record", lambda: any(worker.poll() for worker in workers))
    return sorted(workers, key=lambda worker: not worker.seen)


def dead_letters_and_redrive(queue: Queue) -> Steps:
    queue.command("create", "--max-deliveries=3", "--backoff=0")
    queue.send(Job(value, {"goatq-message-id": value}) for value in ["accept", "reject-1", "release"])
    worker = queue.worker()
    yield
    equal(worker.take(3, by_value), ["accept", "reject-1", "release"])
    yield
    queue.send([Job("reject-2")])
    equal(set(worker.take(2, by_value) + queue.drain(worker, by_value)), {"release", "reject-2"})
    letters = queue.dead_letters(3, "delivery.count")
    equal(letters, {"reject-1": "1", "release": "3", "reject-2": "1"})
    # A leader that dies after it wrote a dead letter leaves its successor to write a second one.
    equal(set(worker.take(queue.command("redrive", "--rate=20")["sent"])), set(letters))
    equal((queue.command("redrive")["sent"], queue.drain(worker)), (0, []))


def record_delay(queue: Queue) -> Steps:
    queue.command("create", "-cshare.partition.max.record.locks=100")
    queue.send([Job("next-week", {"goatq-delay-ms": WEEK_MS})] * 300 + [Job("now")])
    worker = queue.worker()
    equal(worker.take(1), ["now"])
    yield
    due = int(time.time()) + DELAY_S
    sent = queue.send([Job("after", {"goatq-delay-ms": DELAY_S * 1000}), Job("at", {"goatq-deliver-at": due * 1000})])
    yield
    equal(sorted(worker.take(2) + queue.drain(worker, delayed=300)), ["after", "at"])
    not_before(worker, "after", sent + DELAY_S)
    not_before(worker, "at", due)


def queue_delay(queue: Queue) -> Steps:
    queue.command("create", "--delay=1h")
    queue.send([Job("in-an-hour"), Job("now", {"goatq-delay-ms": 0})])
    worker = queue.worker()
    equal(worker.take(1), ["now"])
    yield
    sent = queue.send([Job("soon", age_s=3600 - DELAY_S)])
    yield
    equal(worker.take(1) + queue.drain(worker, delayed=1), ["soon"])
    not_before(worker, "soon", sent + DELAY_S)


def delay_beyond_retention(queue: Queue) -> Steps:
    queue.command("create", "-cretention.ms=600000", "-csegment.ms=1")
    queue.send([Job("deleted", age_s=7200)])
    worker = queue.worker()
    equal(worker.take(1), ["deleted"])
    until("retention deletes a finished record", lambda: queue.cluster.partitions(queue.name)[0]["start_offset"] == 1)
    yield
    queue.send([Job("kept", {"goatq-delay-ms": (3600 + DELAY_S) * 1000}, age_s=3600)])
    yield
    equal(worker.take(1), ["kept"])


def growing_backoff(queue: Queue) -> Steps:
    queue.command("create", "--backoff=500ms", "--max-deliveries=10")
    queue.send([Job("release")])
    worker = queue.worker()
    worker.take(2, by_value)
    yield
    worker.take(1, by_value)
    yield
    worker.take(1, by_value)
    equal(worker.take(1) + queue.drain(worker), ["release"])
    for earlier, later in pairwise(worker.confirmed):
        # The broker's clock counts whole milliseconds.
        due = earlier.received + 0.5 * 2 ** (earlier.count - 1) - 0.001
        check(later.count > earlier.count and later.received >= due, f"{later} follows {earlier}")


def long_backoff(queue: Queue) -> Steps:
    queue.command("create", "--backoff=10m")
    queue.send([Job("release")])
    worker = queue.worker()
    yield
    worker.take(1, by_value)
    yield
    queue.send([Job("next")])
    equal(worker.take(1) + queue.drain(worker, delayed=1), ["next"])


def expiry(queue: Queue) -> Steps:
    queue.command("create", "--ttl=1h")
    yield
    expiring = [
        Job("by-queue", age_s=3600 - DELAY_S),
        Job("by-ttl", {"goatq-ttl-ms": DELAY_S * 1000}),
        Job("by-time", {"goatq-expires-at": int(time.time() + DELAY_S) * 1000}),
    ]
    queue.send([Job("fresh"), *expiring])
    yield
    equal(queue.dead_letters(3, "message"), {job.value: "Record expired." for job in expiring})
    worker = queue.worker()
    equal(worker.take(1) + queue.drain(worker), ["fresh"])


def key_order(queue: Queue) -> Steps:
    queue.command("create", "--ordering=key", f"--lock-duration={LOCK_S}s")
    workers = two_members(queue)
    yield
    sent = queue.send(Job(f"a{n}", key="a") for n in range(4))
    holder, other = holder_first(workers)
    queue.send(Job(f"{key}{n}", key=key) for n in range(4) for key in "bc")
    values = other.take(3)
    yield
    values += other.take(9) + queue.drain(other)
    # Java fetches once more if a poll coincides with a response. The holder may then lock b0 too, until that expires.
    was_b0_held = any(delivery.value == "b0" and delivery.count > 1 for delivery in other.confirmed)
    equal((holder.seen[0].value, values[0]), ("a0", "c0" if was_b0_held else "b0"))
    equal(sorted(values, key=lambda value: value[0]), [f"{key}{n}" for key in "abc" for n in range(4)])
    not_before(other, "a", sent + LOCK_S)


def single_active_consumer(queue: Queue) -> Steps:
    queue.command("create", "--single-active-consumer", f"--lock-duration={LOCK_S}s")
    workers = two_members(queue)
    yield
    sent = queue.send(Job(f"job{n}") for n in range(6))
    _, standby = holder_first(workers)
    standby.work()
    yield
    standby.take(3 - len(standby.confirmed))
    not_before(standby, "job", sent + LOCK_S)
    queue.drain(standby)
    equal([delivery.value for delivery in standby.confirmed], [f"job{n}" for n in range(6)])


def priorities(queue: Queue) -> Steps:
    queue.command("create")
    queue.send(Job(level, {"goatq-priority": level}) for level in "059" * 10)
    worker = queue.worker(5)
    equal(worker.take(5), ["9"] * 5)
    yield
    yield
    equal(worker.take(25) + queue.drain(worker), ["9"] * 5 + ["5"] * 10 + ["0"] * 10)


def fairness(queue: Queue) -> Steps:
    queue.command("create", "--fairness-header=tenant")
    queue.send(Job(tenant, {"tenant": tenant}) for tenant in "a" * 60 + "b" * 8 + "c" * 8)
    worker = queue.worker(6)
    equal(Counter(worker.take(12)), Counter("abc" * 4))
    yield
    yield
    equal(Counter(worker.take(12)), Counter("abc" * 4))
    equal(queue.drain(worker), ["a"] * 52)


def header_filter(queue: Queue) -> Steps:
    queue.command("create", "--filter=region=eu*|uk,!test")
    jobs = [Job(region, {"region": region}) for region in ["eu-1", "us", "uk"]]
    queue.send([*jobs, Job("none"), Job("test", {"region": "uk", "test": 1})] * 3)
    worker = queue.worker(2)
    equal(worker.take(2), ["eu-1", "uk"])
    yield
    yield
    equal(worker.take(4) + queue.drain(worker), ["eu-1", "uk"] * 2)


def deduplication(queue: Queue) -> Steps:
    def send(ids: str) -> None:
        queue.send(Job(message_id, {"goatq-message-id": message_id}) for message_id in ids)

    queue.command("create", "--deduplication-window=1h")
    send("aab")
    worker = queue.worker()
    equal(worker.take(2), ["a", "b"])
    yield
    send("bc")
    yield
    for ids in ["abc", "adcd", "d"]:
        send(ids)
    queue.send([Job("malformed", {"goatq-message-id": ""})], error=KafkaError.INVALID_RECORD)
    equal(worker.take(2) + queue.drain(worker), ["c", "d"])


SCENARIOS = [
    dead_letters_and_redrive,
    record_delay,
    queue_delay,
    delay_beyond_retention,
    growing_backoff,
    long_backoff,
    expiry,
    key_order,
    single_active_consumer,
    priorities,
    fairness,
    header_filter,
    deduplication,
]
