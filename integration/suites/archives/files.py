"""The archives as files: testdata/0.N.tar.xz, with the folders of the nodes, the store, the backups and a manifest."""

import json
import subprocess
from dataclasses import asdict
from pathlib import Path

from archives.settings import JWKS
from archives.sites import Archive, Manifest, Site

TESTDATA = Path(__file__).with_name("testdata")
RELEASES = range(1, 10)


def path(release: int) -> Path:
    return TESTDATA / f"0.{release}.tar.xz"


def pack(archive: Archive) -> Path:
    folder = archive.main.folder
    manifests = {"main": asdict(archive.main.manifest), "source": archive.source and asdict(archive.source.manifest)}
    (folder / "manifest.json").write_text(json.dumps(manifests))
    roots = [*folder.glob("*-[0-9]/**/data"), folder / "manifest.json"]
    roots += [*folder.glob("store"), *folder.glob("backups"), *folder.glob(JWKS)]
    entries = [entry for root in roots for entry in [root, *root.rglob("*")]]
    for entry in entries:
        if entry.is_file() and entry.stat().st_size > 1 << 20:
            subprocess.run(["fallocate", "--dig-holes", entry], check=True)
    names = "".join(f"{entry.relative_to(folder)}\n" for entry in sorted(entries))
    options = ["--sparse", "--owner=0", "--group=0", "--numeric-owner", "--no-recursion", "--files-from=-"]
    target = path(archive.main.release)
    TESTDATA.mkdir(exist_ok=True)
    # The dictionary spans all replicas, so their copies cost next to nothing.
    compress = "--use-compress-program=xz --lzma2=preset=9e,dict=128MiB"
    subprocess.run(["tar", "-cf", target, compress, "-C", folder, *options], input=names, text=True, check=True)
    return target


def unpack(release: int, folder: Path, binary: str) -> Archive:
    subprocess.run(["tar", "-xJf", path(release), "--no-same-owner", "-C", folder], check=True)
    manifests = json.loads((folder / "manifest.json").read_text())
    main = Site(folder, "node", release, Manifest(**manifests["main"]), binary)
    source = manifests["source"] and Site(folder, "source", release, Manifest(**manifests["source"]), binary)
    return Archive(main, source)
