"""Operation ids: an update that was done under an id is not done again, so an `unknown` outcome can be retried safely.

The ids of a key's updates are an entry beside it, hidden from readers: an add-wins set of (id, until when), and for a
turn also its answer, which a repeat gets. It changes in the same event as the update, so every node that has the update
knows its id. An id is kept for OPERATION_ID_MS, or until OPERATION_IDS_PER_KEY_MAX newer ones of the same key push it
out. One update in PRUNE_EVERY removes ids that are over or too many, since that takes a look at each id; where no more
updates come, `expiry` does it.

A node knows the ids of the updates that it has. Retry at the node that the update was sent to, also after a restart, or
at a node that has its session token. Two nodes that lack each other's update both do it.
"""

from collections.abc import Collection, Iterable, Iterator
from typing import Final, NamedTuple, cast

from crdtmesh.crdts.core.clock import HybridClock
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.stores import KeyedDots
from crdtmesh.crdts.core.values import decode, encode, first_items_of
from crdtmesh.replication.errors import LimitExceeded, shown
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entry import EntryView

SEPARATOR: Final = "\0"
"""Parts a key from the rest of a name that a cell beside its entry has; keys of users do not hold it."""

CELL_MARK: Final = f"{SEPARATOR}expires{SEPARATOR}"
"""Between the key of an entry and its type: the name of the cell that says when it expires (`expiry`)."""

IDS_MARK: Final = f"{SEPARATOR}operations"
"""Ends the name of the entry that holds the operation ids of another one."""

IDS_TYPE: Final = "ORSet"

# Much longer than clients wait between a timeout and a retry.
OPERATION_ID_MS: Final = 600_000

# At about 60 bytes each they stay below the size at which an entry is worth a warning.
OPERATION_IDS_PER_KEY_MAX: Final = 1_024

OPERATION_ID_CHARS_MAX: Final = 128

# With OPERATION_IDS_PER_KEY_MAX of them an entry stays below half a megabyte, and most answers are far shorter.
ANSWER_BYTES_MAX: Final = 256


class Answer(NamedTuple):
    """The answer that was given under an operation id.

    Attributes:
        type_url, payload: the parts of an Any.
        stamp: of the write of an opaque state, in whose value the id is. Such an answer alone does not say that the
            operation counts: the value may have lost.
    """

    type_url: str = ""
    payload: bytes = b""
    stamp: bytes = b""


NO_ANSWER: Final = Answer()

PRUNE_EVERY: Final = 64
"""So many more ids than OPERATION_IDS_PER_KEY_MAX may be there."""

# Nodes that were apart bring more ids together than one of them keeps. So many go with each update, which stays small.
_REMOVED_AT_ONCE_MAX: Final = 256


def beside(key: EntryKey) -> EntryKey:
    """The entry that keeps the operation ids of another one, in its shard."""
    return EntryKey(key.system, f"{key.key}{IDS_MARK}", IDS_TYPE)


def check_operation_id(operation_id: str) -> None:
    """Refuses a malformed id.

    Raises:
        LimitExceeded: the id is empty or too long.
    """
    if not 0 < len(operation_id) <= OPERATION_ID_CHARS_MAX:
        raise LimitExceeded(
            f"an operation id of 1 to {OPERATION_ID_CHARS_MAX} characters expected, {shown(operation_id)} found"
        )


def kept_until_ms(clock: HybridClock, wall_ms: int) -> int:
    """Until when an id is kept that comes now.

    By a wall clock that was set back, and soon is right again, it would be over before it is repeated.
    """
    return clock.latest_ms(wall_ms) + OPERATION_ID_MS


def is_repeated(kept: EntryView | None, operation_id: str, *, wall_ms: int) -> bool:
    """Whether an id is kept, and not over.

    Complexity: O(ids), in the time of C for an id that is new.
    """
    return any(not each.stamp for each in _answers(kept, operation_id, wall_ms))


def answer_to(kept: EntryView | None, operation_id: str, *, wall_ms: int) -> Answer:
    """The answer under an id; of an opaque state the latest, since none follows one that counts."""
    return max(_answers(kept, operation_id, wall_ms), key=lambda each: (each.stamp, each), default=NO_ANSWER)


def _answers(kept: EntryView | None, operation_id: str, wall_ms: int) -> list[Answer]:
    text, encoded = encode(operation_id), _encoded(kept)
    if text not in b"".join(encoded):
        return []
    alike = [each for each in encoded if text in each]
    return [_answer(each) for until_ms, found, each in _ids(alike) if found == operation_id and until_ms > wall_ms]


def _answer(encoded: bytes) -> Answer:
    match decode(encoded):
        case (_, _, str(type_url), bytes(payload), bytes(stamp)):
            return Answer(type_url, payload, stamp)
    return NO_ANSWER


def noting(
    kept: EntryView | None, operation_id: str, *, answer: Answer = NO_ANSWER, wall_ms: int, until_ms: int
) -> list[Operation]:
    """The operations that add an id, and now and then remove those that are over or too many."""
    told = answer if any(answer) else ()
    added = Operation("add", ((operation_id, until_ms, *told),))
    encoded = _encoded(kept)
    is_full = len(encoded) >= OPERATION_IDS_PER_KEY_MAX + PRUNE_EVERY
    if not is_full and len(encoded) % PRUNE_EVERY:
        return [added]
    ids = sorted(_ids(encoded))
    over = sum(until_ms <= wall_ms for until_ms, _, _ in ids)
    if is_full:
        over = max(over, len(ids) + 1 - OPERATION_IDS_PER_KEY_MAX)
    removed = [Operation("remove", (decode(each),)) for _, _, each in ids[: min(over, _REMOVED_AT_ONCE_MAX)]]
    return [*removed, added]


def _encoded(kept: EntryView | None) -> Collection[bytes]:
    """The ids in their canonical bytes."""
    return () if kept is None else cast("KeyedDots", kept.store).keys


def _ids(encoded: Iterable[bytes]) -> Iterator[tuple[int, str, bytes]]:
    """Until when each id is kept, the id, and its element of the set."""
    for each in encoded:
        items = first_items_of(each, 2)
        if len(items) == 2 and isinstance(items[0], str) and isinstance(items[1], int):
            yield items[1], items[0], each
