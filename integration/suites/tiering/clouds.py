"""Servers on loopback for `az://` and `gs://` locations. Their `variables` give goatQ the address and credentials."""

import hmac
import json
from base64 import b64encode
from pathlib import Path
from typing import Self
from urllib.parse import urlencode
from urllib.request import Request, urlopen
from xml.etree import ElementTree

from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from launcher import TIMEOUT_S, Process, environment, reserve_address, until
from tiering.store import BUCKET, ENDPOINT, Store

ACCOUNT = "tests"
ACCOUNT_KEY = b"the key of the test's account"
RIGHTS = "rwdl"
EXPIRY = "2100-01-01T00:00:00Z"
VERSION = "2019-12-12"


def signed_query(fields: dict[str, str], lines: list[str]) -> str:
    signature = hmac.digest(ACCOUNT_KEY, "\n".join(lines).encode(), "sha256")
    return urlencode(fields | {"sp": RIGHTS, "se": EXPIRY, "sv": VERSION, "sig": b64encode(signature).decode()})


def account_signature() -> str:
    """Returns a shared access signature that can create containers. Azurite cannot delete in batches with it."""
    return signed_query({"ss": "b", "srt": "sco"}, [ACCOUNT, RIGHTS, "b", "sco", "", EXPIRY, "", "", VERSION, ""])


def container_signature() -> str:
    """Returns a shared access signature for the container. The empty lines stand for optional fields."""
    lines = [RIGHTS, "", EXPIRY, f"/blob/{ACCOUNT}/{BUCKET}", "", "", "", VERSION, "c"]
    return signed_query({"sr": "c"}, lines + [""] * 6)


class Azure:
    """Azurite with one empty container, which runs for the length of a `with` block. It checks signatures."""

    scheme = "az"

    def __init__(self, folder: Path) -> None:
        self.folder = folder / "store"
        (self.folder / "data").mkdir(parents=True)
        self.address = reserve_address()
        self.endpoint = f"http://{self.address}/{ACCOUNT}"
        self.variables = {
            "AZURE_STORAGE_ENDPOINT": self.endpoint,
            "AZURE_STORAGE_ACCOUNT_NAME": ACCOUNT,
            "AZURE_STORAGE_ACCOUNT_KEY": b64encode(ACCOUNT_KEY).decode(),
        }

    def __enter__(self) -> Self:
        host, port = self.address.split(":")
        command = ["azurite-blob", "--blobHost", host, "--blobPort", port, "--location", "data", "--disableTelemetry"]
        accounts = {"AZURITE_ACCOUNTS": f"{ACCOUNT}:{b64encode(ACCOUNT_KEY).decode()}"}
        self.process = Process(command, self.folder / "azurite.log", environment() | accounts, self.folder)
        try:
            until("Azurite creates the container", lambda: self.request("PUT", "restype=container") == b"")
        except BaseException:
            self.process.end()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.process.end()

    def request(self, method: str, query: str) -> bytes:
        url = f"{self.endpoint}/{BUCKET}?{query}&{account_signature()}"
        with urlopen(Request(url, method=method), timeout=TIMEOUT_S) as response:
            return bytes(response.read())

    def sizes(self) -> dict[str, int]:
        """Returns the sizes of the first 5,000 objects, by key."""
        blobs = ElementTree.fromstring(self.request("GET", "restype=container&comp=list")).iter("Blob")
        return {blob.findtext("Name", ""): int(blob.findtext("Properties/Content-Length", "")) for blob in blobs}


class Google(Store):
    """SeaweedFS in place of Google's XML API, which follows S3's. It cannot check Google's tokens."""

    scheme = "gs"
    checks_credentials = False

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        # With a service account's key, the client signs its own tokens and asks no server for them.
        key = rsa.generate_private_key(65537, 2048).private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        account = {"type": "service_account", "client_email": "test@example.invalid", "private_key_id": "1"}
        file = self.folder / "account.json"
        file.write_text(json.dumps(account | {"private_key": key.decode()}))
        self.variables = {"GOOGLE_BASE_URL": ENDPOINT, "GOOGLE_APPLICATION_CREDENTIALS": str(file)}
