"""Starts the servers under test. Every listener is on loopback."""

import os
import re
import shlex
import socket
import sys
from collections import deque
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from confluent_kafka.admin import AdminClient

import confined
import disks
from launcher import Cluster, KafkaNode, Node, Process, Settings, reserve_address, reserve_port, write_properties
from launcher.process import output
from launcher.volume import Volume
from processes import install, wait_until
from relay import relay

HOST = "127.0.0.1"
# A compiler thread that ends takes its CPU time out of /proc.
KEEP_COMPILER_THREADS = "-XX:-UseDynamicNumberOfCompilerThreads"
MUTUAL_TLS = {
    "listener.security.protocol.map": "SSL:SSL,CONTROLLER:SSL",
    "inter.broker.listener.name": "SSL",
    "ssl.client.auth": "required",
}


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0


class Server:
    """One column of a table: a directory and the processes that use it."""

    queue_kind = "share-group"
    is_jvm = False
    directory: Path

    def __init__(self, name: str) -> None:
        self.name, self.port = name, reserve_port()
        self.processes: list[Process] = []
        # The Kafka-protocol nodes among the processes.
        self.nodes: list[Node] = []
        # Released after the processes have ended.
        self.resources = ExitStack()

    @property
    def pids(self) -> list[int]:
        return [process.pid for process in self.processes]

    def address(self, index: int = 0) -> str:
        return self.nodes[index].address if self.nodes else f"{HOST}:{self.port}"

    def start(self, directory: Path) -> str:
        """Returns the server's version once it serves."""
        self.directory = directory
        # A directory on each of the server's disks.
        self.volumes = [directory]
        directory.mkdir()
        return self.launch()

    def launch(self) -> str:
        raise NotImplementedError

    def spawn(self, *command: object, **environment: object) -> None:
        variables = os.environ | {name: str(value) for name, value in environment.items()}
        self.processes.append(Process(command, self.directory / "output", variables, self.directory))

    def log(self) -> str:
        return (self.directory / "output").read_text(errors="replace")

    def check_running(self) -> bool:
        for node in self.nodes:
            node.check_running()
        if any(process.poll() is not None for process in self.processes):
            raise RuntimeError(f"the server exited: {self.log()[-300:]}")
        return True

    def revive(self) -> None:
        """Starts a single node again if it has ended."""
        if len(self.nodes) == 1 and self.processes[0].poll() is not None:
            self.processes[0] = self.nodes[0].start()
            self.nodes[0].wait_ready()

    def wait_for_port(self, port: int) -> None:
        wait_until(lambda: self.check_running() and is_listening(port), f"port {port}", 300)

    def stop(self) -> None:
        while self.processes:
            self.processes.pop().end()
        self.resources.close()


class Disk(Server):
    """The file system alone."""

    def launch(self) -> str:
        return ""


