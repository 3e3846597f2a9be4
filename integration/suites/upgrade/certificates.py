"""Certificate authorities made with openssl."""

import subprocess
from pathlib import Path


def create(stem: Path, subject: str, *options: str) -> tuple[Path, Path]:
    key, certificate = stem.with_suffix(".key"), stem.with_suffix(".crt")
    command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    files = ["-keyout", str(key), "-out", str(certificate)]
    subprocess.run([*command, "-subj", f"/CN={subject}", *files, *options], check=True, capture_output=True)
    return key, certificate


def install(target: Path, *sources: Path) -> Path:
    """Replaces `target` atomically with the concatenated sources."""
    temporary = target.with_suffix(".new")
    temporary.write_text("".join(source.read_text() for source in sources))
    return temporary.replace(target)


class Authority:
    def __init__(self, folder: Path) -> None:
        folder.mkdir()
        self.folder = folder
        self.key, self.certificate = create(folder / "ca", folder.name)

    def issue(self, name: str) -> Path:
        """Returns a file with a key and a certificate for `CN=name` at 127.0.0.1."""
        signer = ["-CA", str(self.certificate), "-CAkey", str(self.key)]
        extensions = ["-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"]
        return install(self.folder / f"{name}.pem", *create(self.folder / name, name, *signer, *extensions))
