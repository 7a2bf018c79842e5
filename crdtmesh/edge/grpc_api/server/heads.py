"""The heads of one multiplexed stream: the method and request prefix that many calls share; see `Head` in the protocol.

Clients give each key its own head, and most keys are used rarely. A head is therefore kept as its bytes, which take
about 100 bytes, and parsed when a call needs it. Only a head in constant use stays parsed, at about 700 bytes.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from crdtmesh.edge.grpc_api.state.fast_path import Take
from crdtmesh.wire.columns import MalformedBatch, check_handle, check_names, shared
from crdtmesh.wire.gen.crdtmesh.v1 import shortcuts_pb2 as pb

PARSED_MAX: Final = 32_768
"""The limit of a stream's parsed heads. A node keeps as many entries decoded, and decoding costs more than parsing."""

PERIOD_S: Final = 30.0
"""A head stays parsed from its second use in such a period, until it has not been used for a whole period."""

Parse = Callable[[str, bytes], Take | None]


class Head(NamedTuple):
    """A parsed head. `take` serves its calls on the fast path, if they can use it."""

    method: str
    request: bytes
    take: Take | None


NO_HEAD: Final = Head("", b"", None)


class Heads:
    """The heads that a client has bound to handles. Handle 0 is the empty head.

    Args:
        parse: returns the fast path for a method and a request prefix; None disables the fast path.
    """

    def __init__(self, parse: Parse | None) -> None:
        self._parse = parse
        # Indexed by handle. The request of a handle that is not bound is None.
        self._methods: list[str] = [""]
        self._requests: list[bytes | None] = [b""]
        self._was_used = bytearray(1)
        self._size_chars = 0
        # The parsed heads that were used in this period, and those that were last used in the previous one.
        self._parsed: dict[int, Head] = {}
        self._older: dict[int, Head] = {}
        self._period: asyncio.TimerHandle | None = None

    def bind(self, head: pb.Head) -> None:
        """Binds a head to its handle, in place of any earlier head.

        Raises:
            MalformedBatch: the handle is out of range, or the stream's heads are too large.
        """
        handle, method, request = head.handle, shared(head.method), head.request
        check_handle(handle)
        if (missing := handle + 1 - len(self._requests)) > 0:
            self._methods += [""] * missing
            self._requests += [None] * missing
            self._was_used += bytes(missing)
        self._size_chars += len(method) + len(request) - len(self._methods[handle]) - len(self._requests[handle] or b"")
        check_names(self._size_chars)
        self._methods[handle], self._requests[handle] = method, request
        self._was_used[handle] = False
        self._parsed.pop(handle, None)
        self._older.pop(handle, None)

    def of(self, handles: Sequence[int]) -> list[Head]:
        """Returns the heads for a column of handles.

        Raises:
            MalformedBatch: a handle is not bound.
        """
        parsed = self._parsed
        return [parsed.get(handle) or self._unpack(handle) for handle in handles]

    def _unpack(self, handle: int) -> Head:
        if (older := self._older.pop(handle, None)) is not None:
            self._parsed[handle] = older
            return older
        request = self._requests[handle] if handle < len(self._requests) else None
        if request is None:
            raise MalformedBatch(f"head handle {handle} is not bound on this stream")
        method = self._methods[handle]
        head = Head(method, request, None if self._parse is None else self._parse(method, request))
        if self._was_used[handle] and len(self._parsed) + len(self._older) < PARSED_MAX:
            self._parsed[handle] = head
        self._was_used[handle] = True
        if self._period is None:
            self._period = asyncio.get_running_loop().call_later(PERIOD_S, self._end_period)
        return head

    def _end_period(self) -> None:
        self._older, self._parsed = self._parsed, {}
        self._was_used = bytearray(len(self._was_used))
        self._period = asyncio.get_running_loop().call_later(PERIOD_S, self._end_period) if self._older else None

    def close(self) -> None:
        """Stops the timer, which refers to this object. Call it when the stream has ended."""
        if self._period is not None:
            self._period.cancel()
