"""Fixtures that all test modules share."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from launcher import Process
from security.harness import Java
from security.providers import start_kdc


@pytest.fixture(scope="session")
def kdc_directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("kdc")


@pytest.fixture(scope="session")
def kdc_process(kdc_directory: Path) -> Iterator[Process]:
    files = {"KRB5_CONFIG": "krb5.conf", "KRB5_KDC_PROFILE": "krb5.conf", "KRB5CCNAME": "tickets", "KRB5RCACHEDIR": ""}
    with pytest.MonkeyPatch.context() as patch:
        for variable, name in files.items():
            patch.setenv(variable, str(kdc_directory / name))
        with start_kdc(kdc_directory) as process:
            yield process


@pytest.fixture(scope="session")
def kdc(kdc_directory: Path, kdc_process: Process) -> Path:
    """The directory of a running KDC. The default ticket cache has a ticket for ada."""
    return kdc_directory


@pytest.fixture(scope="session")
def java(tmp_path_factory: pytest.TempPathFactory, kdc: Path) -> Iterator[Java]:
    client = Java(tmp_path_factory.mktemp("java"), kdc / "krb5.conf")
    with client.process:
        yield client
        client.process.kill()
