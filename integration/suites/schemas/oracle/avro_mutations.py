"""Changes to an Avro schema. Some make it incompatible or invalid."""

import copy
from collections.abc import Callable

from schemas.oracle.avro_types import (
    NAMED,
    NAMESPACES,
    PRIMITIVES,
    PROPERTY_VALUES,
    Json,
    Place,
    TypeMaker,
    full_name,
    kind,
    places,
)

NUMBERS = ["int", "long", "float", "double"]
RECORDS = ["record", "error"]


def mutate(maker: TypeMaker, holder: list[Json]) -> str:
    """Changes `holder[0]` and returns the name of the change."""
    while True:
        change, kinds, _ = maker.rng.choices(CHANGES, [weight for _, _, weight in CHANGES])[0]
        candidates = [place for place in places(holder) if kinds is None or kind(place.type) in kinds]
        try:
            change(maker, maker.rng.choice(candidates))
        except LookupError, TypeError, AttributeError, ValueError:
            continue  # The schema has no such place, or an earlier change broke it.
        return change.__name__


def retype(maker: TypeMaker, place: Place, new: Json) -> None:
    place.replace(new)
    if place.key == "type" and "default" in place.parent and maker.chance(0.9):
        maker.add_default(place.parent)


def add_field(maker: TypeMaker, place: Place) -> None:
    fields = place.type["fields"]
    namespace = full_name(place.type, place.namespace).rpartition(".")[0]
    fields.insert(maker.rng.randint(0, len(fields)), maker.field(f"new{len(fields)}", 1, namespace))


def remove_field(maker: TypeMaker, place: Place) -> None:
    place.type["fields"].remove(maker.rng.choice(place.type["fields"]))


def rename_field(maker: TypeMaker, place: Place) -> None:
    field = maker.rng.choice(place.type["fields"])
    aliases = maker.pick([[], [field["name"]], [field["name"]], [each["name"] for each in place.type["fields"]]])
    field.update(name=field["name"] + "2", aliases=aliases)


def reorder_fields(maker: TypeMaker, place: Place) -> None:
    maker.rng.shuffle(place.type["fields"])


def toggle_default(maker: TypeMaker, place: Place) -> None:
    field = maker.rng.choice(place.type["fields"])
    if "default" in field:
        del field["default"]
    else:
        maker.add_default(field)


def any_default(maker: TypeMaker, place: Place) -> None:
    maker.rng.choice(place.type["fields"])["default"] = maker.pick([*PROPERTY_VALUES, "NaN", "1.5", 2**64])


def rename_type(maker: TypeMaker, place: Place) -> None:
    old = full_name(place.type, place.namespace)
    place.type["name"] += "b"
    place.type["aliases"] = maker.pick([[], [old], [old], [old.rpartition(".")[2]], [f".{old}"]])
    if maker.chance(0.3):
        move_type(maker, place)


def move_type(maker: TypeMaker, place: Place) -> None:
    place.type["namespace"] = maker.pick([*NAMESPACES, ""])


def repeat_definition(maker: TypeMaker, place: Place) -> None:
    field = copy.deepcopy(maker.rng.choice(place.type["fields"]))
    place.type["fields"].append(field | {"name": "again"})
    if isinstance(field["type"], dict) and maker.chance(0.5):
        maker.decorated(field["type"], 0.5)


def change_number(maker: TypeMaker, place: Place) -> None:
    retype(maker, place, maker.pick([other for other in NUMBERS if other != kind(place.type)]))


def change_primitive(maker: TypeMaker, place: Place) -> None:
    retype(maker, place, maker.pick([*PRIMITIVES, "bytes", "string"]))


def replace_type(maker: TypeMaker, place: Place) -> None:
    retype(maker, place, maker.any_type(1, place.namespace))


def wrap(maker: TypeMaker, place: Place) -> None:
    old = place.type
    wrappers = [["null", old], [old, "null"], [old], {"type": "array", "items": old}, {"type": "map", "values": old}]
    retype(maker, place, maker.rng.choice(wrappers))


def add_branch(maker: TypeMaker, place: Place) -> None:
    place.type.append(maker.any_type(1, place.namespace, in_union=True))


def remove_branch(maker: TypeMaker, place: Place) -> None:
    removed = maker.rng.choice(place.type)
    retype(maker, place, [branch for branch in place.type if branch is not removed])


def keep_one_branch(maker: TypeMaker, place: Place) -> None:
    retype(maker, place, maker.rng.choice(place.type))


def reorder_branches(maker: TypeMaker, place: Place) -> None:
    place.type.reverse()


def change_symbols(maker: TypeMaker, place: Place) -> None:
    symbols = place.type["symbols"]
    place.type["symbols"] = maker.pick([[*symbols, "NEW"], symbols[1:], symbols[::-1], ["NEW", *symbols[1:]]])
    place.type.pop("default", None)
    if maker.chance(0.3):
        place.type["default"] = maker.pick(symbols)


def resize(maker: TypeMaker, place: Place) -> None:
    place.type["size"] += maker.pick([1, -1])


def decorate(maker: TypeMaker, place: Place) -> None:
    place.replace(maker.decorated(place.type if isinstance(place.type, dict) else {"type": place.type}, 1))


def corrupt(maker: TypeMaker, place: Place) -> None:
    target = maker.rng.choice([place.type, *place.type.get("fields", [])])
    key = maker.pick([*target, "name", "namespace", "aliases", "doc", "default", "order"])
    if key == "fields" or maker.chance(0.2):
        del target[key]
    else:
        target[key] = maker.pick(["", "1a", "a-b", "a..b", "é", "int", "Missing", None, 5, [], ["a", "a"], [1], {}])


# Each change, the kinds of type to which it applies (None for all), and its weight.
CHANGES: list[tuple[Callable[[TypeMaker, Place], None], list[str] | None, int]] = [
    (add_field, RECORDS, 8),
    (remove_field, RECORDS, 6),
    (rename_field, RECORDS, 5),
    (reorder_fields, RECORDS, 2),
    (toggle_default, RECORDS, 1),
    (any_default, RECORDS, 2),
    (rename_type, NAMED, 5),
    (move_type, NAMED, 2),
    (repeat_definition, RECORDS, 2),
    (change_number, NUMBERS, 6),
    (change_primitive, PRIMITIVES, 4),
    (replace_type, None, 3),
    (wrap, None, 4),
    (add_branch, ["union"], 4),
    (remove_branch, ["union"], 4),
    (keep_one_branch, ["union"], 3),
    (reorder_branches, ["union"], 1),
    (change_symbols, ["enum"], 6),
    (resize, ["fixed"], 2),
    (decorate, [*PRIMITIVES, *NAMED, "array", "map"], 1),
    (corrupt, [*NAMED, "array", "map"], 3),
]
