"""Reads some elements of a set, or some keys of a map or a JSON document, in time proportional to their size."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from crdtmesh.crdts import registry
from crdtmesh.crdts.parts import DIVISIBLE, KEYED, divisible
from crdtmesh.edge.grpc_api.calls.failures import Failed
from crdtmesh.edge.grpc_api.state.offloaded_values import read_into
from crdtmesh.replication.options import OFFLOAD_BYTES_MIN
from crdtmesh.replication.state.entries.entry import EntryView
from crdtmesh.replication.state.entries.entry_sizes import length_of_parts
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import values_pb2

# Parts are found in the event loop, which takes a few milliseconds for this many.
PARTS_MAX: Final = 1_024


def check_parts(type_name: str, parts: Sequence[values_pb2.Data]) -> None:
    """Raises `Failed` if these parts cannot be read from an entry of this type."""
    if parts and type_name not in DIVISIBLE:
        raise Failed(ErrorCode.INVALID_REQUEST, f"parts: a {type_name} has no elements or keys; read its whole value")
    if len(parts) > PARTS_MAX:
        raise Failed(ErrorCode.INVALID_REQUEST, f"parts: expected at most {PARTS_MAX}, got {len(parts)}")
    if type_name in KEYED and not all(part.HasField("text") for part in parts):
        raise Failed(ErrorCode.INVALID_REQUEST, f"parts: the keys of a {type_name} are text")


async def read_parts_into(message: values_pb2.Value, view: EntryView, parts: Sequence[values_pb2.Data]) -> None:
    """Fills an empty message with these parts of an entry as it is now, or with all of it if none is named."""
    if not parts:
        await read_into(message, view)
        return
    type_name = view.key.type_name
    check_parts(type_name, parts)
    data_type = divisible(type_name)
    names = dict.fromkeys(data_type.part_name(values.plain_from_data(part)) for part in parts)
    excerpt = data_type.copy_parts(view.store, names)

    def fill() -> None:
        values.fill_value(message, type_name, registry.get(type_name).value(excerpt))

    if length_of_parts(view, excerpt) > OFFLOAD_BYTES_MIN:
        await asyncio.to_thread(fill)
    else:
        fill()
