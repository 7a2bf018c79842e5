"""The version of this program, as `crdtmesh --version` prints it and nodes tell each other."""

from __future__ import annotations

TYPE_CHECKING = False  # see the package's `__init__`
if TYPE_CHECKING:
    from typing import Final

__version__: Final = "0.1.0"


def is_compiled() -> bool:
    """Whether the cores of this installation are compiled, as those of a released wheel are.

    Looks for a file: to import a core takes a command longer than all that it has to say.
    """
    from pathlib import Path

    return any((Path(__file__).parent / "crdts" / "core").glob("context.*.so"))


def cores() -> str:
    """The same for people."""
    return "compiled cores" if is_compiled() else "plain cores"
