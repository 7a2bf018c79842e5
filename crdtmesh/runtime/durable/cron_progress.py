"""Ticks: up to when the ticks of schedules were taken, many schedules in one value.

Ten thousand schedules of one minute are due at one moment, and a value for each would take ten thousand agreements. So
those of an actor, with all its instances, share `CRON_BUCKETS` values, *books*: one write takes the ticks of a book.

    name     state key of the declared actor, CRON_MARK, number of the book
    value    for each schedule: hash of its key, its latest tick that was taken, the latest one that left a call
"""

import struct
from collections.abc import Mapping
from hashlib import blake2b
from typing import Final, NamedTuple

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.operation_ids import SEPARATOR
from crdtmesh.runtime.address import ActorAddress, address_of, declared_as, state_key
from crdtmesh.runtime.definition import OPAQUE_TYPE
from crdtmesh.runtime.state.durable_calls import turn_name

CRON_MARK: Final = f"{SEPARATOR}cron{SEPARATOR}"
"""Between the key of an actor's state and the name of a schedule, or the number of a book."""

CRON_BUCKETS: Final = 64
"""More: smaller values. Fewer: fewer writes. Of 10,000 schedules one has 156, in 4 kB."""

_NUMBER_DIGITS: Final = 2
_NAME_BYTES: Final = 8
_RECORD: Final = struct.Struct(f">{_NAME_BYTES}sQQ")


class CronProgress(NamedTuple):
    """How far a schedule is.

    Attributes:
        last_ms: the latest tick that was taken, in Unix milliseconds.
        call_ms: the latest one that left a call.
    """

    last_ms: int = 0
    call_ms: int = 0


NO_PROGRESS: Final = CronProgress()


def actor_of(key: EntryKey) -> ActorAddress:
    """Whose schedule, or whose book, is kept under a key."""
    return address_of(key.system, key.key.partition(CRON_MARK)[0])


def name_in_book(schedule: EntryKey) -> bytes:
    """The name of a schedule in its book."""
    return blake2b(schedule.key.encode(), digest_size=_NAME_BYTES).digest()


def book_of(schedule: EntryKey) -> EntryKey:
    """The book that has the ticks of a schedule."""
    number = name_in_book(schedule)[0] % CRON_BUCKETS
    declared = state_key(declared_as(actor_of(schedule)))
    return EntryKey(schedule.system, f"{declared}{CRON_MARK}{number:0{_NUMBER_DIGITS}x}", OPAQUE_TYPE)


def is_book(key: EntryKey) -> bool:
    """Whether an entry under CRON_MARK is a book, and no schedule."""
    return len(key.key.rpartition(SEPARATOR)[2]) == _NUMBER_DIGITS


def keeper_of(book: EntryKey) -> ActorAddress:
    """An address whose owner writes a book: one of the nodes that have a host of the actor, another one for each."""
    actor = actor_of(book)
    return ActorAddress(book.system, book.key.rpartition(SEPARATOR)[2], actor.name)


def tick_name(schedule: EntryKey, tick_ms: int) -> str:
    """The operation id of a tick's call: the same at any node that takes the tick."""
    return turn_name((schedule.system, schedule.key), str(tick_ms))


def read_book(value: object) -> dict[bytes, CronProgress]:
    """The taken ticks that `written_book` has written; nothing for any other value."""
    if not isinstance(value, bytes) or len(value) % _RECORD.size:
        return {}
    return {name: CronProgress(last_ms, call_ms) for name, last_ms, call_ms in _RECORD.iter_unpack(value)}


def written_book(taken: Mapping[bytes, CronProgress]) -> bytes:
    """The value of a book."""
    return b"".join([_RECORD.pack(name, *each) for name, each in taken.items()])
