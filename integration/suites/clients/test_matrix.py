"""Runs each client's program against one node, or against BOOTSTRAP. The programs mostly wait, so several run at once."""

import os
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

import jvm
from launcher import Node, Process, goatq_binary, reserve_address, write_properties

HERE = Path(__file__).parent
JARS = HERE / "java/target/libs"
# The slowest start first.
CLIENTS = ["tools", "javascript", "streams", "java", "confluent", "go", "kafka_python_2", "kafka_python_3"]
REGISTRY_CLIENTS = ["schemas_go", "schemas_js"]
CLIENTS += ["connect", "sarama", *REGISTRY_CLIENTS, "kcat"]
AT_ONCE = 4
# A program has hung if it reports no check for this long. A limit on its whole run would fail on a busy machine.
SILENCE_S = 600
# A broker refuses to write where little is left, and every client would wait for it until its own timeout.
MIN_FREE_BYTES = 4 << 30
USER, PASSWORD = "matrix", "matrix-password"
QUIET = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"

# A test's wait includes that for the programs ahead of it.
pytestmark = pytest.mark.timeout(3 * SILENCE_S)


def start_node(folder: Path, running: ExitStack) -> dict[str, str]:
    """Starts a node on which anonymous clients may do everything. Returns the variables that describe it."""
    assert shutil.disk_usage(folder).free >= MIN_FREE_BYTES, f"{folder} needs 4 GiB; make room or set TMPDIR"
    key, certificate, keystore = folder / "key.pem", folder / "certificate.pem", folder / "keystore.pem"
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj /CN=goatq"
    files = ["-keyout", str(key), "-out", str(certificate)]
    subprocess.run([*request.split(), "-addext", "subjectAltName=IP:127.0.0.1", *files], check=True)
    keystore.write_text(key.read_text() + certificate.read_text())
    plain, secure, modules = reserve_address(), reserve_address(), "org.apache.kafka.common.security"
    settings = {
        "listeners": f"PLAINTEXT://{plain},SASL_SSL://{secure}",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": keystore,
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
        "sasl.jaas.config": f'{modules}.plain.PlainLoginModule required user_{USER}="{PASSWORD}"; '
        f'{modules}.scram.ScramLoginModule required username="{USER}" password="{PASSWORD}";',
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": f"User:ANONYMOUS;User:{USER}",
        "schema.registry.listener": reserve_address(),
    }
    node = running.enter_context(Node(folder / "node", settings))
    addresses = {"BOOTSTRAP": plain, "SECURE": secure, "LOG_DIR": str(node.data), "CA": str(certificate)}
    addresses["SCHEMA_REGISTRY"] = f"http://{settings['schema.registry.listener']}"
    return addresses | {"SASL_USER": USER, "SASL_PASSWORD": PASSWORD}


def mutual_tls(folder: Path, identity: str, authority: str) -> dict[str, str]:
    """Writes the configs of kcat and of Kafka's tools, and returns the variables that name them."""
    kcat = {"ssl.ca.location": authority, "ssl.certificate.location": identity, "ssl.key.location": identity}
    java = {"ssl.keystore.location": identity, "ssl.truststore.location": authority}
    java |= {"ssl.keystore.type": "PEM", "ssl.truststore.type": "PEM"}
    return {
        name: str(write_properties(folder / name.lower(), {"security.protocol": "SSL"} | settings))
        for name, settings in [("KCAT_CONFIG", kcat), ("COMMAND_CONFIG", java)]
    }


def build_jars() -> None:
    sources = [HERE / "java/pom.xml", *(HERE / "java/src").rglob("*")]
    if not JARS.exists() or any(path.stat().st_mtime > JARS.stat().st_mtime for path in sources):
        copy = ["dependency:copy-dependencies", f"-DoutputDirectory={JARS}", "-DincludeScope=runtime"]
        jvm.maven("compile", *copy, cwd=HERE / "java")
        JARS.touch()


def archive_classes(folder: Path, env: dict[str, str]) -> str:
    """Archives the classes that one of Kafka's tools loads. Returns the option with which the next starts twice as fast."""
    archive, security = (
        folder / "tools.jsa",
        [f"--command-config={path}" for path in [env.get("COMMAND_CONFIG")] if path],
    )
    tool = ["org.apache.kafka.tools.TopicCommand", "--list", "--bootstrap-server", env["BOOTSTRAP"], *security]
    options = ["-Xmx256M", *jvm.SMALL, QUIET, "-Xlog:disable", f"-XX:ArchiveClassesAtExit={archive}"]
    subprocess.run(["java", *options, "-cp", f"{JARS}/*", *tool], stdout=subprocess.DEVNULL, check=True)
    return f"-XX:SharedArchiveFile={archive}"


