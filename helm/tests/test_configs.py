"""goatq accepts the config of each rendered pool and compose service."""

import base64
import os

import pytest
import yaml

from testbed import CHART, VALUES, expand, render, run

GOATQ = os.environ["GOATQ"]
FILES = [CHART / "values-production.yaml", *sorted(VALUES.iterdir())]


def config_warnings(*args, env):
    """Leaves out the warning that plaintext clusters are meant to get."""
    lines = run(GOATQ, "config", "check", *args, env=env).splitlines()
    return [line for line in lines if line.startswith("warning") and "without authentication" not in line]


@pytest.mark.parametrize("values", FILES, ids=lambda path: path.stem)
def test_pods(values, tmp_path):
    def relocate(text):
        return text.replace("/etc/", f"{tmp_path}/").replace("/var/lib/", f"{tmp_path}/")

    def mount(directory, files):
        (tmp_path / directory).mkdir(exist_ok=True)
        for name, text in files.items():
            (tmp_path / directory / name).write_text(relocate(text) if name.endswith(".properties") else text)

    objects = render("-f", values, "--set=tls.existingSecret=")
    mount("goatq-chart", objects["ConfigMap/goatq-chart"]["data"])
    if secret := objects.get("Secret/goatq-tls"):
        mount("goatq-tls", {name: base64.b64decode(value).decode() for name, value in secret["data"].items()})
    for pool in (item for item in objects.values() if item["kind"] == "StatefulSet"):
        name, spec = pool["metadata"]["name"], pool["spec"]
        mount("goatq", objects[f"ConfigMap/{name}"]["data"])
        container = spec["template"]["spec"]["containers"][0]
        index = spec.get("ordinals", {}).get("start", 0) + spec["replicas"] - 1
        # The placeholder serves as a password, a rack and a cluster id.
        env = {entry["name"]: entry.get("value", "A" * 22) for entry in container["env"]}
        env |= {"POD_NAME": f"{name}-{index}", "POD_INDEX": str(index), "HOST_IP": "192.0.2.1"}
        args = [relocate(expand(word, env)) for word in container["args"][2:]]
        # Authorization can start only after a listener migration has closed the plaintext listeners.
        is_migrating = pool["metadata"]["annotations"].get("goatq/migration-step") in ("open", "use")
        assert not [line for line in config_warnings(*args, env=env) if not (is_migrating and "act as a node" in line)]


@pytest.mark.parametrize("name", ["one-node", "three-nodes"])
def test_compose_services(name):
    for service in yaml.safe_load((CHART / f"../packaging/compose/{name}.yaml").read_text())["services"].values():
        assert not config_warnings("--image-defaults", env=service["environment"])
