"""Random Avro types, and the places within a type."""

import copy
import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

Json = Any

PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]
NAMED = ["record", "error", "enum", "fixed"]
NAMESPACES = ["shop", "shop.v2", "com.example"]
WORDS = ["id", "name", "price", "items", "state", "tags", "owner", "at", "Total", "_next", "type", "x1"]
DOCS = ["", "The total.", 'Says "so"\n\tand \\ more', "größe € 😀", "\x00\x1f\x7f\u2028</a>"]
# A string that starts with # becomes a number with exactly that text.
FRACTIONS = ["#0.0", "#-0.0", "#1.50", "#0.1", "#1e2", "#1E-5", "#3.141592653589793", "#12345678.9", "#1e40", 0, 7]
SCALARS: dict[str, Sequence[Json]] = {
    "null": [None],
    "boolean": [True, False],
    "int": [0, -1, 2**31 - 1, "#-0"],
    "long": [0, 42, 2**31, -(2**63)],
    "float": [*FRACTIONS, 16777217],
    "double": [*FRACTIONS, 2**53 + 1],
    "bytes": ["", "\x00\xff", "€😀"],
    "string": ["", "none", "é\n"],
}
PROPERTY_KEYS = ["connect.name", "avro.java.string", "Zone", "a", "é", "version", "order", "scale", "logicalType"]
PROPERTY_VALUES: list[Json] = [
    *["String", "variant", None, True, 1, 2**40, "#2.50", "#1e-7", [], {}],
    *[["b", "a"], {"z": 1, "a": {"y": None, "B": [{"n": "#1.0", "m": 2}]}}],
]
LOGICAL_TYPES = {
    "int": ["date", "time-millis", "time-micros"],
    "long": ["timestamp-millis", "timestamp-nanos", "local-timestamp-micros", "time-micros", "date", "custom"],
    "string": ["uuid", "decimal"],
    "bytes": ["decimal", "decimal", "big-decimal", "uuid"],
    "fixed": ["decimal", "decimal", "uuid", "duration"],
}


@dataclass
class Place:
    """Where a type stands: in a field, a union, an array or a map."""

    parent: Json
    key: str | int
    namespace: str

    @property
    def type(self) -> Json:
        return self.parent[self.key]

    def replace(self, new: Json) -> None:
        self.parent[self.key] = new


def kind(of: Json) -> str:
    return "union" if isinstance(of, list) else str(of.get("type") if isinstance(of, dict) else of)


def full_name(definition: Json, namespace: str) -> str:
    name, namespace = str(definition.get("name")), definition.get("namespace", namespace)
    return name if "." in name or not namespace else f"{namespace}.{name}"


def places(parent: Json, key: str | int = 0, namespace: str = "") -> Iterator[Place]:
    """Yields the place of `parent[key]` and all places within it."""
    yield Place(parent, key, namespace)
    here = parent[key]
    if isinstance(here, list):
        for index in range(len(here)):
            yield from places(here, index, namespace)
    elif isinstance(here, dict):
        for inner in ("items", "values"):
            if inner in here:
                yield from places(here, inner, namespace)
        for field in here.get("fields", []):
            if "type" in field:
                yield from places(field, "type", full_name(here, namespace).rpartition(".")[0])


def definitions(holder: list[Json]) -> list[Place]:
    return [place for place in places(holder) if isinstance(place.type, dict) and kind(place.type) in NAMED]


