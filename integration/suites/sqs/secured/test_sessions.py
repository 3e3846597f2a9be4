"""Requests that a node forwards to a queue's leader, while the nodes renew their SASL sessions."""

import time

from launcher import SHORT_SESSION_MS, Cluster, until
from sqs.testbed import Key, Queue, bodies, outcome


def test_a_message_that_meets_a_renewal_is_stored_once(secured: Cluster, admin: Key) -> None:
    queue = Queue.create(secured.nodes[1], admin)
    views = [queue.through(node) for node in secured.nodes.values()]
    until("every node knows the queue", lambda: all(outcome(view.attributes) == "ok" for view in views))
    sent = []
    # After half a session, each idle connection is due for renewal.
    for pause_s in [0, SHORT_SESSION_MS / 2000]:
        time.sleep(pause_s)
        for number, view in enumerate(views, 1):
            sent.append(f"through node {number} after {pause_s} s")
            view.send(sent[-1])
    queue.expect(visible=len(sent))
    assert sorted(bodies(queue.take(len(sent)))) == sorted(sent)
