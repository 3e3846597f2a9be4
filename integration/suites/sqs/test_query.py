"""The query protocol: form fields in, XML out."""

import subprocess

from launcher import TIMEOUT_S, Node
from sqs import wire
from sqs.testbed import ANY_KEY, OLD_BOTOCORE, Queue, endpoint, new_name


def test_an_old_sdk_uses_every_list_and_map(node: Node) -> None:
    subprocess.run([*OLD_BOTOCORE, "-m", "sqs.query_client", endpoint(node), new_name()], check=True, timeout=TIMEOUT_S)


def test_a_web_page_cannot_use_a_broker_that_checks_no_signatures(node: Node) -> None:
    queue = Queue.create(node)
    signed, target = wire.signed_get(node, ANY_KEY, f"/0/{queue.name}", Action="SendMessage", MessageBody="job")
    for fields in [{}, signed | {"Host": "page.example"}, signed | {"Origin": "null"}]:
        assert wire.read(wire.begin(node, fields, target)).code == "AccessDenied"
    assert wire.post(node, {"Origin": "null"}, b"Action=ListQueues").code == "AccessDenied"
    assert wire.read(wire.begin(node, signed, target)).code == "ok"
    queue.expect(visible=1)
