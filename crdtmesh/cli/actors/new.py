"""`crdtmesh new`: creates a project from the templates in the folder `project`."""

import importlib.util
import json
import keyword
import re
import shlex
import tempfile
import unicodedata
from importlib import metadata
from pathlib import Path
from typing import Final, NamedTuple

import click

from crdtmesh.cli.actors.command_projects import command_project
from crdtmesh.cli.actors.own_wheel import own_wheel
from crdtmesh.cli.actors.sdk_copies import find_checkout
from crdtmesh.cli.actors.templates import (
    CONTRACT_CALL,
    CONTRACT_FILE,
    CONTRACT_TEMPLATE,
    UNIT_TEMPLATES,
    Interface,
    Project,
    contract_flags,
    page_call,
    page_files,
    render,
    text_of,
)
from crdtmesh.cli.support.options import format_option
from crdtmesh.errors import ConfigError
lazy from crdtmesh.edge.contracts.generators.python_classes import generated
lazy from crdtmesh.edge.contracts.proto_files import read_protos

# It has the classes of the files that the contract imports.
_COMMON_PROTOS: Final = "googleapis-common-protos"

# The template of each file.
_PYTHON_TEMPLATES: Final = {
    ".dockerignore": "ignore.in",
    ".gitignore": "ignore.in",
    "Containerfile": "Containerfile.in",
    "README.md": "README.md.in",
    "actorhost.yaml": "actorhost.yaml.in",
    **UNIT_TEMPLATES,
    "pyproject.toml": "pyproject.toml.in",
    "$package/__init__.py": "package.py.in",
    "$package/actors.py": "actors.py.in",
    "tests/test_actors.py": "test_actors.py.in",
}
# These are added for a contract, or replace those above.
_CONTRACT_TEMPLATES: Final = {
    **CONTRACT_TEMPLATE,
    "$package/actors.py": "contract/actors.py.in",
    "tests/test_actors.py": "contract/test_actors.py.in",
}
_PAGE_TEMPLATES: Final = {"$package/actors.py": "page/actors.py.in", "tests/test_actors.py": "page/test_actors.py.in"}

_NAME_CHARS_MAX: Final = 48  # with the suffix "-app", the limit for the name of an ActorHost


class _Variant(NamedTuple):
    """The parts of a Python project's shared templates that a contract or a page changes."""

    calls: str  # the README's first calls
    flags: str = ""  # of `crdtmesh up` in the project's folder
    deployed_flags: str = ""  # of `crdtmesh up` in the systemd unit
    variables: str = ""  # of the image
    dependencies: str = ""
    readme_part: str = ""
    pyproject_part: str = ""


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
    help="A checkout of crdtmesh from which to copy the Go or TypeScript SDK. Default: the installed SDK.",
)
@click.option(
    "--contract",
    "has_contract",
    is_flag=True,
    help="Give the project a .proto file, which its nodes serve by gRPC, REST and Connect.",
)
@click.option("--page", "has_page", is_flag=True, help="Give the project a web page for phones and browsers.")
@format_option
def command(
    folder: Path, language: str, checkout: Path | None, has_contract: bool, has_page: bool, output: str
) -> None:
    """Create a project with an actor and a test.

    NAME is a new or empty folder. Its last part also names the package and the actor system. The project gets a copy of
    its SDK, so that it builds on any machine, and a systemd unit. A Python project also gets files for Kubernetes, and
    must not have the name of an installed package.
    """
    if has_contract and has_page:
        raise ConfigError("--contract and --page each begin with other actors; choose one, and add the other later")
    interface: Interface = "contract" if has_contract else "page" if has_page else "plain"
    project = _project(_project_name(folder.resolve().name), language, checkout, interface)
    try:
        _write(folder, project.files)
    except OSError as error:
        raise ConfigError(f"cannot create {error.filename or folder}: {error.strerror}") from None
    name, files, actors, start, first_call = project
    if output == "json":
        click.echo(json.dumps({"folder": str(folder.resolve()), "system": name, "actors": actors, "files": [*files]}))
        return
    click.echo(f"created the project {name}. Its README.md says how to test and deploy it. To run it:\n")
    click.echo(f"  cd {shlex.quote(str(folder))}")
    click.echo(f"  {start}")
    click.echo(f"  {first_call}   # in another terminal")


