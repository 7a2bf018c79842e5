"""Imports an actor system from a `MODULE:SYSTEM` reference."""

import importlib
import importlib.util
import os
import re
import sys
import traceback
from pathlib import Path
from types import ModuleType
from typing import Final

from crdtmesh.sdk.actors.system import System
from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.names import nearest

_FORM: Final = re.compile(r"(?P<module>[A-Za-z_]\w*(?:\.[A-Za-z_]\w*)*):(?P<attribute>[A-Za-z_]\w*)")


def load_system(text: str) -> System:
    """Imports the module, with the current directory on the path, and returns the named system.

    Args:
        text: such as "examples.shops:system".

    Raises:
        DefinitionError: the text is malformed, the module is missing or fails at import, or the attribute is not a
            `System`. The message gives the file and line, or suggests a similar name.
    """
    match = _FORM.fullmatch(text)
    if match is None:
        raise DefinitionError(f"expected MODULE:SYSTEM, such as shops:system, got {text!r:.64}")
    try:
        directory = os.getcwd()
    except FileNotFoundError:
        raise DefinitionError("the current folder was removed; change to an existing folder") from None
    if directory not in sys.path:
        sys.path.insert(0, directory)
    name = match["module"]
    module = _imported(name, directory)
    if getattr(module, "__file__", None) is None and not vars(module).get(match["attribute"]):
        # Python imports any folder of that name as a namespace package, even /home.
        folders = ", ".join(map(str, getattr(module, "__path__", ())))
        raise DefinitionError(f"no module {name!r} in {directory}, only a folder of that name: {folders}")
    systems = [key for key, value in vars(module).items() if isinstance(value, System)]
    found = getattr(module, match["attribute"], None)
    if isinstance(found, System):
        return found
    what = "is not a System" if hasattr(module, match["attribute"]) else "does not exist"
    own = Path(directory, *name.split(".")).with_suffix(".py")
    if own.exists() and not own.samefile(getattr(module, "__file__", None) or directory):
        raise DefinitionError(f"{name!r} is a module of Python or of a package, loaded before {own}; rename that file")
    raise DefinitionError(f"{name}:{match['attribute']} {what}; {nearest(match['attribute'], systems)}")


def _imported(name: str, directory: str) -> ModuleType:
    try:
        return importlib.import_module(name)
    except ModuleNotFoundError as error:
        if error.name is not None and (name == error.name or name.startswith(f"{error.name}.")):
            hint = f"; leave out the file extension: {name[:-3]}" if name.endswith(".py") else ""
            raise DefinitionError(
                f"no module {error.name!r}; it is looked for in {directory} and on the Python path{hint}"
            ) from None
        raise DefinitionError(f"module {name!r} can't be imported: {_place(error, directory)}{error}") from error
    except DefinitionError as error:
        raise DefinitionError(f"{_place(error, directory)}{error}") from error
    except SyntaxError as error:
        # PowerShell writes files in UTF-16, for which Python only reports null bytes.
        is_encoding = any(sign in error.msg for sign in ("null bytes", "codec", "Non-UTF-8"))
        hint = "; save the file as UTF-8" if is_encoding else ""
        raise DefinitionError(
            f"module {name!r} can't be imported: {_place(error, directory)}{type(error).__name__}: {error.msg}{hint}"
        ) from error
    # report `sys.exit` at import as a definition error too, because a restart would not help
    except (Exception, SystemExit) as error:
        raise DefinitionError(
            f"module {name!r} can't be imported: {_place(error, directory)}{type(error).__name__}: {error}"
        ) from error


def _place(error: BaseException, directory: str) -> str:
    """Returns the file and line in the user's code at which an import failed, as a message prefix."""
    if isinstance(error, SyntaxError) and error.filename:
        return f"{_short(error.filename, directory)}, line {error.lineno}: "
    package = str(Path(__file__).parents[1])
    frames = [
        (frame.filename, frame.lineno)
        for frame in traceback.extract_tb(error.__traceback__)
        if not frame.filename.startswith(("<frozen", package)) and frame.filename != importlib.__file__
    ]
    # If library code failed, point to the line in the user's folder that called it.
    own = [frame for frame in frames if frame[0].startswith(directory + os.sep) and "site-packages" not in frame[0]]
    if not frames:
        return ""
    file, line = (own or frames)[-1]
    return f"{_short(file, directory)}, line {line}: "


def _short(file: str, directory: str) -> str:
    return file.removeprefix(directory + os.sep)
