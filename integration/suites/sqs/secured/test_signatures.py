"""Where Kafka clients must authenticate, each request needs a current signature by a current key."""

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from unittest import mock

import pytest

from launcher import Cluster, goatq_binary
from sqs import wire
from sqs.redrive import Redrive
from sqs.secured.logins import ADMIN, await_outcome, create_key
from sqs.testbed import Key, Queue, await_long_polls, receive_count, refused


def test_an_unsigned_or_changed_request_is_refused(secured: Cluster, admin: Key) -> None:
    node = secured.nodes[1]
    queue = Queue.create(node, admin)
    body = json.dumps({"QueueUrl": queue.url, "MessageBody": "signed"}).encode()
    signed = wire.signed_headers(node, admin, "SendMessage", body)
    assert wire.post(node, wire.headers("SendMessage"), body) == wire.Response(403, "MissingAuthenticationToken")

    mismatch = wire.Response(403, "SignatureDoesNotMatch")
    assert wire.post(node, signed, body.replace(b"signed", b"forged")) == mismatch
    assert wire.post(node, signed | wire.headers("DeleteQueue"), body) == mismatch
    assert wire.post(secured.nodes[2], signed, body) == mismatch
    assert wire.post(node, signed, body) == wire.Response(200, "ok")
    queue.expect(visible=1)


def test_a_signature_covers_the_query_string(secured: Cluster, admin: Key) -> None:
    node = secured.nodes[1]
    queue = Queue.create(node, admin)
    signed, target = wire.signed_get(node, admin, f"/0/{queue.name}", Action="SendMessage", MessageBody="a +~é")
    assert wire.read(wire.begin(node, signed, target.replace("SendMessage", "DeleteQueue"))).status == 403
    assert wire.read(wire.begin(node, signed, target)).code == "ok"
    assert queue.take(1)[0]["Body"] == "a +~é"


@pytest.mark.parametrize(("minutes", "expected"), [(-20, "RequestExpired"), (-10, "ok"), (20, "RequestExpired")])
def test_a_signature_is_valid_for_15_minutes(secured: Cluster, admin: Key, minutes: int, expected: str) -> None:
    node = secured.nodes[1]
    signed_at = datetime.now(UTC) + timedelta(minutes=minutes)
    with mock.patch("botocore.auth.get_current_datetime", return_value=signed_at):
        signed = wire.signed_headers(node, admin, "ListQueues", b"{}")
    assert wire.post(node, signed, b"{}").code == expected


def test_a_revocation_ends_a_long_poll_and_applies_on_every_node(secured: Cluster, admin: Key) -> None:
    queue = Queue.create(secured.nodes[1], admin)
    key = create_key(secured, ADMIN)
    assert key.secret not in json.dumps(secured.goatq("user", "list-keys", ADMIN))
    with ThreadPoolExecutor() as pool:
        poll = pool.submit(replace(queue, key=key).receive, WaitTimeSeconds=20)
        await_long_polls(queue.node, 1)
        secured.goatq("user", "revoke-key", key.id)
        await_outcome(secured, key, "InvalidClientTokenId")
        queue.send("secret")
        with refused("InvalidClientTokenId"):
            poll.result()
    assert receive_count(queue.take(1)[0]) == 1
    assert key.id not in json.dumps(secured.goatq("user", "list-keys"))
    assert not any(key.secret in node.output() for node in secured.nodes.values())


def test_a_dump_of_the_metadata_hides_the_secret(secured: Cluster, admin: Key) -> None:
    await_outcome(secured, admin, "ok")
    segments = sorted((secured.nodes[1].data / "__cluster_metadata-0").glob("*.log"))
    dump = subprocess.run([goatq_binary(), "log", "dump", "--records", *segments], capture_output=True, check=False)
    assert admin.id.encode() in dump.stdout and admin.secret.encode() not in dump.stdout


def test_a_revocation_fails_a_move_task(secured: Cluster, admin: Key) -> None:
    redrive, key = Redrive.create(secured.nodes[1], admin), create_key(secured, ADMIN)
    redrive.fail(["job"] * 60)
    Redrive(redrive.source, replace(redrive.dead_letters, key=key)).start(MaxNumberOfMessagesPerSecond=1)
    secured.goatq("user", "revoke-key", key.id)
    task = redrive.await_end()
    assert task["Status"] == "FAILED" and "revoked" in task["FailureReason"]
    moved = task["ApproximateNumberOfMessagesMoved"]
    redrive.source.expect(visible=moved)
    redrive.dead_letters.expect(visible=60 - moved)


def test_deleting_a_user_revokes_its_keys(secured: Cluster) -> None:
    password = secured.nodes[1].folder / "password"
    password.write_text("leaver-password")
    secured.goatq("user", "create", "leaver", f"--password-file={password}")
    key = create_key(secured, "leaver")
    secured.goatq("user", "delete", "leaver")
    await_outcome(secured, key, "InvalidClientTokenId")
