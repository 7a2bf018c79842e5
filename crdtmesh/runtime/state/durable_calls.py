"""Kept calls: a call that a turn asks for, for later or for sure, is written in the event that writes the turn's state.

A node may be killed between any two commits. Kept by a commit of its own, a call could be missing beside the state that
its turn left. The caller would repeat under its operation id and hear "done", and nobody would make the call. So

1. the calls that a turn leaves are part of its write: beside a replicated state (`replication.state.durable_calls`),
   and inside the value of an opaque one that voters agree on (`state_lineage`), which takes its calls along if it
   loses;
2. a call leaves the value only when a majority has confirmed it;
3. the event that takes it out of the value puts it beside the state, from where it is made (`durable.scheduler`);
4. callers wait for that event, also those that repeat a call that was done. So nobody has to wake an actor whose node
   died: the next activation moves out the calls that it finds;
5. each call has an operation id, made of its turn and of its request: a call that is moved out twice, or made twice,
   has one effect.

`tests/property/kept_call_model.py` tries these rules in all orders of steps, and shows the failure without each.

A call has a *kind*, which gives its origin and the meaning of its end. Another kind joins by a name in `CallKind`: the
facts that it needs of its calls stand in `CallDetails`, `durable.scheduled_calls` keeps the calls,
`durable.scheduler` makes them and gives them up, and `durable.dead_letters` has the reason for a week.
"""

import enum
from collections.abc import Iterable, Mapping, Sequence
from hashlib import blake2b
from types import MappingProxyType
from typing import Any, Final, NamedTuple

from crdtmesh.common.call_metadata import CALL_ID_CHARS_MAX, CALL_ID_METADATA
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue, decode
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.durable_calls import BLOCK_TYPE, beside
from crdtmesh.replication.update import Part

_TURN_BYTES = 12
_CALL_BYTES = 8

DELAY_MS_MAX: Final = 100 * 366 * 24 * 3_600_000

CANCEL_COMMAND: Final = "\x1fcancel"
"""The action of the outbox call by which a turn cancels calls. Its payload lists their keys."""


class CallKind(enum.StrEnum):
    """The origin of a kept call, as lists of calls show it."""

    CALL = "call"
    """A turn or a client asked for it, for later or for sure."""
    TIMER = "timer"
    SCHEDULE = "schedule"
    JOB = "job"
    MESSAGE = "message"
    EVENT = "event"
    """An actor that follows others does not take it."""


ASKED_NOTE: Final = "asked_ms"
"""Among the notes of a call that is due by every clock: when it was asked for, in Unix milliseconds."""


class CallDetails(NamedTuple):
    """The facts kept of a call beside its actor's input. Older nodes skip calls that have any of them.

    Attributes:
        kind: the origin of the call.
        by: the caller that asked for it, where that was no actor.
        notes: the facts that its kind has to know when it ends.
    """

    kind: CallKind = CallKind.CALL
    by: str = ""
    notes: Mapping[str, PlainValue] = MappingProxyType({})


NOTHING: Final = CallDetails()

ANSWERS: Final = "answers"
"""The note of a message that names the publisher's action which is called with the listener's answer."""


class DurableCall(NamedTuple):
    """A call as a turn leaves it.

    Attributes:
        at_ms: when it is due, in Unix milliseconds.
        name: its operation id.
        call: the value that `plain` makes of it; for a message the key of its block, and its element there.
    """

    at_ms: int
    name: str
    call: PlainValue

    @property
    def place(self) -> str:
        """Its name beside the state."""
        return place_of(self.at_ms, self.name)

    def part(self, state: EntryKey) -> Part:
        """The change that puts it beside a state."""
        match self.call:
            case (str(block), message):
                return EntryKey(state.system, block, BLOCK_TYPE), [Operation("add", (message,))]
        return beside(state, self.place), [Operation("set", (self.call,))]


def place_of(at_ms: int, name: str) -> str:
    """The name of a call beside the state that it was left with."""
    return f"{at_ms:016x}\x1f{name}"


def parts_beside(state: EntryKey, calls: Iterable[DurableCall]) -> list[Part]:
    """The changes that put calls beside a state, one for each entry."""
    found: dict[EntryKey, list[Operation]] = {}
    for call in calls:
        key, operations = call.part(state)
        found.setdefault(key, []).extend(operations)
    return list(found.items())


def plain(
    actor: Sequence[str],
    action: str,
    type_url: str,
    payload: bytes,
    metadata: Mapping[str, str],
    caller: Sequence[str] | None,
    about: CallDetails = NOTHING,
) -> PlainValue:
    """A call as a value, which `durable.scheduled_calls` reads."""
    call = [list(actor), action, type_url, payload, dict(metadata), None if caller is None else list(caller)]
    return call if about == NOTHING else [*call, [about.kind.value, about.by, dict(about.notes)]]


def about_in(value: Any) -> CallDetails:
    """The facts that `plain` has written about a call; a kind that a newer version has is read as a plain call."""
    match value:
        case (str(kind), str(by), Mapping() as notes):
            return CallDetails(next((each for each in CallKind if each == kind), CallKind.CALL), by, notes)
    return NOTHING


def problem_of(at_ms: int, metadata: Mapping[str, str], *, wall_ms: int) -> str:
    """Returns why a call with this due time and metadata cannot be stored; empty if it can."""
    if at_ms > wall_ms + DELAY_MS_MAX:
        return "the due time of a call may be at most 100 years ahead"
    call_id = metadata.get(CALL_ID_METADATA)
    if call_id is not None and not (0 < len(call_id) <= CALL_ID_CHARS_MAX and call_id.isprintable()):
        return f"a call id must have 1 to {CALL_ID_CHARS_MAX} printable characters, got {call_id[:64]!r}"
    return ""


def is_named(call: DurableCall, system: str, call_id: str) -> bool:
    """Whether an outbox call goes to an actor of this system, and has this id from its caller."""
    match call.call[:5] if isinstance(call.call, list | tuple) else None:
        case ((str(target), _, _), _, _, _, Mapping() as metadata):
            return target == system and metadata.get(CALL_ID_METADATA) == call_id
    return False


def cancelled_keys(payload: bytes) -> list[EntryKey]:
    """Returns the keys in the payload of a `CANCEL_COMMAND`."""
    try:
        keys: Any = decode(payload)
        return [EntryKey(str(system), str(key), str(type_name)) for system, key, type_name in keys]
    except (CodecError, TypeError, ValueError):
        return []


def turn_name(actor: Sequence[str], operation: str) -> str:
    """The prefix of the names of all calls that a turn leaves; the same when the turn is repeated.

    Args:
        actor: the actor whose turn it is.
        operation: its operation id, or a text that no other turn has.
    """
    return blake2b("\0".join((*actor, operation)).encode(), digest_size=_TURN_BYTES).hexdigest()


def call_name(turn: str, number: int, actor: Sequence[str], action: str, payload: bytes) -> str:
    """The operation id of a call: another one if a repeated turn asks for something else in its place."""
    asked = "\0".join((str(number), *actor, action)).encode()
    return f"{turn}-{blake2b(asked + payload, digest_size=_CALL_BYTES).hexdigest()}"
