"""The compiled modules avoid what mypyc accepts, but gets wrong at run time."""

import ast
import re
import runpy
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
ENDLESS = re.compile(r"(?:^|[( ]|itertools\.)(?:count|cycle)\(")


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


def endless_lists(source):
    """Returns the generator expressions over an endless iterator, except those that `next` consumes at once."""
    nodes = list(ast.walk(ast.parse(source)))
    lazy = [node.args[0] for node in nodes if isinstance(node, ast.Call) and ast.unparse(node.func) == "next"]
    eager = [node for node in nodes if isinstance(node, ast.GeneratorExp) and node not in lazy]
    return [ast.unparse(node) for node in eager if any(ENDLESS.search(ast.unparse(it.iter)) for it in node.generators)]


def test_endless_list_is_found():
    assert ["(n for n in count())"] == endless_lists("a = (n for n in count())\nb = next(n for n in count(1))")


def test_search_of_a_generator_is_found():
    assert ["tags()"] == searched_generators("def tags(): yield 1\n1 in tags()\n1 in set(tags())")


@pytest.mark.slow
@pytest.mark.parametrize("find", [searched_generators, endless_lists])
def test_no_compiled_module_misuses_a_generator(find):
    # A compiled `in` calls `__contains__`, which a generator lacks. A compiled generator expression builds a list.
    patterns = runpy.run_path(str(ROOT / "scripts/compiled_cores.py"))["SOURCES"]
    paths = [path for pattern in patterns for path in ROOT.glob(pattern)]
    assert {} == {path.name: found for path in paths if (found := find(path.read_text()))}


def test_build_requires_the_mypy_that_make_setup_installs():
    required = runpy.run_path(str(ROOT / "scripts" / "compiled_cores.py"))["REQUIRED"]

    (pinned,) = [line for line in (ROOT / "constraints.txt").read_text().splitlines() if line.startswith("mypy==")]
    assert pinned in required
