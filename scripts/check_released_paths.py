#!/usr/bin/env python3
"""Checks that every public Rust path of a release still resolves, and that no exhaustive type has grown.

    check_released_paths.py check [CARGO_BUILD_ARGUMENT...]   compiles a use of each path in released/*.txt
    check_released_paths.py surface DOC_FOLDER                checks that rustdoc shows only what is listed
    check_released_paths.py record CHECKOUT                   prints the list of the release in that directory

A line of a list has a kind, a path and the members of that item: `.field`, `Variant`, `Variant.field`, `function()` or
`Type=`. A kind that ends in `!` is exhaustive.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
CRATES = ["goatq_protocol", "goatq_security", "goatq_storage", "goatq_controller", "goatq_broker"]
# The generated code names generic items without their type arguments, so the compiler cannot infer these.
INFERENCE_ERRORS = {"E0282", "E0283", "E0284", "E0790"}

Item = dict[str, Any]


class Documentation:
    """One crate's rustdoc output."""

    def __init__(self, file: Path) -> None:
        crate = json.loads(file.read_text())
        self.index: dict[str, Item] = crate["index"]
        self.root = self.index[str(crate["root"])]

    def items(self, ids: Iterable[int | None]) -> list[Item]:
        return [self.index[str(id)] for id in ids if str(id) in self.index]

    def lines(self, module: Item, path: str) -> Iterator[str]:
        for item in self.items(module["inner"]["module"]["items"]):
            use = item["inner"].get("use")
            targets = self.items([use["id"]]) if use else [item]
            if use and use["is_glob"]:
                yield from self.lines(targets[0], path)
                continue
            child = f"{path}::{use['name'] if use else item['name']}"
            if not targets:
                yield f"use {child}"
            elif "module" in targets[0]["inner"]:
                yield f"mod {child}"
                yield from self.lines(targets[0], child)
            else:
                kind, members = self.describe(targets[0])
                yield " ".join([kind, child, *members])

    def fields(self, shape: Any) -> tuple[list[str], bool]:
        """Returns the public fields of a struct or variant, and whether a program can name them all."""
        if isinstance(shape, str):
            return [], True
        (body,) = shape.values()
        ids, is_stripped = (body, None in body) if "tuple" in shape else (body["fields"], body["has_stripped_fields"])
        return [f".{field['name']}" for field in self.items(ids)], not is_stripped

    def describe(self, item: Item) -> tuple[str, list[str]]:
        ((kind, body),) = item["inner"].items()
        is_exhaustive = "non_exhaustive" not in json.dumps(item["attrs"])
        if kind == "trait":
            members = self.items(body["items"])
            return kind, [member["name"] + ("=" if "assoc_type" in member["inner"] else "()") for member in members]
        if kind == "struct":
            names, is_whole = self.fields(body["kind"])
            is_exhaustive &= is_whole
        elif kind == "enum":
            names = []
            for variant in self.items(body["variants"]):
                fields, _ = self.fields(variant["inner"]["variant"]["kind"])
                names += [variant["name"], *(variant["name"] + field for field in fields)]
        else:
            return "use", []
        for block in (block["inner"]["impl"] for block in self.items(body["impls"])):
            if block["trait"] is None:
                names += [f"{member['name']}()" for member in self.items(block["items"])]
        return kind + "!" * is_exhaustive, names


def record(checkout: Path) -> None:
    flags = "-Zunstable-options --output-format json --document-hidden-items --cap-lints allow"
    packages = [f"--package={crate.replace('_', '-')}" for crate in CRATES]
    target = checkout.resolve() / "target"
    environment = {**os.environ, "RUSTC_BOOTSTRAP": "1", "RUSTDOCFLAGS": flags, "CARGO_TARGET_DIR": str(target)}
    subprocess.run(["cargo", "doc", "--no-deps", "--lib", *packages], cwd=checkout, env=environment, check=True)
    print(listing(target / "doc"))


def listing(directory: Path) -> str:
    lines: set[str] = set()
    for crate in CRATES:
        documentation = Documentation(directory / f"{crate}.json")
        lines.update(documentation.lines(documentation.root, crate))
    return "\n".join(sorted(lines, key=lambda line: (line.split()[1], line)))


def uses(line: str) -> Iterator[tuple[str, str]]:
    """Yields what a line promises, each with statements that compile only if it holds."""
    kind, path, *members = line.split()
    yield path, f"use {path} as _;"
    for member in members:
        variant, _, field = member.partition(".")
        if member.endswith("()"):
            yield f"{path}::{member}", f"let _ = {path}::{member[:-2]};"
        elif member.endswith("="):
            yield f"{path}::{member[:-1]}", f"let _: &<_ as {path}>::{member[:-1]};"
        elif variant:
            yield (
                f"{path}::{member}",
                f"let {path}::{variant} {{ {field and field + ': _,'} .. }} = any() else {{ return }};",
            )
        else:
            yield path + member, f"let value @ {path} {{ .. }} = any(); let _ = &value{member};"
    if kind == "struct!":
        fields = " ".join(f"{member[1:]}: _," for member in members if member.startswith("."))
        yield f"{path} has no other field", f"let {path} {{ {fields} }} = any();"
    if kind == "enum!":
        arms = " ".join(f"{path}::{member} {{ .. }} => ()," for member in members if member.isidentifier())
        yield f"{path} has no other variant", f"match any() {{ {arms} }}"


