"""Lists the Python names that the manual shows, with signatures. `python -m tests.unit.public_api` updates the list."""

import enum
import functools
import importlib
import inspect
import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
LIST = Path(__file__).with_suffix(".txt")


def public_names():
    """Returns the public names of each module, from the table in the manual."""
    page = (ROOT / "docs/reference/stability.md").read_text()
    found = {}
    for module, cell in re.findall(r"^\| `([\w.]+)` \| (.+) \|$", page, re.MULTILINE):
        names = re.findall(r"\w+", cell)
        found[module] = importlib.import_module(module).__all__ if names == ["__all__"] else names
    return found


def lines():
    """Yields a line for each name and member. A class that several modules export has its members only once."""
    described = {}
    for module, names in public_names().items():
        for name in sorted(_words_of_the_manual().intersection(names)):
            value, path = getattr(importlib.import_module(module), name), f"{module}.{name}"
            if not (inspect.isclass(value) and _is_ours(value)):
                yield path + _signature(value)
            elif described.setdefault(value, path) != path:
                yield f"{path} = {described[value]}"
            else:
                yield from _class_lines(path, value)


def _class_lines(path, public):
    if issubclass(public, enum.Enum):
        yield f"{path}: {', '.join(public.__members__)}"
        return
    members = {
        name: member for base in filter(_is_ours, reversed(public.__mro__)) for name, member in vars(base).items()
    }
    yield path + _signature(members.get("__new__" if issubclass(public, tuple) else "__init__"))
    yield from (f"{path}.{name}{_signature(members[name])}" for name in sorted(members) if _is_shown(name))


def _is_shown(name):
    return not name.startswith("_") and name in _words_of_the_manual()


@functools.cache
def _words_of_the_manual():
    pages = [ROOT / "README.md", *ROOT.glob("docs/**/*.md")]
    shown = (page.read_text() for page in pages if "internals" not in page.relative_to(ROOT).parts)
    return frozenset(re.findall(r"\w+", "".join(shown)))


def _is_ours(value):
    return value.__module__.partition(".")[0] in ("crdtmesh", "gossip")


def _signature(value):
    """Leaves out annotations and the defaults that are objects, whose text differs between versions of Python."""
    # Class methods, and the methods that the asyncio and blocking clients share, wrap their functions.
    function = getattr(value, "__func__", getattr(value, "_function", value))
    if not inspect.isfunction(function) or function.__module__ == "typing":
        return ""
    parameters = [
        each.replace(annotation=each.empty, default=each.default if _is_plain(each.default) else ...)
        for each in inspect.signature(function).parameters.values()
        if each.name not in ("self", "cls", "_cls")
    ]
    return str(inspect.Signature(parameters)).replace("=Ellipsis", "=...")


def _is_plain(default):
    return default is inspect.Parameter.empty or type(default) in (type(None), bool, int, float, str, bytes)


if __name__ == "__main__":
    LIST.write_text("".join(f"{line}\n" for line in lines()))
