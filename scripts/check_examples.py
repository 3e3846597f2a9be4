#!/usr/bin/env python3
"""Runs the shell examples of Markdown pages: GOATQ=BINARY check_examples.py PAGE[#PART]...

All `sh` blocks of a page run in order in one shell, in an empty directory, and every command must succeed. `goatq` and
`./scripts/run` both run BINARY, `goatq-perf` is the one beside it, and `python3` is this interpreter. KAFKA_LIBS lists
the folders whose jars the examples find in `$KAFKA_HOME/libs`, separated by colons. A comment before a block changes
how it runs:

    <!-- example: server -->        in the background, until the next server block or the end of the page
    <!-- example: background -->    in the background, until the end of the page
    <!-- example: skip: REASON -->  not at all

`<!-- example: output -->` before a `text` block says that the `sh` block before it must print exactly this text.

The blocks after `<!-- example: part: NAME -->`, up to the next `##` heading, do not run with the rest of the page. They
run as PAGE#NAME, in a copy of docs/examples/NAME.
"""

import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

from markdown_it import MarkdownIt

PAGE_TIMEOUT_SECONDS = 180
# A part also installs programs.
PART_TIMEOUT_SECONDS = 400
EXAMPLE_FILES = Path(__file__).resolve().parents[1] / "docs/examples"
DEFAULT_LISTENER = ("127.0.0.1", 9092)

# A server block gets its own process group, as it would in a second terminal.
PRELUDE = r"""
set -Eeo pipefail
trap 'echo "failed with status $?: $BASH_COMMAND" >&2' ERR
server_pids() { pgrep --delimiter '|' --runstates D,R,S --pgroup "$server_group"; }
start_server() {
  local pids
  if [ -n "$server_group" ] && kill -- "-$server_group" 2>/dev/null; then
    while server_pids >/dev/null; do sleep 0.1; done
  fi
  set -m
  eval "$1" &
  server_group=$!
  disown
  set +m
  while pids=$(server_pids); do
    # The nodes of `goatq dev` are children with their own process groups.
    pids+="|$(pgrep --delimiter '|' --parent "${pids//|/,}" || echo none)"
    [[ $(ss -Hltnp) =~ pid=($pids), ]] && return
    sleep 0.1
  done
  echo "the server exited before it listened on a port" >&2
  exit 1
}
"""


def examples(page: Path) -> dict[str, list[str]]:
    """Returns the shell code for each block that is not skipped, by part. The rest of the page has the empty name."""
    parts: dict[str, list[str]] = {}
    part = ""
    marker = ""
    for token in MarkdownIt().parse(page.read_text(encoding="utf-8")):
        location = f"{page}:{(token.map or [0])[0] + 1}"
        language = token.info.strip() if token.type == "fence" else None
        if token.type == "heading_open" and token.tag == "h2":
            part = ""
        blocks = parts.setdefault(part, [])
        if marker == "output":
            if language != "text" or not blocks:
                sys.exit(f"{location}: the marker 'output' belongs between an sh block and a text block")
            expected = f"<(printf %s {shlex.quote(token.content)})"
            blocks[-1] = f'{{\n{blocks[-1]}}} >"$TMPDIR/printed"\ndiff -u {expected} "$TMPDIR/printed"\n'
        elif language == "sh" and not re.fullmatch(r"skip: \S.*", marker):
            forms = {
                "": token.content,
                "server": f"start_server {shlex.quote(token.content)}",
                "background": f"(\n{token.content}) &",
            }
            if marker not in forms:
                sys.exit(f"{location}: unknown marker '{marker}'; use 'server', 'background' or 'skip: REASON'")
            code = forms[marker]
            blocks.append(f"echo == {shlex.quote(location)} >&2\n{code}\n")
        match = re.fullmatch(r"\s*<!-- example: (.*) -->\s*", token.content)
        marker = match[1] if match else ""
        if marker.startswith("part: "):
            part = marker.removeprefix("part: ")
            marker = ""
    return parts


def kill_session(shell: subprocess.Popen[bytes]) -> None:
    """Kills the shell and everything that it started, and waits until their ports are free."""
    command = ["pgrep", "--runstates", "D,R,S,T", "--session", str(shell.pid)]
    while pids := subprocess.run(command, stdout=subprocess.PIPE, check=False).stdout.split():
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)
    shell.wait()


def run_page(page: str, goatq: Path, scratch: Path) -> bool:
    file, _, part = page.partition("#")
    blocks = examples(Path(file)).get(part)
    if not blocks:
        sys.exit(f"{page}: no example to run")
    if part:
        shutil.copytree(EXAMPLE_FILES / part, scratch / "work")
    for link in (scratch / "bin/goatq", scratch / "work/scripts/run"):
        link.parent.mkdir(parents=True)
        link.symlink_to(goatq)
    (scratch / "bin/goatq-perf").symlink_to(goatq.with_name("goatq-perf"))
    script, log = scratch / "examples.sh", scratch / "output"
    script.write_text(PRELUDE + "".join(blocks), encoding="utf-8")
    # The broker would read GOATQ_* and KAFKA_* variables as configuration.
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("GOATQ_", "KAFKA_"))}
    path = f"{scratch / 'bin'}:{Path(sys.executable).parent}:{os.environ['PATH']}"
    environment |= {"PATH": path, "HOME": str(scratch), "XDG_CONFIG_HOME": str(scratch), "TMPDIR": str(scratch)}
    if libraries := os.environ.get("KAFKA_LIBS"):
        (scratch / "libs").mkdir()
        for jar in (jar for folder in libraries.split(":") for jar in Path(folder).glob("*.jar")):
            (scratch / "libs" / jar.name).symlink_to(jar)
        environment["KAFKA_HOME"] = str(scratch)
    with log.open("wb") as output:
        shell = subprocess.Popen(
            ["bash", script],
            cwd=scratch / "work",
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
    timeout = PART_TIMEOUT_SECONDS if part else PAGE_TIMEOUT_SECONDS
    try:
        result = "passed" if shell.wait(timeout) == 0 else "failed"
    except subprocess.TimeoutExpired:
        result = f"timed out after {timeout} s"
    finally:
        kill_session(shell)
    if result != "passed":
        print(log.read_text(encoding="utf-8", errors="replace"))
    print(f"{page}: {result} ({len(blocks)} blocks)")
    return result == "passed"


def main() -> int:
    if len(sys.argv) < 2 or "GOATQ" not in os.environ:
        sys.exit(__doc__)
    goatq = Path(os.environ["GOATQ"]).resolve(strict=True)
    # The examples must not write to a broker that was already running.
    try:
        socket.create_server(DEFAULT_LISTENER).close()
    except OSError as error:
        sys.exit(f"the examples need the default port: {error}")
    passed = True
    for page in sys.argv[1:]:
        with tempfile.TemporaryDirectory(prefix="goatq-examples-") as scratch:
            passed &= run_page(page, goatq, Path(scratch))
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
