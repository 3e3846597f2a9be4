"""Celery workers finish every task through a TCP balancer, while each node is killed in turn.

SQS_CELERY_TASKS sets the number of tasks.
"""

import os
import socket
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from expect import report
from launcher import REPLICATED, TIMEOUT_S, Cluster, Process, reserve_port, until
from sqs.celery_tasks import app, finish
from sqs.testbed import ANY_KEY, Queue, address, sqs_cluster

TASKS = int(os.environ.get("SQS_CELERY_TASKS", "90"))
COUNTDOWN_EVERY = 7
WORKERS = 2
SENDERS = 4
HAPROXY = """
defaults
  mode tcp
  maxconn 200
  retries 3
  option redispatch 1
  timeout connect 5s
  timeout client 60s
  timeout server 60s
listen sqs
  bind 127.0.0.1:{port}
  balance roundrobin
{servers}
"""


@contextmanager
def balancer(cluster: Cluster, folder: Path) -> Iterator[str]:
    """Runs HAProxy in front of the nodes, and yields its address."""
    port, config = reserve_port(), folder / "haproxy.cfg"
    servers = [f"  server node-{number} {address(node)}" for number, node in cluster.nodes.items()]
    config.write_text(HAPROXY.format(port=port, servers="\n".join(servers)))

    def is_listening() -> bool:
        with socket.create_connection(("127.0.0.1", port)):
            return True

    with Process(["haproxy", "-db", "-f", config], folder / "haproxy.log"):
        until("HAProxy listens", is_listening)
        yield f"127.0.0.1:{port}"


def send(number: int) -> int:
    finish.apply_async((number,), countdown=2 if number % COUNTDOWN_EVERY == 0 else 0)
    return number


def finished(log: Path) -> list[int]:
    return [int(line) for line in log.read_text().split()]


def send_during_a_kill(cluster: Cluster, node: int, numbers: range, log: Path) -> None:
    """Kills a node while tasks are sent and worked off. Starts it again once the workers have gone on without it."""
    before, after = numbers[: len(numbers) // 2], numbers[len(numbers) // 2 :]
    cluster.wait_in_sync()
    with ThreadPoolExecutor(SENDERS) as senders:
        list(senders.map(send, before))
        until("the workers are at work", lambda: not set(before).isdisjoint(finished(log)), timeout_s=TIMEOUT_S + TASKS)
        sends = senders.map(send, after[:-1])
        cluster.nodes[node].kill()
        report(f"killed node {node} after {len(finished(log))} tasks")
        list(sends)
    last = send(after[-1])
    until("the workers go on without the node", lambda: last in finished(log), timeout_s=TIMEOUT_S + TASKS)
    cluster.start(node)


def test_no_task_is_lost(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    log = folder / "finished"
    log.touch()
    with ExitStack() as running:
        cluster = running.enter_context(sqs_cluster(folder, REPLICATED | {"num.partitions": 3}, 3))
        broker = f"sqs://{running.enter_context(balancer(cluster, folder))}"
        for name, value in {**ANY_KEY.variables(), "CELERY_BROKER_URL": broker, "FINISHED": str(log)}.items():
            monkeypatch.setenv(name, value)
        running.callback(app.close)
        for number in range(WORKERS):
            worker = [sys.executable, "-m", "celery", "--app=sqs.celery_tasks", "worker", "--concurrency=2"]
            running.enter_context(Process([*worker, f"--hostname=worker-{number}"], folder / f"worker-{number}.log"))

        for node in cluster.nodes:
            send_during_a_kill(cluster, node, range(TASKS * (node - 1) // 3, TASKS * node // 3), log)
        until("all tasks are finished", lambda: set(finished(log)) == set(range(TASKS)))
        Queue("celery", cluster.nodes[1]).expect()
        report(f"{TASKS} tasks are finished, with {len(finished(log)) - TASKS} repetitions")
