"""Packs the installed crdtmesh into a pure-Python wheel, which a new project carries along.

crdtmesh is on no package index, so a plain dependency would fail, or install a stranger's package of that name. The
path from which it was installed does not exist on the project's other machines.
"""

import base64
import contextlib
import csv
import hashlib
import io
import zipfile
from collections.abc import Iterator
from importlib import metadata, resources
from importlib.resources.abc import Traversable
from typing import Final

from crdtmesh.cli.actors.sdk_copies import find_checkout
from crdtmesh.cli.actors.sdk_sources import packaged_files
from crdtmesh.errors import ConfigError

_PACKAGES: Final = ("crdtmesh", "gossip")
_COMPILED: Final = (".so", ".pyd")  # they fit only this platform, and their sources are beside them
_BUILT: Final = ("__pycache__", "build", "node_modules")  # running the examples of a checkout creates these
_WHEEL: Final = "Wheel-Version: 1.0\nGenerator: crdtmesh\nRoot-Is-Purelib: true\nTag: py3-none-any\n"


def own_wheel() -> tuple[str, bytes]:
    """Returns the wheel's file name and content.

    Raises:
        ConfigError: crdtmesh runs from a folder that is not installed.
    """
    try:
        installed = metadata.distribution("crdtmesh")
    except metadata.PackageNotFoundError:
        raise ConfigError("crdtmesh is not installed in this environment; pip install its checkout first") from None
    stem = f"crdtmesh-{installed.version}"
    files = {path: data for package in _PACKAGES for path, data in _files_in(resources.files(package), package)}
    with contextlib.suppress(ConfigError):  # a Python project works without the other SDKs
        files |= {name: path.read_bytes() for name, path in packaged_files(find_checkout(None)).items()}
    for name in ("METADATA", "entry_points.txt", "licenses/LICENSE"):
        files[f"{stem}.dist-info/{name}"] = (installed.read_text(name) or "").encode()
    files[f"{stem}.dist-info/WHEEL"] = _WHEEL.encode()
    record = f"{stem}.dist-info/RECORD"
    files[record] = _record_of(files, record)
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w") as wheel:
        for path, data in files.items():
            wheel.writestr(zipfile.ZipInfo(path), data, zipfile.ZIP_DEFLATED)
    return f"{stem}-py3-none-any.whl", archive.getvalue()


def _files_in(folder: Traversable, prefix: str) -> Iterator[tuple[str, bytes]]:
    for item in sorted(folder.iterdir(), key=lambda each: each.name):
        if item.name in _BUILT or item.name.startswith(".") or item.name.endswith(_COMPILED):
            continue
        if item.is_dir():
            yield from _files_in(item, f"{prefix}/{item.name}")
        else:
            yield f"{prefix}/{item.name}", item.read_bytes()


def _record_of(files: dict[str, bytes], own_path: str) -> bytes:
    text = io.StringIO()
    rows = csv.writer(text)
    for path, data in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest(), padded=False).decode()
        rows.writerow((path, f"sha256={digest}", len(data)))
    rows.writerow((own_path, "", ""))
    return text.getvalue().encode()
