"""How a node decodes and authorizes a caller's batches."""

from __future__ import annotations

import contextvars
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from crdtmesh.edge.access import Access
from crdtmesh.edge.grpc_api.actors.call_stream import CallStream
from crdtmesh.identity.tokens import TokenEntry, hash_of, token_text
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import ONE_WAY_TIMEOUT_MS, CallFailure, ReplyColumns
from crdtmesh.wire.columns import MalformedBatch
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2


def test_call_with_the_maximum_timeout_is_not_treated_as_one_way() -> None:
    anything: Any = SimpleNamespace(write=None)
    batch = actors_pb2.CallBatch(id=[1, 2], timeout_ms=[ONE_WAY_TIMEOUT_MS, 50])
    assert [ONE_WAY_TIMEOUT_MS - 1, 50] == [call[5] for call in CallStream(anything, anything, anything)._calls(batch)]


async def test_proxied_reader_cannot_call_actors_on_a_loopback_node() -> None:
    token = token_text(bytes(32))
    entry = TokenEntry(name="till", role="reader", hash=hash_of(token), expires_s=100)
    access = Access("home", tokens=lambda: {entry.hash: entry}, wall_s=lambda: 10.0)
    invoked: list[Any] = []
    engine = Mock()
    engine.woken().invoke = lambda caller, calls: invoked.extend(call[0] for call in calls)
    stream = CallStream(engine, Mock(), access)

    def call_through_a_proxy() -> None:
        access.enter("crdtmesh.v1.Actors/InvokeStream", is_local=False, authorization=f"Bearer {token}", foreign="via")
        stream._take(1, actors_pb2.CallBatch(id=[1]))

    contextvars.copy_context().run(call_through_a_proxy)
    stream._take(1, actors_pb2.CallBatch(id=[2]))  # a local caller
    assert [2] == invoked
    assert {"access.refused.role": 1} == access.counters()


def test_many_failures_are_split_into_messages_that_every_client_accepts() -> None:
    anything: Any = SimpleNamespace(write=None)
    columns = ReplyColumns()
    columns.ids, columns.type_urls, columns.payloads = [0], ["json"], [b"1"]
    columns.failures = [CallFailure(n, ErrorCode.HANDLER_ERROR, Outcome.UNKNOWN, "x" * 2_000) for n in range(1, 2_500)]
    batches = list(CallStream(anything, anything, anything)._batches([columns]))
    assert max(batch.ByteSize() for batch in batches) < 4 << 20  # the default limit of gRPC clients
    assert [*range(1, 2_500)] == [failure.id for batch in batches for failure in batch.failures]
    assert [0] == [call for batch in batches for call in batch.id]


def test_batch_in_parts_is_served_once_it_is_whole() -> None:
    invoked: list[Any] = []
    engine = Mock()
    engine.woken().invoke = lambda caller, calls: invoked.extend(call[4] for call in calls)
    stream = CallStream(engine, Mock(), Access("home"))
    data = actors_pb2.CallBatch(id=[1], payload=[b"a long order"]).SerializeToString()

    stream._take(1, actors_pb2.CallBatch(part=data[:7], has_more_parts=True))
    assert [] == invoked
    stream._take(1, actors_pb2.CallBatch(part=data[7:]))

    assert [b"a long order"] == invoked
    with pytest.raises(MalformedBatch):
        stream._take(1, actors_pb2.CallBatch(part=data[:7]))
