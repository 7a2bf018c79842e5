"""A node imports at its start what its cores import lazily or inside functions."""

import ast
import re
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
    paths = [path for pattern in CORES for path in Path(crdtmesh.__file__).parent.glob(pattern)]
    texts = [path.read_text() for path in paths if path.name != "__init__.py"]  # a package's exports are for users
    statements = {
        ast.unparse(node).removeprefix("lazy ")
        for text in texts
        if re.search(r"^( .*|lazy .*)import ", text, re.MULTILINE)
        for node in ast.walk(ast.parse(text))
        if isinstance(node, ast.Import | ast.ImportFrom) and (node.is_lazy or node.col_offset)
    }
    assert "from cronsim import CronSim, CronSimError" in statements
    command = [sys.executable, "-c", PROGRAM]
    ran = subprocess.run(command, input="\n".join(statements), capture_output=True, text=True, check=False)
    assert "[]\n" == ran.stdout, ran.stderr
