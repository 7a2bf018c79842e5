"""Helpers that render tables and docstrings as Markdown."""

from __future__ import annotations

import ast
import inspect
import itertools
import re
from collections.abc import Container, Iterable, Iterator
from pathlib import Path
from typing import Final, NamedTuple

ROOT: Final = Path(__file__).resolve().parents[2]

Function: Final = ast.FunctionDef | ast.AsyncFunctionDef

_FIELD: Final = re.compile(r"^(?P<head>Args|Returns|Yields|Raises|Attributes):$")
_ENTRY: Final = re.compile(r"^    (?P<name>\w+): .*\n(?:     .*\n)*", re.MULTILINE)
_EMPTY_FIELD: Final = re.compile(r"^(?:Args|Raises|Attributes):\n(?! )\n?", re.MULTILINE)


def table(head: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> str:
    """Returns a Markdown table with this header and these rows."""
    lines = ["| " + " | ".join(row) + " |" for row in (head, ("---",) * len(head), *rows)]
    return "\n".join(re.sub(r" {2,}", " ", line) for line in lines) + "\n"


def code(words: Iterable[str]) -> str:
    """Formats words as a comma-separated list of code spans."""
    return ", ".join(f"`{word}`" for word in words)


class Callable(NamedTuple):
    """The name, signature and docstring of a public function or method, as written in its source."""

    name: str
    parameters: tuple[str, ...]
    returns: str
    doc: str

    def signature(self, owner: str = "", *, width: int = 100) -> str:
        """Returns the annotated signature, with one parameter per line if it is longer than `width`."""
        returns = f" -> {self.returns}" if self.returns else ""
        line = f"{owner}{self.name}({', '.join(self.parameters)}){returns}"
        if len(line) <= width:
            return line
        return "\n".join((f"{owner}{self.name}(", *(f"    {each}," for each in self.parameters), f"){returns}"))

    @property
    def summary(self) -> str:
        """The first paragraph of the docstring, on one line."""
        return " ".join(self.doc.partition("\n\n")[0].split())


def methods(path: str, owner: str) -> Iterator[Callable]:
    """The public methods of a class, in the order of the source."""
    (found,) = (node for node in _tree(path).body if isinstance(node, ast.ClassDef) and node.name == owner)
    return _callables(found.body)


def attributes(path: str, owner: str) -> Iterator[tuple[str, ast.expr | None, str]]:
    """Yields the name, default and docstring of each field of a class that has a docstring below it."""
    (found,) = (node for node in _tree(path).body if isinstance(node, ast.ClassDef) and node.name == owner)
    for field, below in itertools.pairwise(found.body):
        if isinstance(field, ast.AnnAssign) and isinstance(below, ast.Expr) and isinstance(below.value, ast.Constant):
            yield ast.unparse(field.target), field.value, str(below.value.value)


def described(owner: str, found: Iterable[Callable]) -> Iterator[str]:
    """Yields a section for each function, with its signature and docstring."""
    for each in found:
        yield f"### {owner}{each.name}\n\n```python\n{each.signature(owner)}\n```\n\n{as_page(each.doc)}\n"


def doc_of(path: str) -> str:
    """The docstring of a module."""
    return ast.get_docstring(_tree(path)) or ""


def without_entries(doc: str, omitted: Container[str]) -> str:
    """Removes entries from a docstring's sections, each given by its name or by its whole text on one line."""

    def kept(entry: re.Match[str]) -> str:
        return "" if entry["name"] in omitted or " ".join(entry[0].split()) in omitted else entry[0]

    return _EMPTY_FIELD.sub("", _ENTRY.sub(kept, inspect.cleandoc(doc) + "\n")).rstrip()


def as_page(doc: str) -> str:
    """Converts a dedented Google-style docstring to Markdown. Sections such as `Args` become lists."""
    lines: list[str] = []
    field = ""
    for line in doc.splitlines():
        if found := _FIELD.match(line):
            field = found["head"]
            lines += [f"**{field}**", ""] if not lines or not lines[-1] else ["", f"**{field}**", ""]
        elif not field or not line.strip():
            lines.append(line)
        elif field in {"Returns", "Yields"}:
            lines.append(line.strip())
        elif line.startswith("    ") and not line.startswith("     "):
            name, colon, words = line.strip().partition(": ")
            lines.append(f"- `{name}`: {words}" if colon else f"- {line.strip()}")
        else:
            lines.append(f"  {line.strip()}")
    return "\n".join(lines)


def _callables(body: list[ast.stmt]) -> Iterator[Callable]:
    """Yields the public functions that have a docstring, which leaves out overloads."""
    for node in body:
        if isinstance(node, Function) and not node.name.startswith("_"):
            doc = ast.get_docstring(node)
            if doc and not is_property(node):
                yield callable_of(node, doc)


def callable_of(node: ast.FunctionDef | ast.AsyncFunctionDef, doc: str) -> Callable:
    """Returns the name and annotated signature of a function, with the given docstring."""
    return Callable(node.name, _parameters(node.args), ast.unparse(node.returns) if node.returns else "", doc)


def is_property(node: ast.FunctionDef | ast.AsyncFunctionDef) -> bool:
    """Returns whether a method is the getter of a property."""
    return any(ast.unparse(by).endswith("property") for by in node.decorator_list)


def _tree(path: str) -> ast.Module:
    return ast.parse((ROOT / path).read_text())


def _parameters(given: ast.arguments) -> tuple[str, ...]:
    """Returns each parameter except `self`, with its annotation and default."""
    positional = [*given.posonlyargs, *given.args]
    defaults = [None] * (len(positional) - len(given.defaults)) + given.defaults
    words = [_parameter(arg, default) for arg, default in zip(positional, defaults, strict=True) if arg.arg != "self"]
    if given.vararg:
        words.append(f"*{_parameter(given.vararg, None)}")
    elif given.kwonlyargs:
        words.append("*")
    words += [_parameter(arg, default) for arg, default in zip(given.kwonlyargs, given.kw_defaults, strict=True)]
    if given.kwarg:
        words.append(f"**{_parameter(given.kwarg, None)}")
    return tuple(words)


def _parameter(arg: ast.arg, default: ast.expr | None) -> str:
    return ast.unparse(arg) if default is None else f"{ast.unparse(arg)} = {ast.unparse(default)}"
