"""AWS's SDKs in four languages send, receive and delete with signatures checked."""

import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

import jvm
from launcher import ROOT, TIMEOUT_S, Cluster
from sqs.secured.logins import ADMIN, await_outcome, create_key, secured_cluster
from sqs.testbed import OLD_BOTOCORE, Key, Queue, endpoint, new_name
from upgrade.certificates import Authority

CLIENTS = ROOT / "integration/suites/clients"
LANGUAGES = ["python", "old-python", "java", "go", "javascript"]


def build(language: str, folder: Path) -> list[str]:
    """Returns the command that runs a round trip."""
    match language:
        case "old-python":
            return [*OLD_BOTOCORE, "-m", "sqs.secured.round_trip"]
        case "java":
            jars = folder / "jars"
            jvm.maven("dependency:copy-dependencies", f"-DoutputDirectory={jars}", cwd=CLIENTS / "java/sqs")
            class_path = jvm.compile_java(folder, [jars], CLIENTS / "java/sqs/RoundTrip.java")
            return ["java", "-Xmx256M", *jvm.SMALL, "-cp", class_path, "RoundTrip"]
        case "go":
            subprocess.run(["go", "-C", CLIENTS / "go/sqs", "build", "-buildvcs=false", "-o", folder], check=True)
            return [str(folder / "sqs")]
        case "javascript":
            subprocess.run(
                ["npm", "install", "--silent", "--no-audit", "--no-fund"], cwd=CLIENTS / "javascript", check=True
            )
            return ["node", str(CLIENTS / "javascript/sqs.js")]
    return [sys.executable, "-m", "sqs.secured.round_trip"]


def round_trips(command: list[str], queue: Queue, keys: list[Key], **variables: str) -> list[str]:
    """Returns the outcome with each key."""
    arguments = [endpoint(queue.node), queue.name, *(f"{key.id}:{key.secret}" for key in keys)]
    return subprocess.check_output(
        [*command, *arguments], env=os.environ | variables, text=True, timeout=TIMEOUT_S
    ).split()


@pytest.fixture(scope="module")
def refused_keys(secured: Cluster, admin: Key) -> list[tuple[Key, str]]:
    expired, revoked = create_key(secured, ADMIN, "--expires-in=1s", becomes="ExpiredToken"), create_key(secured, ADMIN)
    secured.goatq("user", "revoke-key", revoked.id)
    await_outcome(secured, revoked, "InvalidClientTokenId")
    return [
        (replace(admin, secret=revoked.secret), "SignatureDoesNotMatch"),
        (replace(admin, id="UNKNOWN"), "InvalidClientTokenId"),
        (expired, "ExpiredToken"),
        (revoked, "InvalidClientTokenId"),
        (create_key(secured, "nobody"), "AccessDenied"),
    ]


@pytest.mark.parametrize("language", LANGUAGES)
def test_round_trip(
    secured: Cluster, admin: Key, refused_keys: list[tuple[Key, str]], module_folder: Path, language: str
) -> None:
    queue = Queue(new_name(), secured.nodes[2], admin)
    keys, outcomes = zip((admin, "ok"), *refused_keys, strict=True)
    assert round_trips(build(language, module_folder), queue, list(keys)) == list(outcomes)
    queue.expect()


def test_round_trip_over_tls(folder: Path, module_folder: Path) -> None:
    authority = Authority(folder / "authority")
    tls = {"http.ssl.enable": "true", "ssl.keystore.type": "PEM", "ssl.keystore.location": authority.issue("node")}
    # The launcher cannot ask an HTTPS port whether the node is ready.
    with secured_cluster(folder, tls | {"http.listener": ""}, 1) as cluster:
        created = cluster.goatq("user", "create-key", ADMIN)
        key = Key(created["access_key_id"], created["secret_access_key"])
        keys = [key, replace(key, secret="wrong")]
        for language, variable in [("python", "AWS_CA_BUNDLE"), ("go", "SSL_CERT_FILE")]:
            queue, trust = Queue(language, cluster.nodes[1]), {variable: str(authority.certificate)}
            assert round_trips(build(language, module_folder), queue, keys, **trust) == ["ok", "SignatureDoesNotMatch"]
