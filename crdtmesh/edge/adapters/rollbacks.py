"""Recognises the results of turns that a host has rolled back.

A handler that raises a contract's error status fails. Its host still reports a result, a `StreamItem`, because only
that can carry the status, the headers and the trailers. The runtime cannot parse it, and must not treat it as a
success: a retry with the same operation id would get the error again without running.
"""

from __future__ import annotations

from typing import Final

from google.protobuf.message import DecodeError

from crdtmesh.runtime.messages import Operations, TurnEffects
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, values_pb2

STREAM_ITEM: Final = "type.googleapis.com/crdtmesh.v1.StreamItem"

_ROLLED_BACK: Final = TurnEffects(is_rolled_back=True)

HostResult = tuple[int, str, bytes, Operations]


def with_rollback(result: HostResult) -> HostResult:
    """Marks a result that is a raised error status. Returns any other result unchanged."""
    number, type_url, payload, operations = result
    if operations or type_url != STREAM_ITEM:
        return result
    try:
        item = actors_pb2.StreamItem.FromString(payload)
    except DecodeError:
        return result
    is_raised = item.HasField("status") and item.outcome == values_pb2.NOT_APPLIED
    return (number, type_url, payload, _ROLLED_BACK) if is_raised else result
