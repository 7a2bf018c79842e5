"""The garbage collector during a command's imports."""

import gc
import subprocess
import sys

import pytest

from crdtmesh.cli.quick_start import IMPORTS

PROGRAM = """
import gc, sys
from crdtmesh.cli import main

sys.argv = ["crdtmesh", "state", "--help"]
try:
    main()
except SystemExit:
    print(gc.isenabled(), gc.get_freeze_count() > len(gc.get_objects()))
"""


@pytest.mark.slow
def test_command_runs_with_the_collector_on_and_its_imports_frozen() -> None:
    result = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, check=True)
    assert "True True" == result.stdout.splitlines()[-1]


def test_objects_of_a_program_that_imports_a_command_are_not_frozen(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(IMPORTS, "is_own_process", False)
    cycle: list[object] = []
    cycle.append(cycle)
    with IMPORTS.uncollected():
        pass
    assert any(each is cycle for each in gc.get_objects())
