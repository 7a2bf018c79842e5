"""Linearizable registers for the `State` service: their writes, and their reads at levels above `local`."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final, TypeAlias

from crdtmesh.common.register_format import VERSION_BYTES
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.engine.engine import Engine
from crdtmesh.engine.ports import LevelUnreached
from crdtmesh.replication.levels import MAJORITY, Level
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from crdtmesh.runtime.definition import OPAQUE_TYPE
from crdtmesh.runtime.messages import STATE_CHANGED, STATE_UNCHANGED, CallFailure
from crdtmesh.runtime.state.linearizable_registers import current
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2, values_pb2

SwapRequest: TypeAlias = state_pb2.CompareAndSetRequest | state_pb2.SwapRequest

_MS_NS: Final = 1_000_000


def swap_of(key: EntryKey, request: SwapRequest, *, timeout_ms: int) -> Update:
    """Returns the update for a swap, or for a compare-and-set against the request's expected value.

    Raises:
        InvalidValue: a value cannot be stored in the mesh.
    """
    new = values.plain_from_data(request.value)
    if isinstance(request, state_pb2.SwapRequest):
        operation = Operation("swap", (new,))
    else:
        operation = Operation("compare_and_set", (values.plain_from_data(request.expected), new))
    return Update(
        key,
        (operation,),
        operation_id=request.operation_id,
        ttl_ms=request.ttl_ms if request.HasField("ttl_ms") else None,
        timeout_ms=timeout_ms,
    )


def swapped(request: SwapRequest, kind: str, payload: bytes) -> state_pb2.SwapResponse:
    """Builds the response to a swap or a compare-and-set from the runtime's reply."""
    found = values_pb2.Value.FromString(payload[VERSION_BYTES:]).data
    response = state_pb2.SwapResponse(
        applied=kind != STATE_UNCHANGED,
        value=request.value if kind == STATE_CHANGED else found,
        version=int.from_bytes(payload[:VERSION_BYTES], "big"),
    )
    if kind == STATE_CHANGED:
        response.previous.CopyFrom(found)
    return response


async def read_confirmed(
    engine: Engine, pending: PendingCalls, key: EntryKey, level: Level, *, timeout_ms: int
) -> PlainValue:
    """Returns the value of a register after a quorum read at `level`, or None if it has none.

    A value that was written under a ballot is returned only once enough voters confirm that they have promised no
    higher ballot. If the ballot was preempted, the value is first written again, because another node might write
    without building on it.

    Raises:
        CommitLost, LevelUnreached: no value could be confirmed.
    """
    found, ballot = current(engine.replica.written(key))
    if ballot is None:
        return found
    try:
        await engine.requests.confirm(key, ballot, level, timeout_ns=timeout_ms * _MS_NS)
    except LevelUnreached as error:
        written = await written_again(engine, pending, key, error, timeout_ms=timeout_ms)
        return values.plain_from_value(values_pb2.Value.FromString(written))[1]
    return found


async def written_again(
    engine: Engine, pending: PendingCalls, key: EntryKey, error: LevelUnreached, *, timeout_ms: int
) -> bytes:
    """Rewrites a value whose ballot was preempted, and returns it as a serialized `Value`.

    The owner of the value's actor writes it, or else this node does under its own ballot. Afterwards this node has it.

    Raises:
        CommitLost, LevelUnreached: `error` is not a preemption, or no value could be confirmed.
    """
    if not error.is_preempted:
        raise error
    reply = await pending.update(Update(key, (), timeout_ms=timeout_ms))
    if isinstance(reply, CallFailure):
        raise LevelUnreached(error.acks, error.needed, note=engine.replica.lease.absence_note()) from None
    await engine.requests.read_at(key, MAJORITY, timeout_ns=timeout_ms * _MS_NS)
    return reply[1]


async def confirmed_page(
    engine: Engine, pending: PendingCalls, entries: Sequence[state_pb2.StateEntry], level: Level, *, timeout_ms: int
) -> list[state_pb2.StateEntry]:
    """Returns the entries of a quorum read, with each register confirmed by `read_confirmed`.

    Raises:
        CommitLost, LevelUnreached: a register could not be confirmed.
    """

    async def confirmed(entry: state_pb2.StateEntry) -> state_pb2.StateEntry | None:
        key = EntryKey(entry.key.system, entry.key.key, entry.key.type)
        if key.type_name != OPAQUE_TYPE or current(engine.replica.written(key))[1] is None:
            return entry
        value = await read_confirmed(engine, pending, key, level, timeout_ms=timeout_ms)
        if value is None and engine.replica.read(key) is None:
            return None
        return state_pb2.StateEntry(key=entry.key, value=values.value_from_plain(key.type_name, value))

    return [entry for entry in await asyncio.gather(*map(confirmed, entries)) if entry is not None]
