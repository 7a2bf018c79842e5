"""How a node decodes a host's results."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.edge.grpc_api.hosts.host_stream import HostStream, _done
from crdtmesh.engine.own_host import OwnHosts
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.messages import CallExtra, StateUpdate, TurnColumns
from crdtmesh.wire.columns import BATCH_ITEMS_MAX, BATCH_SIZE_BYTES_MAX, HANDLES_MAX
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2
from crdtmesh.wire.gen.spawn.actors import protocol_pb2
from crdtmesh.wire.tags import EFFECTS_MAX


def test_oversized_result_does_not_affect_other_results() -> None:
    workflow = protocol_pb2.Workflow(effects=[protocol_pb2.SideEffect()] * (EFFECTS_MAX + 1))
    effects = [actors_pb2.TurnEffects(turn=2, workflow=workflow)]
    batch = actors_pb2.HostBatch(turn=[1, 2, 3], effects=effects)
    before, greedy, after = _done(batch, [b"", b"", b""], lambda: 0, delay_start_ms=0)
    assert [(), ()] == [before, after]
    assert isinstance(greedy, InvalidOperation)
    assert f"at most {EFFECTS_MAX} effects" in str(greedy)


def test_turns_with_large_metadata_are_split_and_cancellation_comes_last() -> None:
    columns = TurnColumns()
    extra = CallExtra({"note": "x" * (BATCH_SIZE_BYTES_MAX // 4)}, None)
    for turn in (1, 2, 3):
        columns.turns.append(turn)
        columns.actors.append(ActorAddress("shop", "till"))
        columns.actions.append("pay")
        columns.type_urls.append("")
        columns.payloads.append(b"")
        columns.timeouts_ms.append(1_000)
        columns.extras.append((turn, extra))
    columns.cancelled.append(3)
    anything: Any = SimpleNamespace(write=None)
    batches = list(HostStream(anything, anything)._batches([columns]))
    assert [([1], []), ([2], []), ([3], [3])] == [(list(batch.turn), list(batch.cancelled)) for batch in batches]


async def test_repeated_notice_is_sent_to_a_host_once() -> None:
    anything: Any = SimpleNamespace(write=None)
    stream = HostStream(anything, anything)
    for notice in ("till is declared otherwise", "note is declared otherwise", "till is declared otherwise"):
        stream.deliver_notice(notice)
    assert ["till is declared otherwise", "note is declared otherwise"] == [
        notice for batch in stream._batches([TurnColumns()]) for notice in batch.notices
    ]


@pytest.mark.slow
def test_states_reach_their_actors_if_the_numbering_restarts_between_two_batches() -> None:
    anything: Any = SimpleNamespace(write=None)
    stream = HostStream(anything, anything)
    known = [ActorAddress("shop", str(number)) for number in range(HANDLES_MAX - BATCH_ITEMS_MAX)]
    stream._binder.actors.of_all(known)
    names = {handle: name for handle, (_, name, _) in stream._binder.actors.take_new()}
    columns, new = TurnColumns(), ActorAddress("shop", "new")
    for actor in (new, known[0]):
        columns.states.append(StateUpdate(actor, "LWWRegister", True, "x" * BATCH_SIZE_BYTES_MAX))
    columns.turns, columns.actors, columns.actions = [1], [new], ["pay"]
    columns.type_urls, columns.payloads, columns.timeouts_ms = [""], [b""], [0]

    receivers = []
    for batch in stream._batches([columns]):
        names |= {each.handle: each.actor.name for each in batch.bindings if each.HasField("actor")}
        receivers += [names[state.actor] for state in batch.states] + [names[actor] for actor in batch.actor]
    assert ["new", "0", "new"] == receivers


async def test_host_that_disconnects_while_its_registration_is_acknowledged_is_closed() -> None:
    async def requests() -> AsyncIterator[actors_pb2.HostBatch]:
        yield actors_pb2.HostBatch(register=protocol_pb2.RegistrationRequest())

    engine = Mock(replica=Mock(replica_id=bytes(16)), own_hosts=OwnHosts())
    engine.runtime.instances.aliases.encoded.return_value = {}
    engine.runtime.node_name = "a"
    with pytest.raises(asyncio.CancelledError):
        await HostStream(engine, Mock(write=AsyncMock(side_effect=asyncio.CancelledError))).run(requests())
    engine.close_host.assert_called_once_with(engine.open_host.return_value, has_vanished=True)
