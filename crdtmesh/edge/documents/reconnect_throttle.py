"""Refused editors: some are kept for a while, since their providers come back as soon as a connection ends.

Those of y-websocket before 3.1 do so eight times a second, regardless of the reason, and for ever. One whose connection
is not even made waits up to 2.5 s. So the more there are, the less is done for each.
"""

from __future__ import annotations

import asyncio
from typing import Final

HOLD_S: Final = 5.0
"""How long a connection is kept on which nothing is served."""

HELD_MAX: Final = 64
"""Pages with an old ticket that one application has open. Further ones are told the reason, and closed at once."""

NOTIFIED_MAX: Final = 4 * HELD_MAX
"""Of those within `HOLD_S`, how many are told the reason at all; further connections are not made."""


class ReconnectThrottle:
    """Those of the last seconds."""

    __slots__ = ("_count",)

    def __init__(self) -> None:
        self._count = 0

    @property
    def are_many(self) -> bool:
        """Whether an editor that is to be refused is better not let in before."""
        return self._count >= NOTIFIED_MAX

    def add(self) -> float:
        """Notes one; for how many seconds its connection is kept."""
        self._count += 1
        asyncio.get_running_loop().call_later(HOLD_S, self._forget)
        return HOLD_S if self._count <= HELD_MAX else 0.0

    def _forget(self) -> None:
        self._count -= 1
