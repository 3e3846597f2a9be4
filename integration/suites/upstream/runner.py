"""Compiles the adapter, and runs Kafka's tests in several JVMs. Runner.java describes the files."""

import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import jvm
from launcher import Process, check, environment
from upstream.install import jars

SOURCES = Path(__file__).with_name("java")


@dataclass(frozen=True)
class Run:
    name: str
    outcome: str
    error: str

    @property
    def test(self) -> str:
        return self.name.partition("[")[0]


class Runner:
    def __init__(self, folder: Path, jvms: int) -> None:
        self.jvms = jvms
        sources = [jvm.HERE / "support/launcher/Launcher.java", *SOURCES.glob("**/*.java")]
        # The stand-ins come first on the class path, and so hide Kafka's classes.
        class_path = f"{jvm.compile_java(folder / 'classes', [jars()], *sources)}:{SOURCES}"
        self.java = ["java", *jvm.SMALL, "-Xms256m", "-Xmx1g", "-ea", jvm.LOGGING, jvm.LAUNCHER, "-cp", class_path]
        self.java += ["-Djava.net.preferIPv4Stack=true", "--add-opens=java.security.jgss/sun.security.krb5=ALL-UNNAMED"]
        # On two cores, Java starts a thread for each asynchronous task instead, which Kafka's tests report as a leak.
        self.java += ["-Djava.util.concurrent.ForkJoinPool.common.parallelism=8"]

    def tests(self) -> list[str]:
        command = [*self.java, "Runner", "list", *map(str, jars().glob("*-test.jar"))]
        return sorted(subprocess.check_output(command, text=True).split())

    def run(self, tests: list[str], folder: Path) -> list[Run]:
        """Runs those of the tests that have no results in `folder` yet, and returns the runs of all."""
        folder = folder.absolute()
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "tests").write_text("".join(f"{test}\n" for test in tests))
        with ThreadPoolExecutor(self.jvms) as pool:
            for worker in [pool.submit(self.work, tests, folder, number) for number in range(self.jvms)]:
                worker.result()
        return [run for test in tests for run in read_runs(folder / test)]

    def work(self, tests: list[str], folder: Path, number: int) -> None:
        def count_waiting() -> int:
            return sum(not (folder / test).exists() for test in tests)

        log, data = folder / f"jvm-{number}.log", folder / f"jvm-{number}/data"
        env = environment() | {"KRB5_CONFIG": f"{data}/krb5.conf", "KRB5RCACHEDIR": str(data)}
        # Each test starts a launcher, and a version manager's python3 is slow to start.
        env["PATH"] = f"{Path(sys.executable).parent}:{env['PATH']}"
        while waiting := count_waiting():
            data.mkdir(parents=True, exist_ok=True)
            command = [*self.java, "-Xverify:none", f"-Djava.io.tmpdir={data}", "Runner", "run", folder]
            with Process(command, log, env, cwd=data) as process:
                process.wait()
            shutil.rmtree(data, ignore_errors=True)
            check(count_waiting() < waiting, f"the JVM started no test; see {log}")


def read_runs(folder: Path) -> list[Run]:
    lines = (folder / "runs").read_text().split("\n")[:-1] if (folder / "runs").exists() else []
    runs = [Run(*line.split("\t")) for line in lines]
    if not runs or not (folder / "done").exists():
        runs.append(Run(folder.name, "failed", "the test hung, ended its JVM or had no run"))
    for log in folder.glob("*/node.log"):
        if "panicked" in log.read_text(errors="replace"):
            runs.append(Run(f"{folder.name}[{log.parent.name}]", "panicked", f"see {log}"))
    return runs