def _project(name: str, language: str, checkout: Path | None, interface: Interface) -> Project:
    if language == "python":
        if checkout is not None:
            raise ConfigError("--checkout needs --language go or --language typescript")
        create = {"plain": _python_project, "contract": _contract_project, "page": _page_project}[interface]
        return create(_importable_name(name))
    if name == "crdtmesh":
        raise ConfigError("NAME: crdtmesh is the name of the SDK; choose another, as my-crdtmesh")
    return command_project(name, language, find_checkout(checkout), interface)


def _python_project(name: str) -> Project:
    package = name.replace("-", "_")
    first_call = f"crdtmesh invoke {name}/guests arrive ada"
    calls = f"{first_call}\ncrdtmesh invoke {name}/guests present"
    files = _python_files(_PYTHON_TEMPLATES, name, package, _Variant(calls))
    actors = f"{package}.actors:system"
    return Project(name, files, actors, f"crdtmesh up --actors {actors}", first_call)


def _contract_project(name: str) -> Project:
    package = name.replace("-", "_")
    deployed = f"/opt/crdtmesh/share/{name}/protos"
    variant = _Variant(
        calls=f"{CONTRACT_CALL}\ncurl 127.0.0.1:9001/v1/guests",
        flags=contract_flags(name, "protos"),
        deployed_flags=contract_flags(name, deployed),
        variables=f" CRDTMESH_SYSTEM={name} \\\n    CRDTMESH_PROTOS={deployed}",
        dependencies=f', "{_COMMON_PROTOS}"',
        readme_part=text_of("contract/README.part.in", name=name, package=package),
        pyproject_part=text_of("contract/pyproject.part.in", name=name),
    )
    files = _python_files(_PYTHON_TEMPLATES | _CONTRACT_TEMPLATES, name, package, variant)
    files |= {f"{package}/{path}": text.encode() for path, text in _classes(files[CONTRACT_FILE]).items()}
    actors = f"{package}.actors:system"
    return Project(name, files, actors, f"crdtmesh up {variant.flags}--actors {actors}", CONTRACT_CALL)


def _page_project(name: str) -> Project:
    package = name.replace("-", "_")
    deployed = f"/opt/crdtmesh/share/{name}/www"
    variant = _Variant(
        calls=page_call(name),
        deployed_flags=f"--www {deployed} ",
        variables=f" CRDTMESH_WWW={deployed}",
        readme_part=text_of("page/README.part.in"),
        pyproject_part=text_of("page/pyproject.part.in", name=name),
    )
    actors = f"{package}.actors:system"
    files = _python_files(_PYTHON_TEMPLATES | _PAGE_TEMPLATES, name, package, variant)
    return Project(name, files | page_files(name, f'actors = "{actors}"'), actors, "crdtmesh up", page_call(name))


def _python_files(templates: dict[str, str], name: str, package: str, variant: _Variant) -> dict[str, bytes]:
    wheel, content = own_wheel()
    files = render(
        templates,
        name=name,
        package=package,
        wheel=wheel,
        after_change=f"run `crdtmesh classes protos --python_out={package}`",
        systemd_part=text_of("systemd.part.in"),
        host_flag=f"--actors {package}.actors:system",
        unit_part="",
        **variant._asdict(),
    )
    return files | {f"vendor/{wheel}": content}


def _classes(contract: bytes) -> dict[Path, str]:
    """Returns what `crdtmesh classes` writes into the project's package.

    Raises:
        ConfigError: a package is missing that the project's node needs too.
    """
    if not any(metadata.distributions(name=_COMMON_PROTOS)):
        raise ConfigError(f"--contract needs a further package: pip install {_COMMON_PROTOS}")
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, Path(CONTRACT_FILE).name).write_bytes(contract)
        return generated(read_protos(Path(folder)), is_package=True)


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


def _write(folder: Path, files: dict[str, bytes]) -> None:
    if folder.exists() and any(folder.iterdir()):
        raise ConfigError(f"{folder} is not empty; name a new or empty folder")
    for relative, content in files.items():
        path = folder / relative
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
