"""Pairs of Protobuf schemas, as text and as descriptors. It needs `protoc` on the PATH."""

import ast
import base64
import copy
import random
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from schemas.oracle import protobuf_odd
from schemas.oracle.cases import Case, Reference, Schema
from schemas.oracle.protobuf_model import File, mutate, random_file, random_number, render

COUNT = 700

BUILT_IN = Path(__file__).resolve().parents[4] / "broker/features/schema/src/protobuf/builtin"
BUILT_IN_FILES = {
    "confluent/meta.proto": "confluent_meta.proto",
    "confluent/type/decimal.proto": "confluent_decimal.proto",
    "google/type/all.proto": "google_type.proto",
}


def cases(rng: random.Random) -> Iterator[Case]:
    odd = [Schema(text) for text in protobuf_odd.TEXTS]
    for schema, following in zip(odd, [*odd[1:], odd[0]], strict=True):
        yield Case(schema, following, "odd")
        if descriptor := compiled(schema, json_names=False):
            yield Case(schema, descriptor, "odd, and its descriptor")
    while True:
        roll = rng.random()
        case = with_references(rng) if roll < 0.2 else broken(rng, odd) if roll < 0.28 else changed(rng)
        yield Case(disguise(rng, case.first), disguise(rng, case.second), case.label)
        if roll < 0.01:
            numbers = Schema("".join(f"option (n) = {random_number(rng)};" for _ in range(30)))
            yield Case(numbers, numbers, "numbers")


def changed(rng: random.Random) -> Case:
    file = random_file(rng)
    before = Schema(render(file))
    label = mutate(rng, file)
    return Case(before, Schema(render(file)), label)


def exports(file: File, path: str) -> dict[str, str]:
    return {file.full_name(name): path for name, _ in file.declarations()}


def with_references(rng: random.Random) -> Case:
    """A schema refers to a second one, which refers to a third. One of them changes."""
    base = random_file(rng, "base")
    common = random_file(rng, "common.v1", exports(base, "base.proto"))
    before = [random_file(rng, None, exports(common, "lib/common.proto")), common, base]
    after = copy.deepcopy(before)
    level = rng.choice([0, 1, 1, 2])
    label = mutate(rng, after[level])

    def link(files: list[File]) -> Schema:
        top, middle, bottom = map(render, files)
        return Schema(top, (Reference("lib/common.proto", Schema(middle, (Reference("base.proto", Schema(bottom)),))),))

    return Case(link(before), link(after), f"{label} at reference level {level}")


def broken(rng: random.Random, odd: list[Schema]) -> Case:
    text = rng.choice(odd).text if rng.random() < 0.4 else render(random_file(rng))
    tokens = re.findall(r"[\w.]+\s*|\S\s*", text)
    at = rng.randrange(len(tokens))
    tokens[at : at + 1] = rng.choice([[], [tokens[at]] * 2, [rng.choice(tokens)]])
    return Case(Schema(text), Schema("".join(tokens) or "}"), "a mistyped token")


def disguise(rng: random.Random, schema: Schema) -> Schema:
    """Returns the schema as a serializer or a person might send it."""
    roll = rng.random()
    if roll < 0.25:
        return compiled(schema, json_names=roll < 0.1) or schema
    if roll < 0.5:
        ends = ["\n", "\n\n  ", "\r\n", " ", " // a comment; {\n", "\n/** Größe\n * message X {} */\n\t"]
        return Schema("".join(line + rng.choice(ends) for line in schema.text.split("\n")), schema.references)
    return schema


def compiled(schema: Schema, json_names: bool) -> Schema | None:
    """Returns the descriptor, unless protoc refuses the schema. Python's generated code has no JSON names."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        write_imports(folder, schema)
        (folder / "main.proto").write_text(schema.text)
        command = ["protoc", "-I.", "--python_out=.", "--descriptor_set_out=set", "main.proto"]
        if subprocess.run(command, cwd=folder, capture_output=True, check=False).returncode != 0:
            return None
        if json_names:
            # Skips the key and the length of the set's only file.
            descriptor = re.sub(rb"\A\n[\x80-\xff]*[\x00-\x7f]", b"", (folder / "set").read_bytes())
        else:
            call = (folder / "main_pb2.py").read_text().split("AddSerializedFile")[1]
            descriptor = ast.literal_eval(call.splitlines()[0])
    return Schema(base64.b64encode(descriptor).decode(), schema.references)


def write_imports(folder: Path, schema: Schema) -> None:
    def make(path: str) -> Path:
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        return folder / path

    for path, source in BUILT_IN_FILES.items():
        shutil.copy(BUILT_IN / source, make(path))
    for stem in ("money", "dayofweek"):
        make(f"google/type/{stem}.proto").write_text('syntax = "proto3"; import public "google/type/all.proto";')
    pending = list(schema.references)
    for reference in pending:
        make(reference.name).write_text(reference.schema.text)
        pending += reference.schema.references
