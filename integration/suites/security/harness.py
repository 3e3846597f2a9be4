"""Runs goatQ nodes and the clients that log in to them. A client returns "ok", or the text of its error."""

import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

from confluent_kafka import Producer

import jvm
import launcher
from launcher import Node, goatq_binary, write_properties

Settings = dict[str, Any]

GOATQ = goatq_binary()
TIMEOUT = 90
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}


def wait_until(condition: Callable[[], object], what: str) -> None:
    launcher.until(f"this happens: {what}", condition, transient=(), timeout_s=TIMEOUT)


def attempt(*command: object, cwd: Path | None = None, stdin: str = "") -> str:
    """Runs a program. Returns "ok", or its output if it fails."""
    words = [str(word) for word in command]
    done = subprocess.run(words, cwd=cwd, input=stdin, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    return "ok" if done.returncode == 0 else done.stdout + done.stderr


def run(*command: object, cwd: Path | None = None) -> None:
    result = attempt(*command, cwd=cwd)
    assert result == "ok", result


def config_check(directory: Path, settings: Settings) -> str:
    return attempt(GOATQ, "config", "check", "--config", write_properties(directory / "check.properties", settings))


def start_node(directory: Path, settings: Settings, env: dict[str, str] | None = None) -> Node:
    """Returns a node for a `with` block. Its log starts empty, even if an earlier node used `directory`."""
    node = Node(directory, settings, env=env)
    node.log.unlink(missing_ok=True)
    return node


def logins(node: Node) -> float:
    samples = (line.split() for line in node.get("/metrics").splitlines())
    return sum(float(sample[-1]) for sample in samples if sample and "successful_authentication_total{" in sample[0])


class Java:
    """Kafka's Java client. One JVM serves all tests; Client.java has the actions."""

    def __init__(self, directory: Path, krb5_conf: Path) -> None:
        self.directory = directory
        classpath = jvm.compile_java(directory, [jvm.kafka_jars()], Path(__file__).with_name("Client.java"))
        options = ["-Xmx256M", "-XX:TieredStopAtLevel=1", f"-Djava.security.krb5.conf={krb5_conf}"]
        self.process = subprocess.Popen(
            ["java", *options, "-cp", classpath, "Client"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )

    def __call__(self, settings: Settings, action: str = "produce", argument: str = "0") -> str:
        assert self.process.stdin and self.process.stdout
        path = write_properties(self.directory / "client.properties", settings)
        print(path, action, argument, sep="\t", file=self.process.stdin, flush=True)
        result: str = next(line for line in self.process.stdout if line.startswith("result "))
        return result.removeprefix("result ").strip()


def librdkafka(settings: Settings, until: Callable[[], bool] = lambda: True) -> str:
    """Produces one record, and more until the condition holds."""
    results: list[object] = []
    producer = Producer(settings | {"error_cb": results.append, "log_level": 0})

    def produce() -> bool:
        results.clear()
        producer.produce("logins", b"librdkafka", on_delivery=lambda error, _: results.append(error))
        wait_until(lambda: producer.poll(0.05) and results, "a delivery report")
        return any(results) or until()

    wait_until(produce, "the end of the run")
    return str(results) if any(results) else "ok"


def kcat(settings: Settings) -> str:
    """Produces with the system's librdkafka, which unlike the Python wheel has GSSAPI."""
    return attempt("kcat", "-P", "-t", "logins", *(f"-X{key}={value}" for key, value in settings.items()), stdin="kcat")
