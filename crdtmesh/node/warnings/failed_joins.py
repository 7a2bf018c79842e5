"""Failed join attempts: the addresses that a lone node has tried, and why each attempt failed.

A node that finds no peers still serves and acknowledges writes, as a mesh of its own. Its operator must know that, so
`status` warns at once and the log warns if it persists. A node that already has a mesh logs it only as information,
because some machine of a mesh is always the first to be switched on.
"""

import logging
from collections.abc import Callable
from typing import Final

from crdtmesh.node.warnings.active import RecentWarnings
from crdtmesh.node.warnings.catalog import Condition
from crdtmesh.observability import logs

_LOG: Final = logging.getLogger(__name__)

# An address is tried about once a second, and nodes that start together find each other within a few seconds.
LOGGED_AFTER_S: Final = 10.0


class FailedJoins:
    """Tracks the results of a node's join attempts.

    Args:
        has_mesh: returns whether this node's stored mesh has other members.
    """

    def __init__(self, has_mesh: Callable[[], bool] = bool) -> None:
        self._has_mesh = has_mesh
        self._failed = RecentWarnings(Condition.ALONE.shown_s)
        self._since_s: float | None = None
        self._is_logged = False

    def finished(self, address: str, error: str | None, *, is_alone: bool, now_s: float) -> None:
        """Records the result of a join attempt.

        Args:
            address: the HOST:PORT that was dialled.
            error: why the attempt failed; None if the other side responded.
            is_alone: whether this node knows no other live member.
        """
        if error is None:
            self._failed.end(address)
        else:
            self._failed.note(address, f"{address} ({error})", now_s=now_s)
        if error is None or not is_alone:
            self._since_s, self._is_logged = None, False
            return
        self._since_s = now_s if self._since_s is None else self._since_s
        if not self._is_logged and now_s - self._since_s >= LOGGED_AFTER_S:
            self._is_logged = True
            level = logging.INFO if self._has_mesh() else logging.WARNING
            for meaning in self.shown(now_s=now_s):
                logs.event(_LOG, level, Condition.ALONE.event, meaning=meaning)

    def shown(self, *, now_s: float) -> list[str]:
        """Returns the warning for a lone node, or an empty list if no attempt has failed recently."""
        failed = self._failed.shown(now_s=now_s)
        return [Condition.ALONE.says(addresses=", ".join(failed))] if failed else []
