"""Contacts in vain: the addresses where a node that is alone has looked for others, and why it was not let in.

A node that finds no others serves and acknowledges all the same, as a mesh of its own. So its operator has to hear of
it, by `status` at once and in the log when it lasts.
"""

from __future__ import annotations

import logging
from typing import Final

from crdtmesh.node.warnings.active import RecentWarnings
from crdtmesh.node.warnings.table import Condition
from crdtmesh.observability import logs

_LOG: Final = logging.getLogger(__name__)

# An address is tried about once a second. Nodes that are started together find each other within a few.
LOGGED_AFTER_S: Final = 10.0


class FailedJoins:
    """The results of a node's contacts to join others."""

    def __init__(self) -> None:
        self._failed = RecentWarnings(Condition.ALONE.shown_s)
        self._since_s: float | None = None
        self._is_logged = False

    def finished(self, address: str, error: str | None, *, is_alone: bool, now_s: float) -> None:
        """Notes the result of a contact.

        Args:
            address: HOST:PORT that was dialled.
            error: why it failed; None if the other side answered.
            is_alone: whether this node knows no other one that is alive.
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
            for meaning in self.shown(now_s=now_s):
                logs.event(_LOG, logging.WARNING, Condition.ALONE.event, meaning=meaning)

    def shown(self, *, now_s: float) -> list[str]:
        """The warning for a node that is alone; none if no contact has failed lately."""
        failed = self._failed.shown(now_s=now_s)
        return [Condition.ALONE.says(addresses=", ".join(failed))] if failed else []
