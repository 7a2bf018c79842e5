"""How a node decodes and authorizes a caller's batches."""

from __future__ import annotations

import contextvars
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

from crdtmesh.edge.access import Access
from crdtmesh.edge.grpc_api.call_stream import CallStream
from crdtmesh.identity.tokens import TokenEntry, hash_of, token_text
from crdtmesh.runtime.messages import ONE_WAY_TIMEOUT_MS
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
