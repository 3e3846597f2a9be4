"""A job of 12 minutes runs once, although its leader is killed. The clients have their default timeouts.

Only the release tier runs this: `.ci/run long_job`.
"""

import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

from confluent_kafka import AcknowledgeType, KafkaException
from confluent_kafka.admin import AdminClient, NewTopic

from expect import equal, report, until
from launcher import REPLICATED, Cluster
from queues.consumers import Clients, Worker
from queues.testbed import Job, Queue

JOB_S = 12 * 60
# By what becomes of the leader: the replicas, of which the first leads.
REPLICAS = {"returns": [2, 3, 1], "stays-down": [1, 3, 2]}


def stand_by(worker: Worker, done: Event) -> None:
    while not done.is_set():
        worker.work()


def finish(queue: Queue, worker: Worker) -> None:
    """Accepts the job. If the client discards that, it gets the same delivery again and only repeats the accept."""
    if not worker.commit([AcknowledgeType.ACCEPT]):
        try:
            taken = worker.take(1)
        except KafkaException as error:
            # librdkafka reports once that the job took longer than `max.poll.interval.ms`.
            equal(error.args[0].name(), "_MAX_POLL_EXCEEDED")
            taken = worker.take(1)
        equal(taken, ["long"])
    report(f"{queue.name}: acknowledged with attempt {len(worker.seen)}")
    equal({delivery.count for delivery in worker.seen}, {1})
    equal(queue.command("describe")["depth"], 0)


def test_long_job(folder: Path, clients: Clients) -> None:
    with Cluster(folder, REPLICATED) as cluster, ThreadPoolExecutor(8) as pool:
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
        holders: dict[Queue, Worker] = {}
        for client, factory in clients.items():
            for fate, replicas in REPLICAS.items():
                queue = Queue(cluster, f"{client}-{fate}", factory)
                admin.create_topics([NewTopic(queue.name, 1, replica_assignment=[replicas])])[queue.name].result()
                queue.command("create", "--lock-duration=20m")
                queue.send([Job("long")])
                holders[queue] = queue.worker()
                until("the worker has the job", holders[queue].poll)
        started, done = time.monotonic(), Event()
        others = [queue.worker() for queue in holders]
        standing_by = [pool.submit(stand_by, worker, done) for worker in others]
        try:
            time.sleep(30)
            cluster.nodes[2].kill()
            time.sleep(30)
            cluster.start(2)
            cluster.wait_in_sync()
            time.sleep(60)
            cluster.nodes[1].kill()
            time.sleep(started + JOB_S - time.monotonic())
            list(pool.map(finish, holders, holders.values()))
        finally:
            done.set()
        for running in standing_by:
            running.result()
        equal([worker.seen for worker in others], [[]] * len(others))
