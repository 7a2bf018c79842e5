"""Decompresses gzip requests, with a size limit. No I/O.

Connect's Python client compresses every request by default. A small body can expand enormously, so the decompressed
messages of a request together have the same limit as an uncompressed request. Responses are never compressed.
"""

from __future__ import annotations

import zlib
from typing import Final

import grpc

from crdtmesh.edge.contracts.transcoding import Unreadable
from crdtmesh.edge.contracts.web_protocols import Misframed

GZIP: Final = "gzip"

# zlib's `wbits` value for the gzip format with the largest window.
_WINDOW: Final = 16 + zlib.MAX_WBITS


class Unzipping:
    """Unpacks the compressed messages of one request."""

    def __init__(self, size_bytes_max: int) -> None:
        self._size_bytes_max = self._left = size_bytes_max

    def unzipped(self, data: bytes) -> bytes:
        """Decompresses one message. O(output), and the output stops at the remaining limit.

        Raises:
            Unreadable: the data is not gzip, or expands beyond the limit.
        """
        if not data:  # clients do not compress an empty message
            return data
        unzip = zlib.decompressobj(_WINDOW)
        try:
            found = unzip.decompress(data, self._left + 1)
        except zlib.error as error:
            raise Unreadable(f"gzip expected, as the request says: {error}") from None
        if len(found) > self._left:
            words = f"a request of at most {self._size_bytes_max} bytes expected, unpacked; send less"
            raise Misframed(grpc.StatusCode.RESOURCE_EXHAUSTED, words)
        if not unzip.eof or unzip.unused_data:
            raise Unreadable("gzip expected, as the request says: the data is truncated, or has trailing bytes")
        self._left -= len(found)
        return found