class Broker(Server):
    """Kafka-protocol nodes with ids from 0, each with a plaintext and a TLS listener."""

    admin: AdminClient
    tls_address: str
    # Replaces the plaintext listeners, and requires a certificate of every client and node.
    mutual_tls = False
    # Added to each request from one broker to another.
    round_trip_s = 0.0
    # Puts the data of each node on a modeled volume of its own.
    has_volume = False

    def __init__(self, name: str, size: int) -> None:
        super().__init__(name)
        self.size = size
        self.overrides: Settings = {}
        self.modeled_volumes: deque[Volume] = deque()

    @property
    def volume(self) -> Volume:
        return self.modeled_volumes[0]

    def launch(self) -> str:
        key_store = self.create_certificate()
        settings: dict[str, object] = {
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": key_store,
            "auto.create.topics.enable": "false",
            "max.connections.per.ip": 100_000,
            # Timers that would otherwise be measured, or move one run's work into the next.
            "log.segment.delete.delay.ms": 100,
            "log.initial.task.delay.ms": 100,
            "log.retention.check.interval.ms": 5000,
            "log.cleaner.backoff.ms": 100,
            "group.initial.rebalance.delay.ms": 0,
        }
        if self.size > 1:
            settings["min.insync.replicas"] = 2
            settings["replica.selector.class"] = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
        admin: dict[str, str | int] = {"log_level": 0}
        if self.mutual_tls:
            certificate = str(self.directory / "certificate.pem")
            settings |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": certificate, **MUTUAL_TLS}
            admin |= {"security.protocol": "SSL", "ssl.ca.location": certificate}
            admin |= {"ssl.certificate.location": certificate, "ssl.key.location": str(key_store)}
        self.cluster = self.define({**settings, **self.overrides})
        self.nodes = list(self.cluster.nodes.values())
        if self.has_volume:
            self.mount_volumes()
        tls_addresses = [reserve_address() for _ in self.nodes]
        self.tls_address = tls_addresses[0]
        for node, address in zip(self.nodes, tls_addresses, strict=True):
            plaintext, controller = str(node.settings["listeners"]).split(",")
            listeners = [f"SSL://{address}", controller]
            node.settings["listeners"] = ",".join(listeners if self.mutual_tls else [plaintext, *listeners])
            if self.round_trip_s:
                self.delay_replication(node)
            self.processes.append(node.start())
        for node in self.nodes:
            node.wait_ready()
        self.admin_config = admin | {"bootstrap.servers": self.address()}
        self.admin = self.connect()
        wait_until(lambda: len(self.admin.list_topics(timeout=60).brokers) == self.size, "all nodes to register")
        return self.version()

    def connect(self) -> AdminClient:
        return AdminClient({**self.admin_config})

    def mount_volumes(self) -> None:
        for index, node in enumerate(self.nodes):
            volume = Volume(self.directory / f"volume-{index}", self.resources)
            node.settings["log.dirs"] = volume.directory / "data/log"
            self.modeled_volumes.append(volume)
        self.volumes = [volume.directory for volume in self.modeled_volumes]

    def delay_replication(self, node: Node) -> None:
        """Gives the node an inter-broker listener behind a relay."""
        address = reserve_address()
        delayed = self.resources.enter_context(relay(address, self.round_trip_s))
        listeners, protocols = node.settings["listeners"], node.settings["listener.security.protocol.map"]
        node.settings |= {
            "listeners": f"{listeners},NODES://{address}",
            "advertised.listeners": f"{listeners},NODES://{delayed}",
            "listener.security.protocol.map": f"{protocols},NODES:PLAINTEXT",
            "inter.broker.listener.name": "NODES",
        }

    def client_options(self) -> dict[str, Any]:
        """Returns what goatq-perf needs to connect to `address`."""
        return {"command_config": self.directory / "client.properties"} if self.mutual_tls else {}

    def create_certificate(self) -> Path:
        """Writes client.properties and returns the key store."""
        key, certificate = self.directory / "key.pem", self.directory / "certificate.pem"
        request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=node -addext basicConstraints=CA:FALSE"
        output("openssl", *request.split(), "-addext", f"subjectAltName=IP:{HOST}", "-keyout", key, "-out", certificate)
        key.write_text(key.read_text() + certificate.read_text())
        client = {"security.protocol": "SSL", "ssl.truststore.type": "PEM", "ssl.truststore.location": certificate}
        identity = {"ssl.keystore.type": "PEM", "ssl.keystore.location": key} if self.mutual_tls else {}
        write_properties(self.directory / "client.properties", client | identity)
        return key

    def define(self, settings: Settings) -> Cluster:
        raise NotImplementedError

    def version(self) -> str:
        raise NotImplementedError

    def stop(self) -> None:
        # The client would keep reconnecting during the next measurements.
        with suppress(AttributeError):
            del self.admin
        super().stop()


class Goatq(Broker):
    has_metrics = False
    # A limit for the nodes and their page cache.
    memory_mib = 0

    def __init__(self, name: str, size: int, binary: Path) -> None:
        super().__init__(name, size)
        self.binary = binary
        # The binary, or a script that confines it.
        self.program = binary

    def wrap(self, *prefix: str) -> None:
        """Makes the nodes start through another command."""
        inner, self.program = self.program, self.directory / f"confined-{self.program.name}"
        self.program.write_text(f'#!/bin/sh\nexec {shlex.join([*prefix, str(inner)])} "$@"\n')
        self.program.chmod(0o755)

    def start_in_cgroup(self, v1_controller: str) -> Path:
        group = self.resources.enter_context(confined.cgroup(v1_controller))
        self.wrap("sh", "-c", 'echo $$ > "$0" && exec "$@"', str(group / "cgroup.procs"))
        return group

    def define(self, settings: Settings) -> Cluster:
        if self.memory_mib:
            confined.limit_memory(self.start_in_cgroup("memory"), self.memory_mib * self.size)
        # Some loads put all leaders on one node, and the default mode would move them during a run.
        settings = {"balancer.mode": "repair", **settings}
        settings = settings if self.has_metrics else {**settings, "http.listener": ""}
        return Cluster(self.directory, settings, ids=range(self.size), binary=str(self.program))

    def metric(self, name: str, label: str = "") -> float:
        """Returns the sum of the first node's series whose labels match a regular expression."""
        found = re.finditer(rf"(?m)^{name}\b\S*{label}\S* (?P<value>\S+)$", self.nodes[0].get("/metrics"))
        return sum(float(match["value"]) for match in found)

    def version(self) -> str:
        return output(self.binary, "--version").removeprefix("goatq ")


