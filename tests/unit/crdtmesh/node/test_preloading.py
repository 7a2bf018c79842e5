"""A node imports at its start what its cores import inside functions."""

import ast
import subprocess
import sys
from pathlib import Path

import pytest

import crdtmesh

CORES = ("crdts/**/*.py", "replication/**/*.py", "runtime/**/*.py", "engine/**/*.py", "wire/*.py", "common/cron_*.py")

PROGRAM = """
import sys
from crdtmesh.crdts import registry
from crdtmesh.node.node import preload

preload()
before = set(sys.modules)
for name in registry.names():
    registry.get(name)
exec(sys.stdin.read())
print(sorted(set(sys.modules) - before))
"""


@pytest.mark.slow
def test_cores_import_nothing_after_the_start() -> None:
    statements = {
        ast.unparse(node)
        for pattern in CORES
        for path in Path(crdtmesh.__file__).parent.glob(pattern)
        if "import " in "".join(line for line in path.read_text().splitlines() if line.startswith(" "))
        for function in ast.walk(ast.parse(path.read_text()))
        if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef)
        for node in ast.walk(function)
        if isinstance(node, ast.Import | ast.ImportFrom)
    }
    assert "from cronsim import CronSim" in statements
    command = [sys.executable, "-c", PROGRAM]
    ran = subprocess.run(command, input="\n".join(statements), capture_output=True, text=True, check=False)
    assert "[]\n" == ran.stdout, ran.stderr
