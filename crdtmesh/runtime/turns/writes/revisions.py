"""Revisions: earlier states to which an actor with the tag `crdtmesh.revisions` can be restored.

When a turn replaces the state, the old state is saved as a revision, at most once per snapshot interval of the actor.
This corresponds to the snapshot that Spawn would have saved. Revisions are numbered from 1, and the current state has
no number. They are stored by number in the same map as the values that lost a write conflict, under the key of the
state. When the actor's limit is reached, the oldest revision is removed.
"""

from collections.abc import Mapping
from typing import Any, Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.opaque_state import OpaqueState

NUMBER_DIGITS_MAX: Final = 20
"""The number of a revision (a saved earlier state) must have fewer digits than this. 63 bits need at most 19."""

_PREFIX: Final = "revision "


def keep(siblings: Any, state: OpaqueState, most: int) -> list[Operation]:
    """Returns the operations that save a state as a new revision, and remove all but the latest `most` revisions.

    `siblings` is the current value of the map that stores the revisions.
    """
    numbers = _numbers(siblings)
    put = Operation("put", (f"{_PREFIX}{max(numbers, default=0) + 1}", opaque.to_plain(state)))
    surplus = max(0, len(numbers) + 1 - most)
    return [put, *(Operation("remove", (f"{_PREFIX}{number}",)) for number in numbers[:surplus])]


def number_in(payload: bytes) -> int:
    """Parses a decimal revision number. Returns 0, which no revision has, for invalid input."""
    return int(payload) if payload.isdigit() and len(payload) < NUMBER_DIGITS_MAX else 0


def all_of(siblings: Any) -> list[tuple[int, OpaqueState]]:
    """Returns an actor's saved earlier states (revisions) from the stored map `siblings`, numbered, oldest first."""
    return [(number, opaque.from_plain(siblings[f"{_PREFIX}{number}"])) for number in _numbers(siblings)]


def find(siblings: Any, number: int) -> OpaqueState | None:
    """Returns the saved earlier state with this revision number; None if the stored map `siblings` lacks it."""
    name = f"{_PREFIX}{number}"
    return opaque.from_plain(siblings[name]) if isinstance(siblings, Mapping) and name in siblings else None


def oldest(siblings: Mapping[str, Any]) -> str:
    """Returns the map key of the oldest revision; empty if there is none."""
    numbers = _numbers(siblings)
    return f"{_PREFIX}{numbers[0]}" if numbers else ""


def missing(siblings: Any, number: int, most: int) -> str:
    """Returns the error message for a missing revision, which says which revisions exist."""
    numbers = _numbers(siblings)
    if numbers:
        return f"revision {number} is not kept; the available revisions are {numbers[0]} to {numbers[-1]}"
    if most:
        return f"revision {number} is not kept, and the actor has no revisions yet"
    return f"revision {number} is not kept; set the actor's tag crdtmesh.revisions to the number to keep"


def _numbers(siblings: Any) -> list[int]:
    if not isinstance(siblings, Mapping):
        return []
    digits = [name.removeprefix(_PREFIX) for name in siblings if name.startswith(_PREFIX)]
    # Any client can write to the map, so keys that are not revisions are ignored.
    return sorted(int(text) for text in digits if text.isdecimal() and text.isascii() and len(text) < NUMBER_DIGITS_MAX)
