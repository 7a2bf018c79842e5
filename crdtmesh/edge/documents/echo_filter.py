"""Updates that editors were told lately: some providers send back each one they hear, and an echo is not to be saved.

pycrdt's provider does so, which Jupyter and programs in Python use, and every page with two providers for one document.
"""

from __future__ import annotations

import hashlib
from collections import OrderedDict
from typing import Final

# An echo comes within seconds: some seconds of a busy document.
REMEMBERED_MAX: Final = 1_024

_SHORT: Final = 64
"""A keystroke has some 30 bytes."""


class EchoFilter:
    """The last updates: short ones as they are, others by their hashes."""

    __slots__ = ("_hashes",)

    def __init__(self) -> None:
        self._hashes: OrderedDict[bytes, None] = OrderedDict()

    def __contains__(self, update: bytes) -> bool:
        return _hash(update) in self._hashes

    def add(self, update: bytes) -> None:
        """Remembers one, and forgets the oldest for it."""
        self._hashes[_hash(update)] = None
        if len(self._hashes) > REMEMBERED_MAX:
            self._hashes.popitem(last=False)


def _hash(update: bytes) -> bytes:
    return update if len(update) <= _SHORT else hashlib.blake2b(update, digest_size=16).digest()
