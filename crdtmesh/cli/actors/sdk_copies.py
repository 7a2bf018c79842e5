"""Copies the Go or TypeScript SDK from the installation or a checkout, so that a new project can carry it along.

The SDKs are in no registry, so a plain dependency would fail, or install a stranger's package of that name. The path
of the checkout does not exist on the project's other machines.
"""

import json
import re
from importlib import metadata
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit
from urllib.request import url2pathname

from crdtmesh.cli.actors.sdk_sources import PACKAGED, source_files
from crdtmesh.errors import ConfigError
from crdtmesh.version import __version__


class SdkCopy(NamedTuple):
    """The files of an SDK by their paths in a project, and the values that the project's templates need for it."""

    files: dict[str, bytes]
    values: dict[str, str]


def find_checkout(named: Path | None) -> Path:
    """Returns the named checkout, or else the wheel's excerpt of one, or the checkout that crdtmesh came from.

    Raises:
        ConfigError: there is no such checkout, or it has another version, whose SDKs may not fit the templates.
    """
    root = Path(__file__).parents[3]
    for folder in [named] if named else [root / PACKAGED, root, *_installed_from()]:
        manifest = folder / "sdks/typescript/package.json"
        if manifest.is_file() and json.loads(manifest.read_bytes()).get("version") == __version__:
            return folder
    problem = f"{named} is not one" if named else "name its folder with --checkout"
    raise ConfigError(f"the SDK is copied from a checkout of crdtmesh {__version__}; {problem}")


def _installed_from() -> list[Path]:
    """Returns the local paths that pip has recorded as the origin of crdtmesh (PEP 610)."""
    records = [each.read_text("direct_url.json") for each in metadata.distributions(name="crdtmesh")]
    urls = [urlsplit(json.loads(record)["url"]) for record in records if record]
    return [Path(url2pathname(url.path)) for url in urls if url.scheme == "file"]


def go_sdk(checkout: Path) -> SdkCopy:
    """Returns the Go module without its tests. It is not below `vendor/`, which Go reserves for all dependencies."""
    sources = _read(checkout, "go")
    files = {f"third_party/crdtmesh/{path}": data for path, data in sources.items()}
    manifest = sources["go.mod"].decode()
    requirements = re.findall(r"^\t\S+ v\S+", manifest, re.MULTILINE)
    values = {
        "go_version": re.findall(r"^go (\S+)", manifest, re.MULTILINE)[0],
        "requirements": "\n".join(f"{line} // indirect" for line in requirements),
    }
    return SdkCopy(files | {"go.sum": sources["go.sum"]}, values)


def typescript_sdk(checkout: Path) -> SdkCopy:
    """Returns the npm package's sources without its development tools. The project compiles them."""
    sources = _read(checkout, "typescript")
    manifest = json.loads(sources["package.json"])
    tools = manifest.pop("devDependencies")
    del manifest["scripts"]
    sources["package.json"] = f"{json.dumps(manifest, indent=2)}\n".encode()
    values = {"typescript_version": tools["typescript"], "node_types_version": tools["@types/node"]}
    return SdkCopy({f"vendor/crdtmesh/{path}": data for path, data in sources.items()}, values)


def _read(checkout: Path, language: str) -> dict[str, bytes]:
    sdk = checkout / "sdks" / language
    sources = {path.relative_to(sdk).as_posix(): path.read_bytes() for path in source_files(checkout, language)}
    return sources | {"LICENSE": (checkout / "LICENSE").read_bytes()}
