"""Generates one sequence of requests to a registry, with the mistakes that users make.

Subjects, contexts and schemas carry the sequence's number, so that no sequence meets what an earlier one left behind.
"""

import random
import urllib.parse
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from schemas.oracle import sequence_schemas as schemas
from schemas.oracle.client import Response, quote

LEVELS = ("NONE", "BACKWARD", "FORWARD", "FULL", "BACKWARD_TRANSITIVE", "FORWARD_TRANSITIVE", "FULL_TRANSITIVE")
METADATA: tuple[dict[str, Any] | None, ...] = (
    None,
    {},
    {"properties": {"major": "1"}},
    {"properties": {"major": 2, "team": "sales"}},
    {"tags": {"**.note": ["PII", "FREE"]}, "properties": {"major": "1"}, "sensitive": ["team"]},
    {"properties": {"confluent:version": "1"}},
)
PLAIN_PATHS = (
    "/",
    "/schemas/types",
    "/v1/metadata/id",
    "/associations/resources/-/orders?resourceType=topic&associationType=value",
    "/subjects/",
    "/subject",
    "/schemas/ids/first",
    "/schemas/guids/first",
    "/schemas/guids/00000000-0000-0000-0000-000000000000/ids",
    "/subjects?limit=many",
    "/contexts/a:b/subjects",
    "/compatibility/subjects/orders/versions/1",
)
BAD_BODIES = ("", "{", "[]", "null", '{"schema":{"type":"string"}}', '{"schema":"\\"int\\"","id":"one"}')
THEMES = ("evolve", "delete", "refer", "import", "configure")


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    body: Any = None
    """JSON, or a text to send as it is."""


