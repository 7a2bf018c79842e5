"""The version of this program, which `crdtmesh --version` prints and nodes report to each other."""

from __future__ import annotations

TYPE_CHECKING = False  # see the package's `__init__`
if TYPE_CHECKING:
    from typing import Final

__version__: Final = "1.0.0"


def is_compiled() -> bool:
    """Whether the cores of this installation are compiled, as those of a released wheel are.

    Checks for a file, because importing a core would take longer than the rest of a short command.
    """
    from pathlib import Path

    return any((Path(__file__).parent / "crdts" / "core").glob("context.*.so"))


def cores() -> str:
    """Describes for users whether the cores are compiled."""
    return "compiled cores" if is_compiled() else "plain cores"
