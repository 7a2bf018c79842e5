"""Converts protobuf replies, results, messages and events to JSON, for a client that has no classes for them.

The client's own node converts, just before it sends. Forwards and stored results keep the original message.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from google.protobuf.any_pb2 import Any as AnyMessage

from crdtmesh.common.nested_calls import split_mark
from crdtmesh.edge.adapters.json_arguments import AT_ONCE_BYTES_MAX, ContractTypes, as_json, is_message, takes_long
from crdtmesh.runtime.messages import ReplyColumns
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2


class JsonReplies:
    """Converts the replies of one call stream, for those calls that have asked for JSON."""

    def __init__(self, types: ContractTypes) -> None:
        self._types = types
        # The ids of such calls, until they end or are cancelled.
        self._ids: set[int] = set()

    def add(self, ids: Iterable[int]) -> None:
        """Records that these calls want JSON."""
        self._ids.update(ids)

    def discard(self, ids: Iterable[int]) -> None:
        """Forgets calls that will get no further reply."""
        self._ids.difference_update(ids)

    def takes_long(self, columns: ReplyColumns) -> bool:
        """Whether these replies should be converted in a thread."""
        return bool(self._ids) and takes_long(columns)

    def convert(self, columns: ReplyColumns) -> None:
        """Replaces the messages among these replies in place. Their type URLs keep the marks of nested calls."""
        if not self._ids:
            return
        message_urls = set(filter(is_message, set(columns.type_urls)))
        for index, marked_url in enumerate(columns.type_urls):
            if marked_url in message_urls and columns.ids[index] in self._ids:
                mark, type_url = split_mark(marked_url)
                type_url, columns.payloads[index] = as_json(self._types(), type_url, columns.payloads[index])
                columns.type_urls[index] = mark + type_url
        self.discard(columns.ids)
        self.discard(failure.id for failure in columns.failures)


async def convert_value(value: AnyMessage, types: ContractTypes | None) -> None:
    """Replaces a message in place. `types` is None if the node has no contract, or the client wants the bytes."""
    if types is None or not is_message(value.type_url):
        return
    if len(value.value) > AT_ONCE_BYTES_MAX:
        value.type_url, value.value = await asyncio.to_thread(as_json, types(), value.type_url, value.value)
    else:
        value.type_url, value.value = as_json(types(), value.type_url, value.value)
        await asyncio.sleep(0)  # a backlog of small messages must not stall the event loop either


async def convert_events(page: actors_pb2.HistoryResponse, types: ContractTypes | None, size_bytes_max: int) -> None:
    """Converts the events of a page, and leaves those that no longer fit for the next page."""
    size_bytes = 0
    for index, event in enumerate(page.events):
        await convert_value(event.value, types)
        size_bytes += len(event.value.value)
        if index and size_bytes > size_bytes_max:
            del page.events[index:]
            return
