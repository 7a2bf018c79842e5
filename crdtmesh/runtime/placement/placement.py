"""Placement: chooses the node that runs a call, depending on the kind of the actor's state.

An actor with a CRDT state runs on every node that has a host for it, and calls prefer a local host. Any other actor
normally has one activation in the mesh. Its *owner* is chosen by keyed rendezvous hashing over the live nodes that host
it. Nodes that see the same members therefore agree on the owner without communicating. When a member joins or leaves,
only the actors that it gains or loses move. The key keeps an attacker from choosing names that all map to one node.

An opaque state cannot be merged, so its calls wait if the owner is unreachable. Calls of a stateless actor, or of an
actor that is declared as available, fall back to the next reachable node in hash order. The calls of a concurrent actor
need no owner (`routing.targets`).
"""

import enum
from collections.abc import Collection, Iterable, Sequence
from hashlib import blake2b
from typing import NamedTuple

from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.definition import StateKind


class Site(enum.Enum):
    """Whether a call runs on this node, is sent to a peer, or has no reachable target."""

    LOCAL = enum.auto()
    PEER = enum.auto()
    NOWHERE = enum.auto()


class Place(NamedTuple):
    """Where a call runs.

    With PEER, `peer` is the node that gets the call. With NOWHERE, it is the node that should run the call but cannot
    now, or empty if there is no such node.
    """

    site: Site
    peer: str = ""


LOCAL = Place(Site.LOCAL)
NOWHERE = Place(Site.NOWHERE)


class Placement:
    """Chooses the node that runs each actor, by rendezvous hashing over the nodes that this node sees as live.

    Args:
        key: the mesh's hash key, at most 64 bytes. Nodes with different keys would choose different owners.

    Attributes:
        ceded: the actors and templates that this node leaves to its peers while it fetches its first state. The peers
            do not count its offers of them either.
    """

    __slots__ = ("_key", "ceded", "node")

    def __init__(self, node: str, key: bytes) -> None:
        self.node = node
        self._key = key
        self.ceded: frozenset[ActorAddress] = frozenset()

    def where(
        self,
        address: ActorAddress,
        *,
        state: StateKind,
        is_available: bool,
        has_local_host: bool,
        offering: Sequence[str],
        reachable: Collection[str],
    ) -> Place:
        """Returns the target for a call of this actor.

        Args:
            address: the actor.
            state: the kind of its state.
            is_available: another node may serve the opaque state while its owner is unreachable.
            has_local_host: a host on this node can run the actor.
            offering: the other live nodes that have a host for the actor.
            reachable: the peers to which a link is up.

        Returns:
            The same target for the same arguments, so that one caller's calls to one actor stay in order.
        """
        if state is StateKind.MERGED:
            if has_local_host:
                return LOCAL
            # Salting the hash with this node's name spreads the calls from different nodes over different peers.
            nearest = owner(address, (name for name in offering if name in reachable), self._key, self.node)
            return NOWHERE if nearest is None else Place(Site.PEER, nearest)
        candidates = [*offering, self.node] if has_local_host else offering
        first = owner(address, offering if self.cedes(address, offering) else candidates, self._key)
        if first is None or first == self.node:
            return LOCAL if first else NOWHERE
        if first in reachable:
            return Place(Site.PEER, first)
        if state is StateKind.OPAQUE and not is_available:
            return Place(Site.NOWHERE, first)
        first = owner(address, (name for name in candidates if name == self.node or name in reachable), self._key)
        if first == self.node:
            return LOCAL
        return NOWHERE if first is None else Place(Site.PEER, first)

    def winner(self, address: ActorAddress, nodes: Iterable[str]) -> str:
        """Returns the node that rendezvous hashing picks for an address; empty if there are no nodes."""
        return owner(address, nodes, self._key) or ""

    def owns(self, address: ActorAddress, offering: Sequence[str]) -> bool:
        """Whether the rendezvous hash picks this node as an actor's owner, among itself and the `offering` nodes."""
        return not self.cedes(address, offering) and owner(address, (*offering, self.node), self._key) == self.node

    def cedes(self, address: ActorAddress, offering: Sequence[str]) -> bool:
        """Whether this node leaves an actor to the `offering` nodes."""
        return bool(self.ceded) and bool(offering) and declared_as(address) in self.ceded


def owner(address: ActorAddress, nodes: Iterable[str], key: bytes, salt: str = "") -> str | None:
    """Returns the node with the highest weight for an actor; None if there are no nodes. Complexity: O(nodes).

    Source: Thaler and Ravishankar, rendezvous (highest random weight) hashing.
    """
    text = "\0".join((*address, salt, "")).encode("utf-8", "surrogatepass")
    best = max(((blake2b(text + node.encode(), digest_size=8, key=key).digest(), node) for node in nodes), default=None)
    return None if best is None else best[1]
