"""kafka-python 2.0.2, which uses old API versions and authenticates with SaslHandshake v0 and raw SASL tokens."""

import os
import sys
from functools import partial
from typing import Any

import six

# Its own copy of six predates the import system of Python 3.12.
sys.modules["kafka.vendor.six.moves"] = six.moves

import kafka
from kafka.admin import ConfigResource, ConfigResourceType
from kafka.errors import NoBrokersAvailable

import kafka_python_client as current
from checks import Check, Checks, record


class Client:
    """Overrides the calls that differ from the current release."""

    NAME = "kafka-python-2.0.2"

    def __getattr__(self, name: str) -> Any:
        return getattr(current, name)

    def commit(self, topic: str, group: str, offset: int) -> None:
        consumer = current.consumer(group)
        consumer.commit({kafka.TopicPartition(topic, 0): kafka.OffsetAndMetadata(offset, "")})
        consumer.close(autocommit=False)

    def broker_ids(self) -> list[int]:
        return [broker["node_id"] for broker in current.admin_client.describe_cluster()["brokers"]]

    def get_config(self, topic: str, key: str) -> str:
        (response,) = current.admin_client.describe_configs([ConfigResource(ConfigResourceType.TOPIC, topic)])
        entries = response.resources[0][-1]
        return str(next(value for name, value, *_ in entries if name == key))

    def groups(self) -> list[str]:
        return [group for group, _ in current.admin_client.list_consumer_groups()]

    def delete_group(self, group: str) -> None:
        current.admin_client.delete_consumer_groups([group])


def sasl(checks: Checks, mechanism: str) -> None:
    """The right password produces and consumes; a wrong one gets no connection."""
    topic = checks.topic(f"sasl-{mechanism}", 1)
    password = os.environ["SASL_PASSWORD"]
    settings = {
        "bootstrap_servers": os.environ["SECURE"],
        "security_protocol": "SASL_SSL",
        "ssl_cafile": os.environ["CA"],
        "sasl_mechanism": mechanism,
        "sasl_plain_username": os.environ["SASL_USER"],
        "api_version_auto_timeout_ms": 20_000,
    }
    value = record(1)[1].encode()
    producer = kafka.KafkaProducer(**settings, sasl_plain_password=password, retries=10)
    producer.send(topic, value).get(30)
    producer.close()
    consumer = kafka.KafkaConsumer(
        topic, **settings, sasl_plain_password=password, auto_offset_reset="earliest", consumer_timeout_ms=30_000
    )
    assert next(consumer).value == value
    consumer.close()
    # The client retries a failed authentication until this timeout.
    settings["api_version_auto_timeout_ms"] = 1_500
    try:
        kafka.KafkaProducer(**settings, sasl_plain_password=f"not-{password}").close()
    except NoBrokersAvailable:
        return
    raise AssertionError("the broker accepted a wrong password")


def main() -> None:
    assert kafka.__version__ == "2.0.2", f"imported kafka-python {kafka.__version__}"
    checks = Checks(Client())
    extra: list[Check] = []
    if os.environ.get("SASL_USER"):
        extra = [(f"sasl-{name.lower()}", partial(sasl, checks, name)) for name in ("PLAIN", "SCRAM-SHA-512")]
    else:
        print(f"SKIP {Client.NAME} sasl: set SECURE, CA, SASL_USER and SASL_PASSWORD")
    checks.run(extra)


if __name__ == "__main__":
    main()
