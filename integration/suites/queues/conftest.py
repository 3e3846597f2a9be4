"""The stock share consumers."""

import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

import jvm
from launcher import Process
from queues.consumers import Clients, Java, Librdkafka


@pytest.fixture(scope="module")
def clients(module_folder: Path) -> Iterator[Clients]:
    class_path = jvm.compile_java(module_folder, [jvm.kafka_jars()], Path(__file__).with_name("RemoteConsumers.java"))
    command = ["java", "-Xmx512M", *jvm.SMALL, jvm.LOGGING, "-cp", class_path, "RemoteConsumers"]
    with Process(command, module_folder / "java.log", stdout=subprocess.PIPE) as java:
        assert java.stdout
        yield {"java": partial(Java, int(java.stdout.readline())), "librdkafka": Librdkafka}
