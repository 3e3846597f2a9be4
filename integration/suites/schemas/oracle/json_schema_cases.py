"""Pairs of JSON schemas: a realistic or random schema, and a copy with a few changes.

No `$ref` here can make a registry fetch a URL: each names a fragment or a reference, and no `$id` has a real scheme.
"""

import copy
import graphlib
import json
import random
from collections.abc import Iterator

from schemas.oracle import json_schema_samples as samples
from schemas.oracle.cases import Case, Reference, Schema
from schemas.oracle.json_schema_samples import Json

COUNT = 1200

MODERN = [samples.DRAFT_2019, samples.DRAFT_2020]
DRAFTS = [None, None, samples.DRAFT_4, samples.DRAFT_6, samples.DRAFT_7, samples.DRAFT_2020, *MODERN]
TYPES = ["string", "integer", "number", "object", "object", "array", "boolean", "null"]
NAMES = ["a", "b", "c", "x-a", "n1"]
VALUES: list[Json] = ["a", "b", "c", 1, 1.0, 2, True, None, [1], {"k": 1, "j": 2}, {"j": 2, "k": 1}]
BOUNDS = [0, 1, 2, 5]
LIMITS = [-1, 0, 0.5, 1, 1.0, 10]
FLAGS = [True, False]
NOTES = ["one", "two"]
COMBINERS = ["anyOf", "oneOf", "allOf"]

CHOICES: dict[str, list[Json]] = {
    **dict.fromkeys(["minLength", "maxLength", "minItems", "maxItems", "minProperties", "maxProperties"], BOUNDS),
    **dict.fromkeys(["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"], LIMITS),
    **dict.fromkeys(["const", "default"], VALUES),
    **dict.fromkeys(["uniqueItems", "readOnly"], FLAGS),
    **dict.fromkeys(["title", "description", "x-note"], NOTES),
    "multipleOf": [1, 2, 2.0, 2.5, 4, 6, 0.5],
    "pattern": ["^a", "b$"],
    "format": ["date", "email"],
    "connect.type": ["bytes", "int8"],
    "dependentRequired": [{"a": ["b"]}, {"a": ["b", "c"]}, {"b": ["a"]}, {"a": []}],
    "dependencies": [{"a": ["b"]}, {"a": ["b", "c"]}, {"a": []}, {"a": {"minProperties": 2}}, {"a": {}}],
}
ONE_SCHEMA = ["items", "additionalItems", "additionalProperties", "not", "contains", "propertyNames", "if", "then"]
SCHEMA_MAPS = {"properties": NAMES, "patternProperties": ["^x-", "\\d$"], "dependentSchemas": ["a", "b"]}
NUMBER_KEYWORDS = ["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"]
KEYWORDS = {
    "string": ["minLength", "maxLength", "pattern", "format", "enum"],
    "integer": NUMBER_KEYWORDS,
    "number": NUMBER_KEYWORDS,
    "array": ["items", "items", "tuple", "tuple", "additionalItems", "minItems", "maxItems", "uniqueItems"],
    "object": [
        *["properties", "properties", "properties", "required", "required", "additionalProperties"],
        *["additionalProperties", "patternProperties", "minProperties", "maxProperties", "dependencies"],
        *["dependentRequired", "dependentSchemas"],
    ],
}
ANY_KEYWORD = [*CHOICES, *ONE_SCHEMA, *SCHEMA_MAPS, *COMBINERS, "enum", "default", "type", "type"]

DEFINITIONS = ["$defs", "definitions"]
NO_ASSERTIONS = [
    *["$schema", "$id", "title", "description", "default", "x-note", "connect.type", "then", "additionalItems"],
    *["dependencies", *DEFINITIONS],
]


