"""SeaweedFS as an S3 server on loopback. `integration/run with-s3 COMMAND...` runs a command beside one."""

import os
import random
import subprocess
import sys
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Self

import boto3
from botocore import UNSIGNED
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from launcher import Process, check, until

BUCKET = "goatq"
# The network namespace is the test's own, so SeaweedFS's default ports are free.
ENDPOINT = "http://127.0.0.1:8333"
VARIABLES = {
    "AWS_ENDPOINT_URL": ENDPOINT,
    "AWS_REGION": "us-east-1",
    "AWS_ACCESS_KEY_ID": "test",
    "AWS_SECRET_ACCESS_KEY": "test-secret",
    "AWS_EC2_METADATA_DISABLED": "true",
    "S3_BUCKET": BUCKET,
}
# Without the first three, SeaweedFS listens on other addresses and sends telemetry.
OPTIONS = [
    "-ip=127.0.0.1",
    "-ip.bind=127.0.0.1",
    "-master.telemetry=false",
    "-master.peers=none",
    "-master.volumeSizeLimitMB=4000",
    "-volume.max=100",
    "-filer.localSocket=filer.sock",
    "-s3",
    "-s3.localSocket=s3.sock",
    "-s3.port.iceberg=0",
    "-dir=data",
]


class Store:
    """A server with one empty bucket, which runs for the length of a `with` block."""

    checks_credentials = True

    def __init__(self, folder: Path) -> None:
        self.folder = folder / "store"
        self.process: Process | None = None
        (self.folder / "data").mkdir(parents=True)
        # SeaweedFS names sockets in /tmp after its gRPC ports, so concurrent runs need different ones.
        ports = random.sample(range(10_000, 32_000), 4)
        self.grpc_ports = dict(zip(["master", "volume", "filer", "s3"], ports, strict=True))
        signature = "s3v4" if self.checks_credentials else UNSIGNED
        self.client = boto3.client(
            "s3",
            endpoint_url=ENDPOINT,
            region_name=VARIABLES["AWS_REGION"],
            aws_access_key_id=VARIABLES["AWS_ACCESS_KEY_ID"],
            aws_secret_access_key=VARIABLES["AWS_SECRET_ACCESS_KEY"],
            config=Config(signature_version=signature, retries={"total_max_attempts": 1}),
        )

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def start(self) -> None:
        command = ["weed", "server", *OPTIONS, *(f"-{part}.port.grpc={port}" for part, port in self.grpc_ports.items())]
        if not self.checks_credentials:
            command.append("-s3.iam=false")
        credentials = VARIABLES if self.checks_credentials else {}
        self.process = Process(command, self.folder / "weed.log", os.environ | credentials, self.folder)
        try:
            until("the store accepts writes", self.accepts_writes)
        except BaseException:
            self.kill()
            raise

    def kill(self) -> None:
        if self.process:
            self.process.end()
        for part, port in self.grpc_ports.items():
            Path(f"/tmp/seaweedfs-{part}-grpc-{port}.sock").unlink(missing_ok=True)

    def accepts_writes(self) -> bool:
        check(self.process and self.process.poll() is None, f"the store has exited; see {self.folder}/weed.log")
        with suppress(BotoCoreError, ClientError):
            if not self.client.list_buckets()["Buckets"]:
                self.client.create_bucket(Bucket=BUCKET)
            self.client.put_object(Bucket=BUCKET, Key="probe", Body=b"probe")
            self.client.delete_object(Bucket=BUCKET, Key="probe")
            return True
        return False

    def sizes(self) -> dict[str, int]:
        """Returns the size of every object, by key."""
        pages = self.client.get_paginator("list_objects_v2").paginate(Bucket=BUCKET)
        return {entry["Key"]: entry["Size"] for page in pages for entry in page.get("Contents", [])}

    def signed_url(self, key: str) -> str:
        return str(self.client.generate_presigned_url("get_object", {"Bucket": BUCKET, "Key": key}))


if __name__ == "__main__":
    check(sys.argv[1:], "name a command")
    with tempfile.TemporaryDirectory() as work, Store(Path(work)):
        status = subprocess.call(sys.argv[1:], env=os.environ | VARIABLES)
    sys.exit(status)
