"""Finds the previous release's test files that would only repeat today's copies, because nothing in them has changed.

A file counts only if everything that it loads is the same too. In case of doubt it counts as changed.
"""

import ast
import re
import tomllib
from collections.abc import Iterable, Iterator
from pathlib import Path

# A text that may name a file or a module of the checkout, which is then loaded without an import statement.
_NAMES_A_FILE = re.compile(
    r"^{0}$|\b{0}[./]\w".format("(benchmarks|docs|examples|proto|scripts|sdks|simulations|tests)")
)


def unchanged_files(release: Path, today: Path, folders: Iterable[str]) -> list[str]:
    """Returns the test files in these folders of a release that `make test-all` runs in the same form today."""
    if _pytest_settings(release) != _pytest_settings(today):
        return []
    tests = sorted(test.relative_to(release) for folder in folders for test in (release / folder).rglob("test_*.py"))
    return [str(test) for test in tests if _is_unchanged(release, today, test)]


def _pytest_settings(checkout: Path) -> object:
    return tomllib.loads((checkout / "pyproject.toml").read_text())["tool"]["pytest"]


def _is_unchanged(release: Path, today: Path, test: Path) -> bool:
    waiting = [test, *(folder / name for folder in test.parents for name in ("conftest.py", "__init__.py"))]
    seen = set()
    while waiting:
        file = waiting.pop()
        if file in seen or (release / file.parts[0]).is_symlink():  # the product is a link to today's
            continue
        seen.add(file)
        source = _source(release / file)
        if source != _source(today / file):
            return False
        for node in ast.walk(ast.parse(source or "")):
            if _is_doubtful(node):
                return False
            waiting += _imported_files(node, file)
    return True


def _source(file: Path) -> bytes | None:
    return file.read_bytes() if file.is_file() else None


def _is_doubtful(node: ast.AST) -> bool:
    """Whether this code may read another file of the checkout, or keeps a test out of `make test-all`."""
    match node:
        case ast.Name(id="__file__") | ast.Attribute(attr="__file__" | "rootpath" | "long"):
            return True
        case ast.Constant(value=str(text)):
            return _NAMES_A_FILE.search(text) is not None
    return False


def _imported_files(node: ast.AST, importer: Path) -> Iterator[Path]:
    """Yields each path that an import statement may load. Most of them do not exist."""
    if not isinstance(node, ast.Import | ast.ImportFrom):
        return
    base = Path()
    if isinstance(node, ast.ImportFrom):
        package = importer.parents[node.level - 1] if node.level else Path()
        base = package.joinpath(*(node.module or "").split("."))
    for alias in node.names:
        module = base.joinpath(*alias.name.split("."))
        for each in (module, *module.parents[:-1]):
            yield each.with_suffix(".py")
            yield each / "__init__.py"
