"""The log of a node's links: limits the rate of its lines, and decides which closed links deserve a warning."""

import logging
from typing import Final

from crdtmesh.links.errors import CloseReason
from crdtmesh.links.states import Closed
from crdtmesh.links.tcp import Connection
from crdtmesh.observability.logs import RateLimit, RepeatFilter, event

_LOG: Final = logging.getLogger("crdtmesh.links")

# Rate limit for log lines that a peer can cause: a burst of ten, then one line per 100 ms.
_LOGS_PER_S: Final = 10.0

# Close reasons that occur in normal operation and need no warning.
_QUIET_REASONS: Final = frozenset(
    {
        CloseReason.GOODBYE,
        CloseReason.SHUTDOWN,
        CloseReason.NOT_A_PEER,
        CloseReason.DUPLICATE,
        CloseReason.REPLACED,
        CloseReason.LOST,
        CloseReason.NOT_YET,
    }
)

# The peer has lost its power or network, sleeps, or has restarted. If it stays away, gossip warns with `member.died`.
_ABSENCE_REASONS: Final = frozenset({CloseReason.IDLE_TIMEOUT, CloseReason.DRAIN_TIMEOUT, CloseReason.UNEXPECTED_PEER})


class LinkLog:
    """Writes the log events of one `LinkManager`."""

    def __init__(self) -> None:
        self._limit = RateLimit(_LOGS_PER_S)
        self._is_not_repeated = RepeatFilter()

    def write(self, level: int, name: str, *, exc_info: bool = False, **fields: object) -> None:
        """Logs an event within the rate limit, which is needed because a peer can cause any of these events."""
        if _LOG.isEnabledFor(level) and self._limit():
            event(_LOG, level, name, exc_info=exc_info, suppressed=self._limit.suppressed, **fields)

    def closed(self, connection: Connection, closed: Closed) -> None:
        """Logs `link.closed`, as a warning if the reason shows a fault and was not logged recently."""
        is_loud = closed.reason not in _QUIET_REASONS and self._is_not_repeated(connection.peer_host, closed.detail)
        level = logging.INFO if closed.reason in _ABSENCE_REASONS else logging.WARNING
        self.write(
            level if is_loud else logging.DEBUG,
            "link.closed",
            peer=connection.peer_name,
            host=connection.peer_host,
            reason=str(closed.reason),
            by_peer=closed.by_peer,
            detail=closed.detail,
        )
