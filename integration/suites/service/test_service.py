"""Follows the production guide on one machine with systemd. The commands and settings come from the page itself."""

import os
import re
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from launcher.waiting import until
from service.guest import TIMEOUT_S, Guest

ROOT = Path(__file__).resolve().parents[3]
GUIDE = (ROOT / "docs/operate/production.md").read_text()
CONFIG = "/etc/goatq/server.properties"
DATA = "/var/lib/goatq/data"
# The guest is one machine without a network. Emulation is slow enough to look like a stalled disk.
ONE_MACHINE = {
    r",\d@10\.0\.0\.[23]:9093|,10\.0\.0\.[23]:9092": "",
    r"10\.0\.0\.1": "127.0.0.1",
    "brokers 3": "brokers 1",
}
SLOW_MACHINE = "log.dir.stall.timeout.ms=0\n"
TEMPORARY = {
    "log.dirs": "/tmp/kraft-combined-logs",
    "metadata.log.dir": "/var/tmp/metadata",
    "log.journal.dir": "/tmp/journal",
    "remote.log.storage.url": "/var/tmp/tier",
}
WARNING = "data in a temporary directory"
STOPPED = '"message":"stopped"'


def block(text: str) -> str:
    """Returns the guide's one code block that contains `text`, adapted to the guest."""
    [found] = [code for code in re.findall(r"(?ms)^```\w+\n(.*?)^```", GUIDE) if text in code]
    for pattern, replacement in ONE_MACHINE.items():
        found = re.sub(pattern, replacement, found)
    return str(found)


def build_package(source: Path, binary: str, folder: Path) -> Path:
    subprocess.run(source / "packaging/build", env=os.environ | {"GOATQ": binary, "DIST": str(folder)}, check=True)
    return next(folder.glob("*.deb"))


@pytest.fixture(scope="module")
def packages(module_folder: Path) -> Path:
    """A folder with `new.deb`, and `old.deb`, which RELEASE's own packaging makes."""
    work = module_folder / "data"
    for name in ("packages", "source"):
        (work / name).mkdir(parents=True)
    archive = subprocess.run(["git", "archive", os.environ["RELEASE"]], cwd=ROOT, stdout=subprocess.PIPE, check=True)
    subprocess.run(["tar", "-x", "-C", work / "source"], input=archive.stdout, check=True)
    build_package(work / "source", os.environ["GOATQ_OLD"], work / "old").rename(work / "packages/old.deb")
    build_package(ROOT, os.environ["GOATQ"], work / "new").rename(work / "packages/new.deb")
    return work / "packages"


class Machine(Guest):
    """The operator's commands."""

    def install(self, package: str) -> str:
        return self.run(f"apt install --yes --reinstall /mnt/{package}.deb")

    def write(self, file: str, text: str) -> None:
        self.run(f"printf %s {shlex.quote(text)} >{file}")

    def unit(self, name: str) -> str:
        return self.run(f"systemctl show goatq --value --property={name}").strip()

    def log(self) -> str:
        """Returns what the unit's current or last process has logged."""
        return self.run("journalctl -u goatq -o cat | tac | sed '/starting goatQ/q' | tac")

    def wait_for_log(self, text: str) -> None:
        until(f"the node logs {text}", lambda: text in self.log(), timeout_s=TIMEOUT_S)

    def wait_for_node(self) -> None:
        self.run("goatq cluster wait --brokers 1 --healthy --wait 5m")

    def produce(self, value: str) -> None:
        self.run(f"echo {value} | goatq topic produce orders")

    def records(self) -> list[str]:
        self.wait_for_node()
        return self.run("goatq topic consume orders --exit").split()


@pytest.fixture
def machine(folder: Path, packages: Path) -> Iterator[Machine]:
    machine = Machine(folder, packages)
    try:
        machine.wait_for_boot()
        machine.run("mount LABEL=packages /mnt")
        yield machine
    finally:
        machine.close()


