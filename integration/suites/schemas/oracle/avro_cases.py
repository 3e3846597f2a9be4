"""Pairs of Avro schemas: a realistic or random schema, and a mutation of it."""

import copy
import json
import random
import re
from collections.abc import Iterator

from schemas.oracle import avro_mutations, avro_samples
from schemas.oracle.avro_types import Json, TypeMaker, definitions, full_name
from schemas.oracle.cases import Case, Reference, Schema

COUNT = 800


def cases(rng: random.Random) -> Iterator[Case]:
    for first, second in avro_samples.PAIRS:
        yield Case(Schema(first), Schema(second), "written pair")
    for text in avro_samples.ODD:
        yield Case(Schema(text), Schema(text), "odd text")
    for text, referenced in avro_samples.UNUSUAL_REFERENCES:
        schema = Schema(text, tuple(Reference(f"r{index}", Schema(each)) for index, each in enumerate(referenced)))
        yield Case(schema, schema, "unusual references")
    while True:
        yield mutated_pair(rng)


def mutated_pair(rng: random.Random) -> Case:
    maker = TypeMaker(rng)
    first = json.loads(rng.choice(avro_samples.REALISTIC)) if rng.random() < 0.25 else maker.outermost()
    second = [copy.deepcopy(first)]
    labels = [avro_mutations.mutate(maker, second) for _ in range(rng.choice([1, 1, 1, 2, 2, 3]))]
    split = rng.random() < 0.3
    return Case(write(rng, first, split), write(rng, second[0], split), ", ".join(labels))


def write(rng: random.Random, root: Json, split: bool) -> Schema:
    """Returns the text in one of several layouts. With `split`, some named types move to references."""
    references = []
    while split and rng.random() < 0.8 and (inner := [each for each in definitions([root]) if each.type is not root]):
        place = rng.choice(inner)
        name = full_name(place.type, place.namespace)
        if place.namespace:
            place.type.setdefault("namespace", place.namespace)
        references.append(Reference(name, write(rng, place.type, split)))
        place.replace(name)
    if rng.random() < 0.3:
        root = shuffled(rng, root)
    text = json.dumps(root, indent=rng.choice([None, None, None, 1]), ensure_ascii=rng.random() < 0.5)
    return Schema(re.sub(r'"#([-+.\deE]+)"', r"\1", text), tuple(references))


def shuffled(rng: random.Random, value: Json) -> Json:
    if isinstance(value, dict):
        return {key: shuffled(rng, value[key]) for key in rng.sample(list(value), len(value))}
    return [shuffled(rng, item) for item in value] if isinstance(value, list) else value