class TypeMaker:
    """Makes the types of one pair. Most are valid."""

    def __init__(self, rng: random.Random) -> None:
        self.rng = rng
        self.count = 0
        self.known: dict[str, Json] = {}

    def chance(self, probability: float) -> bool:
        return self.rng.random() < probability

    def pick(self, values: Sequence[Json]) -> Json:
        return copy.deepcopy(self.rng.choice(values))

    def outermost(self) -> Json:
        return self.named("record", 3, "") if self.chance(0.8) else self.any_type(3, "")

    def any_type(self, depth: int, namespace: str, in_union: bool = False) -> Json:
        kinds = ["primitive"] * 4 + ["enum", "fixed", "name"]
        if depth > 0:
            kinds += ["record", "record", "array", "map"] + ([] if in_union else ["union"] * 3)
        match self.pick(kinds):
            case "name" if self.known:
                name = self.pick(list(self.known))
                name = name.removeprefix(f"{namespace}.") if name.rpartition(".")[0] == namespace else name
                return {"type": name, "a": 1} if self.chance(0.1) else name
            case "record" | "enum" | "fixed" as keyword:
                return self.named(keyword, depth, namespace)
            case "array":
                return self.decorated({"type": "array", "items": self.any_type(depth - 1, namespace)})
            case "map":
                return self.decorated({"type": "map", "values": self.any_type(depth - 1, namespace)})
            case "union":
                return self.union(depth, namespace)
        primitive = self.pick(PRIMITIVES)
        return self.decorated({"type": primitive}, 0.6) if self.chance(0.3) else primitive

    def union(self, depth: int, namespace: str) -> Json:
        branches: list[Json] = []
        for _ in range(self.rng.randint(1, 3)):
            branch = self.any_type(depth - 1, namespace, in_union=True)
            if kind(branch) in NAMED or kind(branch) not in ["null", *map(kind, branches)]:
                branches.append(branch)
        if self.chance(0.7):
            branches.insert(self.pick([0, 0, len(branches)]), "null")
        return branches

    def named(self, keyword: str, depth: int, namespace: str) -> Json:
        self.count += 1
        made: Json = {"type": keyword, "name": f"{keyword[0].upper()}{self.count}"}
        if self.chance(0.1):
            made["name"] = f"{self.pick(NAMESPACES)}.{made['name']}"
        if self.chance(0.3 if namespace else 0.7):
            made["namespace"] = "" if self.chance(0.1) else self.pick(NAMESPACES)
        name = full_name(made, namespace)
        self.known[name] = made
        if keyword == "record":
            words = self.rng.sample(WORDS, self.rng.randint(0 if self.chance(0.1) else 1, 4))
            made["fields"] = [self.field(word, depth - 1, name.rpartition(".")[0]) for word in words]
            made["type"] = "error" if self.chance(0.03) else keyword
        elif keyword == "enum":
            made["symbols"] = self.rng.sample(["A", "B", "C", "d_1"], self.rng.randint(1, 4))
            if self.chance(0.3):
                made["default"] = self.pick(made["symbols"])
        else:
            made["size"] = self.pick([0, 1, 4, 12, 16])
        if self.chance(0.15):
            made["aliases"] = self.rng.choices(["Old", "shop.Old", "b.Older", ".Bare", "map"], k=self.pick([0, 1, 3]))
        return self.decorated(made)

    def field(self, name: str, depth: int, namespace: str) -> Json:
        field = {"name": name, "type": self.any_type(depth, namespace)}
        if self.chance(0.4):
            self.add_default(field)
        if self.chance(0.1):
            field["aliases"] = self.rng.choices(["was", "Before", "old-name"], k=self.pick([0, 1, 3]))
        self.decorated(field)
        field.pop("order", None)
        if self.chance(0.1):
            field["order"] = self.pick(["ascending", "descending", "ignore", "IGNORE"])
        return field

    def decorated(self, made: Json, probability: float = 0.2) -> Json:
        """May add a doc, properties and a logical type."""
        if self.chance(0.15):
            made["doc"] = self.pick(DOCS)
        if self.chance(probability):
            for key in self.rng.sample(PROPERTY_KEYS, self.rng.randint(1, 3)):
                made[key] = self.pick(PROPERTY_VALUES)
        if kind(made) in LOGICAL_TYPES and self.chance(2 * probability):
            made["logicalType"] = self.pick(LOGICAL_TYPES[kind(made)])
            if made["logicalType"] == "decimal":
                made["precision"] = self.pick([2, 3, 9, 10, 38, 39, 0, "9"])
                if self.chance(0.7):
                    made["scale"] = self.pick([0, 2, 2, 3, -1])
        return made

    def add_default(self, field: Json) -> None:
        try:
            field["default"] = self.value(field["type"], 4)
        except LookupError:
            field.pop("default", None)

    def value(self, of: Json, depth: int) -> Json:
        """Returns a value of the type, or raises LookupError."""
        if depth == 0:
            raise LookupError("the type is too deep")
        match kind(of):
            case "union":
                return self.value(of[0] if self.chance(0.75) else self.rng.choice(of), depth)
            case "array":
                return [self.value(of["items"], depth - 1) for _ in range(self.pick([0, 0, 2]))]
            case "map":
                return {key: self.value(of["values"], depth - 1) for key in self.pick(["", "", "za"])}
            case "record" | "error":
                fields = [field for field in of["fields"] if "default" not in field or self.chance(0.5)]
                return {field["name"]: self.value(field["type"], depth - 1) for field in fields}
            case "enum":
                return self.pick(of["symbols"])
            case "fixed":
                return "\xe9" * int(of["size"])
            case primitive if primitive in SCALARS:
                return self.pick(SCALARS[primitive])
        targets = [made for name, made in self.known.items() if f".{name}".endswith(f".{kind(of)}")]
        return self.value(targets[0], depth - 1)
