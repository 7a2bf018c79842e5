"""Agreed values: plain values that all voters agree on, kept as an opaque state is and written under the same ballots.

`compare_and_set` and `swap` make one of a register, and every later change of the entry goes by a ballot too. None
stands for nothing: a removal is a write with a stamp, so that an older write that arrives late is not back.

    register    [AGREED_URL, version and canonical bytes of the value, tags with stamps and operation ids]

A *version* is made of the stamp of its write: the counter of the ballot, and the number of the write under it. So it
grows with each write, regardless of the clocks, also past a removal or an expiry of which nothing is left: voters keep
their promises of ballots.
"""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.registers.register_lww import RegisterStore
from crdtmesh.replication.agreement.ballots import Ballot
from crdtmesh.replication.agreement.registers import AGREED_URL, VERSION_BYTES, current_state, plain
from crdtmesh.replication.state.entry import EntryView
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.opaque_state import OpaqueState
from crdtmesh.runtime.state.state_lineage import NUMBER_BITS, Lineage

_NOTHING: Final = values.encode(None)


class RegisterValue(NamedTuple):
    """The content of a register, as a user means it.

    Attributes:
        value: plain; an opaque state as type URL, bytes and tags; None for nothing.
        version: of an agreed value; 0 for any other.
    """

    value: PlainValue
    version: int


def state_of(value: PlainValue, version: int) -> OpaqueState:
    """The form in which an agreed value is kept; that of an actor's state for one that is written out as such.

    Raises:
        InvalidValue: it is no plain value.
    """
    if opaque.is_state(value):
        return opaque.from_plain(value)
    return OpaqueState(AGREED_URL, version.to_bytes(VERSION_BYTES, "big") + values.encode(value))


def found_in(kept: Any) -> RegisterValue:
    """The plain value and the version that the value of a register stands for."""
    value = plain(kept)
    return RegisterValue(
        value, 0 if kept is value or kept[0] != AGREED_URL else int.from_bytes(kept[1][:VERSION_BYTES], "big")
    )


def current(entry: EntryView | None) -> tuple[PlainValue, Ballot | None]:
    """The plain value of a register, and the ballot under which it was written; None for one without a ballot."""
    kept = None if entry is None else opaque.current(entry.store)
    history = opaque.lineage_of(kept)
    value = None if entry is None or entry.is_hidden else plain(kept)
    return value, history.ballot if history.stamps else None


def standing_history(entry: EntryView | None) -> Lineage:
    """The history of a state that is there; none of one that was removed, or is over."""
    kept = None if entry is None or entry.is_hidden else current_state(entry.store)
    return opaque.NO_LINEAGE if is_nothing(kept) else opaque.lineage_of(kept)


def is_nothing(kept: Any) -> bool:
    """Whether the value of a register is none, or says that there is none any more."""
    match kept:
        case [str(type_url), bytes(data), Mapping()]:
            return type_url == AGREED_URL and data[VERSION_BYTES:] == _NOTHING
    return kept is None


def version_of(ballot: Ballot, number: int) -> int:
    """The version of the write with this number under a ballot."""
    return ballot.counter << NUMBER_BITS | number


def ballot_in(store: RegisterStore) -> Ballot:
    """The ballot that the value in a register shows; the next one has to be above it.

    Nodes of commit afffa618 make versions by the time, which may be above the ballot of the write.
    """
    kept = current_state(store)
    ballot = opaque.lineage_of(kept).ballot
    match kept:
        case [str(type_url), bytes(data), Mapping()] if type_url == AGREED_URL:
            version = int.from_bytes(data[:VERSION_BYTES], "big")
            return max(ballot, ballot._replace(counter=version >> NUMBER_BITS))
    return ballot
