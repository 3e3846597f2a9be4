"""Starts the servers under test. Every listener is on loopback."""

import os
import re
import signal
import socket
import subprocess
from contextlib import suppress
from pathlib import Path

from confluent_kafka.admin import AdminClient

from processes import ROOT, install, output, wait_until

HOST = "127.0.0.1"
PORTS_PER_SERVER = 10


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0


def write_properties(path: Path, properties: dict[str, object]) -> Path:
    path.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
    return path


class Server:
    """One column of a table: a directory, a range of ports and the processes that use them."""

    queue_kind = "share-group"
    directory: Path
    port: int

    def __init__(self, name: str) -> None:
        self.name = name
        self.processes: list[subprocess.Popen[bytes]] = []

    @property
    def pids(self) -> list[int]:
        return [process.pid for process in self.processes]

    def address(self, index: int = 0) -> str:
        return f"{HOST}:{self.port + index}"

    def start(self, directory: Path, port: int) -> str:
        """Returns the server's version once it serves."""
        self.directory, self.port = directory, port
        directory.mkdir()
        for needed in range(port, port + PORTS_PER_SERVER):
            with socket.socket() as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                try:
                    probe.bind((HOST, needed))
                except OSError:
                    raise RuntimeError(f"port {needed} is in use; choose another --port") from None
        return self.launch()

    def launch(self) -> str:
        raise NotImplementedError

    def spawn(self, *command: object, **environment: object) -> None:
        with (self.directory / "output").open("a") as log:
            process = subprocess.Popen(
                [str(word) for word in command],
                env=os.environ | {name: str(value) for name, value in environment.items()},
                cwd=self.directory,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self.processes.append(process)

    def log(self) -> str:
        return (self.directory / "output").read_text(errors="replace")

    def check_running(self) -> bool:
        if any(process.poll() is not None for process in self.processes):
            raise RuntimeError(f"the server exited: {self.log()[-300:]}")
        return True

    def wait_for_port(self, port: int) -> None:
        wait_until(lambda: self.check_running() and is_listening(port), f"port {port}", 300)

    def stop(self) -> None:
        while self.processes:
            process = self.processes.pop()
            if process.poll() is None:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
            process.wait()


class Disk(Server):
    """The file system alone."""

    def launch(self) -> str:
        return output("findmnt", "--noheadings", "--first-only", "--output=FSTYPE", "--target", self.directory)


class Broker(Server):
    """Kafka-protocol nodes with ids from 0. Node n has the ports n (plaintext), 3 + n (TLS) and 6 + n (controller)."""

    # The topic config that syncs every write before it is acknowledged.
    synced: str
    admin: AdminClient

    def __init__(self, name: str, nodes: int) -> None:
        super().__init__(name)
        self.nodes = nodes

    @property
    def voters(self) -> str:
        return ",".join(f"{node}@{self.address(6 + node)}" for node in range(self.nodes))

    def launch(self) -> str:
        key_store = self.create_certificate()
        for node in range(self.nodes):
            plaintext, tls, controller = (self.address(offset + node) for offset in (0, 3, 6))
            properties: dict[str, object] = {
                "node.id": node,
                "controller.quorum.voters": self.voters,
                "listeners": f"PLAINTEXT://{plaintext},SSL://{tls},CONTROLLER://{controller}",
                "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT",
                "ssl.keystore.type": "PEM",
                "ssl.keystore.location": key_store,
                "log.dirs": self.directory / f"{node}/log",
                "auto.create.topics.enable": "false",
                "max.connections.per.ip": 100_000,
                # Timers that would otherwise be measured, or move one run's work into the next.
                "log.segment.delete.delay.ms": 100,
                "log.cleaner.backoff.ms": 100,
                "group.initial.rebalance.delay.ms": 0,
            }
            if self.nodes > 1:
                properties["min.insync.replicas"] = 2
                properties["replica.selector.class"] = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
            self.spawn_node(node, properties)
        for node in range(self.nodes):
            self.wait_for_port(self.port + node)
        self.admin = AdminClient({"bootstrap.servers": self.address(), "log_level": 0})
        self.wait_for_nodes()
        return self.version()

    def wait_for_nodes(self) -> None:
        wait_until(lambda: len(self.admin.list_topics(timeout=60).brokers) == self.nodes, "all nodes to register")

    def create_certificate(self) -> Path:
        """Writes client.properties and returns the key store."""
        key, certificate = self.directory / "key.pem", self.directory / "certificate.pem"
        request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=node -addext basicConstraints=CA:FALSE"
        output("openssl", *request.split(), "-addext", f"subjectAltName=IP:{HOST}", "-keyout", key, "-out", certificate)
        key.write_text(key.read_text() + certificate.read_text())
        client = {"security.protocol": "SSL", "ssl.truststore.type": "PEM", "ssl.truststore.location": certificate}
        write_properties(self.directory / "client.properties", client)
        return key

    def spawn_node(self, node: int, properties: dict[str, object]) -> None:
        raise NotImplementedError

    def version(self) -> str:
        raise NotImplementedError

    def stop(self) -> None:
        # The client would keep reconnecting to ports that the next servers use.
        with suppress(AttributeError):
            del self.admin
        super().stop()


class Goatq(Broker):
    synced = "durability=fsync"

    def __init__(self, name: str, nodes: int, binary: Path) -> None:
        super().__init__(name, nodes)
        self.binary = binary

    def spawn_node(self, node: int, properties: dict[str, object]) -> None:
        properties |= {"cluster.id": "goats-goats-goats-goaw", "http.listener": ""}
        config = write_properties(self.directory / f"{node}.properties", properties)
        self.spawn(self.binary, "serve", "--config", config)

    def version(self) -> str:
        return output(self.binary, "--version").removeprefix("goatq ")


class Kafka(Broker):
    synced = "flush.messages=1"

    def spawn_node(self, node: int, properties: dict[str, object]) -> None:
        install("kafka")
        properties |= {"log.initial.task.delay.ms": 100, "group.share.assignment.interval.ms": 0}
        self.spawn(
            ROOT / "integration/kafka/kafka.sh",
            "run",
            DATA=self.directory / str(node),
            VOTERS=self.voters,
            EXTRA=write_properties(self.directory / f"{node}.properties", properties),
            # A compiler thread that ends takes its CPU time out of /proc.
            JVM_EXTRA=f"-XX:-UseDynamicNumberOfCompilerThreads {os.environ.get('JVM_EXTRA', '')}",
        )

    def version(self) -> str:
        return f"{install('kafka').name} on Java {output('java', '--version').split()[1]}"


class RabbitMQ(Server):
    queue_kind = "rabbitmq"

    def launch(self) -> str:
        server = install("rabbitmq")
        erlang = {
            "PATH": f"{server.parent}:{os.environ['PATH']}",
            "HOME": self.directory,
            "ERL_EPMD_ADDRESS": HOST,
            "ERL_EPMD_PORT": self.port + 1,
            # Also applies to the short-lived node with which RabbitMQ looks for epmd.
            "ERL_AFLAGS": "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
        }
        self.spawn("epmd", **erlang)
        self.wait_for_port(self.port + 1)
        config = write_properties(self.directory / "rabbitmq.conf", {"listeners.tcp.1": self.address()})
        self.spawn(
            server,
            **erlang,
            # Makes the script replace itself with the Erlang VM, so that its pid is the server's.
            RUNNING_UNDER_SYSTEMD="true",
            RABBITMQ_NODENAME="perf@localhost",
            RABBITMQ_DIST_PORT=self.port + 2,
            RABBITMQ_CONFIG_FILE=config,
            RABBITMQ_ENABLED_PLUGINS_FILE=self.directory / "plugins",
            RABBITMQ_MNESIA_BASE=self.directory / "data",
            RABBITMQ_LOG_BASE=self.directory,
            RABBITMQ_LOGS="-",
        )
        self.wait_for_port(self.port)
        return "".join(re.findall(r"Starting RabbitMQ (\S+ on Erlang [\d.]+)", self.log()))


class Nats(Server):
    queue_kind = "nats"

    def __init__(self, name: str, sync_interval: str) -> None:
        super().__init__(name)
        self.sync_interval = sync_interval

    def launch(self) -> str:
        config = self.directory / "nats.conf"
        jetstream = f'store_dir: "{self.directory}", sync_interval: "{self.sync_interval}"'
        config.write_text(f'listen: "{self.address()}"\njetstream {{ {jetstream} }}\n')
        self.spawn(install("nats"), "--config", config)
        self.wait_for_port(self.port)
        return output(install("nats"), "--version").removeprefix("nats-server: v")
