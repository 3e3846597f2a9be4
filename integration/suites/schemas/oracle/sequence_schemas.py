"""Small schemas for request sequences. They are few, so that requests repeat them and meet each other's versions."""

import json
import random
from dataclasses import dataclass
from typing import Any

TYPES = ("AVRO", "JSON", "PROTOBUF")
INVALID_TEXTS = ("", " ", "{", '{"type":"nothing"}', "message {", None)


@dataclass(frozen=True)
class Field:
    name: str
    kind: str
    number: int
    optional: bool


# In this order each variant is compatible with the one before it in some direction or none, depending on the type.
ID = Field("id", "int", 1, optional=False)
NOTE = Field("note", "string", 2, optional=True)
VARIANTS = (
    (ID,),
    (ID, NOTE),
    (NOTE, ID),
    (ID, NOTE, Field("count", "int", 3, optional=False)),
    (ID, Field("note", "int", 2, optional=True)),
    (Field("id", "string", 1, optional=False),),
)


def reference_name(kind: str, name: str) -> str:
    """Returns the name by which a schema refers to the one called `name`."""
    return {"AVRO": name, "JSON": f"{name}.json", "PROTOBUF": f"{name}.proto"}[kind]


def text(rng: random.Random, kind: str, name: str, fields: tuple[Field, ...], uses: list[str]) -> str:
    """Returns a schema with a field for each schema that it uses. Its layout varies."""
    if kind == "PROTOBUF":
        return protobuf(name, fields, uses) + rng.choice(["", "\n// A comment.\n"])
    document = avro(rng, name, fields, uses) if kind == "AVRO" else json_schema(name, fields, uses)
    return json.dumps(document, indent=rng.choice([None, 1]), sort_keys=rng.random() < 0.1)


def avro(rng: random.Random, name: str, fields: tuple[Field, ...], uses: list[str]) -> dict[str, Any]:
    members: list[dict[str, Any]] = []
    for field in fields:
        default = {"default": 0 if field.kind == "int" else ""} if field.optional else {}
        members.append({"name": field.name, "type": field.kind} | default)
    members += [{"name": used.lower(), "type": ["null", used], "default": None} for used in uses]
    if rng.random() < 0.03:
        members.append({"name": "wrong", "type": "int", "default": "no number"})
    return {"type": "record", "name": name, "fields": members, "owner": "sales", "level": 1}


def json_schema(name: str, fields: tuple[Field, ...], uses: list[str]) -> dict[str, Any]:
    properties = {field.name: {"type": "integer" if field.kind == "int" else "string"} for field in fields}
    properties |= {used.lower(): {"$ref": reference_name("JSON", used)} for used in uses}
    required = [field.name for field in fields if not field.optional]
    return {
        "title": name,
        "type": "object",
        "properties": properties,
        "required": required,
        "additionalProperties": False,
    }


def protobuf(name: str, fields: tuple[Field, ...], uses: list[str]) -> str:
    imports = [f'import "{reference_name("PROTOBUF", used)}";' for used in uses]
    members = [f"{'int32' if field.kind == 'int' else 'string'} {field.name} = {field.number};" for field in fields]
    members += [f"{used} {used.lower()} = {10 + index};" for index, used in enumerate(uses)]
    return "\n".join(['syntax = "proto3";', *imports, f"message {name} {{", *members, "}"])
