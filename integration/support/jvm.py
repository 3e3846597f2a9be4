"""Compiles the suites' Java programs, and builds the commands that run them."""

import os
import subprocess
from functools import cache
from pathlib import Path

from launcher import ROOT

HERE = ROOT / "integration"
# A test's JVM is short-lived, so compiling well would cost more than it saves.
SMALL = ["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
LOGGING = f"-Dlog4j2.configurationFile={HERE}/kafka/log4j2.properties"
LAUNCHER = f"-Dlauncher={HERE}/support/launcher/run"


@cache
def kafka_jars() -> Path:
    """Fetches Kafka unless it is cached, and returns the folder of its jars."""
    return Path(subprocess.check_output([HERE / "kafka/kafka.sh", "install"], text=True).strip())


def maven(*arguments: str, cwd: Path | None = None) -> None:
    """Runs Maven under the lock of kafka.sh, because concurrent runs can damage the local repository."""
    env = {"MAVEN_OPTS": " ".join(SMALL), **os.environ}
    command = ["flock", f"{kafka_jars()}.lock", "mvn", "-q", "-B", *arguments]
    # Even a quiet Maven prints escape codes, and the caller's output may be a list of paths.
    subprocess.run(command, cwd=cwd, env=env, check=True, stdout=2)


def compile_java(classes: Path, jars: list[Path], *sources: Path) -> str:
    """Compiles into `classes` against the given folders of jars. Returns the class path that runs the result."""
    class_path = ":".join([str(classes), *(f"{folder}/*" for folder in jars)])
    options = ["-J-XX:TieredStopAtLevel=1", "-Xlint:all,-path,-classfile", "-Werror", "-proc:none"]
    subprocess.run(["javac", *options, "-cp", class_path, "-d", classes, *sources], check=True)
    return class_path
