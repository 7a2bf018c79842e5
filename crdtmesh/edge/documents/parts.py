"""Splits a large document into parts, so that an editor on a slow network receives a message every few seconds.

A provider reconnects after 30 s without a complete message, so 5 MB in one message would never arrive at 1 Mbit/s. A
single value, such as a picture, is not split.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from crdtmesh.crdts.yjs.yjs_merging import split

if TYPE_CHECKING:
    from crdtmesh.crdts.yjs.library.document import Document

PART_BYTES_MAX: Final = 512 * 1024
"""A part takes about 4 s at 1 Mbit/s, and 28 s at 150 kbit/s."""

_NOTHING: Final = b"\x00"
"""The state vector of an empty document."""


class Parts:
    """Splits the changes that an editor lacks into several Yjs updates.

    The parts of the whole document are cached, because splitting is slow and new editors often arrive together.
    """

    __slots__ = ("_copy", "_state_vector", "_whole")

    def __init__(self) -> None:
        self._copy: Document | None = None
        self._state_vector = b""
        self._whole: list[bytes] = []

    async def missing(self, copy: Document, state_vector: bytes) -> list[bytes]:
        """Returns the updates that a document with this state vector lacks. O(their size); splits in a thread."""
        if state_vector != _NOTHING:
            return await asyncio.to_thread(split, copy.missing(state_vector), PART_BYTES_MAX)
        since = copy.missing(self._state_vector) if copy is self._copy else None
        if since is None or len(since) > PART_BYTES_MAX:
            reached, update = copy.state_vector(), copy.missing(_NOTHING)
            whole = await asyncio.to_thread(split, update, PART_BYTES_MAX)
            self._copy, self._state_vector, self._whole = copy, reached, whole
            since = copy.missing(reached)
        return [*self._whole, since]