class Author:
    """Writes and changes schemas of one draft."""

    def __init__(self, rng: random.Random, draft: str | None) -> None:
        self.rng = rng
        self.draft = draft

    def schema(self, depth: int) -> Json:
        roll = self.rng.random()
        if roll < 0.08:
            return self.rng.choice([True, False, {}])
        schema: Json = {}
        if roll < 0.25 and depth > 0:
            self.set(schema, self.rng.choice([*COMBINERS, "not"]), depth)
        elif roll < 0.33:
            self.set(schema, self.rng.choice(["enum", "const"]), depth)
        else:
            self.set(schema, "type", depth)
        for _ in range(self.rng.randint(0, 1 + depth) if depth >= 0 else 0):
            self.set(schema, self.keyword_for(schema), depth)
        return schema

    def keyword_for(self, schema: Json) -> str:
        types = schema.get("type", [])
        fitting = [each for name in KEYWORDS if name in types for each in KEYWORDS[name]]
        return self.rng.choice(fitting if fitting and self.rng.random() < 0.8 else ANY_KEYWORD)

    def set(self, schema: Json, keyword: str, depth: int) -> None:
        rng = self.rng
        if keyword == "type":
            schema[keyword] = rng.choice(TYPES) if rng.random() < 0.8 else rng.sample(TYPES, rng.randint(1, 3))
        elif keyword.startswith("exclusive") and self.draft == samples.DRAFT_4:
            schema[keyword] = rng.choice(FLAGS)
        elif keyword in CHOICES:
            schema[keyword] = rng.choice(CHOICES[keyword])
        elif keyword == "enum":
            schema[keyword] = rng.sample(VALUES, rng.randint(1, 4))
        elif keyword == "required":
            names = list(schema.get("properties", [])) or NAMES
            schema[keyword] = rng.sample(names, rng.randint(0, len(names)))
        elif keyword in SCHEMA_MAPS:
            for name in rng.sample(SCHEMA_MAPS[keyword], rng.randint(1, 2)):
                schema.setdefault(keyword, {})[name] = self.schema(depth - 1)
        elif keyword in ONE_SCHEMA:
            closes = keyword.startswith("additional") and rng.random() < 0.5
            schema[keyword] = False if closes else self.schema(depth - 1)
        else:
            tuple_keyword = "prefixItems" if self.draft in MODERN else "items"
            members = [self.schema(depth - 1) for _ in range(rng.randint(1, 3))]
            schema[tuple_keyword if keyword == "tuple" else keyword] = members

    def changed(self, original: Json) -> Json:
        root = json.loads(json.dumps(original))
        changes = [self.add, self.add, self.add, self.remove, self.resize, self.resize, self.wrap, self.extract]
        for _ in range(self.rng.choice([1, 1, 2, 3])):
            self.rng.choice(changes)(self.rng.choice(list(subschemas(root))), root)
        return root

    def add(self, schema: Json, _root: Json) -> None:
        present = [keyword for keyword in schema if keyword in ANY_KEYWORD]
        replaces = present and self.rng.random() < 0.4
        self.set(schema, self.rng.choice(present) if replaces else self.keyword_for(schema), 1)

    def remove(self, schema: Json, _root: Json) -> None:
        if keywords := [keyword for keyword in schema if keyword not in DEFINITIONS]:
            del schema[self.rng.choice(keywords)]

    def resize(self, schema: Json, root: Json) -> None:
        keywords = ["properties", "enum", "required", "type", "items", "prefixItems", *COMBINERS]
        present = [each for each in keywords if isinstance(schema.get(each), list | dict) and schema[each]]
        if not present:
            self.add(schema, root)
            return
        keyword = self.rng.choice(present)
        members = schema[keyword] = copy.copy(schema[keyword])
        if isinstance(members, dict):
            del members[self.rng.choice(list(members))]
        elif self.rng.random() < 0.7:
            del members[self.rng.randrange(len(members))]
        else:
            members.insert(0, copy.deepcopy(self.rng.choice(members)))

    def wrap(self, schema: Json, _root: Json) -> None:
        members = [take_keywords(schema), *(self.schema(0) for _ in range(self.rng.randint(0, 2)))]
        self.rng.shuffle(members)
        schema[self.rng.choice(COMBINERS)] = members

    def extract(self, schema: Json, root: Json) -> None:
        definitions = root.setdefault("$defs", {})
        name = f"d{len(definitions)}"
        definitions[name] = take_keywords(schema)
        schema["$ref"] = f"#/$defs/{name}"

    def text(self, schema: Json) -> str:
        header = {"$schema": self.draft} if self.draft else {}
        return json.dumps(header | schema, indent=self.rng.choice([None, None, 1]))

    def start(self) -> Json:
        if self.rng.random() < 0.4:
            return self.rng.choice(samples.REALISTIC)
        schema = self.schema(2)
        return schema if isinstance(schema, dict) else {}


