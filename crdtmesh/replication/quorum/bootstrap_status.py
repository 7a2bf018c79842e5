"""Standing of a node: the mesh that it is of, as two nodes tell each other in the hello of a link, before all else.

Until its first link is up a node can't know whether there is a mesh. Alone it may found one, and is its majority:

    n0 to n2 gave a seat to anna. n3 is added, and finds nobody yet. It gives the seat to bert, under a later ballot.
    The links come up, and bert's ballot replaces the value that the three had agreed on.

So of two meshes that meet one *gives way* before any state passes, if it is *single*: its voter list has never had
another name. It gives way to a mesh of several, or to a single one that has run for longer (`bootstrap`). Two meshes of
several are joined as they are: the later ballot stands.

Nodes of earlier releases say nothing of it, and count as a mesh of several: nothing of theirs is lost.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

SEVERAL: Final = 64
"""The step of a mesh that has had several voters."""

LONG_STEP: Final = 25
"""The step of a single node whose founding was not noted, as by older releases: as if it had run for a year."""

_CAPABILITY: Final = "mesh="
_NEW: Final = "new"
_INVITED: Final = "invited"

# With step and signs this makes a capability of 32 bytes.
_FOUNDER_BYTES_MAX: Final = 24

SEAL_CHARS: Final = 8


class BootstrapStatus(NamedTuple):
    """The mesh that a node is of.

    Attributes:
        step: of a single node, which has run for 2**step seconds: times that a board without a clock can count, too;
            below 0 for one that has founded no mesh, and joined none.
        founder: the name of that node and, behind a dot, a mark of its disk; empty for a mesh of several, and for none.
    """

    step: int = SEVERAL
    founder: str = ""

    @property
    def is_new(self) -> bool:
        """The node is of no mesh."""
        return self.step < 0

    def yields_to(self, other: "BootstrapStatus") -> bool:
        """Whether this mesh gives way when the two meet; of equal steps the lower name stands."""
        if self.is_new or other.is_new or self.step == SEVERAL or self.founder == other.founder:
            return False
        return self.step < other.step or (self.step == other.step and self.founder > other.founder)

    def capabilities(self) -> tuple[str, ...]:
        """The words for it in the hello of a link."""
        if self.step == SEVERAL:
            return ()
        words = {NEW: _NEW, INVITED: _INVITED}
        return (_CAPABILITY + words.get(self, f"{self.step}={self.founder}"),)


NEW: Final = BootstrapStatus(-1)
"""The standing of a node that may found a mesh."""

INVITED: Final = BootstrapStatus(-2)
"""The standing of a node that waits for the node that invited it."""


def founded_by(name: str, step: int, seal: str) -> BootstrapStatus:
    """The standing of a single node, and of those that have its state and are on no voter list.

    Args:
        step: for how long it has run.
        seal: `SEAL_CHARS` that another disk of that name does not have.
    """
    begin = name.encode()[: _FOUNDER_BYTES_MAX - SEAL_CHARS - 1].decode(errors="ignore")
    return BootstrapStatus(step, f"{begin}.{seal}")


def standing_in(capabilities: Iterable[str]) -> BootstrapStatus:
    """The standing in a hello; a mesh of several, if it has none that is understood here."""
    said = next((each.removeprefix(_CAPABILITY) for each in capabilities if each.startswith(_CAPABILITY)), "")
    if said in (_NEW, _INVITED):
        return NEW if said == _NEW else INVITED
    step, _, founder = said.partition("=")
    return (
        BootstrapStatus(int(step), founder)
        if founder and step.isdecimal() and int(step) < SEVERAL
        else BootstrapStatus()
    )
