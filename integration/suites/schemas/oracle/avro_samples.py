"""Avro schemas that a random generator is unlikely to make."""

REALISTIC = [
    """{"type": "record", "name": "Order", "namespace": "com.example.shop", "doc": "A placed order.", "fields": [
      {"name": "id", "type": {"type": "string", "logicalType": "uuid"}},
      {"name": "placed", "type": {"type": "long", "logicalType": "timestamp-millis"}},
      {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}, "default": "NEW"},
      {"name": "lines", "default": [], "type": {"type": "array", "items": {"type": "record", "name": "Line", "fields": [
        {"name": "sku", "type": {"type": "string", "avro.java.string": "String"}},
        {"name": "count", "type": "int", "default": 1},
        {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}}]}}},
      {"name": "note", "type": ["null", "string"], "default": null, "confluent:tags": ["PII"]}]}""",
    """{"type": "record", "name": "Envelope", "namespace": "db.public.users", "connect.version": 1, "fields": [
      {"name": "before", "default": null, "type": ["null", {"type": "record", "name": "Value", "fields": [
        {"name": "id", "type": {"type": "int", "connect.default": 0}, "default": 0},
        {"name": "born", "type": ["null", {"type": "int", "connect.name": "Date", "logicalType": "date"}]},
        {"name": "role", "type": {"type": "string", "connect.parameters": {"length": "8", "allowed": "a,b"}}}]}]},
      {"name": "after", "type": ["null", "Value"], "default": null},
      {"name": "source", "type": {"type": "record", "name": "Source", "namespace": "io.connector", "fields": [
        {"name": "lsn", "type": ["null", "long"], "default": null},
        {"name": "snapshot", "type": [{"type": "string", "connect.default": "no"}, "null"], "default": "no"}]}}]}""",
    """{"type": "record", "name": "Node", "fields": [
      {"name": "value", "type": ["null", "boolean", "long", "double", "string", {"type": "map", "values": "Node"}]},
      {"name": "children", "type": {"type": "array", "items": "Node"}, "default": []},
      {"name": "edge", "default": null, "type": ["null", {"type": "record", "name": "Edge", "fields": [
        {"name": "weight", "type": "float"}, {"name": "to", "type": "Node"}]}]}]}""",
    """[{"type": "record", "name": "events.Opened", "fields": [
        {"name": "account", "type": {"type": "fixed", "name": "Id", "size": 16}}]},
      {"type": "record", "name": "events.Paid", "fields": [
        {"name": "account", "type": "Id"}, {"name": "cents", "type": "int"}]},
      {"type": "record", "name": "legacy.Paid", "fields": [{"name": "amount", "type": "double"}]}]""",
]


def record(*fields: str, name: str = "R", more: str = "") -> str:
    return f'{{"type":"record","name":"{name}","fields":[{",".join(fields)}]{more}}}'


def field(of: str, default: str = "", name: str = "f", more: str = "") -> str:
    default = default and f',"default":{default}'
    return f'{{"name":"{name}","type":{of}{default}{more}}}'


ENUM = '{"type":"enum","name":"E","symbols":["A","B"]}'
INTS = '{"type":"array","items":"int"}'
INNER = record(field('"int"', name="x"), name="I")
HUGE = "123456789012345678901234567890"

PAIRS = [
    *[(f'"{first}"', f'"{second}"') for first in ("int", "long", "string") for second in ("float", "double", "bytes")],
    ("[]", '"int"'),
    ('["int","long"]', '"long"'),
    (record(), record(field(ENUM.replace("]", '],"default":"A"')))),
    (record(field('"int"')), record(field('"int"', more=',"aliases":["f"]'))),
    (record(), record(name="a.S", more=',"aliases":[".R"]')),
    (record(name="a.R"), record(name="b.S", more=',"aliases":["R"]')),
    (record(name="a.R"), record(name="b.R")),
    (record(name="E"), ENUM),
]

