"""What a run shows beside its verdict: the exceptions of handlers, and signs that the test proves too little."""

import asyncio
import traceback
from collections.abc import Hashable, Iterator
from dataclasses import dataclass
from typing import Final

from crdtmesh.common.call_metadata import JOB_METADATA
from crdtmesh.common.levels import OPERATION_METADATA, ROUTE_ID_PREFIX
from crdtmesh.crdts.errors import InsufficientRights
from crdtmesh.replication.state.entries.operation_ids import IdSource
from crdtmesh.runtime.origins import ROUTE_ID_PREFIXES
from crdtmesh.sdk.actors.context.status_error import StatusError
from crdtmesh.sdk.errors import CallError, HandlerError
from crdtmesh.sdk.host.turn_logs import RunningCall
from crdtmesh.testing.cluster.errors import Killed, traceback_text
from crdtmesh.wire.gen.crdtmesh.v1.actors_pb2 import TurnExtra

_EXPECTED: Final = (CallError, InsufficientRights, StatusError, asyncio.CancelledError, Killed)
"""Refusals, and what faults cause in a correct handler."""

_MESSAGE_CHARS_MAX: Final = 200
"""How much of an exception's message identifies it at the caller. Hosts and nodes shorten long messages."""


@dataclass(slots=True, kw_only=True)
class HandlerFailure:
    """An unexpected exception of one turn.

    Attributes:
        kind: equal for the failures of one action with the same exception class and lines.
        text: names the action, and has the traceback of the first failure of this kind.
        message: the start of what a caller receives.
        is_stored: the turn ran stored work, which is retried or becomes a dead letter.
        is_received: a caller has received it.
    """

    kind: Hashable
    text: str
    message: str
    is_stored: bool
    is_received: bool = False


class Findings:
    """The findings of one run.

    Attributes:
        failures: in the order in which they were raised.
        unanswered: the calls that are in flight, or have ended without a handler's result or exception.
        outside_errors: what the fakes have raised, by `id`, because an exception need not be hashable.
        warnings: messages, in order and without duplicates.
        unhosted: the systems that have work in a rehearsal, but no host.
        has_changed_crdt: whether a turn has changed a CRDT state.
        has_changed_apart: whether turns have done so on both sides of one partition.
        sides: for each current partition, whether those turns ran at its nodes (True) or at the others (False).
    """

    def __init__(self) -> None:
        self.failures: list[HandlerFailure] = []
        self.unanswered = 0
        self.outside_errors: dict[int, BaseException] = {}
        self.warnings: dict[str, None] = {}
        self.unhosted: set[str] = set()
        self.has_lifespan = False
        self.has_changed_crdt = False
        self.has_changed_apart = False
        self.sides: dict[tuple[str, ...], set[bool]] = {}
        self._texts: dict[Hashable, str] = {}

    def crdt_changed(self, node: str) -> None:
        """Records that a turn has changed a CRDT state at a node."""
        self.has_changed_crdt = True
        for nodes, sides in self.sides.items():
            sides.add(node in nodes)
            self.has_changed_apart |= sides == {True, False}

    def turn_failed(self, call: RunningCall, error: BaseException, message: str) -> None:
        """Records a turn's exception, unless a correct handler could have raised it."""
        if self._is_expected(error):
            return
        actor, action, extra = call
        name = f"{actor.parent or actor.name}.{action}"
        lines = tuple((frame.f_code.co_filename, line) for frame, line in traceback.walk_tb(error.__traceback__))
        kind = name, type(error).__qualname__, lines
        if kind not in self._texts:
            self._texts[kind] = f"{name} raised:\n{traceback_text(error)}"
        start = message[:_MESSAGE_CHARS_MAX]
        is_stored = extra is not None and _is_stored(extra)
        self.failures.append(HandlerFailure(kind=kind, text=self._texts[kind], message=start, is_stored=is_stored))

    def call_began(self) -> int:
        """Records the start of a client's call. Returns the first argument of `call_ended`."""
        self.unanswered += 1
        return len(self.failures)

    def call_ended(self, earlier_failures: int, error: CallError | None) -> None:
        """Records a call's result or error.

        No id follows a call through its routes and peers, so an exception is recognised by its time and message.
        """
        if error is None or isinstance(error, HandlerError):
            self.unanswered -= 1
        if error is not None:
            for failure in self.failures[earlier_failures:]:
                failure.is_received |= failure.message in str(error)

    def _is_expected(self, error: BaseException) -> bool:
        if isinstance(error, _EXPECTED) or any(id(each) in self.outside_errors for each in causes(error)):
            return True
        return isinstance(error, BaseExceptionGroup) and all(map(self._is_expected, error.exceptions))


def causes(error: BaseException | None) -> Iterator[BaseException]:
    """Yields an exception and those that it was raised `from`. A mistake in an `except` block has only a context."""
    seen = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        error = error.__cause__


def _is_stored(extra: TurnExtra) -> bool:
    """Whether a turn runs a durable call, message, job or event, or a pipe or forward of such work."""
    operation_id = extra.metadata.get(OPERATION_METADATA, "")
    has_caller = operation_id.startswith(ROUTE_ID_PREFIXES[IdSource.NESTED])
    is_route = operation_id.startswith(ROUTE_ID_PREFIX) and not has_caller
    return extra.is_queued or is_route or JOB_METADATA in extra.metadata
