"""Keeps two multi-node meshes apart if both have decided values, because the later ballots would replace the others.

A new node cannot tell an absent mesh from none, so a second mesh of the same name cannot always be prevented. Nor is an
automatic winner safe, because the older mesh may be one forgotten laptop. So each hello names its mesh's *origin*, the
disk tag of the bootstrap record, and what that mesh has decided (`mesh_use`). If the origins differ, both meshes have
decided values and one is used, the link is refused before any state flows. Otherwise the meshes merge, and take the
origin of the one that has decided more, so that its absent nodes still recognize their mesh. The other one then
decides nothing by itself (`merge`).
"""

import logging
from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

from crdtmesh.engine.engine import Engine, wall_clock_ms
from crdtmesh.node.voting.join_record import JoinRecord
from crdtmesh.observability import logs
from crdtmesh.replication.quorum.mesh_use import UNDECIDED, USED

_LOG: Final = logging.getLogger(__name__)

_CAPABILITY: Final = "origin="

APART: Final = (
    "two clusters have this name, and both have single-writer state, which cannot be merged; stop all nodes of one "
    "cluster, back them up, and start them with empty stores"
)
"""The reason with which a link is refused."""


class Claim(NamedTuple):
    """What a node says of its mesh. The origin is empty outside a multi-node mesh, and in a hello without one."""

    use: int = UNDECIDED
    origin: str = ""

    def __str__(self) -> str:
        return f"{self.use}{self.origin}"

    def excludes(self, other: Claim) -> bool:
        """Whether the two meshes must stay apart."""
        are_two = bool(self.origin and other.origin) and self.origin != other.origin
        return are_two and min(self.use, other.use) > UNDECIDED and max(self.use, other.use) >= USED


def _parsed(text: str) -> Claim:
    return Claim(int(text[0]), text[1:]) if text[:1].isdecimal() else Claim()


class Origins:
    """Compares the origin in each hello with those whose state this node has, or can pass on.

    Args:
        join: remembers the mesh from which this node has begun to fetch. Its owner stores it after each hello.
    """

    def __init__(self, engine: Engine, join: JoinRecord) -> None:
        self._engine = engine
        self._bootstrap = engine.replica.bootstrap
        self._join = join
        self._linked: dict[str, Claim] = {}
        self._apart: set[str] = set()

    def capabilities(self) -> list[str]:
        """Returns this node's claim, for its hello."""
        own = self._own()
        return [f"{_CAPABILITY}{own}"] if own.origin else []

    def refuses(self, peer: str, capabilities: Sequence[str]) -> bool:
        """Returns whether a link would connect two meshes that must stay apart."""
        self.parted(peer)
        theirs = _claim_in(capabilities)
        own = self._own()
        # A node forwards state between its links, so it speaks for its peers until it has their values.
        known = [own] if own.origin and own.use else [own, *self._linked.values()]
        if not any(map(theirs.excludes, known)):
            self._apart.discard(peer)
            return False
        if peer not in self._apart:
            self._apart.add(peer)
            logs.event(_LOG, logging.ERROR, "mesh.apart", peer=peer)
        return True

    def accepted(self, peer: str, capabilities: Sequence[str]) -> None:
        """Records the claim of a peer whose link is accepted, and takes its origin if its mesh has decided more."""
        theirs, own = _claim_in(capabilities), self._own()
        if not theirs.origin:
            return
        self._linked[peer] = theirs
        if own < theirs and self._bootstrap.origin not in ("", theirs.origin):
            self._bootstrap.adopt_origin(theirs.origin, peer, wall_ms=wall_clock_ms())
            self._engine.wake()
        if own < theirs and (self._join.origin or not self._bootstrap.origin):
            self._join.origin = str(theirs)

    def parted(self, peer: str) -> None:
        """Forgets the claim of a peer whose link is down."""
        self._linked.pop(peer, None)

    def apart(self, present: Collection[str]) -> list[str]:
        """Returns those of the present members whose latest hello was refused, and forgets the others."""
        self._apart.intersection_update(present)
        return sorted(self._apart)

    def _own(self) -> Claim:
        """Returns this node's claim. During a transfer, values may arrive before the records that describe them."""
        stored, joined = Claim(self._bootstrap.use.level, self._bootstrap.origin), _parsed(self._join.origin)
        if self._join.is_complete or (stored.origin and stored.use >= joined.use):
            self._join.origin = ""
        return joined if self._join.origin else stored


def _claim_in(capabilities: Sequence[str]) -> Claim:
    return _parsed(next((each.removeprefix(_CAPABILITY) for each in capabilities if each.startswith(_CAPABILITY)), ""))
