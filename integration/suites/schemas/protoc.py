"""Runs the real protoc, which comes with grpcio-tools."""

from importlib import resources
from pathlib import Path

from google.protobuf.descriptor_pb2 import FileDescriptorSet
from grpc_tools import protoc


def compile_text(folder: Path, text: str) -> FileDescriptorSet | None:
    """Returns the file after its imports, which may be in `folder`. Returns `None` if protoc refuses it."""
    source, output = folder / "subject.proto", folder / "subject.bin"
    source.write_bytes(text.encode())
    includes = [f"-I{folder}", f"-I{resources.files('grpc_tools') / '_proto'}"]
    if protoc.main(["protoc", *includes, "--include_imports", f"-o{output}", str(source)]):
        return None
    return FileDescriptorSet.FromString(output.read_bytes())
