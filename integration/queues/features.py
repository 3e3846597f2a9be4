"""Runs the scenarios with both clients at once, across each of two faults: features.py GOATQ [PATTERN]."""

import re
import subprocess
import sys
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial

from confluent_kafka.admin import AdminClient, NewTopic

from cluster import Cluster, report, workspace
from consumers import Java, Librdkafka, Worker
from nodes import check
from scenarios import SCENARIOS
from testbed import SETTINGS, Queue, equal

Clients = dict[str, Callable[[dict[str, str]], Worker]]
# Leads the partitions of all queues, so that one kill hits every scenario.
LEADER = 1


def full_restart(cluster: Cluster) -> None:
    cluster.kill()
    cluster.start(*cluster.nodes)


def leader_kill(cluster: Cluster) -> None:
    cluster.nodes[LEADER].kill()


def run(cluster: Cluster, clients: Clients, fault: Callable[[Cluster], None], pattern: str) -> list[bool]:
    """Returns for each scenario whose name matches whether it passed."""
    running = {}
    for client, factory in clients.items():
        for scenario in SCENARIOS:
            queue = Queue(cluster, f"{fault.__name__}-{client}-{scenario.__name__}", factory)
            if re.search(pattern, queue.name):
                running[queue] = scenario(queue)
    queues = list(running)
    if not queues:
        return []
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    topics = [NewTopic(queue.name, 1, replica_assignment=[[LEADER, 2, 3]]) for queue in queues]
    for created in admin.create_topics(topics).values():
        created.result()

    def advance() -> None:
        for queue, step in [(queue, pool.submit(next, steps, None)) for queue, steps in running.items()]:
            if error := step.exception():
                report(f"FAILED {queue.name}\n{''.join(traceback.format_exception(error))}")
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
    return [queue in running for queue in queues]


def main(goatq: str, pattern: str = "") -> None:
    with workspace() as folder, ExitStack() as stack:
        log = stack.enter_context((folder / "java.log").open("w"))
        java = stack.enter_context(subprocess.Popen(["java", "RemoteConsumers"], stdout=subprocess.PIPE, stderr=log))
        stack.callback(java.kill)
        cluster = stack.enter_context(Cluster(goatq, folder, SETTINGS))
        assert java.stdout
        clients: Clients = {"java": partial(Java, int(java.stdout.readline())), "librdkafka": Librdkafka}
        results = run(cluster, clients, full_restart, pattern) + run(cluster, clients, leader_kill, pattern)
        check(results, f"no scenario matches {pattern}")
        check(all(results), f"{results.count(False)} scenarios failed")


if __name__ == "__main__":
    main(*sys.argv[1:])
