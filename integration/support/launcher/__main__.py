"""The launcher for programs in other languages: GOATQ=BINARY integration/support/launcher/run FOLDER

Each line of standard input is a request, and gets one line in response. Tabs separate the words. A response starts with
`ok` or `error`. The node NAME has the files FOLDER/NAME/node.log and FOLDER/NAME/data. All nodes end with the input.

  address                                  reserves a port, and returns HOST:PORT
  node NAME [KEY=VALUE...]                 defines a goatQ node, and returns its address
  cluster NAME SYSTEM IDS [KEY=VALUE...]   defines the nodes NAME-ID of `goatq` or `kafka`, such as IDS 1,2,3, and
                                           returns their addresses; kills and wipes earlier nodes with those names
  get NAME KEY, set NAME KEY=VALUE...      reads or changes the settings of a node's next start
  command NAME                             returns the command that runs a node
  start NAME...                            starts nodes, and returns their process ids
  ready NAME...                            waits until nodes serve
  status NAME...                           returns `running` or the exit status of each node
  end SIGNAL NAME...                       sends TERM or KILL, and returns each exit status
"""

import shutil
import signal
import sys
from pathlib import Path

from launcher import TIMEOUT_S, Cluster, KafkaNode, Node, Process, reserve_address

SYSTEMS = {"goatq": Node, "kafka": KafkaNode}


def parse(settings: list[str]) -> dict[str, str]:
    return dict(setting.split("=", 1) for setting in settings)


class Session:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.nodes: dict[str, Node] = {}

    def define(self, node: Node) -> str:
        if earlier := self.nodes.get(node.folder.name):
            earlier.kill()
            if earlier.data.exists():
                shutil.rmtree(earlier.data)
        self.nodes[node.folder.name] = node
        return node.address

    def processes(self, names: list[str]) -> list[Process]:
        started = [process for name in names if (process := self.nodes[name].process)]
        if len(started) < len(names):
            raise ValueError("a node was never started")
        return started

    def respond(self, request: list[str]) -> list[object]:
        match request:
            case ["address"]:
                return [reserve_address()]
            case ["node", name, *settings]:
                return [self.define(Node(self.folder / name, parse(settings)))]
            case ["cluster", name, system, ids, *settings] if system in SYSTEMS:
                numbers = map(int, ids.split(","))
                cluster = Cluster(self.folder, parse(settings), ids=numbers, name=name, kind=SYSTEMS[system])
                return [self.define(node) for node in cluster.nodes.values()]
            case ["get", name, key]:
                return [self.nodes[name].settings[key]]
            case ["set", name, *settings]:
                self.nodes[name].settings |= parse(settings)
                return []
            case ["command", name]:
                return [*self.nodes[name].command()]
            case ["start", *names]:
                return [self.nodes[name].start().pid for name in names]
            case ["ready", *names]:
                for name in names:
                    self.nodes[name].wait_ready()
                return []
            case ["status", *names]:
                return [
                    "running" if process.poll() is None else process.returncode for process in self.processes(names)
                ]
            case ["end", "TERM" | "KILL" as number, *names]:
                for process in self.processes(names):
                    process.send_signal(signal.Signals[f"SIG{number}"])
                return [process.wait(5 * TIMEOUT_S) for process in self.processes(names)]
        raise ValueError(f"unknown request; see {__file__}")


def main(folder: Path) -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    session = Session(folder)
    try:
        for line in sys.stdin:
            request = line.removesuffix("\n").split("\t")
            try:
                print("ok", *session.respond(request), sep="\t", flush=True)
            except Exception as error:  # noqa: BLE001 - the caller reports it, and decides whether to go on
                print("error", f"launcher: {request[0]}: {error!r}", sep="\t", flush=True)
    finally:
        for node in session.nodes.values():
            node.kill()


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(Path(sys.argv[1]))
