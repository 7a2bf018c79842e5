"""Founder: decides when a new node founds a mesh, and when one that was alone gives way to another.

A new node looks for others first. It founds a mesh when it has found no node of another mesh, nor a new node before it
by name. That saves the calls of machines that are started together; safety does not rest on it, since a look can miss
others. It rests on the rule by which one of two meshes gives way (`crdtmesh.replication.quorum.bootstrap_status`).

Both sides of a new link know by the hellos which one that is. It ends the link before any state has passed, and all its
other links; then it gives way, and dials again.

A node that was invited founds no mesh, and joins no single node but the one that invited it:

    n0 gave the seat to anna, invites n1 and n2, and is off. They find each other, and would be a mesh of several, to
    which n0 gives way.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Sequence
from typing import Final

from crdtmesh.config.settings import NodeConfig
from crdtmesh.engine.engine import Engine
from crdtmesh.node.voting.invitation import Invitation
from crdtmesh.observability import logs
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.quorum.bootstrap_status import INVITED, SEVERAL, BootstrapStatus, standing_in

_LOG: Final = logging.getLogger(__name__)

# Discovery asks at once and after a second; other nodes answer within some 100 ms.
DISCOVERY_WAIT_S: Final = 1.25

# A node with a join list is more patient: the others may be far away, or busy.
CONTACT_S: Final = 3.0

# A node without a join list that has found no others by then is ready without their state.
REACH_S: Final = 0.5

# A member that is known and gets no link may be behind a closed port, or just gone: others take it for dead by then.
UNLINKED_S: Final = 10.0

_AGAIN_S: Final = 0.05
_SELDOM_S: Final = 1.0


def look_s(config: NodeConfig) -> float:
    """For how long a node of these settings looks for others before it founds a mesh."""
    if config.join:
        return CONTACT_S
    return 0.0 if config.discovery in ("none", "static") else DISCOVERY_WAIT_S


class Bootstrapper:
    """Founds a mesh for this node, or has it join another one.

    Args:
        relink: ends all links, and dials again.
        invitation: by which this node came.
        look_s: for how long to look for others; 0 when there is no way to find them.
        is_empty: this node has started without state.

    Attributes:
        values_given: how many values this node had agreed on alone when it gave way.
    """

    def __init__(
        self,
        engine: Engine,
        node: str,
        *,
        relink: Callable[[], None],
        invitation: Invitation | None = None,
        look_s: float = DISCOVERY_WAIT_S,
        is_empty: bool = True,
    ) -> None:
        self.values_given = 0
        self._engine = engine
        self._founding = engine.replica.founding
        self._node = node
        self._peers: Callable[[], Collection[str]] = tuple
        self._relink = relink
        self._invitation = invitation or Invitation()
        self._look_s = look_s
        self._awaits_state = is_empty
        self._linked: dict[str, BootstrapStatus] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._began_s: float | None = None
        self._gives_way = False

    @property
    def standing(self) -> BootstrapStatus:
        """The mesh that this node is of."""
        found = self._founding.standing()
        return INVITED if found.is_new and self._invitation.by else found

    def begin(self, peers: Callable[[], Collection[str]]) -> None:
        """Membership looks for others from here on; `peers` gives the members that it knows."""
        self._peers = peers
        self._begin()

    def _begin(self) -> None:
        self._began_s = asyncio.get_running_loop().time()
        if self._invitation.by and self._founding.is_founder and self.standing.step < SEVERAL:
            self._give_way(self._invitation.by)
        else:
            self._look()

    def close(self) -> None:
        """Ends the look for others."""
        if self._timer is not None:
            self._timer.cancel()

    def go_on_without(self, name: str) -> None:
        """An operator says that a node is gone for good."""
        if name == self._invitation.by:
            self._invitation.forget()
            self._look()

    # --- for `status`

    @property
    def awaited(self) -> list[str]:
        """The peers without which this node, which is new, founds no mesh; sorted."""
        if not self.standing.is_new or self._looked_s < self._look_s:
            return []
        return [self._invitation.by] if self._invitation.by else sorted(self._unlinked)

    @property
    def awaits_state(self) -> bool:
        """Whether this node, which started without state, still lacks that of the others that it has reached."""
        if self._awaits_state and self._began_s is not None:
            self._awaits_state = not self._founding.has_first_state and self._may_get_state()
        return self._awaits_state

    async def stated(self, *, is_stopping: Callable[[], bool]) -> None:
        """Returns when there is no state to wait for, or the node is to stop."""
        while self.awaits_state and not is_stopping():  # noqa: ASYNC110 - state that comes tells nobody
            await asyncio.sleep(_AGAIN_S)

    def _may_get_state(self) -> bool:
        if self._looked_s < (self._look_s if self._look_s > DISCOVERY_WAIT_S else min(self._look_s, REACH_S)):
            return True
        if any(not theirs.is_new for theirs in self._linked.values()) or not self.standing.is_new:
            return True
        return self._looked_s < UNLINKED_S and bool(self._unlinked)

    # --- links

    def capabilities(self) -> Sequence[str]:
        """The capabilities for the hello of a link."""
        return self.standing.capabilities()

    def meets(self, peer: str, capabilities: Sequence[str]) -> str:
        """Takes the capabilities in a peer's hello; why there can be no link yet, or an empty text."""
        theirs, own = standing_in(capabilities), self.standing
        if own.yields_to(theirs):
            if self._founding.is_founder:
                if not self._gives_way:
                    self._gives_way = True
                    asyncio.get_running_loop().call_soon(self._give_way, peer)
                return "this node joins the mesh of the other one first"
            # It has the state of a single node, which decides for both. That one's mesh may have grown meanwhile.
            if theirs.step < SEVERAL or any(own.founder == each.founder for each in self._linked.values()):
                return f"{own.founder!r} joins the mesh of the other one first"
        if own == INVITED != theirs and theirs.step < SEVERAL and peer != self._invitation.by:
            return f"this node waits for {self._invitation.by!r:.64}, which invited it"
        self._linked[peer] = theirs
        return ""

    def parted(self, peer: str) -> None:
        """A link is down."""
        self._linked.pop(peer, None)

    # --- inside

    @property
    def _looked_s(self) -> float:
        return 0.0 if self._began_s is None else asyncio.get_running_loop().time() - self._began_s

    @property
    def _unlinked(self) -> set[str]:
        return {*self._peers()} - self._linked.keys() - {self._node}

    def _give_way(self, peer: str) -> None:
        self._gives_way = False
        try:
            values = self._engine.give_way()
        except ReplicationError as error:
            logs.event(_LOG, logging.ERROR, "mesh.not_joined", peer=peer, reason=str(error))
            return
        self.values_given += values
        logs.event(_LOG, logging.INFO, "mesh.given_way", peer=peer, values=values)
        self._relink()
        self._begin()

    def _look(self) -> None:
        self.close()
        if not self.standing.is_new:
            if not self._founding.is_founder:
                self._invitation.forget()
            return
        if self._is_first():
            try:
                self._engine.found()
            except ReplicationError as error:
                logs.event(_LOG, logging.ERROR, "mesh.not_founded", reason=str(error))
            else:
                logs.event(_LOG, logging.INFO, "mesh.founded", node=self._node)
            return
        again_s = _AGAIN_S if self._looked_s < 2 * DISCOVERY_WAIT_S else _SELDOM_S
        self._timer = asyncio.get_running_loop().call_later(again_s, self._look)

    def _is_first(self) -> bool:
        """Whether no other node is known that has a mesh, or is to found one."""
        looked_s = self._looked_s
        if self._invitation.by or looked_s < self._look_s:
            return False
        if looked_s < UNLINKED_S and self._unlinked:
            return False
        return all(theirs == INVITED or (theirs.is_new and self._node < peer) for peer, theirs in self._linked.items())
