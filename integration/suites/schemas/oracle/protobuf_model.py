"""Random Protobuf schemas, and the changes that people make to them."""

import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

SCALARS = "string bytes bool int32 int64 uint32 uint64 sint32 sint64 fixed32 fixed64 sfixed32 sfixed64 float double"
KEYS = ["string", "int32", "int64", "bool", "sint32", "fixed64", "uint32"]
WORDS = ["id", "name", "unit_price", "total", "created_at", "tags", "userId", "line_2", "state", "HTTP_code", "note"]
TYPE_NAMES = ["Order", "Item", "Customer", "Address", "Event", "Payment", "Status", "Kind"]
BUILT_IN = {
    "google.protobuf.Timestamp": "google/protobuf/timestamp.proto",
    "google.protobuf.Duration": "google/protobuf/duration.proto",
    "google.protobuf.StringValue": "google/protobuf/wrappers.proto",
    "google.protobuf.Any": "google/protobuf/any.proto",
    "google.protobuf.Struct": "google/protobuf/struct.proto",
    "google.type.Money": "google/type/money.proto",
    "google.type.DayOfWeek": "google/type/dayofweek.proto",
    "confluent.type.Decimal": "confluent/type/decimal.proto",
}
FILE_OPTIONS = [
    'java_package = "com.example.shop"',
    "java_multiple_files = true",
    'go_package = "example.com/shop;shop"',
    "optimize_for = CODE_SIZE",
    "csharp_namespace = 'Example.' \"Shop\"",
    "cc_enable_arenas = false",
    'java_outer_classname = "ShopProto"',
    '(confluent.file_meta).doc = "It\'s a \\"shop\\"\\n"',
]
MESSAGE_OPTIONS = [
    "deprecated = true",
    '(confluent.message_meta) = { tags: ["PII", "PRIVATE"] doc: "Größe" }',
    "no_standard_descriptor_accessor = false",
]
FIELD_OPTIONS = [
    ["deprecated = true"],
    ["debug_redact = true", "deprecated = false"],
    ['(confluent.field_meta).tags = "PII"'],
    ['(confluent.field_meta).tags = "B"', '(confluent.field_meta).doc = "d"', '(confluent.field_meta).tags = "A"'],
    ['(confluent.field_meta) = { params: [{key: "precision", value: "8"}, {key: "scale", value: "2"}] }'],
    ['(confluent.field_meta) = { doc: "x", params { key: "connect.type" value: "int8" } }', "deprecated = true"],
]


@dataclass
class Field:
    label: str
    type: str
    name: str
    number: int
    options: list[str] = field(default_factory=list)
    oneof: str = ""


@dataclass
class Enum:
    name: str
    constants: list[tuple[str, int]]
    statements: list[str] = field(default_factory=list)


@dataclass
class Message:
    name: str
    fields: list[Field] = field(default_factory=list)
    types: list[Message | Enum] = field(default_factory=list)
    statements: list[str] = field(default_factory=list)


@dataclass
class File:
    syntax: str
    package: str
    options: list[str]
    types: list[Message | Enum] = field(default_factory=list)
    service: bool = False
    # The full names of the types of its references, and the files that declare them.
    foreign: dict[str, str] = field(default_factory=dict)

    def declarations(self) -> Iterator[tuple[str, Message | Enum]]:
        pending = [(each.name, each) for each in self.types]
        while pending:
            path, declaration = pending.pop(0)
            yield path, declaration
            if isinstance(declaration, Message):
                pending += [(f"{path}.{each.name}", each) for each in declaration.types]

    def messages(self) -> list[Message]:
        return [each for _, each in self.declarations() if isinstance(each, Message)]

    def full_name(self, path: str) -> str:
        return f"{self.package}.{path}".lstrip(".")


def random_file(rng: random.Random, package: str | None = None, foreign: dict[str, str] | None = None) -> File:
    file = File(
        syntax=rng.choice(["proto3", "proto3", "proto3", "proto2", "proto2", ""]),
        package=rng.choice(["", "shop", "com.example.v1"]) if package is None else package,
        options=rng.sample(FILE_OPTIONS, rng.choice([0, 0, 1, 3])),
        service=rng.random() < 0.15,
        foreign=foreign or {},
    )
    first, *others = rng.sample(TYPE_NAMES, rng.randint(1, 3))
    file.types = [Message(first), *(random_type(rng, name) for name in others)]
    for depth in (0.5, 0.2):
        for message in file.messages():
            if rng.random() < depth:
                add_type(rng, file, message)
    for message in file.messages():
        for _ in range(rng.randint(0, 5)):
            add_field(rng, file, message)
        for name in rng.sample(["choice", "payload"], rng.choice([0, 0, 1, 1, 2])):
            for _ in range(rng.randint(1, 3)):
                message.fields.append(new_field(rng, file, message, name))
        rng.shuffle(message.fields)
        message.statements = random_statements(rng, file)
    rng.shuffle(file.types)
    return file