DEFAULTS = {
    '"double"': ['"NaN"', '"-Infinity"', '" 1.5f"', '"1e3"', '"nan"', '"inf"', '""', "NaN", "1e999", "4.9e-324", HUGE],
    '"float"': ['"Infinity"', "1e39", "1.4e-45", "3.4028235e38", "0.30000000000000004", "1e10"],
    '["double","null"]': ['"NaN"', "1e999", "null"],
    '"int"': ["2147483648", "1.0", '"1"', "null"],
    '"long"': ["9223372036854775808"],
    '["int","long","double"]': ["2147483648", "1.5"],
    '["null","boolean","string"]': ["true", '"a"', "1"],
    f'["null",{INTS}]': ["[]", "[1]"],
    f'["null",{INNER}]': ['{"x":1,"a":{"c":1,"b":2}}', "{}"],
    '{"type":"array","items":["null","int"]}': ["[null]", "[1]"],
    INNER: ['{"x":1,"y":2}', '{"x":"1"}'],
    ENUM: ['"Z"', "0"],
    '{"type":"fixed","name":"F","size":2}': ['"abc"'],
    '["null","R"]': ["null", "{}"],
    '"R"': ["", "{}"],
    "[]": ["", "null"],
}

ODD = [
    *[record(field(of, default)) for of, defaults in DEFAULTS.items() for default in defaults],
    *["string", "null", "5", "{}", "[", '"Missing"', '"record"', '"int" "int"', '"int",', "'int'", ' "int"\r\n'],
    *['/* a */ {"type": // b\n "int"}', '"int" // end', '{"type":"int"} /* end */', '{"type":"int",}'],
    *['{"type":"int","type":"long","b":1,"a":2,"b":3}', '{"type":{"type":"int"}}', '{"type":["int"]}'],
    *['["int","int"]', '["int",["long"]]', f"[{INTS},{INTS}]", f"[{INTS},{record(name='array')}]", f'[{ENUM},"E"]'],
    *[f'{{"type":"fixed","name":"F","size":{size}}}' for size in ("-1", '"4"', "4.0", "2147483639", "2147483640")],
    *[f'{{"type":"enum","name":"E","symbols":{rest}}}' for rest in ("[]", '["a b"]', '["A"],"default":1')],
    *[f'{{"type":"int","p":{value}}}' for value in (HUGE, "1e999", '"\\u00e9\\/"', '{"😀":1,"\uff21":2}')],
    *['{"type":"int","a\\"b":1}', '{"type":"int","name":"n","size":1,"default":1}', record(more=f',"p":[{HUGE}]')],
    *[record(name=name) for name in ("int", "a.int", "record", ".R", "a.", "a.1.R")],
    '{"type":"int","logicalType":"date","java-class":"D"}',
    record(field('["null","a.map"]'), name="a.map"),
    record(field('"int"'), field('"long"')),
    record(field('"int"', more=f',"p":{HUGE}')),
    record(field('"E"'), field(ENUM, name="g")),
    record(field('"E"', '"A"'), field(ENUM, name="g")),
    record(field('"I"', '{"x":1}'), field(INNER, name="g")),
    record(field(ENUM), field(ENUM.replace("]", '],"doc":"Again"'), name="g")),
    record(field(ENUM), field(ENUM.replace("B", "C"), name="g")),
    record(field(record())),
    record(field(ENUM.replace("]", '],"namespace":""')), field('"E"', name="g"), name="a.R"),
    record(field(record(field('["null","R"]'), name="a.S"))),
]

OUTER = record(field(INNER), name="a.Outer")
UNUSUAL_REFERENCES = [
    ('"a.Outer"', [OUTER]),
    ('{"type":"a.I"}', [OUTER]),
    ('["a.I","a.Outer"]', [OUTER]),
    ('"int"', [OUTER, '"long"']),
    ('"Outer"', [OUTER]),
    (OUTER, [OUTER]),
    (OUTER.replace("int", "long"), [OUTER]),
    (record(field(INNER, name="g"), name="a.Outer2"), [OUTER]),
    (record(field(OUTER, '{"f":{"x":1}}')), [OUTER]),
    (record(field('"a.Outer"', '{"f":{}}')), [OUTER]),
    (record(field('"E"', '"A"'), name="a.R"), [ENUM]),
    (record(field('"E"'), field('"I"', name="g")), [f"[{ENUM},{INNER}]"]),
    (record(field('"E"')), [ENUM, ENUM.replace("]", '],"doc":"Again"')]),
    (record(field('"E"')), [ENUM, ENUM.replace("B", "C")]),
    (record(field('"Node"', '{"value":null}')), [REALISTIC[2]]),
    (REALISTIC[2], [REALISTIC[2]]),
]
