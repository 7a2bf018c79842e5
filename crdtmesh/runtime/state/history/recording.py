"""Recording: creates the events of a turn, for actors that are declared with a history.

An action may emit its own events (`ctx.emit`). If it emits none and changes the state, the call itself is the event. A
history therefore shows which caller made each change, and when.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.replication.agreement.ballots import NO_BALLOT, Ballot
from crdtmesh.runtime.state.history.events import Event
from crdtmesh.runtime.state.history.tail import Tail
from crdtmesh.runtime.state.state_lineage import Lineage

UPDATED: Final = "crdtmesh.update"
"""The action name of an event for a change that bypassed the actor's handlers, such as `State.Update`."""

EVENT_BYTES_MAX: Final = 32 * 1024
"""The largest payload of a history event.

It must be small, because the latest events, about 80 in the worst case, are embedded in every write of the state.
"""


class Emitted(NamedTuple):
    """An event that an action emits: its kind, and the fields of a protobuf Any."""

    name: str
    type_url: str
    payload: bytes


class BaseSnapshot(NamedTuple):
    """An actor's state after event number `place`, as a protobuf Any. It replaces the events up to that number."""

    place: int
    type_url: str
    data: bytes


def plain_event(type_url: str, data: bytes) -> Emitted:
    """Returns the event that records a call's argument or a state. A payload that is too large is omitted."""
    return Emitted("", type_url, data) if len(data) <= EVENT_BYTES_MAX else Emitted("", "", b"")


def recorded(
    lineage: Lineage,
    call: tuple[str, str, bytes],
    emitted: Sequence[Emitted],
    *,
    caller: str,
    ballot: Ballot,
    wall_ms: int,
) -> Lineage:
    """Appends a turn's history events to the metadata that is embedded in the actor's state (`Lineage`).

    Args:
        lineage: the lineage of the state that the turn saw.
        call: the action, and the type URL and bytes of its argument.
        emitted: the events that the action emitted. If there are none, the call is recorded as the event.
        caller: the caller's display name.
        ballot: the activation's ballot. Its counter becomes the generation of a new history.

    Raises:
        InvalidOperation: an emitted event is too large. A call's argument that is too large is omitted instead.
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
    tail = lineage.events if lineage.events.last else Tail(life=ballot.counter)
    return lineage.with_events(tail.followed_by(events))
