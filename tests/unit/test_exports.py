"""A package that imports its names on first use gives programs the same names as it gives type checkers."""

import ast
import inspect
from importlib import import_module

import pytest


@pytest.mark.parametrize("name", ["crdtmesh.crdts", "crdtmesh.sdk", "crdtmesh.testing", "gossip"])
def test_imports_for_type_checkers_match_the_public_names(name: str) -> None:
    package = import_module(name)
    block = next(node for node in ast.parse(inspect.getsource(package)).body if isinstance(node, ast.If))
    # Only `import X as X` exports a name to type checkers.
    declared = {
        alias.asname: getattr(import_module(statement.module), alias.name)
        for statement in block.body
        for alias in statement.names
    }

    assert sorted(declared) == package.__all__
    assert declared == {public: getattr(package, public) for public in declared}
