"""Linearizable registers: plain values that are stored like opaque states, and written under the same ballots.

The first `compare_and_set` or `swap` makes a register linearizable, and all later changes of the entry need a ballot. A
removal writes None under a ballot, so that an older write that arrives late cannot resurrect the value.

    register    [LINEARIZABLE_URL, version and canonical bytes of the value, tags with stamps and operation ids]

A *version* combines the counter of the write's ballot with the write's number under that ballot. It increases with
every write, regardless of clocks. It keeps increasing even after a removal or expiry has erased the entry, because
voters remember the ballots that they promised.
"""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from crdtmesh.common.register_format import LINEARIZABLE_URL, VERSION_BYTES
from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.registers.register_lww import RegisterStore
from crdtmesh.replication.agreement.ballots import Ballot
from crdtmesh.replication.agreement.registers import current_state, plain
from crdtmesh.replication.state.entries.entry import EntryView
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.opaque_state import OpaqueState
from crdtmesh.runtime.state.state_lineage import NUMBER_BITS, Lineage

_NOTHING: Final = values.encode(None)


class RegisterValue(NamedTuple):
    """The content of a register as users see it.

    Attributes:
        value: the plain value, or None if the register is empty. An opaque state is [type URL, bytes, tags].
        version: the version of a linearizable register; 0 for other registers.
    """

    value: PlainValue
    version: int


def state_of(value: PlainValue, version: int) -> OpaqueState:
    """Converts a register's value and version to the format in which the states of actors are stored.

    A value that already has that format is an actor's state, and gets no version.

    Raises:
        InvalidValue: the value is not a plain value.
    """
    if opaque.is_state(value):
        return opaque.from_plain(value)
    return OpaqueState(LINEARIZABLE_URL, version.to_bytes(VERSION_BYTES, "big") + values.encode(value))


def found_in(stored: Any) -> RegisterValue:
    """Decodes the stored form of a register into its plain value and version."""
    value = plain(stored)
    return RegisterValue(
        value,
        0 if stored is value or stored[0] != LINEARIZABLE_URL else int.from_bytes(stored[1][:VERSION_BYTES], "big"),
    )


def current(entry: EntryView | None) -> tuple[PlainValue, Ballot | None]:
    """Returns a register's plain value, and the ballot under which it was written (None if there was none)."""
    stored = None if entry is None else opaque.current(entry.store)
    lineage = opaque.lineage_of(stored)
    value = None if entry is None or entry.is_hidden else plain(stored)
    return value, lineage.ballot if lineage.stamps else None


def live_lineage(entry: EntryView | None) -> Lineage:
    """Returns the metadata embedded in an actor's state; NO_LINEAGE if the state is absent, removed or expired."""
    stored = None if entry is None or entry.is_hidden else current_state(entry.store)
    return opaque.NO_LINEAGE if is_nothing(stored) else opaque.lineage_of(stored)


def is_nothing(stored: Any) -> bool:
    """Whether a register's stored value is absent or a removal marker."""
    match stored:
        case [str(type_url), bytes(data), Mapping()]:
            return type_url == LINEARIZABLE_URL and data[VERSION_BYTES:] == _NOTHING
    return stored is None


def version_of(ballot: Ballot, number: int) -> int:
    """Returns a register's version after a write: the ballot's counter, then the write's number in the low bits."""
    return ballot.counter << NUMBER_BITS | number


def ballot_in(store: RegisterStore) -> Ballot:
    """Returns the ballot of a register's current value. The next ballot must be higher.

    stored data: the first builds of 0.1.0 derived a value's version from the clock, not from the ballot. The
    ballot that such a version implies may be higher than the stored ballot, so the higher of the two is returned.
    """
    stored = current_state(store)
    ballot = opaque.lineage_of(stored).ballot
    match stored:
        case [str(type_url), bytes(data), Mapping()] if type_url == LINEARIZABLE_URL:
            version = int.from_bytes(data[:VERSION_BYTES], "big")
            return max(ballot, ballot._replace(counter=version >> NUMBER_BITS))
    return ballot
