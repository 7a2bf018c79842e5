"""Events that a runtime reports to its driver."""

from typing import NamedTuple

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.messages import CallFailure, HostId


class OffersChanged(NamedTuple):
    """`Runtime.offers` gives something else now: publish it."""


class PeerRejected(NamedTuple):
    """A peer's message was not understood; nothing was changed."""

    peer: str
    reason: str


class StateConflict(NamedTuple):
    """An opaque state had been written at two places at once; the values that were not kept were put aside.

    Attributes:
        actor: whose state.
        losers: how many values were put aside.
    """

    actor: ActorAddress
    losers: int


class DefinitionsConflict(NamedTuple):
    """Hosts declare one actor as different things.

    Attributes:
        hosts: those of this node that are to be told.
    """

    actor: ActorAddress
    hosts: tuple[HostId, ...]
    message: str


class TurnAbandoned(NamedTuple):
    """A host did not end a turn long after its deadline; the actor was taken from it, and begins anew.

    Attributes:
        actor: whose turn.
        hosts: the one that is to be told.
    """

    actor: ActorAddress
    hosts: tuple[HostId, ...]
    message: str


class OneWayCallFailed(NamedTuple):
    """A call that nobody waits for has failed: an effect, a message of a channel, a timer's, or one for later.

    Attributes:
        actor: whom the call was for.
        action: its name.
        failure: how it failed.
    """

    actor: ActorAddress
    action: str
    failure: CallFailure


Event = OffersChanged | DefinitionsConflict | TurnAbandoned | PeerRejected | StateConflict | OneWayCallFailed
