"""The compiled modules avoid what mypyc accepts, but gets wrong at run time."""

import ast
import runpy
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


def searched_generators(source):
    """Returns the `in` tests whose right side calls a generator function of the same module."""
    nodes = list(ast.walk(ast.parse(source)))
    generators = {
        node.name
        for node in nodes
        if isinstance(node, ast.FunctionDef)
        and any(isinstance(each, ast.Yield | ast.YieldFrom) for each in ast.walk(node))
    }
    searches = [node for node in nodes if isinstance(node, ast.Compare) and isinstance(node.ops[0], ast.In | ast.NotIn)]
    calls = [node.comparators[0] for node in searches if isinstance(node.comparators[0], ast.Call)]
    return [ast.unparse(call) for call in calls if ast.unparse(call.func).removeprefix("self.") in generators]


def test_search_of_a_generator_is_found():
    assert ["tags()"] == searched_generators("def tags(): yield 1\n1 in tags()\n1 in set(tags())")


@pytest.mark.slow
def test_no_compiled_module_searches_a_generator():
    # The compiled test calls `__contains__`, which a generator lacks.
    patterns = runpy.run_path(str(ROOT / "scripts/compiled_cores.py"))["SOURCES"]
    paths = [path for pattern in patterns for path in ROOT.glob(pattern)]
    assert {} == {path.name: found for path in paths if (found := searched_generators(path.read_text()))}