def random_type(rng: random.Random, name: str) -> Message | Enum:
    if rng.random() < 0.65:
        return Message(name)
    numbers = [0, *rng.sample([1, 2, 5, -1, 100], rng.randint(0, 3))]
    statements = rng.sample(["reserved 9 to 11, 7;", 'reserved "OLD";', "option deprecated = true;"], rng.randint(0, 2))
    return Enum(name, [(f"{name.upper()}_{index}", number) for index, number in enumerate(numbers)], statements)


def random_statements(rng: random.Random, file: File) -> list[str]:
    pool = ["reserved 900, 800 to 810;", 'reserved "old", "gone";', "reserved 700 to 700;", "reserved 20000 to max;"]
    pool += [f"option {option};" for option in MESSAGE_OPTIONS]
    if file.syntax != "proto3":
        pool += ["extensions 1500, 1000 to 1099;", "repeated group Result = 600 { required string url = 601; }"]
    return rng.sample(pool, rng.choice([0, 0, 0, 1, 3]))


def random_field_type(rng: random.Random, file: File) -> str:
    roll = rng.random()
    if file.foreign and roll < 0.35:
        return rng.choice(list(file.foreign))
    if roll < 0.65:
        return rng.choice(SCALARS.split())
    if roll < 0.75:
        return rng.choice(list(BUILT_IN))
    path, _ = rng.choice(list(file.declarations()))
    return rng.choice([path, path, file.full_name(path), "." + file.full_name(path)])


def random_label(rng: random.Random, file: File) -> str:
    if file.syntax == "proto3":
        return rng.choice(["", "", "", "optional", "repeated"])
    return rng.choice(["optional", "optional", "required", "repeated"])


def random_number(rng: random.Random) -> str:
    whole, fraction = rng.choice([0, 1, 7, 99, 123456789]), str(rng.randrange(10 ** rng.randint(1, 19)))
    spellings = [f"{whole}", f"{whole}.{fraction}", f"{whole}.{fraction[:3]}5", f"{whole}.5e{rng.randint(-6, 4)}"]
    return rng.choice(["", "-"]) + rng.choice(spellings)


def random_default(rng: random.Random, scalar: str) -> str:
    if scalar in ("float", "double"):
        # protoc would spell a large float with "e+", which Confluent prints and then cannot read.
        return random_number(rng).replace("123456789", "12") if rng.random() < 0.8 else rng.choice(["inf", "-inf"])
    choices = {"string": ['""', '"a\\tb"', "'é\"'"], "bytes": ['"abc"', '"010"'], "bool": ["true", "false"]}
    return rng.choice(choices.get(scalar, ["0", "42", "0x1F", "017"]))


def new_field(rng: random.Random, file: File, message: Message, oneof: str = "") -> Field:
    number = rng.choice([each for each in range(1, 40) if all(each != other.number for other in message.fields)][:8])
    result = Field("", random_field_type(rng, file), f"{rng.choice(WORDS)}{number}", number, oneof=oneof)
    if not oneof and rng.random() < 0.15:
        result.type = f"map<{rng.choice(KEYS)}, {result.type}>"
    elif not oneof:
        result.label = random_label(rng, file)
    if rng.random() < 0.15:
        result.options += rng.choice(FIELD_OPTIONS)
    if rng.random() < 0.05:
        result.options.insert(0, f'json_name = "f{number}"')
    if result.label == "repeated" and result.type.endswith(("32", "64")) and rng.random() < 0.5:
        result.options.append(f"packed = {rng.choice(['true', 'false'])}")
    if file.syntax != "proto3" and result.label == "optional" and result.type in SCALARS.split():
        result.options.insert(0, f"default = {random_default(rng, result.type)}")
    return result


def add_field(rng: random.Random, file: File, message: Message) -> None:
    message.fields.append(new_field(rng, file, message))


def add_oneof_field(rng: random.Random, file: File, message: Message) -> None:
    message.fields.append(new_field(rng, file, message, rng.choice(["choice", "payload"])))


def add_type(rng: random.Random, file: File, message: Message) -> None:
    name = rng.choice(TYPE_NAMES)
    if all(name != each.name for each in message.types):
        message.types.append(random_type(rng, name))


def add_message(rng: random.Random, file: File, message: Message) -> None:
    file.types.insert(rng.randint(0, len(file.types)), Message(f"Added{len(file.types)}"))


def remove_type(rng: random.Random, file: File, message: Message) -> None:
    types = message.types or file.types
    if len(file.messages()) > 1:
        types.remove(rng.choice(types))


