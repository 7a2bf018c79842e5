"""The build finds the expressions that mypyc miscompiles."""

import subprocess
import sys

import pytest

from scripts.compiled_check import miscompiled

SOURCE = """
from typing import Final

class Entry:
    def __init__(self, key: object) -> None:
        self.key: Final = key

def in_one_expression(pair: tuple[Entry, str] | None, key: object) -> str | None:
    return pair[1] if pair is not None and pair[0].key == key else None

def with_a_variable(pair: tuple[Entry, str] | None, key: object) -> str | None:
    if pair is None:
        return None
    entry, value = pair
    return value if entry.key == key else None
"""


@pytest.mark.slow
def test_only_the_function_that_releases_an_unassigned_temporary_is_reported(tmp_path):
    (tmp_path / "sample.py").write_text(SOURCE)
    translate = "from mypyc.build import mypycify; mypycify(['sample.py'])"
    subprocess.run([sys.executable, "-c", translate], cwd=tmp_path, check=True)
    assert ["in_one_expression"] == miscompiled((tmp_path / "build" / "ops.txt").read_text())
