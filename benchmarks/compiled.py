"""Compiled cores for benchmarks, as released wheels have them."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from typing import Final

from benchmarks.harness import progress
from crdtmesh.version import is_compiled

LAUNCHER: Final = Path(__file__).parents[1] / "scripts" / "compiled.py"
PLAIN: Final = "--plain"


def start_compiled() -> None:
    """Restarts this program with compiled cores, unless it measures nothing or `--plain` was given.

    If compilation is not possible, for example without a C compiler, the sources are measured and the results say so.
    """
    if is_compiled() or {PLAIN, "list", "-h", "--help"} & set(sys.argv):
        return
    if subprocess.run([sys.executable, str(LAUNCHER), "-c", ""], check=False).returncode:
        progress("the cores can't be compiled here; plain Python is measured")
        return
    os.execv(sys.executable, [sys.executable, str(LAUNCHER), "-m", "benchmarks", *sys.argv[1:]])
