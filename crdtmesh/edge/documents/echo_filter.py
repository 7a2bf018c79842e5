"""Detects echoes: some providers send back every update that they receive, and an echo need not be saved.

This applies to pycrdt's provider, which Jupyter and Python programs use, and to any web page with two providers for one
document.
"""

from __future__ import annotations

import hashlib
from collections import OrderedDict
from typing import Final

# How many sent updates are remembered. A client that echoes an update does so within seconds, and this covers several
# seconds of a busy document.
REMEMBERED_MAX: Final = 1_024

_SHORT: Final = 64
"""Updates up to this size are stored without hashing. A keystroke has about 30 bytes."""


class EchoFilter:
    """The updates most recently sent to editors. Large updates are stored as hashes."""

    __slots__ = ("_hashes",)

    def __init__(self) -> None:
        self._hashes: OrderedDict[bytes, None] = OrderedDict()

    def __contains__(self, update: bytes) -> bool:
        return _hash(update) in self._hashes

    def add(self, update: bytes) -> None:
        """Remembers an update, and evicts the oldest if the filter is full."""
        self._hashes[_hash(update)] = None
        if len(self._hashes) > REMEMBERED_MAX:
            self._hashes.popitem(last=False)


def _hash(update: bytes) -> bytes:
    return update if len(update) <= _SHORT else hashlib.blake2b(update, digest_size=16).digest()
