"""The routes of tables in the JSON API, below `/mesh/v1/tables/{system}`. Rows are written through `state`."""

import contextlib
import json
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from typing import Any, Final

from crdtmesh.common.formatted_text import exact_number
from crdtmesh.common.json_depth import is_too_deep
from crdtmesh.common.row_schemas import formats_in
from crdtmesh.common.tagged_json import untagged
from crdtmesh.edge.http_api.keepalives import HEARTBEAT
from crdtmesh.edge.http_api.request import Reply
from crdtmesh.edge.http_api.routes import Unusable
from crdtmesh.sdk.entries.selections import Selection, select_request
from crdtmesh.sdk.entries.sizes import declarations_of, tables_of
from crdtmesh.ui.feed import Source
from crdtmesh.ui.inputs import Inputs
from crdtmesh.ui.streams import EVENT_FIELDS, events
from crdtmesh.ui.work import whole_number
from crdtmesh.wire.gen.crdtmesh.v1.state_pb2 import SelectResponse

PATH: Final = "tables/{system}/{name}"

_JSON: Final = (("Content-Type", "application/json; charset=utf-8"), ("Cache-Control", "no-store"))


class TableRoutes:
    """Serves queries. The rows are passed on as the node's text, because parsing a page would stall the loop.

    Attributes:
        served: for each path and HTTP method, the gRPC method whose roles apply, and the handler.
    """

    def __init__(self, source_of: Callable[[Inputs], Source]) -> None:
        self._source_of = source_of
        self.served: Mapping[str, Mapping[str, tuple[str, Callable[..., Awaitable[Reply]]]]] = {
            "tables/{system}": {"GET": ("crdtmesh.v1.State/Tables", self._list)},
            PATH: {"GET": ("crdtmesh.v1.State/Select", self._select)},
            f"{PATH}/follow": {"GET": ("crdtmesh.v1.State/AwaitSelect", self._follow)},
        }

    async def _conditions(self, system: str, name: str, request: Inputs) -> list[tuple[str, str, Any]]:
        """Returns the conditions of a request. Only on a decimal field does a number keep more digits than a float."""
        texts = request.repeated("where")
        rounded = [each for text in texts for each in conditions_in(text, float)]
        exact = [each for text in texts for each in conditions_in(text)]
        if exact == rounded:
            return rounded
        formats = formats_in((await declarations_of(self._source_of(request).unary, system)).get(name, {}))
        return [one if formats.get(one[0]) == "decimal" else other for one, other in zip(exact, rounded, strict=True)]

    async def _selection(self, names: tuple[str, str], request: Inputs) -> Selection:
        query = request.query
        if query.get("count", "true") != "true":
            raise Unusable(400, "count: expected true, or no such parameter")
        conditions = await self._conditions(*names, request)
        limit = whole_number(query, "limit") if "limit" in query else None
        message = select_request(names, conditions, request.repeated("order"), limit)
        message.only_count, message.page_token = "count" in query, query.get("page_token", "")
        message.offset, message.keys[:] = whole_number(query, "offset"), request.repeated("key")
        return Selection(self._source_of(request).unary, message, read=query.get("read"))

    async def _list(self, system: str, request: Inputs) -> Reply:
        unary = self._source_of(request).unary
        tables, declared = await tables_of(unary, system), await declarations_of(unary, system)
        tables = [each | {"formats": formats_in(declared.get(each["name"], {}))} for each in tables]
        return Reply(200, _JSON, json.dumps({"tables": tables}).encode())

    async def _select(self, system: str, name: str, request: Inputs) -> Reply:
        page = await (await self._selection((system, name), request)).page()
        if "count" in request.query:
            return Reply(200, _JSON, _result(page).encode())
        return Reply(200, _JSON, f'{{"rows":{page.rows},"next_page_token":"{page.next_page_token}"}}'.encode())

    async def _follow(self, system: str, name: str, request: Inputs) -> Reply:
        selection = await self._selection((system, name), request)
        async with contextlib.aclosing(selection.results()) as results:  # lets a refusal have its status
            first = await anext(results)
        if request.method == "HEAD":
            return Reply(200, EVENT_FIELDS, b"")
        return Reply(200, EVENT_FIELDS, b"", _events(selection, first, request.headers.get("Last-Event-ID", "")))


def conditions_in(text: str, parse_float: Callable[[str], Any] = exact_number) -> list[tuple[str, str, Any]]:
    """Parses the parameter `where`. Raises `ValueError` if it is no list of conditions."""
    try:
        found = json.loads(text, parse_float=parse_float)
    except ValueError, RecursionError:
        found = None
    if isinstance(found, list) and not is_too_deep(found):
        shapes = [[*map(type, each[:2]), len(each)] if isinstance(each, list) else [] for each in found]
        if all(shape == [str, str, 3] for shape in shapes):
            return [(field, operator, untagged(value)) for field, operator, value in found]
    raise ValueError(f'where: expected JSON such as [["price", ">", 10]], got {text!r:.64}')


async def _events(selection: Selection, first: SelectResponse, last_id: str) -> AsyncGenerator[bytes]:
    yield HEARTBEAT if first.version == last_id else _event(first).encode()
    async with contextlib.aclosing(events(selection.results(first.version), _event)) as pieces:
        async for piece in pieces:
            yield piece


def _event(result: SelectResponse) -> str:
    return f"id: {result.version}\ndata: {_result(result)}\n\n"


def _result(result: SelectResponse) -> str:
    return f'{{"rows":{result.rows}}}' if result.rows else f'{{"count":{result.count}}}'
