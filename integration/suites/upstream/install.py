"""Fetches Kafka's test jars and what they import, unless they are cached."""

import hashlib
import tempfile
from pathlib import Path

import jvm

KAFKA_VERSION = "4.4.0"
POM = Path(__file__).with_name("pom.xml")


def jars() -> Path:
    cache = jvm.kafka_jars().parent
    folder = cache / f"{KAFKA_VERSION}-tests-{hashlib.sha256(POM.read_bytes()).hexdigest()[:8]}"
    if not folder.exists():
        with tempfile.TemporaryDirectory(dir=cache) as partial:
            options = [f"-Dkafka.version={KAFKA_VERSION}", f"-DoutputDirectory={partial}/jars"]
            jvm.maven("-f", str(POM), "dependency:copy-dependencies", *options)
            if not folder.exists():
                Path(partial, "jars").rename(folder)
    return folder


if __name__ == "__main__":
    jars()
