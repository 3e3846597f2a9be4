"""Runs the commands of docs/operate/teams.md once, on the cluster that all tests share."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from check_examples import PRELUDE, examples
from launcher import Cluster, goatq_binary
from security.providers import IdentityProvider
from teams.testbed import Login, team_cluster

GUIDE = Path(__file__).parents[3] / "docs/operate/teams.md"


@pytest.fixture(scope="session")
def provider() -> IdentityProvider:
    return IdentityProvider()


@pytest.fixture(scope="session")
def cluster(session_folder: Path, provider: IdentityProvider) -> Iterator[Cluster]:
    with provider.serve() as url, team_cluster(session_folder, url) as cluster:
        cluster.goatq("cluster", "wait", "--brokers", "3")
        (session_folder / "bin").mkdir()
        (session_folder / "bin/goatq").symlink_to(goatq_binary())
        variables = {
            "PATH": f"{session_folder}/bin:{os.environ['PATH']}",
            "TMPDIR": str(session_folder),
            "GOATQ_BOOTSTRAP_SERVER": cluster.bootstrap,
            "GOATQ_COMMAND_CONFIG": "admin.properties",
        }
        script = PRELUDE + "".join(examples(GUIDE)[""])
        subprocess.run(["bash", "-c", script], cwd=session_folder, env=variables, stdin=subprocess.DEVNULL, check=True)
        yield cluster


@pytest.fixture(scope="session")
def members(cluster: Cluster, session_folder: Path) -> dict[str, Login]:
    """The member that the guide has given each team."""

    def login(user: str) -> Login:
        password = (session_folder / f"{user}.password").read_text().strip()
        return Login.of_password(cluster, session_folder, user, password)

    return {"payments": login("ada"), "shop": login("bob")}