def built_libraries(arguments: list[str]) -> dict[str, Path]:
    command = ["cargo", "build", "--locked", "--workspace", "--message-format=json-render-diagnostics", *arguments]
    output = subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout
    artifacts = [message for message in map(json.loads, output.splitlines()) if "filenames" in message]
    return {
        artifact["target"]["name"]: Path(file)
        for artifact in artifacts
        for file in artifact["filenames"]
        if artifact["target"]["name"] in CRATES and file.endswith(".rmeta")
    }


def broken(promises: list[tuple[str, str]], libraries: dict[str, Path]) -> list[str]:
    """Compiles one function per line, and returns the errors."""
    source = [f"fn f{number}() {{ {code} }}" for number, (_, code) in enumerate(promises)]
    source.append("fn any<T>() -> T { loop {} }")
    with tempfile.TemporaryDirectory() as scratch:
        command = ["rustc", "-", "--edition=2024", "--crate-type=lib", "--emit=metadata", f"--out-dir={scratch}"]
        command += ["--error-format=json", "--cap-lints=allow", f"-Ldependency={libraries[CRATES[0]].parent}"]
        command += [f"--extern={crate}={libraries[crate]}" for crate in CRATES]
        result = subprocess.run(command, input="\n".join(source), capture_output=True, text=True, check=False)
    errors = []
    for error in map(json.loads, result.stderr.splitlines()):
        code = (error["code"] or {}).get("code")
        if error["level"].startswith("error") and code not in INFERENCE_ERRORS and "aborting" not in error["message"]:
            names = [promises[span["line_start"] - 1][0] for span in error["spans"] if span["file_name"] == "<anon>"]
            errors.append(": ".join([*names[:1], error["message"]]))
    return errors


def released_lines() -> list[str]:
    files = sorted((ROOT / "scripts/released").glob("*.txt"))
    return sorted({line for file in files for line in file.read_text().splitlines()})


def shown_members(page: Path) -> set[str]:
    """Returns the fields, variants and inherent functions on a rustdoc page, named as in a list."""
    own = re.split(r'<h2 id="(?:deref-methods|[a-z-]+-implementations|foreign-impls|implementors)', page.read_text())[0]
    forms = {"structfield": ".{}", "variant": "{}", "method": "{}()", "tymethod": "{}()", "associatedconstant": "{}()"}
    return {forms[kind].format(name) for kind, name in re.findall(rf' id="({"|".join(forms)})\.(\w+)[-"]', own)}


def shown_paths(crate_folder: Path, listed: dict[str, set[str]]) -> Iterator[str]:
    """Yields the items that rustdoc shows, and those members of listed types that are not listed."""
    index = (crate_folder / "all.html").read_text().partition('id="main-content"')[2]
    for page, name in re.findall(r'<li><a href="([^"]+)">([\w:]+)</a>', index):
        path = f"{crate_folder.name}::{name}"
        yield path
        if listed.get(path):
            yield from (f"{path} {member}" for member in shown_members(crate_folder / page) - listed[path])


def check_surface(folder: Path) -> None:
    listed: dict[str, set[str]] = {}
    for _, path, *members in map(str.split, released_lines()):
        listed.setdefault(path, set()).update(members)
    # A list does not look into a module of another crate that is re-exported whole.
    reexported = tuple(f"{line.split()[1]}::" for line in released_lines() if line.startswith("use "))
    for crate in CRATES:
        shown = set(shown_paths(folder / crate, listed))
        if not shown:
            sys.exit(f"The check is broken: it finds no item of {crate}")
        if added := sorted(path for path in shown - listed.keys() if not path.startswith(reexported)):
            sys.exit("\n".join(["Mark these #[doc(hidden)], or promise them in scripts/released/:", *added]))


def check(libraries: dict[str, Path]) -> None:
    promises = [promise for line in released_lines() for promise in uses(line)]
    # These must fail. They show that the compiler went through every pass, despite the inference errors.
    planted = [*uses("enum! std::cmp::Ordering Less absent()"), *uses("struct std::string::String .vec")]
    errors = broken(promises + planted, libraries)
    real = [error for error in errors if not error.startswith("std::")]
    if real:
        sys.exit("\n".join(["Programs written against a release would no longer compile:", *real]))
    if len(errors) != 3 or not promises:
        sys.exit(f"The check is broken: it has {len(promises)} paths, and of three planted faults it found {errors}")
    print(f"{len(promises)} released paths and exhaustive types are intact")


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["check", *cargo_arguments]:
            check(built_libraries(cargo_arguments))
        case ["surface", directory]:
            check_surface(Path(directory))
        case ["record", directory]:
            record(Path(directory))
        case _:
            sys.exit(__doc__)