def build(client: str, folder: Path, env: dict[str, str]) -> list[object]:
    """Builds a client's program, and returns the command that runs it in this file's folder."""
    if client in ("java", "tools", "connect", "streams"):
        build_jars()
    match client:
        case "confluent":
            return [sys.executable, "python/confluent_client.py"]
        case "kafka_python_3":
            return [sys.executable, "python/kafka_python_client.py"]
        case "kafka_python_2":
            old = f"PYTHONPATH={sys.prefix}/old-kafka-python"
            return ["env", old, sys.executable, "python/kafka_python_2_client.py"]
        case "go" | "sarama":
            subprocess.run(["go", "-C", HERE / client, "build", "-buildvcs=false", "-o", folder / client], check=True)
            return ["env", f"SSL_CERT_FILE={env.get('CA', '')}", folder / client]
        case "schemas_go":
            subprocess.run(
                ["go", "-C", HERE / "go/schemas", "build", "-buildvcs=false", "-o", folder / client], check=True
            )
            return [folder / client]
        case "javascript" | "schemas_js":
            subprocess.run(
                ["npm", "install", "--silent", "--no-audit", "--no-fund"], cwd=HERE / "javascript", check=True
            )
            return ["node", "javascript/main.js" if client == "javascript" else "javascript/schemas.js"]
        case "java":
            return ["java", *jvm.SMALL, QUIET, "-cp", f"java/target/classes:{JARS}/*", "goatq.Checks"]
        case "tools":
            options = f"JDK_JAVA_OPTIONS={archive_classes(folder, env)}"
            return ["env", f"LIBS={JARS}", f"GOATQ={goatq_binary()}", options, "tools/checks.sh"]
        case "streams":
            sources = [*(HERE / client).glob("*.java"), jvm.HERE / "support/launcher/Launcher.java"]
            class_path = jvm.compile_java(folder / "classes", [JARS], *sources)
            return ["java", "-Xmx256M", *jvm.SMALL, QUIET, jvm.LAUNCHER, "-cp", class_path, "StreamsChecks", folder]
    return [f"{client}/checks.sh"]


class Matrix:
    """The programs of one run. Each has a folder with the files `out` and `err`."""

    def __init__(self, folder: Path, env: dict[str, str]) -> None:
        self.folder, self.env = folder, env
        self.building, self.abandoned = threading.Lock(), threading.Event()
        self.processes: list[Process] = []
        self.statuses: dict[str, Future[int]] = {}

    def run(self, client: str) -> int:
        folder = self.folder / client
        folder.mkdir()
        output = folder / "out"
        with self.building, output.open("w") as out:
            command = build(client, folder, self.env)
            assert not self.abandoned.is_set(), "an earlier program hung, and this one would wait as long"
            output.touch()
            process = Process(command, folder / "err", self.env, HERE, out.fileno())
            self.processes.append(process)
        with process:
            while (left_s := output.stat().st_mtime + SILENCE_S - time.time()) > 0:
                with suppress(subprocess.TimeoutExpired):
                    return process.wait(left_s)
        self.abandoned.set()
        raise TimeoutError(f"{client} reported no check for {SILENCE_S} s")

    def abandon(self) -> None:
        self.abandoned.set()
        with self.building:
            for process in self.processes:
                process.kill()

    def verdicts(self, client: str) -> list[str]:
        """Waits for a program, and returns its PASS, FAIL and SKIP lines."""
        self.statuses[client].exception()
        lines = (self.folder / client / "out").read_text(errors="replace").splitlines()
        return [line for line in lines if line.startswith(("PASS ", "FAIL ", "SKIP "))]


@pytest.fixture(scope="module")
def matrix(module_folder: Path, request: pytest.FixtureRequest) -> Iterator[Matrix]:
    """Runs the programs of the selected tests in the background."""
    tests = [item for item in request.session.items if isinstance(item, pytest.Function)]
    selected = [str(test.callspec.params["client"]) for test in tests if test.originalname == "test_client"]
    with ExitStack() as running:
        env = {"PREFIX": f"matrix{os.getpid()}", **os.environ}
        if env.get("BOOTSTRAP"):
            selected = [client for client in selected if client != "streams"]
        else:
            env |= start_node(module_folder, running)
        if not env.get("SCHEMA_REGISTRY"):
            selected = [client for client in selected if client not in REGISTRY_CLIENTS]
        if identity := env.get("CLIENT_PEM"):
            env |= mutual_tls(module_folder, identity, env["CA"])
        matrix = Matrix(module_folder, env)
        pool = running.enter_context(ThreadPoolExecutor(AT_ONCE))
        running.callback(matrix.abandon)
        running.callback(pool.shutdown, wait=False, cancel_futures=True)
        matrix.statuses = {client: pool.submit(matrix.run, client) for client in selected}
        yield matrix


@pytest.mark.parametrize("client", CLIENTS)
def test_client(matrix: Matrix, client: str) -> None:
    if client not in matrix.statuses:
        needs = "SCHEMA_REGISTRY with BOOTSTRAP" if client in REGISTRY_CLIENTS else "brokers of its own to kill"
        pytest.skip(f"it needs {needs}")
    verdicts = matrix.verdicts(client)
    print(*verdicts, sep="\n")
    with suppress(FileNotFoundError):
        print(
            *(matrix.folder / client / "err").read_text(errors="replace").splitlines()[-40:], sep="\n", file=sys.stderr
        )
    assert matrix.statuses[client].result() == 0
    assert [line for line in verdicts if line.startswith("FAIL ")] == []
    assert any(line.startswith("PASS ") for line in verdicts)


def test_checksums_agree(matrix: Matrix) -> None:
    """Every language writes the same data set with every codec."""
    verdicts = [line.split() for client in matrix.statuses for line in matrix.verdicts(client)]
    checksums = {words[3] for words in verdicts if words[0] == "PASS" and words[2].startswith("codec-")}
    if not checksums:
        pytest.skip("none of the selected clients passed a codec check")
    assert len(checksums) == 1
