"""Calls `State.Select` and `State.AwaitSelect`, for tables, `crdtmesh table export` and the JSON API."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Sequence
from typing import Any, Final

from crdtmesh.common.durations import Duration
from crdtmesh.common.tagged_json import rows_in
from crdtmesh.crdts import errors as crdt_errors
from crdtmesh.sdk.entries.levels import level_of
from crdtmesh.sdk.entries.many_updates import ENTRIES_MAX
from crdtmesh.sdk.entries.sessions import Session
from crdtmesh.sdk.errors import CallTimeout, ConnectionLost, NodeDraining, NotConnected, as_sdk_error
from crdtmesh.sdk.transport.connect_failures import is_final
from crdtmesh.sdk.transport.messages import message_of
from crdtmesh.sdk.transport.unary import Unary
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1.state_pb2 import SelectRequest, SelectResponse

_LIMIT_MAX: Final = 2**32 - 1
_RETRY_PAUSE_S: Final = 0.25


def select_request(
    names: tuple[str, str],
    conditions: Iterable[Sequence[Any]] = (),
    order: Iterable[str] = (),
    limit: int | None = None,
) -> SelectRequest:
    """Returns the request for a system's table. Conditions have stored names and plain values.

    Raises:
        InvalidValue: no row can hold an operand.
        ValueError: the limit is not a number of rows.
    """
    if limit is not None and (type(limit) is not int or limit < 0):
        raise ValueError(f"limit: expected an integer from 0, got {limit!r:.64}")
    request: SelectRequest = message_of(
        SelectRequest, system=names[0], table=names[1], limit=limit and min(limit, _LIMIT_MAX)
    )
    for field, operator, value in conditions:
        try:
            request.conditions.add(field=field, operator=operator, value=values.data_from_plain(value))
        except crdt_errors.InvalidOperation as error:
            raise as_sdk_error(error) from None
    for name in order:
        request.order.add(field=name.removeprefix("-"), descending=name.startswith("-"))
    return request


class Selection:
    """Makes the calls of one query, and changes its request as it goes. Each method may raise `CallError`."""

    def __init__(
        self,
        unary: Unary,
        request: SelectRequest,
        *,
        read: str | None = None,
        session: Session | None = None,
        timeout: Duration | None = None,
    ) -> None:
        self._unary, self._request, self._session, self._timeout = unary, request, session, timeout
        request.level, options = level_of(read)
        request.MergeFrom(SelectRequest(level_options=options, with_tokens=session is not None))

    async def page(self) -> SelectResponse:
        """Returns the next page, or the count. It waits for as long as the node builds the index."""
        while True:
            response = await self._call("State.Select")
            self._request.page_token = response.next_page_token
            if response.rows != "[]" or not response.next_page_token:
                return response

    async def rows(self) -> AsyncGenerator[list[dict[str, Any]]]:
        """Yields the rows of each page."""
        while True:
            response = await self.page()
            yield rows_in(response.rows)
            if not response.next_page_token:
                return

    async def by_keys(self, keys: Sequence[str]) -> dict[str, dict[str, Any]]:
        """Returns those of these rows that exist. A node that is catching up fetches them first."""
        rows: list[dict[str, Any]] = []
        while len(rows) < len(keys):
            self._request.keys[:] = keys[len(rows) : len(rows) + ENTRIES_MAX]
            rows += rows_in((await self._call("State.Select")).rows)
        return {key: row for key, row in zip(keys, rows, strict=True) if row}

    async def results(
        self,
        version: str = "",
        *,
        waits_for_node: bool = False,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> AsyncGenerator[SelectResponse]:
        """Yields each result that differs from the previous one, or at first from `version`.

        With `waits_for_node`, a timeout or a lost connection after the first result does not end it.
        """
        request = self._request
        request.other_than = version
        while True:
            try:
                response = await self._call("State.AwaitSelect")
            except (CallTimeout, ConnectionLost, NodeDraining, NotConnected) as error:
                if not (waits_for_node and request.other_than) or is_final(error):
                    raise
                await sleep(_RETRY_PAUSE_S)
                continue
            if response.version != request.other_than:
                request.other_than = response.version
                yield response

    async def _call(self, method: str) -> SelectResponse:
        request, session = self._request, self._session
        request.after[:] = after = session.tokens(request.system) if session is not None else []
        response: SelectResponse = await self._unary(method, request, self._timeout)
        if session is not None:
            for token in response.tokens:
                session.saw(request.system, token, before=after, has_awaited=True)
        return response
