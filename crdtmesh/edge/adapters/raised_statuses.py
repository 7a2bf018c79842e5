"""Converts between the error status that a contract's handler has raised, and the runtime's failure.

The turn is rolled back, but its host reports a result, a `StreamItem`, because only that can carry the status, the
headers and the trailers. A status that the handler *returns* is a result like any other, and its turn commits.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import repeat
from typing import Final

from google.protobuf.message import DecodeError

from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import STREAM_ITEM, CallFailure, StatusCodec
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, values_pb2


def raised_statuses(batch: actors_pb2.HostBatch, type_urls: Sequence[str]) -> dict[int, CallFailure]:
    """Returns the failure for each result of a host that is a raised status, by turn. Such a result changes nothing."""
    with_effects = {effects.turn for effects in batch.effects}
    results = zip(batch.turn, type_urls, batch.payload, batch.mutations or repeat(b""), strict=False)
    found = {}
    for turn, type_url, payload, mutations in results:
        if type_url == STREAM_ITEM and not mutations and turn not in with_effects and (failure := _decode(payload)):
            found[turn] = failure._replace(id=turn)
    return found


def _decode(payload: bytes) -> CallFailure | None:
    try:
        item = actors_pb2.StreamItem.FromString(payload)
    except DecodeError:
        return None
    is_not_applied = item.outcome == values_pb2.NOT_APPLIED
    if not item.HasField("status") or not (is_not_applied or item.is_raised):
        return None
    outcome = Outcome.NOT_APPLIED if is_not_applied else Outcome.UNKNOWN
    return CallFailure(0, ErrorCode.HANDLER_ERROR, outcome, item.status.message, status=payload)


def _encode(failure: CallFailure) -> bytes:
    if failure.outcome is Outcome.NOT_APPLIED:
        return failure.status
    item = actors_pb2.StreamItem.FromString(failure.status)
    item.outcome = values_pb2.OUTCOME_UNKNOWN
    item.is_raised = True
    return item.SerializeToString()


STATUS_CODEC: Final = StatusCodec(_decode, _encode)
