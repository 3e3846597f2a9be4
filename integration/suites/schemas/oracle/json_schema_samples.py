"""Hand-written JSON schemas: realistic ones to mutate, and texts at the edge of what a registry accepts."""

from typing import Any

Json = Any

DRAFT_4 = "http://json-schema.org/draft-04/schema#"
DRAFT_6 = "http://json-schema.org/draft-06/schema#"
DRAFT_7 = "http://json-schema.org/draft-07/schema#"
DRAFT_2019 = "https://json-schema.org/draft/2019-09/schema"
DRAFT_2020 = "https://json-schema.org/draft/2020-12/schema"

ADDRESS: Json = {
    "type": "object",
    "properties": {"street": {"type": "string"}, "zip": {"type": "string", "pattern": "^\\d{5}$"}},
    "required": ["zip"],
    "additionalProperties": False,
}

REALISTIC: list[Json] = [
    ADDRESS,
    {
        "title": "Order",
        "type": "object",
        "properties": {
            "id": {"type": "integer", "format": "int64", "minimum": 1},
            "state": {"type": "string", "enum": ["new", "paid", "sent"], "default": "new"},
            "note": {"type": ["string", "null"], "maxLength": 200},
            "lines": {"type": "array", "items": {"$ref": "#/$defs/line"}, "minItems": 1},
        },
        "required": ["id"],
        "$defs": {
            "line": {
                "type": "object",
                "properties": {"sku": {"type": "string"}, "price": {"type": "number", "multipleOf": 0.01}},
            }
        },
    },
    {
        "title": "User",
        "type": "object",
        "additionalProperties": False,
        "properties": {
            "name": {"oneOf": [{"type": "null", "title": "Not included"}, {"type": "string"}]},
            "home": {"oneOf": [{"type": "null", "title": "Not included"}, {"$ref": "#/definitions/Address"}]},
            "born": {"anyOf": [{"type": "string", "format": "date"}, {"type": "null"}], "default": None},
        },
        "definitions": {"Address": ADDRESS},
    },
    {
        "type": "object",
        "properties": {
            "amount": {"type": "string", "connect.type": "bytes", "connect.index": 0},
            "tags": {"type": "object", "additionalProperties": {"type": "string"}, "connect.type": "map"},
        },
    },
    {"type": "object", "properties": {"name": {"type": "string"}, "children": {"items": {"$ref": "#"}}}},
    {
        "$ref": "#/definitions/a",
        "definitions": {
            "a": {"type": "object", "properties": {"b": {"$ref": "#/definitions/b"}, "n": {"type": "integer"}}},
            "b": {"type": "object", "properties": {"a": {"$ref": "#/definitions/a"}}, "additionalProperties": False},
        },
    },
    {
        "oneOf": [
            {"type": "object", "properties": {"kind": {"const": "card"}, "last4": {"type": "string"}}},
            {"type": "object", "properties": {"kind": {"const": "bank"}, "iban": {"type": "string"}}},
        ]
    },
    {"allOf": [{"$ref": "#/$defs/base"}, {"properties": {"at": {"type": "number"}}}], "$defs": {"base": ADDRESS}},
    {"type": "object", "patternProperties": {"^x-": {"type": "string"}}, "properties": {"id": {"type": "integer"}}},
    {"type": "array", "items": [{"type": "number"}, {"type": "string"}], "additionalItems": False},
    {"type": "array", "prefixItems": [{"type": "number"}, {"type": "string"}], "items": {"type": "string"}},
    {"type": "object", "dependencies": {"a": ["b"], "c": {"required": ["a"]}}, "dependentRequired": {"a": ["b"]}},
]

