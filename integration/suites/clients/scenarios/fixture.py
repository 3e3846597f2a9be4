"""Rewrites the archive of compacted logs. GOATQ must name the binary of release 0.4."""

import json
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path

from clients.scenarios.logs import ARCHIVE, COMMON, Log, single_node


def main() -> None:
    with tempfile.TemporaryDirectory() as name, ExitStack() as running:
        folder, files = Path(name), ["node-1/data"]
        cluster = running.enter_context(single_node(folder, {}))
        for kind, write in COMMON.items():
            log = Log(cluster, f"released-{kind}", folder, running)
            write(log)
            files.append(f"{log.topic}.json")
            (folder / files[-1]).write_text(json.dumps(log.expected))
        cluster.nodes[1].stop()
        subprocess.run(["tar", "--sparse", "--owner=0", "--group=0", "-czf", ARCHIVE, "-C", folder, *files], check=True)


if __name__ == "__main__":
    main()
