"""Workers that ask for more than the memory for responses wait for it, and all get messages."""

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from launcher import until
from sqs import wire
from sqs.testbed import Queue, follower, leader, metric, sqs_cluster

MESSAGE_BYTES = 900_000
LIMIT = 4 << 20
WORKERS = 40
RESPONSES = 'resource="responses"'


def test_workers_wait_for_memory_at_any_broker(folder: Path) -> None:
    with sqs_cluster(folder, {"memory.limits": f"responses:{LIMIT}"}, 2) as cluster:
        queue = Queue.create(cluster.nodes[1])
        body = json.dumps({"QueueUrl": queue.url, "MaxNumberOfMessages": 10, "WaitTimeSeconds": 20}).encode()
        for done, node in enumerate([leader(cluster, queue), follower(cluster, queue)]):
            for _ in range(WORKERS):
                queue.send("x" * MESSAGE_BYTES)
            workers = [
                wire.begin(node, {**wire.headers("ReceiveMessage"), "Content-Length": len(body)})
                for _ in range(WORKERS)
            ]
            for worker in workers:
                worker.sendall(body)
            with ThreadPoolExecutor(WORKERS) as pool:
                assert list(pool.map(wire.read, workers)) == WORKERS * [wire.Response(200, "ok")]
            queue.expect(in_flight=(done + 1) * WORKERS)
            assert metric(node, "goatq_memory_shortages_total", RESPONSES, 'action="delayed"') > 0
        nodes = cluster.nodes.values()
        until("the memory is free", lambda: not any(metric(it, "goatq_memory_used_bytes", RESPONSES) for it in nodes))
