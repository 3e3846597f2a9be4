"""Copies a backlog from Kafka with a mirror and with MirrorMaker 2, through the migration suite's Targets.java."""

import os
from pathlib import Path
from tempfile import TemporaryDirectory

from launcher import Process
from launcher.process import output
from loads import Loads
from migration.programs import command
from processes import install
from results import Sample
from servers import Server

BACKLOG_MIB = 2048


class Mirror(Server):
    """The Java program gets new nodes from the launcher for each of its measurements."""

    def __init__(self, name: str, binary: Path) -> None:
        super().__init__(name)
        self.binary = binary

    def launch(self) -> str:
        install("kafka")
        return output(self.binary, "--version").removeprefix("goatq ")


def copy_backlog(loads: Loads, server: Mirror) -> Sample:
    """Fails if the mirror misses one of the program's targets."""
    with TemporaryDirectory(dir=server.directory) as name:
        folder, env = Path(name), os.environ | {"GOATQ": str(server.binary)}
        with Process(command("Targets", folder, loads.scaled(BACKLOG_MIB)), folder / "output", env) as java:
            status = java.wait(3600)
        lines = (folder / "output").read_text(errors="replace").splitlines()
    if status != 0:
        raise RuntimeError(" ".join([line for line in lines if "MISSED" in line] or lines[-10:]))
    figures = (line.split("\t") for line in lines if line.startswith("figure\t"))
    return {measure: float(value) for _, measure, value in figures}