# Each is recorded as it is.
TEXTS = [
    *["", " ", "true", "false", "null", "1", '"text"', "[]", "[{}]", "{", "{} {}", "{}]", "{,}", "{'a':1}", "{a:1}"],
    *['{"a":1,}', "/* note */ {}", '{"a":1 // note\n}', '{"a":"\t"}', '{"a":"\\x"}', '{"a":01}', '{"a":+1}'],
    '{\r\n\t"type" : "integer", "title": "t", "type": "string"\r\n}',
    '{"title":"\\u00e9\\/\\u0001\\u001f\\u007f\\u2028\\ud83d\\ude00\\b\\f\\"<>"}',
    '{"\uffff":1,"\U0001f600":2,"b":{"z":[{"y":1,"x":2}],"Z":0},"a":null,"":0}',
    '{"x":[1.0,1.50,-0,-0.0,0e0,0e5,0.0e-9,1e2,1E+2,1.5e1,12.5e-1,1e-6,1e-7,0.0000001,123456789012345678901234]}',
    '{"x":[1e400,-1.000e-400,0.1234567890123456789012345,100,1e0]}',
    '{"default":NaN}',
    '{"$schema":1}',
    '{"$schema":null}',
    '{"$schema":"other","const":1}',
    '{"$schema":"http://json-schema.org/schema#","exclusiveMinimum":1}',
    '{"$schema":"http://json-schema.org/draft/2020-12/schema#","items":[{}]}',
]

# Each is recorded under several drafts.
ODD: list[Json] = [
    *[{"type": value} for value in ["text", [], ["string", "string"], [1], None, {"type": "string"}]],
    *[{"minLength": value} for value in [-1, 1.0, 1.5, "1", 2**31]],
    *[{"properties": value} for value in [[], {"a": 1}, {"a": None}, {"id": "x"}, {"$id": "x"}, {"a": True}]],
    *[{"required": value} for value in [True, [1], ["a", "a"]]],
    *[{"items": value} for value in [[], True, "string"]],
    *[{"$ref": value} for value in [1, "#/missing", "#missing", "#/title"]],
    *[{key: 1} for key in ["title", "$id", "id", "readOnly", "deprecated", "format", "if", "then", "contains"]],
    *[{key: 1} for key in ["definitions", "$defs", "dependencies", "unevaluatedProperties", "enum", "anyOf"]],
    {"multipleOf": 0},
    {"exclusiveMinimum": True, "minimum": 1},
    {"exclusiveMinimum": 1},
    {"enum": []},
    {"oneOf": []},
    {"$id": "two words"},
    {"$defs": {"unused": {"type": "text"}}},
    {"$ref": "#/$defs/a", "type": "text", "$defs": {"a": {}}},
    {"$ref": "#/$defs/a~1b%20c", "$defs": {"a/b c": {"type": "string"}}},
    {"$ref": "#/$defs/a b", "$defs": {"a b": {"type": "string"}}},
    {"$ref": "#/$defs/Pair[\u00e9]", "$defs": {"Pair[\u00e9]": {"type": "string"}}},
    {"type": "array", "items": {"$ref": "#it"}, "$defs": {"a": {"$id": "#it", "id": "#it", "type": "string"}}},
    {"type": "array", "items": {"$ref": "#it"}, "$defs": {"a": {"$anchor": "it", "type": "string"}}},
    {"type": "array", "items": {"$ref": "#/x/0"}, "x": [{"type": "string"}]},
    {"properties": {"a": {"$id": "#/properties/a", "items": {"$ref": "#/$defs/a"}}}, "$defs": {"a": {}}},
    {"type": "array", "items": {"$id": "example://host/a", "not": {"$ref": "#/$defs/a"}, "$defs": {"a": {}}}},
    {"type": "array", "items": {"$ref": "#/"}},
    {"$id": "order", "type": "array", "items": {"$ref": "#/$defs/a"}, "$defs": {"a": {"type": "string"}}},
    {"$id": "urn:example:a", "type": "array", "items": {"$ref": "#/$defs/a"}, "$defs": {"a": {"type": "string"}}},
]

PATTERNS = [
    *["(", "a)", "[a", "[]", "[^]", "[]a]", "[z-a]", "[a-]", "[\\w-.]", "[a-\\d]", "[a[b]]", "[[]", "a]", "a}", "\\"],
    *["*a", "a**", "a*+", "a??", "a|+", "(?)", "^*", "a{", "a{2", "a{,2}", "a{2,1}", "a{2,}", "{a}", "a{2}{3}"],
    *["\\y", "\\_", "\\/", "\\u12", "\\u0041", "\\x4", "\\Q(\\E", "\\p{L}", "\\p{Alpha}", "\\p{L", "(a)\\1", "\\0"],
    *["(?i)a", "(?<n>a)", "(?P<n>a)", "(?<a_b>a)", "(?=a)(?<!b)", "(?#note)", "(?>a)", "(?i:a)"],
]