def take_keywords(schema: Json) -> Json:
    return {keyword: schema.pop(keyword) for keyword in list(schema) if keyword not in DEFINITIONS}


def subschemas(schema: Json) -> Iterator[Json]:
    if isinstance(schema, list):
        for member in schema:
            yield from subschemas(member)
    elif isinstance(schema, dict):
        yield schema
        for keyword, value in schema.items():
            if keyword in (*SCHEMA_MAPS, *DEFINITIONS):
                yield from subschemas(list(value.values()))
            elif keyword in (*ONE_SCHEMA, *COMBINERS, "prefixItems"):
                yield from subschemas(value)


def with_references(author: Author) -> Case:
    """Two equal schemas whose direct or indirect references differ."""
    rng = author.rng
    name = rng.choice(["part.json", "parts/part.json", "example://other/part.json"])
    header = rng.choice([{}, {"id" if author.draft == samples.DRAFT_4 else "$id": "example://host/dir/root.json"}])
    fragment = rng.choice(["", "#", "#/$defs/part"])
    indirect = rng.random() < 0.3
    part_author = rng.choice([author, author, Author(rng, None)])

    def user_of(part: Json) -> Schema:
        if "$defs" in fragment:
            part = copy.deepcopy(part)
            keywords = take_keywords(part)
            part.setdefault("$defs", {})["part"] = keywords
        user = {"type": "object", "properties": {"part": {"$ref": name + fragment}}}
        references = (Reference(name, Schema(part_author.text(part))),)
        if indirect:
            references = (Reference("middle.json", Schema(author.text(user), references)),)
            user = {"type": "array", "items": {"$ref": "middle.json"}}
        return Schema(author.text(header | user), references)

    original = author.start()
    return Case(user_of(original), user_of(author.changed(original)), "references")


def edge_cases() -> Iterator[Case]:
    texts = samples.TEXTS + [json.dumps({"pattern": pattern}) for pattern in samples.PATTERNS]
    for draft in [samples.DRAFT_4, samples.DRAFT_7, samples.DRAFT_2020]:
        texts += [json.dumps({"$schema": draft} | schema) for schema in samples.ODD]
    for text in texts:
        yield Case(Schema(text), Schema('{"type":"string"}'), "edge")


def has_bare_cycle(schema: Schema) -> bool:
    """Whether `$ref`s form a cycle of schemas that have one assertion each."""
    root = json.loads(schema.text)
    targets = {f"#/{key}/{name}": each for key in DEFINITIONS for name, each in root.get(key, {}).items()} | {"#": root}
    links = {}
    for uri, target in targets.items():
        assertions = {key: value for key, value in target.items() if key not in NO_ASSERTIONS}
        if len(assertions) == 1 and not assertions.keys() & {"properties", "patternProperties"}:
            links[uri] = {each["$ref"] for each in subschemas(assertions) if "$ref" in each}
    try:
        graphlib.TopologicalSorter(links).prepare()
    except graphlib.CycleError:
        return True
    return any(has_bare_cycle(reference.schema) for reference in schema.references)


def is_known_difference(schema: Schema) -> bool:
    """In the newer drafts, Confluent overflows its stack on a bare cycle and refuses the schema. goatQ accepts it."""
    return json.loads(schema.text).get("$schema") in MODERN and has_bare_cycle(schema)


def cases(rng: random.Random) -> Iterator[Case]:
    yield from edge_cases()
    for case in random_cases(rng):
        if not (is_known_difference(case.first) or is_known_difference(case.second)):
            yield case


def random_cases(rng: random.Random) -> Iterator[Case]:
    while True:
        author = Author(rng, rng.choice(DRAFTS))
        roll = rng.random()
        if roll < 0.12:
            yield with_references(author)
            continue
        first = author.start()
        if roll < 0.5:
            first = author.changed(first)
        editor = Author(rng, rng.choice(DRAFTS)) if rng.random() < 0.1 else author
        yield Case(Schema(author.text(first)), Schema(editor.text(editor.changed(first))), "changes")
