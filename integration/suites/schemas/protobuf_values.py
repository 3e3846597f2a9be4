"""Seeded Protobuf schemas with every kind of field, and values for them in the JSON mapping."""

import base64
from random import Random
from typing import Any

INTEGERS = [f"{kind}{bits}" for kind in ("int", "uint", "sint", "fixed", "sfixed") for bits in (32, 64)]
KEYS = [*INTEGERS, "bool", "string"]
WELL_KNOWN = "Any Duration Empty FieldMask Timestamp Struct Value FloatValue DoubleValue UInt64Value BytesValue"
SCALARS = [*KEYS, "float", "double", "bytes", "Color"]
MESSAGES = ["Root", *(f"google.protobuf.{name}" for name in WELL_KNOWN.split())]
IMPORTS = ["any", "duration", "empty", "field_mask", "struct", "timestamp", "wrappers"]
FEATURES = {
    "field_presence": ["EXPLICIT", "IMPLICIT"],
    "repeated_field_encoding": ["PACKED", "EXPANDED"],
    "message_encoding": ["DELIMITED", "LENGTH_PREFIXED"],
}
GROUPS = (
    "repeated group Row = 900 { oneof kind { group Cell = 1 { required sint32 size = 1; } } } optional Row top = 901;"
)


class Model:
    """A schema whose first message is `Root`."""

    def __init__(self, rng: Random, syntax: str) -> None:
        self.rng, self.syntax = rng, syntax
        # The shape of a map is the type of its keys.
        shapes = ["single", "repeated", "oneof"]
        self.fields = [(shape, kind) for kind in SCALARS + MESSAGES for shape in [*shapes, rng.choice(KEYS)]]
        rng.shuffle(self.fields)

    def text(self) -> str:
        is_edition = self.syntax.isdigit()
        lines = [f'{"edition" if is_edition else "syntax"} = "{self.syntax}";']
        lines += [f'import "google/protobuf/{name}.proto";' for name in IMPORTS]
        if is_edition:
            lines += [f"option features.{name} = {self.rng.choice(values)};" for name, values in FEATURES.items()]
        lines += ["enum Color { NONE = 0; RED = 1; BLACK = -1; }", "message Root {"]
        lines += [self._declare(number, *field) for number, field in enumerate(self.fields, 1)]
        if self.syntax == "proto2":
            lines.append(GROUPS)
        if self.syntax != "proto3":
            lines.append("extensions 1000 to max; extend Root { repeated sint32 more = 1000; }")
        return "\n".join([*lines, "}"])

    def _declare(self, number: int, shape: str, kind: str) -> str:
        field = f"field_n{number} = {number}"
        if shape in KEYS:
            return f"map<{shape}, {kind}> {field};"
        if shape == "oneof":
            return f"oneof choice{number} {{ {kind} {field}; }}"
        if shape == "repeated":
            return f"repeated {kind} {field};"
        if self.syntax.isdigit():
            name = "message_encoding" if kind in MESSAGES else "field_presence"
            options = self.rng.choice(["", *(f"[features.{name} = {value}]" for value in FEATURES[name])])
            return f"{kind} {field} {options};"
        return f"{'optional' if self.syntax == 'proto2' or self.rng.random() < 0.3 else ''} {kind} {field};"

    def root(self, size: int) -> dict[str, Any]:
        rng = self.rng
        root: dict[str, Any] = {}
        for number, (shape, kind) in rng.sample(list(enumerate(self.fields, 1)), size):
            name = rng.choice([f"field_n{number}", f"fieldN{number}"])
            # Libraries order the entries of a map differently, so it gets only one.
            if shape in KEYS:
                root[name] = {str(self._value(shape)).lower(): self._value(kind)}
            elif shape == "repeated":
                root[name] = [self._value(kind) for _ in range(rng.randrange(4))]
            else:
                root[name] = self._value(kind)
        if self.syntax == "proto2":
            root |= {"row": [{}, {"cell": {"size": self._value("sint32")}}], "top": {"cell": {"size": 0}}}
        if self.syntax != "proto3":
            root["[Root.more]"] = [0, self._value("sint32")]
        return root

    def _integer(self, bits: int, is_signed: bool) -> int:
        size = 1 << self.rng.choice([bits, self.rng.randint(1, bits)])
        low = -size // 2 if is_signed else 0
        return self.rng.choice([0, low, low + size - 1, low + self.rng.randrange(size)])

    def _value(self, kind: str) -> Any:
        rng = self.rng
        name = kind.removeprefix("google.protobuf.")
        if name in INTEGERS:
            integer = self._integer(int(name[-2:]), name[0] in "is")
            return rng.choice([integer, str(integer)])
        if name.endswith("Value") and name != "Value":
            return self._value(name.removesuffix("Value").lower())
        if name == "Root":
            return self.root(2)
        if name == "Any":
            content = rng.choice(MESSAGES)
            value = self._value(content)
            members = value if content.endswith(("Root", "Empty")) else {"value": value}
            return rng.choice([{}, {"@type": f"type.googleapis.com/{content}", **members}])
        special = [0.0, -0.0, 0.1, "NaN", "Infinity", "-Infinity"]
        fraction = rng.choice(["", ".5", ".000000001", ".123456"])
        choices: dict[str, list[Any]] = {
            "bool": [False, True],
            "string": ["", "".join(rng.choices('a1 "\\\né€😀', k=rng.choice([3, 200])))],
            "bytes": [
                encode(rng.randbytes(rng.randrange(9))).decode()
                for encode in (base64.b64encode, base64.urlsafe_b64encode)
            ],
            "float": [rng.choice(special), self._integer(25, True) * 2.0 ** rng.randint(-149, 103)],
            "double": [rng.choice(special), self._integer(54, True) * 2.0 ** rng.randint(-1074, 970)],
            "Color": ["NONE", "RED", "BLACK", 1],
            "Duration": [f"{sign}{self._integer(38, False)}{fraction}s" for sign in ("", "-")],
            "Timestamp": [f"{rng.randint(2, 9999):04}-02-28T23:59:59{fraction}{zone}" for zone in ("Z", "-05:30")],
            "FieldMask": ["", "a.unitPrice,b"],
            "Empty": [{}],
            "Struct": [{}, {"": [None, 0, ""]}],
            "Value": [None, False, "NaN", rng.random(), [[], {"a": {}}]],
        }
        return rng.choice(choices[name])
