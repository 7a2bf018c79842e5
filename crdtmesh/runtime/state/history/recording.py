"""Recording: makes events of turns, for actors that are declared with a history.

An action may emit its own events (`ctx.emit`). Where it does not, its call is an event if it changed the state: so
a history says which caller made which change, and when.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.replication.agreement.ballots import NO_BALLOT, Ballot
from crdtmesh.runtime.state.history.events import Event
from crdtmesh.runtime.state.history.tail import Tail
from crdtmesh.runtime.state.state_lineage import Lineage

EVENTS_MAX: Final = 1_024
"""Events of one turn: as many as it may have effects."""

UPDATED: Final = "crdtmesh.update"
"""In the place of an action: somebody has changed the state of the actor beside it, by `State.Update` say."""

EVENT_BYTES_MAX: Final = 32 * 1024
"""Of the payload of one event. The latest events are in each write of the state: some 80 of them in the worst case."""

UPGRADE_NEEDED: Final = (
    "keeps a history, which older nodes would lose: update those that crdtmesh status names; nothing was changed"
)
"""Why such an actor does nothing while a node of an older version is there."""


class Emitted(NamedTuple):
    """An event that an action emits: its kind, and the parts of an Any that nobody here reads."""

    name: str
    type_url: str
    payload: bytes


class BaseSnapshot(NamedTuple):
    """The state that the events up to a place had led to: the parts of an Any."""

    place: int
    type_url: str
    data: bytes


def plain_event(type_url: str, data: bytes) -> Emitted:
    """The event that is a call, or a state: the parts of an Any, or nothing of one that is too large."""
    return Emitted("", type_url, data) if len(data) <= EVENT_BYTES_MAX else Emitted("", "", b"")


def recorded(
    history: Lineage,
    call: tuple[str, str, bytes],
    emitted: Sequence[Emitted],
    *,
    caller: str,
    ballot: Ballot,
    wall_ms: int,
) -> Lineage:
    """The history of a state with the events of one more turn.

    Args:
        history: of the state that the turn saw.
        call: action, and the parts of its argument.
        emitted: by the action; without any the call is the event.
        caller: as people read it.
        ballot: of the activation: it names a history that begins.

    Raises:
        InvalidOperation: an event is too long. The argument of a call that is, is left out.
    """
    assert ballot is not NO_BALLOT
    action, type_url, payload = call
    events: list[Event] = []
    for name, kind, said in emitted or (plain_event(type_url, payload),):
        if len(said) > EVENT_BYTES_MAX:
            raise InvalidOperation(
                f"an event of more than {EVENT_BYTES_MAX} bytes; emit what has changed, and not the state"
            )
        events.append(Event(wall_ms, caller, action, name, kind, said))
    tail = history.events if history.events.last else Tail(life=ballot.counter)
    return history.with_events(tail.followed_by(events))
