"""What a handler's further calls get if it passes its own metadata on, as in `metadata={**ctx.metadata, "a": "b"}`.

Such a copy includes the identity of the running call. With it, a target would take all further calls for retries of the
first, and apply only that one.
"""

import contextlib
import hashlib
import itertools
from collections.abc import Hashable, Iterator, Mapping
from contextvars import ContextVar
from typing import Final

from crdtmesh.common.call_metadata import CALL_ID_METADATA, JOB_METADATA, SCOPE_METADATA, TRACEPARENT, trace_context
from crdtmesh.common.levels import OPERATION_METADATA, ROUTE_ID_PREFIX
from crdtmesh.sdk.transport.refs import ActorRef

_IDENTITY: Final = frozenset({OPERATION_METADATA, CALL_ID_METADATA, JOB_METADATA, SCOPE_METADATA})


def without_identity(given: Mapping[str, str], running: Mapping[str, str]) -> Mapping[str, str]:
    """Returns `given` without the copied identity keys, if it has all keys of the running call's metadata.

    A mapping that has only an operation id is the handler's own choice, and stays.
    """
    if not running.keys() <= given.keys() or (len(given) == 1 and _has_usable_id(given)):
        return given
    return {key: text for key, text in given.items() if key not in _IDENTITY or text != running.get(key)}


def _has_usable_id(metadata: Mapping[str, str]) -> bool:
    # Nodes ignore a copy of the id of a pipe or forward, so no further ids may be derived from it.
    return OPERATION_METADATA in metadata and not metadata[OPERATION_METADATA].startswith(ROUTE_ID_PREFIX)


class ClientCalls:
    """Completes the metadata of the calls that one attempt of a handler makes through a client."""

    __slots__ = ("_counts", "_failed", "_running", "_source")

    def __init__(self, source: ActorRef, running: Mapping[str, str]) -> None:
        self._source = source
        self._running = running
        self._counts: dict[ActorRef, Iterator[int]] = {}
        self._failed: dict[tuple[ActorRef, Hashable], list[str]] = {}

    def completed(self, given: Mapping[str, str]) -> Mapping[str, str]:
        """Returns metadata without the running call's identity, and with its trace unless the metadata has one."""
        given = without_identity(given, self._running)
        return given if TRACEPARENT in given else {**trace_context(self._running), **given}

    @contextlib.contextmanager
    def calling(self, given: Mapping[str, str], target: ActorRef, request: Hashable) -> Iterator[Mapping[str, str]]:
        """Yields the metadata for one call. `request` stands for its action and argument.

        Unlike an effect, such a call gets no id from the node, so the copied operation id is what applies it once. The
        first call of each actor keeps that id, and later calls get derived ids. A handler's retry of a failed call
        gets that call's id again.
        """
        metadata = self.completed(given)
        if OPERATION_METADATA in metadata or not _has_usable_id(given):
            yield metadata
            return
        failed = self._failed.get((target, request))
        operation_id = failed.pop(0) if failed else self._next_id(target)
        try:
            yield {**metadata, OPERATION_METADATA: operation_id}
        except BaseException:
            self._failed.setdefault((target, request), []).append(operation_id)
            raise

    def _next_id(self, target: ActorRef) -> str:
        copied = self._running[OPERATION_METADATA]
        number = next(self._counts.setdefault(target, itertools.count()))
        if not number:
            return copied
        return hashlib.sha256("\x1f".join((copied, *self._source, str(number))).encode()).hexdigest()[:32]


CLIENT_CALLS: Final[ContextVar[ClientCalls | None]] = ContextVar("client_calls", default=None)
"""Set during a turn whose call has metadata."""


def completed(given: Mapping[str, str] | None) -> Mapping[str, str] | None:
    """Returns the metadata of a client's job or message, which a handler may be making."""
    calls = CLIENT_CALLS.get()
    return given if calls is None else calls.completed(given or {})


def calling(
    given: Mapping[str, str] | None, target: ActorRef, request: Hashable
) -> contextlib.AbstractContextManager[Mapping[str, str] | None]:
    """Provides the metadata of a client's call, which a handler may be making; see `ClientCalls.calling`."""
    calls = CLIENT_CALLS.get()
    return contextlib.nullcontext(given) if calls is None else calls.calling(given or {}, target, request)
