"""SQS queues with their messages, tags and a receipt handle, and access keys."""

from dataclasses import asdict
from typing import Any

from archives.sites import CENTURY_MS, GROUP, TOPIC, Site
from archives.state import access, configs
from launcher import until
from sqs.testbed import Key, client, outcome

ATTRIBUTES = {
    "sqs-mail": {"VisibilityTimeout": "3600", "MaximumMessageSize": "2048"},
    "sqs-steps.fifo": {"VisibilityTimeout": "3600", "FifoQueue": "true", "ContentBasedDeduplication": "true"},
}
TAGS = {"team": "mail"}
MESSAGE_ATTRIBUTES = {"retries": {"DataType": "Number", "StringValue": "3"}}
USER = "mailer"


def create_key(site: Site) -> Key:
    created = site.goatq(f"user create-key {USER}")
    return Key(created["access_key_id"], created["secret_access_key"])


def api(site: Site, key: str = "access key") -> Any:
    return client(site.first, Key(**site.facts[key]))


def url(queue: str) -> dict[str, str]:
    return {"QueueUrl": f"/000000000000/{queue}"}


def receive(site: Site, queue: str, count: int) -> list[dict[str, Any]]:
    messages: list[dict[str, Any]] = []

    def has_all() -> bool:
        options = {"MaxNumberOfMessages": 10, "WaitTimeSeconds": 1, "MessageAttributeNames": ["All"]}
        messages.extend(api(site).receive_message(**url(queue), **options).get("Messages", []))
        return len(messages) >= count

    until(f"{queue} delivers {count} messages", has_all)
    return messages


def send(site: Site, queue: str, body: str) -> list[str]:
    group = {"MessageGroupId": "one"} if queue.endswith(".fifo") else {}
    sent = api(site).send_message(**url(queue), MessageBody=body, MessageAttributes=MESSAGE_ATTRIBUTES, **group)
    return [sent["MessageId"], body]


def write(site: Site) -> None:
    rights = [[kind, "sqs-", access.PREFIXED, f"User:{USER}", "*", access.ALL, access.ALLOW] for kind in (2, 3)]
    access.create_acls(site, *rights)
    site.facts["access key"] = asdict(create_key(site))
    site.facts["revoked key"] = asdict(create_key(site))
    until("the key works", lambda: outcome(api(site, "revoked key").list_queues) == "ok")
    for queue, attributes in ATTRIBUTES.items():
        api(site).create_queue(QueueName=queue, Attributes=attributes, tags=TAGS)
        # SQS's API allows 14 days at most.
        site.configure(GROUP, queue, {"queue.ttl.ms": str(CENTURY_MS)})
        configs.note(site, f"{TOPIC}/{queue}", f"{GROUP}/{queue}")
        site.manifest.other_topics.append(queue)
        send(site, queue, "deleted")
        [message] = receive(site, queue, 1)
        api(site).delete_message(**url(queue), ReceiptHandle=message["ReceiptHandle"])


def write_late(site: Site) -> None:
    site.goatq(f"user revoke-key {site.facts['revoked key']['id']}")
    site.facts["messages"] = {"sqs-steps.fifo": [send(site, "sqs-steps.fifo", body) for body in ("first", "second")]}
    send(site, "sqs-mail", "in flight")
    site.facts["receipt handle"] = receive(site, "sqs-mail", 1)[0]["ReceiptHandle"]
    site.facts["messages"]["sqs-mail"] = [send(site, "sqs-mail", "waiting")]


def check_queue(site: Site, queue: str) -> None:
    attributes = api(site).get_queue_attributes(**url(queue), AttributeNames=["All"])["Attributes"]
    assert attributes.items() >= ATTRIBUTES[queue].items()
    assert api(site).list_queue_tags(**url(queue))["Tags"] == TAGS
    expected = site.facts["messages"][queue]
    messages = receive(site, queue, len(expected))
    assert [[it["MessageId"], it["Body"]] for it in messages] == expected
    assert all(it["MessageAttributes"] == MESSAGE_ATTRIBUTES for it in messages)


def check(site: Site) -> None:
    assert outcome(api(site, "revoked key").list_queues) == "InvalidClientTokenId"
    # Only the key that the release has stored verifies the handle.
    api(site).delete_message(**url("sqs-mail"), ReceiptHandle=site.facts["receipt handle"])
    for queue in ATTRIBUTES:
        check_queue(site, queue)


def resume(site: Site) -> None:
    sent = send(site, "sqs-mail", "new")
    assert [[it["MessageId"], it["Body"]] for it in receive(site, "sqs-mail", 1)] == [sent]
