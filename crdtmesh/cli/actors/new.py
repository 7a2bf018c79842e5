"""`crdtmesh new`: creates a Python project from the templates in the folder `project`."""

from __future__ import annotations

import importlib.util
import json
import keyword
import re
import shlex
import unicodedata
from importlib import metadata, resources
from pathlib import Path
from string import Template
from typing import Final

import click

from crdtmesh.cli.actors.own_wheel import own_wheel
from crdtmesh.cli.support.options import format_option
from crdtmesh.errors import ConfigError

# The template of each file. Templates have the suffix `.in`, so that tools do not take them for files of this package.
_TEMPLATES: Final = {
    ".dockerignore": "ignore.in",
    ".gitignore": "ignore.in",
    "Containerfile": "Containerfile.in",
    "README.md": "README.md.in",
    "actorhost.yaml": "actorhost.yaml.in",
    "deploy/crdtmesh.service": "crdtmesh.service.in",
    "deploy/crdtmesh.sysusers": "crdtmesh.sysusers.in",
    "pyproject.toml": "pyproject.toml.in",
    "$package/__init__.py": "package.py.in",
    "$package/actors.py": "actors.py.in",
    "tests/test_actors.py": "test_actors.py.in",
}

_NAME_CHARS_MAX: Final = 48  # with the suffix "-app", the limit for the name of an ActorHost


@click.command()
@click.argument("folder", metavar="NAME", type=click.Path(path_type=Path))
@format_option
def command(folder: Path, output: str) -> None:
    """Create a Python project with an actor, a test and deployment files.

    NAME is a new or empty folder. Its last part also names the package, the actor system and the ActorHost. It must not
    be the name of an installed package. The project gets a wheel of this crdtmesh, so that it installs on any machine.
    """
    name = _project_name(folder.resolve().name)
    package = name.replace("-", "_")
    wheel, content = own_wheel()
    files = _render(name=name, package=package, wheel=wheel) | {f"vendor/{wheel}": content}
    try:
        _write(folder, files)
    except OSError as error:
        raise ConfigError(f"cannot create {error.filename or folder}: {error.strerror}") from None
    actors = f"{package}.actors:system"
    if output == "json":
        click.echo(json.dumps({"folder": str(folder.resolve()), "system": name, "actors": actors, "files": [*files]}))
        return
    click.echo(f"created the project {name}. Its README.md says how to test and deploy it. To run it:\n")
    click.echo(f"  cd {shlex.quote(str(folder))}")
    click.echo(f"  crdtmesh up --actors {actors}")
    click.echo(f"  crdtmesh invoke {name}/guests arrive ada   # in another terminal")


def _project_name(folder_name: str) -> str:
    """Returns a name that is valid for Python and Kubernetes: "My Café" becomes "my-cafe"."""
    plain = unicodedata.normalize("NFKD", folder_name.casefold()).encode("ascii", "ignore").decode()
    name = "-".join(re.findall(r"[a-z0-9]+", plain))
    if not name[:1].isalpha() or len(name) > _NAME_CHARS_MAX:
        raise ConfigError(
            f"NAME: expected at most {_NAME_CHARS_MAX} characters that begin with a Latin letter, such as my-shop, "
            f"got {folder_name!r:.80}"
        )
    package = name.replace("-", "_")
    if _is_installed(package):
        raise ConfigError(f"NAME: {name} would hide the installed package of that name; choose another, as my-{name}")
    return f"{name}-app" if _is_taken(package) else name


def _is_installed(package: str) -> bool:
    """Whether pip has installed a distribution or an importable package of this name, such as `grpcio` or `grpc`."""
    if package in {"crdtmesh", "gossip"} or any(metadata.distributions(name=package)):
        return True
    found = importlib.util.find_spec(package)
    places = [] if found is None else [found.origin or "", *(found.submodule_search_locations or ())]
    return any(Path(place).parent.name in {"site-packages", "dist-packages"} for place in places)


def _is_taken(package: str) -> bool:
    """Whether a package of this name could not be imported, or would hide a module such as `queue`."""
    if keyword.iskeyword(package) or package == "tests":
        return True
    found = importlib.util.find_spec(package)
    return found is not None and found.origin is not None  # a mere folder has no origin


def _render(**names: str) -> dict[str, bytes]:
    """Returns the content of each file by its relative path."""
    templates = resources.files("crdtmesh.cli.actors") / "project"
    return {
        Template(path).substitute(names): Template((templates / source).read_text("utf-8")).substitute(names).encode()
        for path, source in _TEMPLATES.items()
    }


def _write(folder: Path, files: dict[str, bytes]) -> None:
    if folder.exists() and any(folder.iterdir()):
        raise ConfigError(f"{folder} is not empty; name a new or empty folder")
    for relative, content in files.items():
        path = folder / relative
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
