"""Reads the values of large entries in a thread, so that they do not block the event loop."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from crdtmesh.replication.options import OFFLOAD_BYTES_MIN
from crdtmesh.replication.state.entries.entry import EntryView
from crdtmesh.replication.state.entries.entry_sizes import value_length_of
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2, values_pb2

if TYPE_CHECKING:
    from google.protobuf.internal.containers import RepeatedCompositeFieldContainer

    RepeatedEntries = RepeatedCompositeFieldContainer[state_pb2.StateEntry]


def is_large(view: EntryView | None) -> bool:
    """Whether an entry is large enough to be read in a thread."""
    return view is not None and value_length_of(view) > OFFLOAD_BYTES_MIN


async def read_into(message: values_pb2.Value, view: EntryView) -> None:
    """Fills an empty message with the value that an entry has when this is called."""
    if is_large(view):
        await asyncio.to_thread(_read, message, view.copied())
    else:
        _read(message, view)


async def add_entries(
    entries: RepeatedEntries, views: Iterable[EntryView], *, count_max: int, size_bytes_max: int
) -> tuple[Sequence[int], bool]:
    """Appends the first entries of `views` to a response, with the values that they have when this is called.

    Values are written in place, because copying a large message takes as long as building it and cannot be split.

    Args:
        views: the entries, in order.
        count_max: the maximum number of entries to add.
        size_bytes_max: no further entry is added once their total size exceeds this.

    Returns:
        The size of each added entry, and True if `views` ended before a limit was reached.
    """
    taken: list[EntryView] = []
    size_bytes, is_last = 0, True
    for view in views:
        taken.append(view.copied())
        size_bytes += value_length_of(view)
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
