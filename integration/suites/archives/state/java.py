"""The command that runs Applications.java. Only the generator needs it."""

from functools import cache
from pathlib import Path

import jvm
from migration.programs import jar_folders


@cache
def class_path(folder: Path) -> str:
    return jvm.compile_java(folder / "classes", jar_folders(), Path(__file__).with_name("Applications.java"))


def command(folder: Path, role: str, bootstrap: str, properties: dict[str, str]) -> list[str]:
    java = ["java", *jvm.SMALL, jvm.LOGGING, "-cp", class_path(folder), "Applications"]
    return [*java, role, bootstrap, *(f"{key}={value}" for key, value in properties.items())]