def test_a_node_from_installation_to_purge(machine: Machine) -> None:
    machine.run(f"echo 'LABEL=data {DATA} ext4 nofail' >>/etc/fstab; mount --mkdir {DATA}")
    machine.install("new")
    assert (machine.unit("ActiveState"), machine.unit("UnitFileState")) == ("inactive", "disabled")
    machine.run(f"chown goatq: {DATA}")
    machine.write("/root/override", block("RequiresMountsFor") + "[Service]\nMemoryMax=1G\n")
    machine.run("SYSTEMD_EDITOR='cp /root/override' script -qec 'systemctl edit goatq' /dev/null")
    machine.write(CONFIG, block("node.id=1") + SLOW_MACHINE)
    machine.run(block("systemctl enable"))
    assert "No risks found" in machine.run(block("cluster wait"))
    machine.produce("started")
    pid = machine.unit("MainPID")
    assert machine.run(f"stat -c %U /proc/{pid}") == "goatq\n"
    assert "524288" in machine.run(f"grep 'open files' /proc/{pid}/limits")
    assert str(2**30 // 8) in machine.run("goatq config show log.tail.cache.bytes")

    machine.run("systemctl kill -s HUP goatq")
    machine.wait_for_log("ignoring SIGHUP")
    assert "WARNING: systemd" not in machine.install("new")
    assert machine.unit("MainPID") == pid

    machine.run("systemctl stop goatq")
    assert (machine.unit("Result"), machine.unit("ExecMainStatus")) == ("success", "0")
    assert STOPPED in machine.log()
    machine.run(f"umount {DATA}; systemctl start goatq")
    assert machine.records() == ["started"]

    machine.produce("crashed")
    machine.run("systemctl kill -s KILL goatq")
    assert machine.records() == ["started", "crashed"]
    assert machine.unit("NRestarts") == "1"

    machine.produce("rebooted")
    machine.reboot()
    assert machine.records() == ["started", "crashed", "rebooted"]
    assert STOPPED in machine.run("journalctl -u goatq -o cat --boot=-1 --lines=10")

    machine.run("apt purge --yes goatq")
    assert (machine.unit("LoadState"), machine.unit("MainPID")) == ("not-found", "0")
    assert machine.run("find /etc /usr -name '*goatq*' -not -path '*/goatq.service.d*'") == ""
    machine.run("mount LABEL=packages /mnt")
    machine.install("new")
    machine.write(CONFIG, block("node.id=1") + SLOW_MACHINE)
    machine.run(block("systemctl enable"))
    assert machine.records() == ["started", "crashed", "rebooted"]


def test_an_upgrade_saves_data_in_tmp(machine: Machine) -> None:
    settings = "".join(f"{key}={path}\n" for key, path in TEMPORARY.items())
    settings += "listeners=PLAINTEXT://127.0.0.1:9092\n" + SLOW_MACHINE
    machine.install("old")
    machine.write(CONFIG, settings)
    machine.run(block("systemctl enable"))
    machine.wait_for_node()
    machine.produce("old")
    pid = machine.unit("MainPID")

    output = machine.install("new").replace("\r", "")
    assert machine.unit("MainPID") == pid
    assert [path for path in TEMPORARY.values() if f"\n  {path}\n" not in output] == []
    assert block("goatq-saved") in output
    assert "restarts being deferred:\n systemctl restart goatq.service" in output, "needrestart has seen the service"
    machine.produce("upgraded")
    machine.run(block("goatq-saved"))
    assert STOPPED in machine.log()
    machine.run(f"sed -i 's|=/tmp|=/var/lib/goatq/from-tmp|; s|=/var/tmp|=/var/lib/goatq/from-var-tmp|' {CONFIG}")
    machine.run("systemctl start goatq; rm -r /tmp/goatq-saved /var/tmp/goatq-saved")
    assert machine.records() == ["old", "upgraded"]
    machine.run("goatq cluster doctor --ignore replication-factor")
    assert WARNING not in machine.log()

    # The new release refuses to begin in such directories.
    machine.write(CONFIG, settings)
    machine.run("systemctl restart goatq")
    machine.wait_for_log("systemd would delete")
    machine.run("systemctl stop goatq")
    assert [key for key, path in TEMPORARY.items() if f"{path} ({key})" not in machine.log()] == []
