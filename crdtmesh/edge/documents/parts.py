"""A large document in parts, so that an editor that opens it over a slow line hears a whole message every few seconds.

Providers take a node for lost that has said none for 30 s, and begin anew: 5 MB in one message never arrive over
1 Mbit/s. A single value, such as a picture, is one part.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from crdtmesh.crdts.yjs.yjs_merging import split

if TYPE_CHECKING:
    from crdtmesh.crdts.yjs.library.document import Document

PART_BYTES_MAX: Final = 512 * 1024
"""About: 4 s over 1 Mbit/s, and 28 s over 150 kbit/s."""

_NOTHING: Final = b"\x00"
"""The state vector of an empty document."""


class Parts:
    """Cuts the changes that providers lack. The parts for new ones are kept: cutting is slow and they come together."""

    __slots__ = ("_copy", "_state_vector", "_whole")

    def __init__(self) -> None:
        self._copy: Document | None = None
        self._state_vector = b""
        self._whole: list[bytes] = []

    async def missing(self, copy: Document, state_vector: bytes) -> list[bytes]:
        """The updates that a document of another state vector lacks. Complexity: O(their size), in a thread."""
        if state_vector != _NOTHING:
            return await asyncio.to_thread(split, copy.missing(state_vector), PART_BYTES_MAX)
        since = copy.missing(self._state_vector) if copy is self._copy else None
        if since is None or len(since) > PART_BYTES_MAX:
            reached, update = copy.state_vector(), copy.missing(_NOTHING)
            whole = await asyncio.to_thread(split, update, PART_BYTES_MAX)
            self._copy, self._state_vector, self._whole = copy, reached, whole
            since = copy.missing(reached)
        return [*self._whole, since]
