"""Revisions: earlier states of an actor with the tag `crdtmesh.revisions`, from which it can start again.

A revision is a state that stood when a later turn replaced it, at most one for each snapshot interval of the actor:
the snapshot that Spawn would have saved. Revisions are numbered from 1, the newest state of all has no number yet. They
are kept beside the losers, under the key of the state, in a map from their number to their value; the oldest goes when
there are as many as the actor wants.
"""

from collections.abc import Mapping
from typing import Any, Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.opaque_state import OpaqueState

NUMBER_DIGITS_MAX: Final = 20
"""A revision is a 63-bit number, in fewer digits than this."""

_PREFIX: Final = "revision "


def keep(kept: Any, state: OpaqueState, most: int) -> list[Operation]:
    """The operations that make this state the latest revision, and remove the oldest beyond `most`."""
    numbers = _numbers(kept)
    put = Operation("put", (f"{_PREFIX}{max(numbers, default=0) + 1}", opaque.to_plain(state)))
    return [put, *(Operation("remove", (f"{_PREFIX}{number}",)) for number in numbers[: len(numbers) + 1 - most])]


def number_in(payload: bytes) -> int:
    """The number of a revision, in digits; 0, which none has, for anything else."""
    return int(payload) if payload.isdigit() and len(payload) < NUMBER_DIGITS_MAX else 0


def all_of(kept: Any) -> list[tuple[int, OpaqueState]]:
    """All that are kept, by number."""
    return [(number, opaque.from_plain(kept[f"{_PREFIX}{number}"])) for number in _numbers(kept)]


def find(kept: Any, number: int) -> OpaqueState | None:
    """The state of that number; None when it is not kept."""
    name = f"{_PREFIX}{number}"
    return opaque.from_plain(kept[name]) if isinstance(kept, Mapping) and name in kept else None


def oldest(kept: Mapping[str, Any]) -> str:
    """The name of the oldest revision; empty when there is none."""
    numbers = _numbers(kept)
    return f"{_PREFIX}{numbers[0]}" if numbers else ""


def missing(kept: Any, number: int, most: int) -> str:
    """Why a revision is not there, and which revisions could be asked for."""
    numbers = _numbers(kept)
    if numbers:
        return f"revision {number} is not kept; the available revisions are {numbers[0]} to {numbers[-1]}"
    if most:
        return f"revision {number} is not kept, and the actor has no revisions yet"
    return f"revision {number} is not kept; set the actor's tag crdtmesh.revisions to the number to keep"


def _numbers(kept: Any) -> list[int]:
    if not isinstance(kept, Mapping):
        return []
    digits = [name.removeprefix(_PREFIX) for name in kept if name.startswith(_PREFIX)]
    # Anybody may write into the map; names that are not revisions are left alone.
    return sorted(int(text) for text in digits if text.isdecimal() and text.isascii() and len(text) < NUMBER_DIGITS_MAX)
