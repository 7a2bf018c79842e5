"""`python -m tests.hosts.planted BUG COMMAND`: runs a node with one of the simulator's planted bugs.

This launcher is prefixed to a node's command line. The test matrix must detect the bug.
"""

from __future__ import annotations

import sys
from typing import Final

from crdtmesh.cli import main as run_command_line
from simulations.planted.patching import Patch
from simulations.planted.replication import PLANTED

BUGS: Final = {planted.plant.__name__: planted.plant for planted in PLANTED}


def launcher(bug: str) -> tuple[str, ...]:
    """Returns the prefix for the node's command line, which is empty without a bug."""
    return (sys.executable, "-m", "tests.hosts.planted", bug) if bug else ()


def main() -> None:
    """Plants the bug and runs the node in this process."""
    bug, _python, _flag, _module, *arguments = sys.argv[1:]
    BUGS[bug](Patch())
    sys.argv[1:] = arguments
    run_command_line()


if __name__ == "__main__":
    main()
