"""Records what a running registry says about generated pairs of schemas.

    integration/run python -m schemas.oracle.record_pairs TYPE URL

broker/features/schema/tests/recorded.rs replays the file. Each run writes to a new context of the registry.
"""

import argparse
import gzip
import hashlib
import importlib
import itertools
import json
import random
import uuid
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from schemas.oracle.cases import Case, Schema
from schemas.oracle.client import Client, Response

TESTDATA = Path(__file__).resolve().parents[4] / "broker/features/schema/testdata"
GENERATORS = {"avro": "avro_cases", "protobuf": "protobuf_cases", "json": "json_schema_cases"}
FORMATS = {"avro": ["resolved"], "protobuf": ["serialized"], "json": []}
# An invalid schema, and one on which the registry's own code throws. Any other error ends the run.
REFUSALS = (42201, 500)

Record = dict[str, Any]


def subject_of(schema: Schema) -> str:
    """GUIDs cover the subjects of references, so a schema has the same subject in every run."""
    return hashlib.sha256(ascii(schema).encode()).hexdigest()[:12]


def references_of(schema: Schema) -> list[Record]:
    return [{"name": each.name, "subject": subject_of(each.schema), "version": 1} for each in schema.references]


class Recorder:
    def __init__(self, client: Client, kind: str) -> None:
        self.client = client
        self.kind = kind
        self.context = f":.pairs-{uuid.uuid4().hex[:8]}:"
        self.records: dict[Schema, Record] = {}
        self.explanations: list[str] = []
        client.expect("PUT", f"/config/{self.context}", {"compatibility": "BACKWARD", "normalize": False})

    def pair(self, case: Case) -> Record:
        self.explanations.append(f"## {case.label}")
        first, second = self.schema(case.first), self.schema(case.second)
        record: Record = {"label": case.label, "first": first, "second": second}
        if "stored" in first and "stored" in second:
            record["second_reads_first"] = self.reads(case.second, case.first)
            record["first_reads_second"] = self.reads(case.first, case.second)
        return record

    def schema(self, schema: Schema) -> Record:
        if schema not in self.records:
            self.records[schema] = self.register(schema)
        return self.records[schema]

    def register(self, schema: Schema) -> Record:
        """Only a valid schema's record has `stored`. An invalid reference is recorded in place of its user."""
        for reference in schema.references:
            if "stored" not in (referenced := self.schema(reference.schema)):
                return referenced
        record: Record = {"text": schema.text}
        if schema.references:
            record["references"] = references_of(schema)
            record["dependencies"] = list(self.dependencies(schema, set()))
        subject = f"/subjects/{self.context}{subject_of(schema)}"
        if self.post(f"{subject}/versions", schema).status != 200:
            return record | self.register_unchecked(schema) if self.kind == "avro" else record
        version = self.client.expect("GET", f"{subject}/versions/1")
        stored = {"printed": version["schema"], "guid": version["guid"], "normalized": None, "formats": {}}
        if self.post(f"{subject}-normalized/versions?normalize=true", schema).status == 200:
            stored["normalized"] = self.client.expect("GET", f"{subject}-normalized/versions/1")["schema"]
        for name in FORMATS[self.kind]:
            response = self.client.request("GET", f"{subject}/versions/1?format={name}")
            if self.accepted(response):
                stored["formats"][name] = response.body["schema"]
        return record | {"stored": stored}

    def register_unchecked(self, schema: Schema) -> Record:
        """Records the printed text of a schema that is refused only if it is new, as an import would store it."""
        subject = f"{self.context}{subject_of(schema)}-unchecked"
        self.client.expect("PUT", f"/config/{subject}", {"validateNewSchemas": False})
        if self.post(f"/subjects/{subject}/versions", schema).status != 200:
            return {"unchecked": None}
        return {"unchecked": self.client.expect("GET", f"/subjects/{subject}/versions/1")["schema"]}

    def dependencies(self, schema: Schema, seen: set[str]) -> Iterator[Record]:
        """Yields the stored text of each reference, after those that it refers to. The first use of a name counts."""
        for reference in schema.references:
            if reference.name not in seen:
                seen.add(reference.name)
                yield from self.dependencies(reference.schema, seen)
                yield {"name": reference.name, "text": self.records[reference.schema]["stored"]["printed"]}

    def reads(self, reader: Schema, writer: Schema) -> bool | None:
        """Returns None if the registry's own code throws, so that it has no verdict."""
        path = f"/compatibility/subjects/{self.context}{subject_of(writer)}/versions/1?verbose=true"
        response = self.post(path, reader)
        if response.status != 200:
            return None if response.status == 500 else False
        self.explanations.append(json.dumps(response.body))
        return bool(response.body["is_compatible"])

    def post(self, path: str, schema: Schema) -> Response:
        body = {"schemaType": self.kind.upper(), "schema": schema.text, "references": references_of(schema)}
        response = self.client.request("POST", path, body)
        self.accepted(response)
        return response

    def accepted(self, response: Response) -> bool:
        if response.status == 200:
            return True
        if response.error_code not in REFUSALS:
            raise RuntimeError(f"the registry returned {response.status}: {response.body}")
        self.explanations.append(json.dumps(response.body))
        return False


def distinct(cases: Iterable[Case]) -> Iterator[Case]:
    seen = set()
    for case in cases:
        if (case.first, case.second) not in seen:
            seen.add((case.first, case.second))
            yield case


def summarize(records: list[Record]) -> str:
    names = {
        (None, None): "with an invalid schema",
        (True, True): "fully compatible",
        (True, False): "only backward",
        (False, True): "only forward",
        (False, False): "incompatible",
    }
    counts = Counter((each.get("second_reads_first"), each.get("first_reads_second")) for each in records)
    return f"{len(records)} pairs: " + ", ".join(f"{counts[verdicts]} {name}" for verdicts, name in names.items())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("type", choices=GENERATORS)
    parser.add_argument("url")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--count", type=int, help="the number of pairs; by default the generator's COUNT")
    parser.add_argument("--output", type=Path, help="by default the file that the tests replay")
    parser.add_argument("--explain", type=Path, help="a file for the registry's messages; do not commit it")
    arguments = parser.parse_args()

    generator = importlib.import_module(f"schemas.oracle.{GENERATORS[arguments.type]}")
    cases = distinct(generator.cases(random.Random(arguments.seed)))
    recorder = Recorder(Client(arguments.url), arguments.type)
    records = [recorder.pair(case) for case in itertools.islice(cases, arguments.count or generator.COUNT)]

    lines = "".join(json.dumps(record, separators=(",", ":")) + "\n" for record in records)
    output = arguments.output or TESTDATA / f"{arguments.type}.jsonl.gz"
    output.parent.mkdir(exist_ok=True)
    output.write_bytes(gzip.compress(lines.encode(), mtime=0))
    if arguments.explain:
        arguments.explain.write_text("\n".join(recorder.explanations) + "\n", errors="backslashreplace")
    print(f"{output}: {summarize(records)}")


if __name__ == "__main__":
    main()
