"""Values of long entries: read in a thread, so that the node's loop goes on meanwhile."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from crdtmesh.replication.options import OFFLOAD_BYTES_MIN
from crdtmesh.replication.state.entry import EntryView
from crdtmesh.replication.state.entry_sizes import length_of
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2, values_pb2

if TYPE_CHECKING:
    from google.protobuf.internal.containers import RepeatedCompositeFieldContainer

    RepeatedEntries = RepeatedCompositeFieldContainer[state_pb2.StateEntry]


def is_large(view: EntryView | None) -> bool:
    """Whether an entry is read in a thread."""
    return view is not None and length_of(view) > OFFLOAD_BYTES_MIN


async def read_into(message: values_pb2.Value, view: EntryView) -> None:
    """Writes into an empty message the value of an entry at the moment of the call."""
    if is_large(view):
        await asyncio.to_thread(_read, message, view.copied())
    else:
        _read(message, view)


async def add_entries(
    entries: RepeatedEntries, views: Iterable[EntryView], *, count_max: int, size_bytes_max: int
) -> tuple[Sequence[int], bool]:
    """Adds the first entries to those of a response, with their values at the moment of the call.

    They are written where they are to stand: to copy a long one takes as long as to read it, and in one go.

    Args:
        views: in order.
        count_max: so many at most.
        size_bytes_max: no more are taken once they are so large together.

    Returns:
        The size of each, and whether these are all.
    """
    taken: list[EntryView] = []
    size_bytes, is_last = 0, True
    for view in views:
        taken.append(view.copied())
        size_bytes += length_of(view)
        if len(taken) == count_max or size_bytes > size_bytes_max:
            is_last = False
            break
    if size_bytes > OFFLOAD_BYTES_MIN:
        return await asyncio.to_thread(_add_all, entries, taken), is_last
    return _add_all(entries, taken), is_last


def _add_all(entries: RepeatedEntries, views: Iterable[EntryView]) -> Sequence[int]:
    return [_add(entries, view) for view in views]


def _add(entries: RepeatedEntries, view: EntryView) -> int:
    system, key, type_name = view.key
    entry = entries.add(key=state_pb2.StateKey(system=system, key=key, type=type_name))
    _read(entry.value, view)
    return entry.ByteSize()


def _read(message: values_pb2.Value, view: EntryView) -> None:
    values.fill_value(message, view.key.type_name, view.value())
