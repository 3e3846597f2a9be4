"""Recognizes requests on which goatQ differs from Confluent's registry on purpose; see docs/reference/schemas.md."""

import re
from typing import Any

from schemas.oracle.client import Client, Response
from schemas.oracle.sequence_requests import Request

ALL_SCHEMAS = "/schemas?subjectPrefix=:*:&deleted=true"


def meets_one(client: Client, request: Request) -> bool:
    """Asks the registry for its state where the request alone does not tell."""
    path = request.path.partition("?")[0]
    if path.startswith("/schemas/guids/") and path.endswith("/ids"):
        return lists_a_deleted_id(client, path)
    if re.search(r"/schemas/ids/\d+/(subjects|versions)", path):
        return has_a_schema_with_two_ids(client, per_subject=False)
    if not isinstance(request.body, dict):
        return False
    if request.method == "PUT":
        # Confluent's registry cannot follow this alias.
        return "/" in request.body.get("alias", "")
    if "/compatibility/" not in path and path.endswith("/versions") and writes_wrongly(client, path, request.body):
        return True
    if "/versions" not in path and has_a_schema_with_two_ids(client, per_subject=True):
        return True
    return normalizes_metadata(client, request)


def has_a_schema_with_two_ids(client: Client, *, per_subject: bool) -> bool:
    """Confluent's registry then uses the id that was written last, even if a request names the other."""
    ids: dict[tuple[str, str], int] = {}
    for each in client.expect("GET", ALL_SCHEMAS):
        scope = each["subject"] if per_subject else each["subject"].rpartition(":")[0]
        if ids.setdefault((scope, each["guid"]), each["id"]) != each["id"]:
            return True
    return False


def lists_a_deleted_id(client: Client, path: str) -> bool:
    paths = [f"/contexts/{each['context']}/schemas/ids/{each['id']}" for each in client.expect("GET", path)]
    return any(client.request("GET", each).status == 404 for each in paths)


def writes_wrongly(client: Client, path: str, body: dict[str, Any]) -> bool:
    """An import may store an empty schema or overwrite a version, and a refused request may create its context."""
    version = body.get("version", 0)
    if "id" not in body:
        return version > 1 and "team" in path and client.expect("GET", "/contexts") == ["."]
    if not (body["schema"] or "").strip():
        return True
    if version <= 0:
        return False
    existing = client.request("GET", f"{path}/{version}?deleted=true")
    return existing.status == 200 and bool(existing.body["id"] != body["id"])


def normalizes_metadata(client: Client, request: Request) -> bool:
    """Confluent's registry compares a normalized Avro or JSON schema as if it had no metadata."""
    if request.body.get("schemaType") == "PROTOBUF":
        return False
    subject = request.path.partition("?")[0].partition("/versions")[0].replace("/compatibility", "")
    config = client.request("GET", subject.replace("/subjects/", "/config/") + "?defaultToGlobal=true").body
    if "normalize=true" not in request.path and not config.get("normalize"):
        return False
    sent = request.body.get("metadata") is not None or request.body.get("version")
    configured = "defaultMetadata" in config or "overrideMetadata" in config
    return bool(sent) or configured or any("metadata" in each for each in client.expect("GET", ALL_SCHEMAS))


def arbitrary_fields(client: Client, request: Request, response: Response) -> list[str]:
    """Returns the fields that depend on which of a schema's versions the registry happens to find first."""
    if not isinstance(response.body, dict) or "guid" not in response.body:
        return []
    by_id = "/schemas/" in request.path
    if not by_id and "deleted" not in response.body:
        return []
    holders = [each for each in client.expect("GET", ALL_SCHEMAS) if each["guid"] == response.body["guid"]]
    if by_id and len(holders) > 1:
        return ["subject", "version", "deleted"]
    return ["ts", "deleted"] if request.method == "POST" and len({each["id"] for each in holders}) > 1 else []
