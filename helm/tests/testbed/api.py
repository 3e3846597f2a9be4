"""A client of the API server that KUBECONFIG names."""

import base64
import json
import os
import ssl
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from . import Object


class Api:
    def __init__(self) -> None:
        config = yaml.safe_load(Path(os.environ["KUBECONFIG"]).read_text())
        cluster = config["clusters"][0]["cluster"]
        self.server, self.token = cluster["server"], config["users"][0]["user"]["token"]
        self.tls = ssl.create_default_context(cadata=base64.b64decode(cluster["certificate-authority-data"]).decode())

    def open(self, path: str, body: Object | None = None, timeout: float | None = 60, method: str | None = None) -> Any:
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": content_type}
        data = json.dumps(body).encode() if body else None
        request = urllib.request.Request(self.server + path, data, headers, method=method)
        return urllib.request.urlopen(request, context=self.tls, timeout=timeout)

    def get(self, path: str) -> Object:
        with self.open(path) as response:
            return dict(json.load(response))

    def create(self, path: str, body: Object) -> None:
        self.open(path, body).close()

    def patch(self, path: str, body: Object) -> None:
        self.open(path, body, method="PATCH").close()

    def delete(self, path: str, options: Object) -> None:
        self.open(path, options, method="DELETE").close()

    def items(self, path: str) -> list[Object]:
        return list(self.get(path)["items"])

    def lines(self, path: str) -> Iterator[bytes]:
        """Reads a watch or a log, without a timeout."""
        with self.open(path, timeout=None) as response:
            yield from response
