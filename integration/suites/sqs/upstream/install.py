"""Downloads the source archives of moto and kombu, and installs what their tests import."""

import shutil
import subprocess
import sys
from pathlib import Path

FOLDER = Path(sys.prefix) / "sqs-upstream"
PACKAGES = FOLDER / "packages"
VERSIONS = {"moto": "5.2.7", "kombu": "5.7.0"}
# The Python project has the rest.
PINS = [
    "freezegun==1.5.5",
    "MarkupSafe==3.0.4",
    "pytest-rerunfailures==16.7",
    "responses==0.26.3",
    "Werkzeug==3.1.9",
    "xmltodict==1.1.1",
]


def source(project: str) -> Path:
    return FOLDER / f"{project}-{VERSIONS[project]}"


def pip(command: str, *arguments: str) -> None:
    options = ["--quiet", "--disable-pip-version-check", "--no-deps"]
    subprocess.run([sys.executable, "-m", "pip", command, *options, *arguments], check=True)


def main() -> None:
    for project, version in VERSIONS.items():
        archive = Path(f"{source(project)}.tar.gz")
        if not archive.exists():
            pip("download", f"--no-binary={project}", f"--dest={FOLDER}", f"{project}=={version}")
        # Each run gets the files as they were published.
        shutil.rmtree(source(project), ignore_errors=True)
        shutil.unpack_archive(archive, FOLDER)
    pip("install", "--upgrade", f"--target={PACKAGES}", *PINS)


if __name__ == "__main__":
    main()
