"""Describes the program that embeds a node, so that a host can import the actors as that program would."""

import importlib
import os
import secrets
import site
import sys
from pathlib import Path
from typing import Final, NamedTuple

_INTERPRETER_ID: Final = secrets.token_hex(8)


class Program(NamedTuple):
    """What a child process needs in order to run a program's code.

    Attributes:
        python: the path of the interpreter.
        folder: the working directory; empty if it was deleted, for example by a new deployment.
        path: the program's `sys.path`.
        environment: the environment variables for a child process.
    """

    python: str
    folder: str
    path: list[str]
    environment: dict[str, str]

    @classmethod
    def current(cls) -> Program:
        """Describes this process."""
        folder = current_folder()
        path = [os.path.normpath(os.path.join(folder, entry)) for entry in sys.path if isinstance(entry, str)]
        return cls(_python(), folder, path, _environment())

    def root_of(self, actors: str) -> Path | None:
        """Returns the folder from which a host imports `MODULE:SYSTEM`; None if it is not on the search path."""
        module = actors.partition(":")[0].replace(".", os.sep)
        for folder in map(Path, filter(None, [self.folder, *self.path])):
            if os.path.isfile(folder / f"{module}.py") or os.path.isfile(folder / module / "__init__.py"):
                return folder
        return None


class User(NamedTuple):
    """A program's use of a node with `actors="MODULE:SYSTEM"`.

    Attributes:
        process: the result of `process_id`. A process may have several handles of the node.
        since_ns: when it opened its handle, on the machine's monotonic clock. It keeps this if the node restarts.
        actors, reload: its settings.
    """

    process: str
    since_ns: int
    actors: str
    reload: bool


def process_id() -> str:
    """Identifies this process. The pid alone would not, because containers may share a node."""
    return f"{_INTERPRETER_ID}-{os.getpid()}"


def current_folder() -> str:
    """Returns the working directory, or an empty string if it was deleted."""
    try:
        return os.getcwd()
    except FileNotFoundError:
        return ""


def _python() -> str:
    """Returns the interpreter of this program's environment.

    Under uWSGI, `sys.executable` is the server, or an interpreter that does not know the virtual environment.
    """
    executable = sys.executable or ""
    if Path(executable).name.lower().startswith("python") and Path(executable).is_relative_to(sys.prefix):
        return executable
    names = (f"python3.{sys.version_info.minor}", "python3", "python")
    installed = (os.path.join(sys.prefix, "bin", name) for name in names)
    return next((each for each in installed if os.access(each, os.X_OK)), executable)


def _environment() -> dict[str, str]:
    """Returns an environment in which Python finds crdtmesh and its dependencies, also outside its site-packages.

    The rest of `sys.path` stays out of PYTHONPATH, because the program's modules could shadow those of the node.
    """
    given = os.environ.get("PYTHONPATH", "").split(os.pathsep)
    known = {*given, *site.getsitepackages(), site.getusersitepackages()}
    packages = map(importlib.import_module, ("crdtmesh", "grpc"))
    folders = dict.fromkeys(os.path.dirname(package.__path__[0]) for package in packages)
    missing = [folder for folder in folders if folder not in known]
    if not missing:
        return dict(os.environ)
    return {**os.environ, "PYTHONPATH": os.pathsep.join(filter(None, [*given, *missing]))}
