"""Streaming methods of contracts: pulls the answers of an action that yields, with limited prefetching.

Each answer is fetched by an ordinary call to the actor. A stream is therefore forwarded between nodes like any call,
the reader's pace limits the actor (backpressure), and a step's changes are on disk before its answer is sent. While
answers arrive quickly, up to `AHEAD_MAX` calls are in flight. Only one call is in flight if the action
returns several answers per call, or consumes the stream of requests.

An action that consumes the stream of requests gets each request when it asks for it. Any other action is called once
per request, in order.
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterable
from typing import Final, Protocol

from google.protobuf.message import Message

from crdtmesh.common.call_metadata import STREAM_LOST
from crdtmesh.edge.contracts.contract_call import Answer, ContractCall
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.wire.payloads import is_nothing

AHEAD_MAX: Final = 16
# More responses are prefetched while they arrive within this time. A slower response probably waited for an event, and
# prefetching more would then only fill the actor's mailbox.
QUICK_S: Final = 0.01

PREFETCHES_MAX: Final = 1_024
"""Limit on the calls that all streams of a node make ahead. A stream that falls idle keeps them in flight."""

# If a step of a streaming action fails with one of these codes, the action's generator no longer exists in any host.
# After any other failure, the node must still tell the host to close it.
_ENDED_AT_HOST: Final = frozenset(
    {ErrorCode.HANDLER_ERROR, ErrorCode.HOST_LOST, ErrorCode.NO_HOST, ErrorCode.UNKNOWN_ACTOR, ErrorCode.UNKNOWN_ACTION}
)

_closing: Final[set[asyncio.Future[Answer]]] = set()


async def each_of(requests: Iterable[Message]) -> AsyncGenerator[Message]:
    """Yields requests that have already been received."""
    for request in requests:
        yield request


def until(left_ms: int) -> Callable[[], int]:
    """Returns a function that gives the milliseconds left until a deadline: at least 1, or 0 if `left_ms` is 0."""
    now_s = asyncio.get_running_loop().time
    ends_s = now_s() + left_ms / 1_000
    return lambda: max(1, int((ends_s - now_s()) * 1_000)) if left_ms else 0


async def _behind(first: Awaitable[Message | None], more: AsyncIterator[Message]) -> AsyncGenerator[Message]:
    """Yields all requests of a call whose first request is already being read."""
    request = await first
    while request is not None:
        yield request
        request = await anext(more, None)


class Ask(Protocol):
    """Calls the action with a value for `STREAM_METADATA` and an optional request."""

    def __call__(self, stream: str, request: Message | None = None, /) -> Awaitable[Answer]:
        """Returns the raw answer."""


class Prefetches:
    """Counts the calls that the streams of one node have in flight beyond their first."""

    def __init__(self) -> None:
        self._count = 0

    def limited(self, ask: Ask) -> Ask:
        """Wraps the calls of one stream. At `PREFETCHES_MAX`, each waits until the call before it has ended."""
        in_order = asyncio.Lock()
        last_ended = asyncio.Event()
        last_ended.set()

        async def ask_within_limit(stream: str, request: Message | None = None, /) -> Answer:
            nonlocal last_ended
            async with in_order:
                if self._count >= PREFETCHES_MAX:
                    await last_ended.wait()
                is_ahead = not last_ended.is_set()
                ended = last_ended = asyncio.Event()
            self._count += is_ahead
            try:
                return await ask(stream, request)
            finally:
                self._count -= is_ahead
                ended.set()

        return ask_within_limit


def answers(
    ask: Ask, requests: AsyncIterator[Message], call: ContractCall, *, is_early: bool = False
) -> AsyncGenerator[Answer]:
    """Yields the answers to all requests of a call. A failure ends them.

    Args:
        ask: makes the calls.
        call: receives the headers, trailers and status of the action.
        is_early: the action consumes the requests itself. It is started without a request if none arrives promptly,
            because the client may be waiting for the action's headers.
    """
    return (_early if is_early else _one_by_one)(ask, requests, call)


async def _early(ask: Ask, requests: AsyncIterator[Message], call: ContractCall) -> AsyncGenerator[Answer]:
    first = asyncio.ensure_future(anext(requests, None))
    requests = _behind(first, requests)
    try:
        await asyncio.wait((first,), timeout=QUICK_S)
        may_come = not first.done()
        if may_come or first.result() is None:
            async with contextlib.aclosing(_answers(ask, None, requests, call)) as found:
                async for answer in found:
                    # An older host cannot start a call without a request, and has done nothing. Start again with the
                    # first request.
                    if may_come and _is_untouched(answer) and call.status is None:
                        break
                    yield answer
                else:
                    return
        async with contextlib.aclosing(_one_by_one(ask, requests, call)) as found:
            async for answer in found:
                yield answer
    finally:
        first.cancel()


async def _one_by_one(ask: Ask, requests: AsyncIterator[Message], call: ContractCall) -> AsyncGenerator[Answer]:
    is_first = True
    async for request in requests:
        async with contextlib.aclosing(_answers(ask, request, requests, call)) as found:
            async for answer in found:
                yield answer if is_first else _later(answer)
                if answer.failure is not None:
                    return
        if call.reads_requests:
            return
        is_first = False


async def last_of(found: AsyncGenerator[Answer]) -> AsyncGenerator[Answer]:
    """Reduces answers to a single response: the failure if there is one, or else the last answer with a value."""
    latest: Answer | None = None
    async with contextlib.aclosing(found):
        async for answer in found:
            if latest is None or answer.failure is not None or not is_nothing(answer.type_url):
                latest = answer
    if latest is not None:
        yield latest


def pulled(ask: Ask, call: ContractCall) -> AsyncGenerator[Answer]:
    """Yields the answers of one invocation whose argument `ask` supplies, with at most one step in flight."""
    return _answers(ask, None, each_of(()), call, ahead_max=1)


async def _answers(
    ask: Ask, request: Message | None, more: AsyncIterator[Message], call: ContractCall, ahead_max: int = AHEAD_MAX
) -> AsyncGenerator[Answer]:
    """Yields the answers of one invocation of the action, and passes it further requests if it asks for them."""
    name = secrets.token_hex(8)
    loop = asyncio.get_running_loop()
    answer = await ask(f"open:{name}", request)
    item = call.item(answer)
    if item is None:
        yield answer
        return
    pulls: deque[asyncio.Future[Answer]] = deque()
    ahead = 1
    is_open = is_first = True
    try:
        while True:
            failure = call.failed(item)
            is_open = not item.is_end and failure is None
            ahead = 0 if item.wants_request else 1 if item.more or item.reads_requests else ahead
            while is_open and len(pulls) < ahead:
                pulls.append(asyncio.ensure_future(ask(f"next:{name}", request)))
            for value in (item.value, *item.more) if item.HasField("value") else ():
                yield Answer(value.type_url, value.value)
            if failure is not None:
                found = Answer(failure=failure)
                yield found if is_first else _later(found)
            if item.is_end or failure is not None:
                return
            if item.wants_request:
                await call.begin()
                wanted = await anext(more, None)
                text = f"done:{name}" if wanted is None else f"send:{name}"
                pulls.append(asyncio.ensure_future(ask(text, wanted)))
            began_s = loop.time()
            answer = await pulls.popleft()
            ahead = min(2 * ahead, ahead_max) if loop.time() - began_s < QUICK_S else 1
            is_first = False
            item = call.item(answer)
            if item is None:
                is_open = answer.failure is not None and answer.failure.code not in _ENDED_AT_HOST
                yield _later(_decode_lost_stream(answer))
                return
    finally:
        for pull in pulls:
            pull.cancel()
        if is_open:
            closing = asyncio.ensure_future(ask(f"close:{name}", request))
            _closing.add(closing)
            closing.add_done_callback(_closing.discard)


def _is_untouched(answer: Answer) -> bool:
    return answer.failure is not None and answer.failure.outcome is Outcome.NOT_APPLIED


def _decode_lost_stream(answer: Answer) -> Answer:
    """Turns a host's report of a lost stream into `host_lost`, so that the reader gets `UNAVAILABLE` and reconnects."""
    failure = answer.failure
    if failure is None or not failure.message.endswith(STREAM_LOST):
        return answer
    return answer._replace(failure=failure._replace(code=ErrorCode.HOST_LOST))


def _later(answer: Answer) -> Answer:
    """Sets the outcome of a failure in mid-stream to `unknown`, because the stream's earlier changes remain."""
    failure = answer.failure
    return answer if failure is None else answer._replace(failure=failure._replace(outcome=Outcome.UNKNOWN))
