"""Each test is a Java program that fails at its first wrong result."""

from pathlib import Path

import pytest

from launcher import Process
from migration.programs import command


@pytest.mark.parametrize("program", ["Switch", "Aged", "Back", "Streams"], ids=str.lower)
def test_move(program: str, folder: Path, pytestconfig: pytest.Config) -> None:
    log = folder / "test.log"
    with Process(command(program, folder, pytestconfig.getoption("megabytes") or 24), log) as java:
        status = java.wait()
    print(log.read_text(errors="replace"))
    assert status == 0