def swap_message_and_enum(rng: random.Random, file: File, message: Message) -> None:
    if message.types:
        message.types[0] = random_type(rng, message.types[0].name)


def reorder(rng: random.Random, file: File, message: Message) -> None:
    rng.shuffle(file.types)
    rng.shuffle(message.fields)


def change_package(rng: random.Random, file: File, message: Message) -> None:
    file.package = rng.choice(["", "other", "shop"])


def change_enums(rng: random.Random, file: File, message: Message) -> None:
    for _, each in file.declarations():
        if isinstance(each, Enum):
            each.constants = [*each.constants[:2], (f"{each.name.upper()}_NEW", 50)]


def rename_oneofs(rng: random.Random, file: File, message: Message) -> None:
    for each in message.fields:
        each.oneof = each.oneof and rng.choice(["renamed", f"{each.oneof}_2"])


def change_field(rng: random.Random, file: File, message: Message) -> None:
    if not message.fields:
        return
    chosen = rng.choice(message.fields)
    other = new_field(rng, file, message, chosen.oneof)
    is_map = chosen.type.startswith("map<")
    match rng.choice(["remove", "rename", "renumber", "replace", "retype", "retype", "relabel", "relabel", "move"]):
        case "remove":
            message.fields.remove(chosen)
        case "rename":
            chosen.name += "_v2"
        case "renumber":
            chosen.number = other.number
        case "replace":
            chosen.label, chosen.type, chosen.options = other.label, other.type, other.options
        case "retype":
            new = random_field_type(rng, file)
            chosen.type, chosen.options = f"map<{rng.choice(KEYS)}, {new}>" if is_map else new, []
        case "relabel" if not is_map and not chosen.oneof:
            chosen.label, chosen.options = random_label(rng, file), []
        case _:
            move_fields(rng, file, message)


def move_fields(rng: random.Random, file: File, message: Message) -> None:
    movable = [each for each in message.fields if not each.type.startswith("map<")]
    oneof = rng.choice(["", "choice", "payload", "fresh"])
    for each in rng.sample(movable, min(len(movable), rng.randint(1, 2))):
        each.oneof, each.label, each.options = oneof, "" if oneof else random_label(rng, file), []


Change = Callable[[random.Random, File, Message], None]
CHANGES: list[Change] = [add_field, add_oneof_field, add_type, add_message, remove_type, swap_message_and_enum]
CHANGES += [reorder, change_package, change_enums, rename_oneofs, move_fields, move_fields, *[change_field] * 12]


def mutate(rng: random.Random, file: File) -> str:
    """Returns the names of the changes."""
    changes = rng.choices(CHANGES, k=rng.choice([1, 1, 2, 3]))
    for change in changes:
        if messages := file.messages():
            change(rng, file, rng.choice(messages))
    if not (file.types or file.package or file.options or file.syntax == "proto3"):
        # Its normalized text would be empty, and Confluent cannot serve that.
        file.types.append(Message("Only"))
    return ", ".join(change.__name__ for change in changes)


def render(file: File) -> str:
    body = [f"option {option};" for option in file.options]
    body += [line for each in file.types for line in render_type(each)]
    if file.service and (names := [each.name for each in file.types if isinstance(each, Message)]):
        body += ["service Shop {", f"rpc Get({names[0]}) returns (stream {names[-1]});"]
        body += [f"rpc Put(stream {names[0]}) returns ({names[0]}) {{ option idempotency_level = IDEMPOTENT; }}", "}"]
    text = "\n".join(body)
    importable = BUILT_IN | file.foreign | {"(confluent.": "confluent/meta.proto"}
    imports = dict.fromkeys(path for name, path in importable.items() if name in text)
    head = [f'syntax = "{file.syntax}";'] if file.syntax else []
    head += [f"package {file.package};"] if file.package else []
    return "\n".join([*head, *(f'import "{path}";' for path in imports), text, ""])


def render_type(declaration: Message | Enum) -> list[str]:
    if isinstance(declaration, Enum):
        constants = [f"{name} = {number};" for name, number in declaration.constants]
        return [f"enum {declaration.name} {{", *constants, *declaration.statements, "}"]
    lines = [f"message {declaration.name} {{"]
    for oneof in dict.fromkeys(each.oneof for each in declaration.fields):
        members = [render_field(each) for each in declaration.fields if each.oneof == oneof]
        lines += [f"oneof {oneof} {{", *members, "}"] if oneof else members
    return [*lines, *(line for each in declaration.types for line in render_type(each)), *declaration.statements, "}"]


def render_field(member: Field) -> str:
    options = f" [{', '.join(member.options)}]" if member.options else ""
    return f"{member.label} {member.type} {member.name} = {member.number}{options};".lstrip()
