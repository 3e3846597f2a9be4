#!/usr/bin/env python3
"""Checks that every public Rust path of a release still resolves, and that no exhaustive type has grown.

    check_released_paths.py check [CARGO_BUILD_ARGUMENT...]   compiles a use of each path in released/*.txt
    check_released_paths.py surface DOC_FOLDER                checks that rustdoc shows only what is listed
    check_released_paths.py record CHECKOUT                   prints what the release in that directory adds to the lists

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


def is_hidden(item: Item) -> bool:
    return "doc(hidden)" in json.dumps(item["attrs"])


class Documentation:
    """One crate's rustdoc output."""

    def __init__(self, file: Path) -> None:
        crate = json.loads(file.read_text())
        self.index: dict[str, Item] = crate["index"]
        self.root = self.index[str(crate["root"])]
        # The kind of each item of any crate, and the path at which it is defined.
        self.origins = {id: (entry["kind"], *entry["path"]) for id, entry in crate["paths"].items()}

    def items(self, ids: Iterable[int | None]) -> list[Item]:
        return [self.index[str(id)] for id in ids if str(id) in self.index]

    def fields(self, shape: Any) -> tuple[list[Item], bool]:
        """Returns the public fields of a struct or variant, and whether a program can name them all."""
        if isinstance(shape, str):
            return [], True
        (body,) = shape.values()
        ids, is_stripped = (body, None in body) if "tuple" in shape else (body["fields"], body["has_stripped_fields"])
        return self.items(ids), not is_stripped

    def describe(self, item: Item) -> tuple[str, list[tuple[str, bool]]]:
        """Returns the kind, and each member with whether it is promised. An exhaustive type promises its shape."""
        ((kind, body),) = item["inner"].items()
        is_exhaustive = "non_exhaustive" not in json.dumps(item["attrs"])
        if kind == "trait":
            names = [(m["name"] + ("=" if "assoc_type" in m["inner"] else "()"), m) for m in self.items(body["items"])]
            return kind, [(name, not is_hidden(member)) for name, member in names]
        if kind == "struct":
            fields, is_whole = self.fields(body["kind"])
            names = [(f".{field['name']}", field) for field in fields]
            is_exhaustive &= is_whole
        elif kind == "enum":
            names = []
            for variant in self.items(body["variants"]):
                fields, _ = self.fields(variant["inner"]["variant"]["kind"])
                names += [(variant["name"], variant), *((f"{variant['name']}.{f['name']}", variant) for f in fields)]
        else:
            return "use", []
        members = [(name, is_exhaustive or not is_hidden(member)) for name, member in names]
        for block in self.items(body["impls"]):
            if block["inner"]["impl"]["trait"] is None:
                functions = self.items(block["inner"]["impl"]["items"])
                members += [(f"{f['name']}()", not is_hidden(f) and not is_hidden(block)) for f in functions]
        return kind + "!" * is_exhaustive, members


class Release:
    """The rustdoc output of all crates, so that a re-export leads to its item in another crate."""

    def __init__(self, directory: Path) -> None:
        self.crates = {file.stem: Documentation(file) for file in directory.glob("goatq_*.json")}
        self.definitions = {
            origin: (crate, crate.index[id])
            for name, crate in self.crates.items()
            for id, origin in crate.origins.items()
            if id in crate.index and origin[1] == name
        }
        self.listed = listed_members()

    def follow(self, crate: Documentation, id: int | None) -> tuple[Documentation, Item] | None:
        if str(id) in crate.index:
            return crate, crate.index[str(id)]
        return self.definitions.get(crate.origins.get(str(id), ()))

    def lines(self, crate: Documentation, module: Item, path: str, is_shown: bool) -> Iterator[str]:
        """Yields a line for each item that rustdoc shows or that an earlier release has promised."""
        for item in crate.items(module["inner"]["module"]["items"]):
            use = item["inner"].get("use")
            owner, target = (self.follow(crate, use["id"]) if use else None) or (crate, item)
            shows = is_shown and not is_hidden(item) and not is_hidden(target)
            child = path if use and use["is_glob"] else f"{path}::{use['name'] if use else item['name']}"
            if "module" in target["inner"]:
                yield from self.lines(owner, target, child, shows)
            if child != path and (shows or child in self.listed):
                kind, members = ("mod", []) if "module" in target["inner"] else owner.describe(target)
                earlier = self.listed.get(child, set())
                yield " ".join([kind, child, *(name for name, promised in members if promised or name in earlier)])


def record(checkout: Path) -> None:
    flags = "-Zunstable-options --output-format json --document-hidden-items --cap-lints allow"
    folders = (checkout / "broker/crates").iterdir()
    packages = [crate.replace("_", "-") for crate in CRATES] + [f"goatq-{folder.name}" for folder in folders]
    target = Path(os.environ.get("CARGO_TARGET_DIR", checkout / "target")).resolve()
    environment = {**os.environ, "RUSTC_BOOTSTRAP": "1", "RUSTDOCFLAGS": flags, "CARGO_TARGET_DIR": str(target)}
    command = ["cargo", "doc", "--no-deps", "--lib", *(f"--package={package}" for package in packages)]
    subprocess.run(command, cwd=checkout, env=environment, check=True)
    release = Release(target / "doc")
    roots = [(name, release.crates[name]) for name in CRATES]
    lines = {line for name, crate in roots for line in release.lines(crate, crate.root, name, is_shown=True)}
    known = {frozenset(line.split()) for line in released_lines()}
    added = [line for line in lines if frozenset(line.split()) not in known]
    print("\n".join(sorted(added, key=lambda line: (line.split()[1], line))))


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


def listed_members() -> dict[str, set[str]]:
    listed: dict[str, set[str]] = {}
    for _, path, *members in map(str.split, released_lines()):
        listed.setdefault(path, set()).update(members)
    return listed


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
    listed = listed_members()
    for crate in CRATES:
        shown = set(shown_paths(folder / crate, listed))
        if not shown:
            sys.exit(f"The check is broken: it finds no item of {crate}")
        if added := sorted(shown - listed.keys()):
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
