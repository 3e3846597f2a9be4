"""Schemas of each type, a deleted version, a subject's config, and a topic that validates its records."""

import base64
import json
import urllib.request
from typing import Any

from archives import logs
from archives.settings import ADMIN, ADMIN_PASSWORD
from archives.sites import Site
from launcher import TIMEOUT_S, until

SALE = '{"type":"record","name":"Sale","fields":[{"name":"sku","type":"string"}%s]}'
# Each text is in the form that the registry returns.
SCHEMAS = {
    "AVRO": SALE % "",
    "PROTOBUF": 'syntax = "proto3";\n\nmessage Sale {\n  string sku = 1;\n}\n',
    "JSON": '{"type":"object","properties":{"sku":{"type":"string"}}}',
}


def call(site: Site, method: str, path: str, body: object = None) -> Any:
    credentials = base64.b64encode(f"{ADMIN}:{ADMIN_PASSWORD}".encode()).decode()
    headers = {"Content-Type": "application/json", "Authorization": f"Basic {credentials}"}
    url = f"http://{site.first.settings['schema.registry.listener']}{path}"
    request = urllib.request.Request(url, json.dumps(body).encode() if body else None, headers, method=method)
    with urllib.request.urlopen(request, timeout=TIMEOUT_S) as response:
        return json.load(response)


def register(site: Site, subject: str, kind: str, text: str) -> int:
    number = int(call(site, "POST", f"/subjects/{subject}/versions", {"schemaType": kind, "schema": text})["id"])
    site.facts.setdefault("schemas", {}).setdefault(subject, []).append([number, kind, text])
    return number


def write(site: Site) -> None:
    until("the registry serves", lambda: call(site, "GET", "/subjects") == [])
    for subject, (kind, text) in zip(["sales-value", "proto", "json"], SCHEMAS.items(), strict=True):
        register(site, subject, kind, text)
    call(site, "PUT", "/config/sales-value", {"compatibility": "FULL"})
    site.manifest.other_topics.append("_schemas")
    site.create_topic("sales", {"value.schema.validation": "payload"})
    append_sale(site)


def append_sale(site: Site) -> None:
    number = site.facts["schemas"]["sales-value"][0][0]
    logs.append(site, "sales", logs.values(f"\0\0\0\0{chr(number)}\x06A-1"))


def write_late(site: Site) -> None:
    register(site, "sales-value", "AVRO", SALE % ',{"name":"count","type":"int","default":1}')
    site.facts["deleted schema"] = register(site, "retired", "AVRO", '"string"')
    call(site, "DELETE", "/subjects/retired")
    del site.facts["schemas"]["retired"]


def check(site: Site) -> None:
    until("the registry has its subjects", lambda: call(site, "GET", "/subjects") == sorted(site.facts["schemas"]))
    found: dict[str, list[Any]] = {}
    for it in call(site, "GET", "/schemas"):
        found.setdefault(it["subject"], []).append([it["id"], it.get("schemaType", "AVRO"), it["schema"]])
    assert found == site.facts["schemas"]
    assert call(site, "GET", "/config/sales-value")["compatibilityLevel"] == "FULL"


def resume(site: Site) -> None:
    assert register(site, "new", "AVRO", '"long"') > site.facts["deleted schema"]
    append_sale(site)
