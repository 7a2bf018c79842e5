"""A package that imports its names on first use gives programs the same names as it gives type checkers."""

import ast
import inspect
from importlib import import_module

import pytest


@pytest.mark.parametrize("name", ["crdtmesh", "crdtmesh.crdts", "crdtmesh.sdk", "gossip"])
def test_each_public_name_can_be_imported(name: str) -> None:
    package = import_module(name)

    assert [] == [public for public in package.__all__ if getattr(package, public) is None]


def test_imports_for_type_checkers_match_the_public_names_of_the_test_kits() -> None:
    package = import_module("crdtmesh.testing")
    block = next(node for node in ast.parse(inspect.getsource(package)).body if isinstance(node, ast.If))
    # Only `import X as X` exports a name to type checkers.
    declared = {
        alias.asname: getattr(import_module(statement.module), alias.name)
        for statement in block.body
        for alias in statement.names
    }

    assert sorted(declared) == package.__all__
    assert declared == {public: getattr(package, public) for public in declared}
