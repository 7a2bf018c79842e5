"""Throttles refused editors by holding their connections open, because providers reconnect as soon as one closes.

Providers of y-websocket before 3.1 reconnect eight times a second, forever, whatever the reason. If the handshake
itself fails, they wait up to 2.5 s. So the more editors are being refused, the less work is done for each.
"""

from __future__ import annotations

import asyncio
from typing import Final

HOLD_S: Final = 5.0
"""How long a refused connection is held open."""

HELD_MAX: Final = 64
"""Limit on refused connections that are held open to delay their reconnects.

It is enough for one application's stale pages. Others get the reason and are closed.
"""

NOTIFIED_MAX: Final = 4 * HELD_MAX
"""The limit of refused editors that are told why within `HOLD_S`. Further editors are refused at the handshake."""


class ReconnectThrottle:
    """Counts the editors that were refused within the last `HOLD_S` seconds."""

    __slots__ = ("_count",)

    def __init__(self) -> None:
        self._count = 0

    @property
    def are_many(self) -> bool:
        """Whether further editors should be refused at the handshake."""
        return self._count >= NOTIFIED_MAX

    def add(self) -> float:
        """Records a refusal. Returns how many seconds to hold its connection open."""
        self._count += 1
        asyncio.get_running_loop().call_later(HOLD_S, self._forget)
        return HOLD_S if self._count <= HELD_MAX else 0.0

    def _forget(self) -> None:
        self._count -= 1
