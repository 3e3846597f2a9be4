"""Runs the scenarios with both clients at once, across each of two faults."""

import re
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from expect import equal, report
from launcher import Cluster, check
from queues.consumers import Clients
from queues.scenarios import SCENARIOS
from queues.testbed import SETTINGS, Queue

# Leads the partitions of all queues, so that one kill hits every scenario.
LEADER = 1


def full_restart(cluster: Cluster) -> None:
    cluster.kill()
    cluster.start(*cluster.nodes)


def leader_kill(cluster: Cluster) -> None:
    cluster.nodes[LEADER].kill()


def log_failure(folder: Path, queue: Queue, error: BaseException) -> None:
    text = f"FAILED {queue.name}\n{''.join(traceback.format_exception(error))}"
    report(text)
    with (folder / "failures.log").open("a", encoding="utf-8") as log:
        log.write(text)
        for index, worker in enumerate(queue.workers):
            log.write(f"worker {index} saw {worker.seen}\nworker {index} confirmed {worker.confirmed}\n")


def run(cluster: Cluster, folder: Path, clients: Clients, fault: Callable[[Cluster], None], pattern: str) -> None:
    """Runs the scenarios whose names match. Their errors also go to failures.log, beside the logs of the nodes."""
    failures: list[str] = []
    running = {}
    for client, factory in clients.items():
        for scenario in SCENARIOS:
            queue = Queue(cluster, f"{fault.__name__}-{client}-{scenario.__name__}", factory)
            if re.search(pattern, queue.name):
                running[queue] = scenario(queue)
    queues = list(running)
    check(queues, f"no scenario matches {pattern}")
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    topics = [NewTopic(queue.name, 1, replica_assignment=[[LEADER, 2, 3]]) for queue in queues]
    for created in admin.create_topics(topics).values():
        created.result()

    def advance() -> None:
        for queue, step in [(queue, pool.submit(next, steps, None)) for queue, steps in running.items()]:
            if error := step.exception():
                failures.append(f"{queue.name}: {error!r}")
                log_failure(folder, queue, error)
                del running[queue]

    with ThreadPoolExecutor(len(queues)) as pool:
        advance()
        cluster.wait_in_sync()
        advance()
        metadata = admin.list_topics().topics
        equal({metadata[queue.name].partitions[0].leader for queue in queues}, {LEADER})
        report(fault.__name__)
        fault(cluster)
        advance()
        list(pool.map(lambda worker: worker.close(), [worker for queue in queues for worker in queue.workers]))
    report(f"{len(running)} of {len(queues)} scenarios passed across the {fault.__name__}")
    check(not failures, "; ".join(failures))


@pytest.mark.parametrize("fault", [full_restart, leader_kill])
def test_features(
    folder: Path, clients: Clients, fault: Callable[[Cluster], None], pytestconfig: pytest.Config
) -> None:
    with Cluster(folder, SETTINGS) as cluster:
        run(cluster, folder, clients, fault, pytestconfig.getoption("only"))
