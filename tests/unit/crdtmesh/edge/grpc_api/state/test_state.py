"""The work that `State` offloads to a worker thread."""

from __future__ import annotations

import asyncio
import random
import threading
from collections.abc import Sequence
from typing import cast

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.edge.grpc_api.calls.context import Context
from crdtmesh.edge.grpc_api.state import state
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.engine.engine import Engine
from crdtmesh.persistence.base import StoreWrite
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.entries import operation_sizes
from crdtmesh.replication.state.entries.operation_sizes import size_of
from crdtmesh.runtime.options import RuntimeOptions
from crdtmesh.runtime.placement.placement import Placement
from crdtmesh.runtime.runtime import Runtime
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2, values_pb2
from tests.unit.crdtmesh.replication.mesh import after_load


async def test_operations_of_a_large_update_are_parsed_in_a_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    readers: list[int] = []
    read = values.operations_from_mutations

    def noted(mutations: values_pb2.Mutations) -> tuple[Operation, ...]:
        readers.append(threading.get_ident())
        return read(mutations)

    monkeypatch.setattr(values, "operations_from_mutations", noted)
    for length in (3, 50_000):
        operations = (Operation("set", (["numbers"], tuple(range(length)))),)
        found = await state.operations_of(values.mutations_from_operations(operations), is_large=length > 3)
        assert [("set", (("numbers",), tuple(range(length))))] == [(each.name, each.arguments) for each in found]

        assert size_of(operations) == size_of(found)

    # The size is cached, so repeated queries on the loop do not scan the elements again.
    monkeypatch.setattr(operation_sizes, "_size_within", None)
    assert 400_000 < size_of(found)
    short, long = readers
    assert threading.get_ident() == short != long


class NoDeadline:
    """The context of a call without a deadline."""

    def time_remaining(self) -> None:
        return None


async def test_answer_waits_for_what_it_shows_and_not_for_later_updates() -> None:
    written: list[int] = []

    def write(seq: int, records: Sequence[StoreWrite]) -> None:
        written.append(seq)

    replica = after_load(
        Replica(ReplicationOptions(), node="a", replica_id=bytes(16), rng=random.Random(1), now_ns=0, wall_ms=1)
    )
    runtime = Runtime(
        RuntimeOptions(),
        placement=Placement("a", b"key"),
        replica=replica,
        encode_state=lambda name, value: values.value_from_plain(name, value).SerializeToString(),
        now_ns=0,
    )
    runtime.upgrade.latch()
    engine = Engine(replica, runtime, write=write, send=lambda peer, channel, payload: True)
    servicer = state.StateServicer(engine, PendingCalls(engine), system="shops")

    async def updated(*, without_token: bool) -> int:
        mutations = values.mutations_from_operations([Operation("increment", (1,))])
        key = state_pb2.StateKey(key="stock", type="PNCounter")
        request = state_pb2.UpdateStateRequest(key=key, mutations=mutations, without_token=without_token)
        return (await servicer.Update(request, cast("Context", NoDeadline()))).value.data.integer

    plain = asyncio.ensure_future(updated(without_token=True))
    with_token = asyncio.ensure_future(updated(without_token=False))
    await asyncio.sleep(0.01)
    later = asyncio.ensure_future(updated(without_token=True))
    await asyncio.sleep(0.01)
    first, second = written
    assert not plain.done()

    engine.persisted(first, None)
    await asyncio.sleep(0.01)
    assert 1 == plain.result()
    assert not with_token.done(), "its token covers the later update, which is not on disk yet"

    engine.persisted(second, None)
    assert [2, 3] == [await with_token, await later]
    engine.close()
