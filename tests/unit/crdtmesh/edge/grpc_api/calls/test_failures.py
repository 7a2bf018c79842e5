"""Errors of servicers and lower layers are mapped to gRPC statuses."""

from typing import Any, cast

import pytest

from crdtmesh.crdts.errors import InvalidOperation, UnknownType
from crdtmesh.edge.grpc_api.calls.failures import Failed, answering
from crdtmesh.engine.ports import CommitLost, LevelUnreached
from crdtmesh.engine.watch_streams import WatchEnded
from crdtmesh.replication.errors import LimitExceeded
from crdtmesh.replication.watch.watches import WatchRefused
from crdtmesh.runtime.errors import ErrorCode, Outcome, ShuttingDown


class Context:
    """A fake gRPC context that records how the call was aborted."""

    def __init__(self) -> None:
        self.ended: tuple[str, ...] = ()

    async def abort(self, code: object, details: str, trailing_metadata: Any) -> None:
        del code
        self.ended = (details, *(value for _, value in trailing_metadata))
        raise ConnectionAbortedError


@answering
class Servicer:
    """Raises the exception that it receives as the request."""

    async def Raise(self, request: Exception, context: object) -> None:  # noqa: N802 - as methods of a protocol are called
        raise request


@pytest.mark.parametrize(
    ("error", "ended"),
    [
        (Failed(ErrorCode.FORBIDDEN, "no"), ("no", "forbidden", "not_applied")),
        (Failed(ErrorCode.TIMEOUT, "late", Outcome.UNKNOWN, token="t"), ("late", "timeout", "unknown", "t")),
        (CommitLost("the disk failed"), ("the disk failed", "storage_failed", "unknown")),
        (LimitExceeded("too long"), ("too long", "invalid_request", "not_applied")),
        (UnknownType("no such type"), ("no such type", "invalid_request", "not_applied")),
        (InvalidOperation("no such operation"), ("no such operation", "invalid_operation", "not_applied")),
        (ShuttingDown(), ("the node is shutting down", "draining", "not_applied")),
        (WatchRefused("too many", is_limit=True), ("too many", "limit_reached", "not_applied")),
        (WatchEnded("superseded", "another reader"), ("another reader", "invalid_request", "not_applied")),
    ],
    ids=lambda value: type(value).__name__,
)
async def test_an_error_ends_its_call_with_code_and_outcome(error: Exception, ended: tuple[str, ...]) -> None:
    context = Context()
    with pytest.raises(ConnectionAbortedError):
        await Servicer().Raise(error, context)
    assert ended == context.ended


async def test_voters_that_did_not_answer_are_a_timeout() -> None:
    context = Context()
    with pytest.raises(ConnectionAbortedError):
        await Servicer().Raise(LevelUnreached(1, 2), context)
    assert ("timeout", "not_applied") == context.ended[1:]


async def test_internal_error_is_not_mapped_to_a_request_status() -> None:
    with pytest.raises(KeyError):
        await Servicer().Raise(KeyError("fault"), cast("Any", None))
