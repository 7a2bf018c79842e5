"""How a node decodes a caller's batches."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from crdtmesh.edge.grpc_api.call_stream import CallStream
from crdtmesh.runtime.messages import ONE_WAY_TIMEOUT_MS
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2


def test_call_with_the_maximum_timeout_is_not_treated_as_one_way() -> None:
    anything: Any = SimpleNamespace(write=None)
    batch = actors_pb2.CallBatch(id=[1, 2], timeout_ms=[ONE_WAY_TIMEOUT_MS, 50])
    assert [ONE_WAY_TIMEOUT_MS - 1, 50] == [call[5] for call in CallStream(anything, anything, anything)._calls(batch)]