class PooledGoatq(Goatq):
    """A node that cannot use io_uring, as in most containers."""

    def define(self, settings: Settings) -> Cluster:
        self.wrap(sys.executable, confined.__file__)
        return super().define(settings)

    def launch(self) -> str:
        version = super().launch()
        if "io_uring is not available" not in self.nodes[0].output():
            raise RuntimeError("the node still uses io_uring")
        return version


class LimitedGoatq(Goatq):
    """A node on a disk with a limit on bytes and writes a second."""

    def define(self, settings: Settings) -> Cluster:
        confined.limit_disks(self.start_in_cgroup("blkio"), self.volumes)
        return super().define(settings)


class JournalDiskGoatq(LimitedGoatq):
    """A node with two limited disks. Both are loop devices, since a limit on the real disk would also cover those."""

    def define(self, settings: Settings) -> Cluster:
        data = self.resources.enter_context(disks.loop_disk(self.directory / "data", 32))
        journal = self.resources.enter_context(disks.loop_disk(self.directory / "journal", 5))
        self.volumes = [data, journal]
        return super().define({**settings, "log.dirs": data / "goatq", "log.journal.dir": journal / "goatq"})


class ContainedGoatq(Goatq):
    """A node with 512 MiB for itself and its page cache."""

    memory_mib = 512


class PageCacheGoatq(Goatq):
    """A node with Kafka's durability."""

    def define(self, settings: Settings) -> Cluster:
        return super().define({**settings, "log.durability": "page-cache"})


class MeteredGoatq(Goatq):
    """A node that serves metrics, and measures its clients against quotas that they never reach."""

    has_metrics = True

    def launch(self) -> str:
        version = super().launch()
        rates = (f"{side}_byte_rate={10**12}" for side in ("producer", "consumer"))
        self.cluster.goatq("quota", "set", "--default-client-id", *rates)
        return version


class Kafka(Broker):
    is_jvm = True

    def define(self, settings: Settings) -> Cluster:
        install("kafka")
        settings = {**settings, "group.share.assignment.interval.ms": 0}
        env = {"JVM_EXTRA": f"{KEEP_COMPILER_THREADS} {os.environ.get('JVM_EXTRA', '')}"}
        return Cluster(self.directory, settings, ids=range(self.size), kind=KafkaNode, env=env)

    def version(self) -> str:
        return f"{install('kafka').name} on Java {output('java', '--version').split()[1]}"


class SyncingKafka(Kafka):
    """A node with goatQ's durability: it syncs each batch before it acknowledges."""

    def define(self, settings: Settings) -> Cluster:
        return super().define({**settings, "log.flush.interval.messages": 1})


class RabbitMQ(Server):
    queue_kind = "rabbitmq"

    def launch(self) -> str:
        server, epmd_port = install("rabbitmq"), reserve_port()
        erlang = {
            "PATH": f"{server.parent}:{os.environ['PATH']}",
            "HOME": self.directory,
            "ERL_EPMD_ADDRESS": HOST,
            "ERL_EPMD_PORT": epmd_port,
            # Also applies to the short-lived node with which RabbitMQ looks for epmd.
            "ERL_AFLAGS": "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
        }
        self.spawn("epmd", **erlang)
        self.wait_for_port(epmd_port)
        config = write_properties(self.directory / "rabbitmq.conf", {"listeners.tcp.1": self.address()})
        self.spawn(
            server,
            **erlang,
            # Makes the script replace itself with the Erlang VM, so that its pid is the server's.
            RUNNING_UNDER_SYSTEMD="true",
            RABBITMQ_NODENAME="perf@localhost",
            RABBITMQ_DIST_PORT=reserve_port(),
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
