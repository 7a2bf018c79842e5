"""Held ids: the operation ids that an opaque state keeps for as long as their stored work can run again.

Such an id is also in its ordinary window (`state_lineage`), from which time or other calls may remove it. Its *hold*
names the work, the *owner*, and counts only for calls of that work, so a later task may reuse an operation id.

The holds precede the other ids, in items of the same size. Their times are in the past, so version 0.5.0 takes them for
expired ids, and drops them all with its next write:

    header    since (4 bytes), "<held:" or, once a hold was displaced, "<lost:", number of holds (2)
    a hold    time (4), owner (8), zeros (4), hash of the id (8)
"""

from collections.abc import Callable
from typing import Final, NamedTuple

from crdtmesh.replication.state.operation_ids import SOURCE_MODULUS

HELD_MAX: Final = 2_048
"""The most holds of one state: 48 KiB, like its pins. It exceeds an actor's waiting routes plus its tasks in flight."""

# How many holds one write checks. Each write adds at most one, so few holds of ended work remain.
_CHECKED_PER_WRITE: Final = 8

_NAME: Final = b"<held:"
_DISPLACED_NAME: Final = b"<lost:"
_TIME_BYTES: Final = 4
_ITEM_BYTES: Final = 12
_HOLD_BYTES: Final = 2 * _ITEM_BYTES


class HeldIds(NamedTuple):
    """The holds of one state.

    Attributes:
        since_s: no hold of unfinished work is missing that was made after this Unix second.
        holds: the encoded holds, oldest first.
        has_displaced: `since_s` is the time of a displaced hold, and not that of the last route of version 0.5.0.
    """

    since_s: int
    holds: bytes = b""
    has_displaced: bool = False

    def has(self, owner: bytes, id_hash: bytes) -> bool:
        """Whether this work has applied the id."""
        return owner + bytes(_TIME_BYTES) + id_hash in self.holds

    def owners(self) -> list[bytes]:
        """Returns the owner of each hold."""
        starts = range(0, len(self.holds), _HOLD_BYTES)
        return [self.holds[start + _TIME_BYTES : start + _ITEM_BYTES] for start in starts]

    def is_complete_since(self, since_ms: int) -> bool:
        """Whether every id that unfinished work has applied since this time is held."""
        return (self.since_s + SOURCE_MODULUS) * 1_000 <= since_ms

    @property
    def is_full(self) -> bool:
        """Whether a further hold displaces the oldest."""
        return len(self.holds) >= HELD_MAX * _HOLD_BYTES

    def swept(self, can_run: Callable[[bytes], bool], write_number: int) -> "HeldIds":
        """Checks a few holds, which vary with the write's number, and drops those whose work has ended."""
        size_bytes = _CHECKED_PER_WRITE * _HOLD_BYTES
        start = 0 if len(self.holds) <= size_bytes else write_number * size_bytes % len(self.holds)
        end = min(start + size_bytes, len(self.holds))
        checked = [self.holds[place : place + _HOLD_BYTES] for place in range(start, end, _HOLD_BYTES)]
        kept = [hold for hold in checked if can_run(hold[_TIME_BYTES:_ITEM_BYTES])]
        return HeldIds(self.since_s, b"".join([self.holds[:start], *kept, self.holds[end:]]), self.has_displaced)

    def added(self, owner: bytes, id_hash: bytes, now_ms: int) -> "HeldIds":
        """Adds a hold. If the list is full, the oldest is displaced, and `since_s` records that."""
        since_s, holds = self.since_s, self.holds
        if self.is_full:
            since_s = max(since_s, int.from_bytes(holds[:_TIME_BYTES], "big"))
            holds = holds[_HOLD_BYTES:]
        holds = b"".join([holds, _encoded_time(now_ms // 1_000), owner, bytes(_TIME_BYTES), id_hash])
        return HeldIds(since_s, holds, self.has_displaced or self.is_full)

    def encoded(self) -> bytes:
        """Returns the bytes that precede the state's other ids."""
        count = len(self.holds) // _HOLD_BYTES
        name = _DISPLACED_NAME if self.has_displaced else _NAME
        return _encoded_time(self.since_s) + name + count.to_bytes(2, "big") + self.holds


def split_held(operations: bytes) -> tuple[HeldIds | None, bytes]:
    """Splits a state's ids into its holds and the rest. The holds are None if the state has never had any."""
    if not operations.startswith((_NAME, _DISPLACED_NAME), _TIME_BYTES):
        return None, operations
    end = _ITEM_BYTES + int.from_bytes(operations[_TIME_BYTES + len(_NAME) : _ITEM_BYTES], "big") * _HOLD_BYTES
    since_s = int.from_bytes(operations[:_TIME_BYTES], "big")
    has_displaced = operations.startswith(_DISPLACED_NAME, _TIME_BYTES)
    return HeldIds(since_s, operations[_ITEM_BYTES:end], has_displaced), operations[end:]


def _encoded_time(second: int) -> bytes:
    # Rounded down, because the remainder names an id's source, and version 0.5.0 keeps the expired ids of jobs.
    return (second - second % SOURCE_MODULUS).to_bytes(_TIME_BYTES, "big")