class Generator:
    def __init__(self, rng: random.Random, number: int, highest_id: int) -> None:
        self.rng, self.number, self.highest_id = rng, number, highest_id
        self.theme = THEMES[number % len(THEMES)]
        self.kind = schemas.TYPES[number % len(schemas.TYPES)]
        self.context = f".team{number}"
        self.context_share = rng.choice([0, 0, 0.3, 0.9])
        self.metadata_share = rng.choice([0, 0, 0.5])
        self.names = [f"orders{number}-value", f"orders{number}-key", rng.choice(["a", "a/b é", "😀"]) + str(number)]
        self.parts = [f"Part{number}", f"Piece{number}"]
        self.registered: list[tuple[str, dict[str, Any]]] = []
        self.ids = [highest_id + 1]
        self.guids: list[str] = []
        self.script = self.opening()

    def opening(self) -> list[Request]:
        """Returns the first requests, which prepare the theme."""
        context = f":{self.context}:" if self.context_share > 0.5 else ""
        if self.theme == "refer":
            return [Request("POST", f"/subjects/{context}{part}/versions", self.part(part)) for part in self.parts]
        if self.theme == "import":
            return [Request("PUT", f"/mode/{context}", {"mode": "IMPORT"})]
        level = self.rng.choice(LEVELS if self.theme == "evolve" else ["NONE", "BACKWARD"])
        return [Request("PUT", f"/config/{context}", {"compatibility": level}), self.register()]

    def next(self) -> Request:
        if self.script:
            return self.script.pop(0)
        weights: dict[Callable[[], Request], int] = {
            self.register: 14,
            self.look_up: 5,
            self.check: 10 if self.theme == "evolve" else 2,
            self.read_version: 6,
            self.read_id: 5,
            self.read_list: 4,
            self.delete: 14 if self.theme in ("delete", "refer") else 3,
            self.config: 14 if self.theme == "configure" else 2,
            self.mode: 6 if self.theme in ("import", "configure") else 2,
            self.other: 1,
        }
        return self.rng.choices(list(weights), list(weights.values()))[0]()

    def observe(self, request: Request, response: Response) -> None:
        if request.method == "POST" and response.status == 200 and "guid" in response.body:
            self.registered.append((request.path.partition("?")[0].removesuffix("/versions"), request.body))
            self.ids.append(response.body["id"])
            self.guids.append(response.body["guid"])

    def chance(self, probability: float) -> bool:
        return self.rng.random() < probability

    def query(self, **choices: list[object]) -> str:
        """Picks a value for each parameter. None leaves it out."""
        picked = {name: self.rng.choice(values) for name, values in choices.items()}
        text = urllib.parse.urlencode({name: value for name, value in picked.items() if value is not None})
        return f"?{text}" if text else ""

    def name(self) -> str:
        if self.theme == "refer" and self.chance(0.35):
            return self.rng.choice(self.parts)
        return self.rng.choices(self.names, [6, 2, 1])[0]

    def path(self, route: str, name: str) -> str:
        """Returns the path of a subject, in one of the ways to name its context."""
        if self.chance(self.context_share):
            spelling = self.rng.choice([self.context, self.context[1:], f":{self.context}:"])
            choices = [f"/{route}/:{self.context}:", f"/contexts/{spelling}/{route}/"]
        else:
            choices = [f"/{route}/"] * 8 + [f"/{route}/:.:", f"/contexts/./{route}/"]
        return self.rng.choice(choices) + quote(name)

    def subject(self) -> str:
        if self.registered and self.chance(0.5):
            return self.rng.choice(self.registered)[0]
        return self.path("subjects", self.name())

    def version(self) -> str:
        return self.rng.choices(["1", "2", "3", "latest", "-1", "0", "first"], [12, 6, 2, 8, 1, 1, 1])[0]

    def part(self, name: str) -> dict[str, Any]:
        """The second part may refer to the first."""
        uses = self.parts[:1] if name == self.parts[1] and self.chance(0.5) else []
        return self.schema(self.kind, name, uses)

    def schema(self, kind: str, name: str, uses: list[str]) -> dict[str, Any]:
        fields = self.rng.choices(schemas.VARIANTS, [4, 4, 1, 2, 1, 1])[0]
        body: dict[str, Any] = {"schema": schemas.text(self.rng, kind, name, fields, uses)}
        if kind != "AVRO" or self.chance(0.3):
            body["schemaType"] = kind
        if uses:
            body["references"] = [self.reference(kind, used) for used in uses]
        return body

    def reference(self, kind: str, part: str) -> dict[str, Any]:
        subject = f":{self.context}:{part}" if self.chance(self.context_share / 4) else part
        version = self.rng.choices([1, 2, -1, None], [30, 3, 2, 1])[0]
        return {"name": schemas.reference_name(kind, part), "subject": subject, "version": version}

    def body(self, path: str) -> dict[str, Any]:
        if part := next((part for part in self.parts if path.endswith(part)), None):
            return self.part(part)
        if self.registered and self.chance(0.25):
            return dict(self.rng.choice(self.registered)[1])
        uses = self.rng.sample(self.parts, self.rng.randint(1, 2)) if self.theme == "refer" else []
        kind = self.kind if uses or self.chance(0.95) else self.rng.choice(schemas.TYPES)
        body = self.schema(kind, f"Order{self.number}", uses)
        if self.chance(self.metadata_share):
            body |= {"metadata": self.rng.choice(METADATA), "ruleSet": None}
        if self.chance(0.06):
            body["schema"] = self.rng.choice(schemas.INVALID_TEXTS)
        if self.chance(0.02):
            body["schemaType"] = self.rng.choice(["avro", "XML"])
        return body

    def register(self) -> Request:
        path = self.subject()
        if self.chance(0.02):
            path = "/subjects/" + self.rng.choice(["__GLOBAL", ":.__GLOBAL:orders", "__EMPTY"])
        body = self.body(path)
        imports = self.theme == "import"
        if self.chance(0.8 if imports else 0.02):
            body["id"] = self.highest_id + self.rng.randint(1, 6)
        if self.chance(0.6 if imports else 0.08):
            body["version"] = self.rng.choice([1, 2, 2, 3, 5, -1, 0])
        return Request("POST", f"{path}/versions{self.query(normalize=[None] * 6 + ['true', 'False'])}", body)

    def look_up(self) -> Request:
        path = self.subject()
        body = self.body(path)
        if self.registered and self.chance(0.5):
            path, body = self.rng.choice(self.registered)
        query = self.query(normalize=[None] * 4 + ["true"], deleted=[None, None, "true"], format=[None] * 6 + ["x"])
        return Request("POST", path + query, body)

    def check(self) -> Request:
        name = self.name()
        path = self.path("compatibility/subjects", name) + "/versions" + self.rng.choice(["", f"/{self.version()}"])
        return Request("POST", path + self.query(verbose=[None, "true"]), self.body(name))

    def read_version(self) -> Request:
        path, version = self.subject(), self.version()
        flag: list[object] = [None, None, None, "true"]
        formats: list[object] = [None] * 4 + ["resolved", "serialized"]
        choices = [
            "/versions" + self.query(deleted=flag, deletedOnly=flag, deletedAsNegative=flag, offset=[None, None, 1]),
            f"/versions/{version}" + self.query(deleted=flag, format=formats, referenceFormat=[None, "qualified"]),
            f"/versions/{version}/schema" + self.query(deleted=flag, format=formats),
            f"/versions/{version}/referencedby",
            "/metadata" + self.query(key=["major", None], value=["1", "2"], deleted=flag),
        ]
        weights = [3, 4, 1, 5 if self.theme == "refer" else 1, 3 if self.metadata_share else 0.3]
        return Request("GET", path + self.rng.choices(choices, weights)[0])

    def read_id(self) -> Request:
        if self.guids and self.chance(0.3):
            return Request("GET", f"/schemas/guids/{self.rng.choice(self.guids)}{self.rng.choice(['', '/ids'])}")
        prefix = f"/contexts/{self.context}" if self.chance(self.context_share / 2) else ""
        subjects: list[object] = [None, None, self.name(), self.name(), f":{self.context}:"]
        path = f"{prefix}/schemas/ids/{self.rng.choice(self.ids)}"
        if self.chance(0.4):
            route = self.rng.choice(["subjects", "versions"])
            return Request("GET", f"{path}/{route}" + self.query(subject=subjects, deleted=[None, "true"]))
        query = self.query(subject=subjects, fetchMaxId=[None, None, "true"], format=[None] * 4 + ["serialized"])
        return Request("GET", path + self.rng.choice(["", "", "/schema"]) + query)

    def read_list(self) -> Request:
        if self.chance(0.15):
            return Request("GET", "/contexts" + self.query(contextPrefix=[None, ".t"], offset=[None, 1]))
        flag: list[object] = [None, None, "true"]
        prefix = f"/contexts/{self.context}" if self.chance(self.context_share / 3) else ""
        query = self.query(
            subjectPrefix=[None] * 6 + ["", "orders", ":*:", ":*:orders", f":{self.context}:", ":.:a"],
            deleted=flag,
            deletedOnly=flag,
            latestOnly=flag,
            aliases=flag,
            offset=[None] * 4 + [1],
            limit=[None] * 4 + [1, -1],
        )
        return Request("GET", prefix + self.rng.choice(["/subjects", "/schemas"]) + query)

    def delete(self) -> Request:
        if self.chance(0.06):
            return Request("DELETE", f"/contexts/{self.context}")
        path = self.subject() + self.rng.choice(["", f"/versions/{self.version()}"])
        if self.chance(0.35):
            self.script.append(Request("DELETE", path + "?permanent=true"))
        return Request("DELETE", path + self.query(permanent=[None] * 4 + ["true"]))

    def scope(self, route: str) -> str:
        if self.chance(0.05):
            return f"/{route}/:.__GLOBAL:"
        return self.path(route, self.name() if self.chance(0.6) else "")

    def config(self) -> Request:
        method = self.rng.choices(["GET", "PUT", "DELETE"], [4, 6, 1])[0]
        if method != "PUT":
            return Request(method, self.scope("config") + self.query(defaultToGlobal=[None, "true"]))
        if self.chance(0.2):
            return Request("PUT", self.path("config", self.names[1]), {"alias": self.rng.choice([*self.names, ""])})
        values: dict[str, list[Any]] = {
            "compatibility": [*LEVELS, "full", "BACKWARDS", None],
            "normalize": [True, False, None],
            "compatibilityGroup": ["major", "major", None],
            "defaultMetadata": list(METADATA),
            "overrideMetadata": list(METADATA),
            "validateNewSchemas": [False, True],
            "validateRules": [True],
            "compatibilityPolicy": ["strict"],
            "compatibilityLevel": ["NONE"],
        }
        keys = self.rng.choices(list(values), [8, 3, 3, 2, 2, 1, 1, 1, 1], k=self.rng.randint(1, 2))
        return Request("PUT", self.scope("config"), {key: self.rng.choice(values[key]) for key in keys})

    def mode(self) -> Request:
        method = self.rng.choices(["GET", "PUT", "DELETE"], [2, 4, 2])[0]
        if method != "PUT":
            query = self.query(defaultToGlobal=[None, "true"], recursive=[None, None, "true"])
            return Request(method, self.scope("mode") + query)
        modes = ["READWRITE", "readwrite", "READONLY", "READONLY_OVERRIDE", "IMPORT", "FORWARD", "OFF", None]
        mode = self.rng.choices(modes, [6, 1, 3, 1, 6, 1, 1, 1])[0]
        return Request("PUT", self.scope("mode") + self.query(force=[None, None, "true"]), {"mode": mode})

    def other(self) -> Request:
        if self.chance(0.3):
            return Request("POST", self.subject() + self.rng.choice(["", "/versions"]), self.rng.choice(BAD_BODIES))
        if self.chance(0.1):
            return Request("PUT", self.subject(), {})
        return Request("GET", self.rng.choice(PLAIN_PATHS))
