"""A browser's page in a test. It runs the node's code for pages, without a socket or a sign-in."""

import asyncio
import contextlib
import json
import secrets
from collections.abc import AsyncGenerator, Awaitable, Callable
from functools import partial
from typing import Any, Final, Protocol, TypeVar

from crdtmesh.edge.pages.calls import PageCalls, Reply, error
from crdtmesh.edge.pages.messages import Send
from crdtmesh.edge.pages.sign_ins import Holder
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.sdk.errors import CallError, error_for

T = TypeVar("T")

_PAUSE_S: Final = 1.0
_LOST: Final = error(ErrorCode.PEER_LOST, "the page's node is gone, and may have run the call", Outcome.UNKNOWN)


class NodeLost(Exception):
    """The page's node has ended."""


class Session(Protocol):
    """One run of a node."""

    @property
    def calls(self) -> PageCalls:
        """The node's code for pages."""

    async def run(self, work: Callable[[], Awaitable[T]]) -> T:
        """Runs `work` in a task of the node, which ends if the caller is cancelled.

        Raises:
            NodeLost: the node has ended first.
        """


class Page:
    """The page of one holder. Arguments and results are JSON, and an error has only the text that a page would get.

    A test gets it from `kit.page` or `cluster.page`.
    """

    def __init__(self, template: str, holder: str, connect: Callable[[], Awaitable[Session]], *, retries: int) -> None:
        system, _, name = template.partition("/")
        if not system or not name:
            raise ValueError(f"template: expected SYSTEM/TEMPLATE, got {template!r:.64}")
        self._holder = Holder(holder, system, name)
        self._connect = connect
        self._retries = retries
        self._sign_in = secrets.token_hex(16)
        self._number = 0
        self._queue = asyncio.Lock()

    async def send(self, action: str, argument: Any = None, *, idempotent: bool = False, operation_id: str = "") -> str:
        """Queues a call, and returns its operation id once the call has succeeded.

        On a simulated cluster, it is retried as by the page's script, up to 600 times at intervals of a second.

        Args:
            idempotent: also retry a call whose outcome is unknown.
            operation_id: the id of an earlier call, to repeat it as `mesh.retry` does. Default: a random id.

        Raises:
            CallError: the page would show the call as failed.
        """
        operation, was_unknown = operation_id or secrets.token_hex(16), False
        retries_left = self._retries
        async with self._queue:
            while True:
                self._number += 1
                request = Send(1, action, _as_json(argument), self._number, operation)
                session = await self._connect()
                reply = await _reply(session, partial(session.calls.send, self._sign_in, self._holder, request))
                if (failure := reply.get("error")) is None:
                    return operation
                is_unknown = failure["outcome"] == "unknown"
                was_unknown = was_unknown or is_unknown
                if not retries_left or not failure["transient"] or (is_unknown and not idempotent):
                    raise _error_of(failure | ({"outcome": "unknown"} if was_unknown else {}))
                retries_left -= 1
                await asyncio.sleep(_PAUSE_S)

    async def call(self, action: str, argument: Any = None) -> Any:
        """Makes one call, and returns its result.

        Raises:
            CallError: one of its subclasses.
        """
        session = await self._connect()
        reply = await _reply(session, partial(session.calls.call, self._holder, action, _as_json(argument)))
        if "error" in reply:
            raise _error_of(reply["error"])
        return _as_json(reply["value"])

    async def watch(self, action: str, argument: Any = None) -> AsyncGenerator[Any]:
        """Yields the values of an action that yields. On a simulated cluster, it is reopened after a transient error.

        Raises:
            CallError: the page would show the watch as broken.
        """
        failures = 0
        while True:
            session = await self._connect()
            replies = session.calls.watch(self._holder, action, _as_json(argument))
            while "value" in (reply := await _reply(session, replies.__anext__)):
                failures = 0
                try:
                    yield _as_json(reply["value"])
                except GeneratorExit:
                    with contextlib.suppress(NodeLost):
                        await session.run(replies.aclose)
                    raise
            with contextlib.suppress(NodeLost):
                await session.run(replies.aclose)
            if "end" in reply:
                return
            failures += 1
            if failures > self._retries or not reply["error"]["transient"]:
                raise _error_of(reply["error"])
            await asyncio.sleep(_PAUSE_S)


async def _reply(session: Session, work: Callable[[], Awaitable[Reply]]) -> Reply:
    try:
        return await session.run(work)
    except NodeLost:
        return _LOST


def _as_json(value: Any) -> Any:
    return json.loads(json.dumps(value))


def _error_of(failure: dict[str, Any]) -> CallError:
    refusal = json.dumps({key: failure[key] for key in ("reason", "values")}) if "reason" in failure else ""
    return error_for(failure["code"], failure["message"], failure["outcome"], refusal)
