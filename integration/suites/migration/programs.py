"""Builds the commands that run this folder's Java programs."""

from pathlib import Path

import jvm
from launcher import ROOT

ARTIFACTS = ["connect-file", "connect-mirror", "connect-mirror-client", "kafka-streams"]


def jar_folders() -> list[Path]:
    """Fetches Kafka with its connectors and Streams, unless they are cached."""
    kafka = jvm.kafka_jars()
    connect = kafka.with_name(f"{kafka.name}-connect")
    for artifact in ARTIFACTS:
        if not (connect / f"{artifact}-{kafka.name}.jar").exists():
            coordinates = f"org.apache.kafka:{artifact}:{kafka.name}"
            jvm.maven("dependency:copy", f"-Dartifact={coordinates}", f"-DoutputDirectory={connect}")
    return [kafka, connect]


def command(main_class: str, folder: Path, mebibytes: int) -> list[str]:
    """Compiles into `folder`, where the program also keeps its logs and data. GOATQ must name the binary."""
    shared = [jvm.HERE / "support/launcher/Launcher.java", jvm.HERE / "suites/clients/streams/WordCount.java"]
    class_path = jvm.compile_java(folder / "classes", jar_folders(), *Path(__file__).parent.glob("*.java"), *shared)
    options = ["-Xmx1G", "-XX:+UseSerialGC", jvm.LOGGING, jvm.LAUNCHER, f"-Ddocs={ROOT}/docs", "-cp", class_path]
    return ["env", "LOG=error", "java", *options, main_class, str(folder), str(mebibytes)]
