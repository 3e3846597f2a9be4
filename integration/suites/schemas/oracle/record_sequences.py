"""Records what a registry responds to generated sequences of requests, and the records that it writes.

    integration/run python -m schemas.oracle.record_sequences URL BOOTSTRAP_SERVER TOPIC

The registry must be empty and have no other user. GOATQ names the binary that reads its topic.
broker/features/registry/tests/registry/recorded.rs replays the file.
"""

import argparse
import gzip
import json
import os
import random
import subprocess
from pathlib import Path
from typing import Any

from schemas.oracle import sequence_differences as differences
from schemas.oracle.client import Client, Response, quote
from schemas.oracle.sequence_requests import Generator, Request

OUTPUT = Path(__file__).resolve().parents[4] / "broker/features/registry/testdata/sequences.jsonl.gz"
# Settings of these subjects mark where a sequence starts and ends in the topic.
START, END = "sequence-start", "sequence-end"
MAX_REFERENCE_DEPTH = 4

Json = dict[str, Any]


class Recorder:
    def __init__(self, url: str) -> None:
        self.url = url
        self.client = Client(url)
        if self.client.expect("GET", "/subjects?deleted=true"):
            raise RuntimeError("the registry has subjects, and this program would delete them; use an empty one")

    def sequence(self, rng: random.Random, number: int) -> Json:
        highest_id = self.use_an_id(number)
        generator = Generator(rng, number, highest_id)
        self.client.expect("PUT", f"/config/{START}", {})
        steps: list[Json] = []
        length = rng.randint(10, 30)
        while len(steps) < length:
            request = generator.next()
            if differences.meets_one(self.client, request):
                continue
            response = self.send(request)
            generator.observe(request, response)
            steps.append(self.step(request, response))
        self.client.expect("PUT", f"/mode/{END}", {"mode": "READWRITE"})
        self.client.expect("DELETE", f"/mode/{END}")
        self.clean_up(generator, steps)
        return {"number": number, "highest_id": highest_id, "steps": steps}

    def use_an_id(self, number: int) -> int:
        """Returns the highest id of the default context, which goes on from one sequence to the next."""
        schema = json.dumps({"type": "fixed", "name": "Probe", "size": number + 1})
        registered = self.client.expect("POST", "/subjects/probe/versions", {"schema": schema})
        self.client.expect("DELETE", "/subjects/probe")
        self.client.expect("DELETE", "/subjects/probe?permanent=true")
        return int(registered["id"])

    def send(self, request: Request) -> Response:
        body = request.body.encode() if isinstance(request.body, str) else request.body
        response = self.client.request(request.method, request.path, body)
        if response.error_code in (400, 404, 405):
            # The registry may close a connection whose request it has not read to the end.
            self.client = Client(self.url)
        return response

    def step(self, request: Request, response: Response) -> Json:
        step: Json = {"method": request.method, "path": request.path, "status": response.status}
        if request.body is not None:
            step["request"] = request.body if isinstance(request.body, str) else json.dumps(request.body)
        step["response"] = without_texts(response)
        if arbitrary := differences.arbitrary_fields(self.client, request, response):
            step["arbitrary"] = arbitrary
        return step

    def clean_up(self, generator: Generator, steps: list[Json]) -> None:
        changed = [step["path"].partition("?")[0] for step in steps if (step["method"], step["status"]) == ("PUT", 200)]
        for path in sorted(set(changed), key=lambda path: ("/config" in path, path)):
            self.client.request("DELETE", path)
        # Each round frees the targets of the references that it deletes.
        for _ in range(MAX_REFERENCE_DEPTH):
            if not (subjects := self.client.expect("GET", "/subjects?deleted=true")):
                break
            for subject in subjects:
                self.client.request("DELETE", f"/subjects/{quote(subject)}")
                self.client.request("DELETE", f"/subjects/{quote(subject)}?permanent=true")
        if left := self.client.expect("GET", "/subjects?deleted=true"):
            raise RuntimeError(f"could not delete {left}")
        self.client.request("DELETE", f"/contexts/{generator.context}")


def without_texts(response: Response) -> Any:
    """Leaves out the registry's messages and what changes from run to run."""
    if response.status >= 400:
        return {"error_code": response.error_code}
    if not isinstance(response.body, dict):
        return response.body
    body = dict(response.body)
    if "messages" in body:
        body["messages"] = bool(body["messages"])
    if "ts" in body:
        body["ts"] = 0
    if "scope" in body:
        body["scope"]["clusters"] |= {"kafka-cluster": "cluster", "schema-registry-cluster": "schema-registry"}
    return body


def read_records(bootstrap_server: str, topic: str) -> list[list[tuple[str, str | None]]]:
    """Returns each sequence's keys and values."""
    command = [os.environ.get("GOATQ", "goatq"), "topic", "consume", topic, "--exit", "-b", bootstrap_server]
    output = subprocess.run([*command, "--format", r"%k\t%v\n"], check=True, capture_output=True, text=True).stdout
    sequences: list[list[tuple[str, str | None]]] = []
    inside = False
    for line in output.splitlines():
        key, value = line.split("\t")
        if START in key:
            sequences.append([])
        if START in key or END in key:
            inside = START in key
        elif inside and '"NOOP"' not in key:
            sequences[-1].append((key, value if value.startswith("{") else None))
    return sequences


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("url")
    parser.add_argument("bootstrap_server")
    parser.add_argument("topic")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--count", type=int, default=300)
    parser.add_argument("--output", type=Path, default=OUTPUT)
    arguments = parser.parse_args()

    recorder = Recorder(arguments.url)
    numbers = range(arguments.count)
    sequences = [recorder.sequence(random.Random(f"{arguments.seed}/{number}"), number) for number in numbers]
    for sequence, records in zip(sequences, read_records(arguments.bootstrap_server, arguments.topic), strict=True):
        sequence["records"] = records

    lines = "".join(json.dumps(sequence, separators=(",", ":")) + "\n" for sequence in sequences)
    arguments.output.parent.mkdir(exist_ok=True)
    arguments.output.write_bytes(gzip.compress(lines.encode(), mtime=0))
    print(f"{arguments.output}: {len(sequences)} sequences, {sum(len(each['steps']) for each in sequences)} requests")


if __name__ == "__main__":
    main()
