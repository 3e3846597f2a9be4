"""A small client for a schema registry's HTTP API. It returns errors as responses, because they are recorded too."""

import http.client
import json
import urllib.parse
from dataclasses import dataclass
from typing import Any

TIMEOUT_SECONDS = 120


@dataclass(frozen=True)
class Response:
    status: int
    body: Any
    """The parsed JSON, or the text if it is no JSON."""

    @property
    def error_code(self) -> int | None:
        return self.body.get("error_code") if self.status >= 400 and isinstance(self.body, dict) else None


class Client:
    """One connection to the registry at an http:// URL."""

    def __init__(self, url: str) -> None:
        parts = urllib.parse.urlsplit(url)
        if parts.scheme != "http" or not parts.netloc:
            raise ValueError(f"{url!r} is no registry URL; use http://HOST:PORT")
        self._prefix = parts.path.rstrip("/")
        self._connection = http.client.HTTPConnection(parts.netloc, timeout=TIMEOUT_SECONDS)

    def request(self, method: str, path: str, body: object = None) -> Response:
        """Sends `body` as JSON, or unchanged if it is bytes. `path` includes the query."""
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        headers = {"Content-Type": "application/vnd.schemaregistry.v1+json"}
        self._connection.request(method, self._prefix + path, data, headers)
        response = self._connection.getresponse()
        text = response.read().decode()
        try:
            return Response(response.status, json.loads(text))
        except ValueError:
            return Response(response.status, text)

    def expect(self, method: str, path: str, body: object = None) -> Any:
        """Returns the body of a request that must succeed."""
        response = self.request(method, path, body)
        if response.status != 200:
            raise RuntimeError(f"{method} {path} returned {response.status}: {response.body}")
        return response.body


def quote(subject: str) -> str:
    """Returns a subject as a segment of a path."""
    return urllib.parse.quote(subject, safe=":")
