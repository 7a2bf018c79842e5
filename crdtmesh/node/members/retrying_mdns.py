"""Discovery by mDNS that recovers from a failed restart."""

import logging
from collections.abc import Sequence
from typing import Final

import gossip
from crdtmesh.observability import logs

_LOG: Final = logging.getLogger(__name__)


class RetryingMdns(gossip.MdnsDiscovery):
    """An `MdnsDiscovery` whose failed restart is reported in `trouble`, and repeated by `retry`.

    The agent restarts discovery when the node's address changes, which is when interfaces come and go.
    """

    def __init__(self, interfaces: Sequence[str], *, uses_aliases: bool) -> None:
        super().__init__(interfaces, uses_aliases=uses_aliases)
        self._has_started = False
        self._failed_restart: tuple[gossip.Announcement, gossip.OnCandidate] | None = None

    async def start(self, announcement: gossip.Announcement, on_candidate: gossip.OnCandidate) -> None:
        """Starts or restarts discovery.

        Raises:
            GossipError: the first start failed. That stops the node's start, because its settings may be wrong.
        """
        try:
            await super().start(announcement, on_candidate)
        except gossip.GossipError as error:
            if not self._has_started:
                raise
            if self._failed_restart is None:
                logs.event(_LOG, logging.WARNING, "discovery.unregistered", error=str(error))
            self._failed_restart = announcement, on_candidate
            self.trouble = f"discovery has stopped, and is being retried: {error}"
        else:
            self._has_started = True
            self._failed_restart = self.trouble = None

    def use(self, interfaces: Sequence[str]) -> None:
        """Sets the addresses whose interfaces the next start uses."""
        self._interfaces = tuple(interfaces)

    async def retry(self) -> None:
        """Repeats the last restart if it failed."""
        if self._failed_restart is not None:
            await self.start(*self._failed_restart)
