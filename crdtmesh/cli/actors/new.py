"""`crdtmesh new`: creates a project from the templates in the folder `project`."""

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
from typing import Final, NamedTuple

import click

from crdtmesh.cli.actors.own_wheel import own_wheel
from crdtmesh.cli.actors.sdk_copies import find_checkout, go_sdk, typescript_sdk
from crdtmesh.cli.support.options import format_option
from crdtmesh.errors import ConfigError

# The template of each file. Templates have the suffix `.in`, so that tools do not take them for files of this package.
_PYTHON_TEMPLATES: Final = {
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
_GO_TEMPLATES: Final = {
    ".gitignore": "go/ignore.in",
    "README.md": "go/README.md.in",
    "actors.go": "go/actors.go.in",
    "actors_test.go": "go/actors_test.go.in",
    "go.mod": "go/go.mod.in",
    "main.go": "go/main.go.in",
}
_TYPESCRIPT_TEMPLATES: Final = {
    ".gitignore": "typescript/ignore.in",
    "README.md": "typescript/README.md.in",
    "package.json": "typescript/package.json.in",
    "pnpm-workspace.yaml": "typescript/pnpm-workspace.yaml.in",
    "src/actors.test.ts": "typescript/actors.test.ts.in",
    "src/actors.ts": "typescript/actors.ts.in",
    "src/main.ts": "typescript/main.ts.in",
    "tsconfig.json": "typescript/tsconfig.json.in",
}

_NAME_CHARS_MAX: Final = 48  # with the suffix "-app", the limit for the name of an ActorHost


class _Project(NamedTuple):
    name: str
    files: dict[str, bytes]
    actors: str  # where its actors are defined
    commands: list[str]  # they start its node and its host


@click.command()
@click.argument("folder", metavar="NAME", type=click.Path(path_type=Path))
@click.option(
    "--language",
    type=click.Choice(["python", "go", "typescript"], case_sensitive=False),
    default="python",
    show_default=True,
    help="The language of the actors.",
)
@click.option(
    "--checkout",
    type=click.Path(path_type=Path),
    help="The checkout of crdtmesh with the Go or TypeScript SDK. Default: the one that crdtmesh was installed from.",
)
@format_option
def command(folder: Path, language: str, checkout: Path | None, output: str) -> None:
    """Create a project with an actor and a test.

    NAME is a new or empty folder. Its last part also names the package and the actor system. The project gets a copy of
    its SDK, so that it builds on any machine. A Python project also gets deployment files, and must not have the name
    of an installed package.
    """
    project = _project(_project_name(folder.resolve().name), language, checkout)
    try:
        _write(folder, project.files)
    except OSError as error:
        raise ConfigError(f"cannot create {error.filename or folder}: {error.strerror}") from None
    name, files, actors, commands = project
    if output == "json":
        click.echo(json.dumps({"folder": str(folder.resolve()), "system": name, "actors": actors, "files": [*files]}))
        return
    click.echo(f"created the project {name}. Its README.md says how to test and deploy it. To run it:\n")
    click.echo(f"  cd {shlex.quote(str(folder))}")
    click.echo(f"  {commands[0]}")
    for further in (*commands[1:], f"crdtmesh invoke {name}/guests arrive ada"):
        click.echo(f"  {further}   # in another terminal")


def _project(name: str, language: str, checkout: Path | None) -> _Project:
    if language == "python":
        if checkout is not None:
            raise ConfigError("--checkout needs --language go or --language typescript")
        return _python_project(_importable_name(name))
    if name == "crdtmesh":
        raise ConfigError("NAME: crdtmesh is the name of the SDK; choose another, as my-crdtmesh")
    if language == "go":
        sdk = go_sdk(find_checkout(checkout))
        files = _render(_GO_TEMPLATES, name=name, **sdk.values)
        return _Project(name, files | sdk.files, "actors.go", ["crdtmesh up", "go run ."])
    sdk = typescript_sdk(find_checkout(checkout))
    files = _render(_TYPESCRIPT_TEMPLATES, name=name, **sdk.values)
    return _Project(name, files | sdk.files, "src/actors.ts", ["crdtmesh up", "npm install && npm start"])


def _python_project(name: str) -> _Project:
    package = name.replace("-", "_")
    wheel, content = own_wheel()
    files = _render(_PYTHON_TEMPLATES, name=name, package=package, wheel=wheel) | {f"vendor/{wheel}": content}
    actors = f"{package}.actors:system"
    return _Project(name, files, actors, [f"crdtmesh up --actors {actors}"])


def _project_name(folder_name: str) -> str:
    """Returns a name that is valid for packages and Kubernetes: "My Café" becomes "my-cafe"."""
    plain = unicodedata.normalize("NFKD", folder_name.casefold()).encode("ascii", "ignore").decode()
    name = "-".join(re.findall(r"[a-z0-9]+", plain))
    if not name[:1].isalpha() or len(name) > _NAME_CHARS_MAX:
        raise ConfigError(
            f"NAME: expected at most {_NAME_CHARS_MAX} characters that begin with a Latin letter, such as my-shop, "
            f"got {folder_name!r:.80}"
        )
    return name


def _importable_name(name: str) -> str:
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


def _render(sources: dict[str, str], **names: str) -> dict[str, bytes]:
    """Returns the content of each file by its relative path."""
    templates = resources.files("crdtmesh.cli.actors") / "project"
    return {
        Template(path).substitute(names): Template((templates / source).read_text("utf-8")).substitute(names).encode()
        for path, source in sources.items()
    }


def _write(folder: Path, files: dict[str, bytes]) -> None:
    if folder.exists() and any(folder.iterdir()):
        raise ConfigError(f"{folder} is not empty; name a new or empty folder")
    for relative, content in files.items():
        path = folder / relative
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
