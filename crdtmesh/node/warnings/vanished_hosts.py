"""Warnings about hosts that vanished without leaving.

Other nodes take over the calls of such a host. Without a warning, nobody would notice until this node is offline.
"""

import logging
from collections import deque
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from crdtmesh.node.warnings.active import WARNINGS_MAX
from crdtmesh.node.warnings.catalog import Condition
from crdtmesh.observability import logs
from crdtmesh.runtime.address import ActorAddress

_LOG: Final = logging.getLogger(__name__)

SHOWN_S: Final = 86_400.0
"""How long a warning lasts if its actors do not return, because their host may have been removed on purpose."""


class _Vanished(NamedTuple):
    actors: Sequence[ActorAddress]
    since_s: float


class VanishedHosts:
    """The latest `WARNINGS_MAX` vanished hosts whose actors have had no host at this node since.

    Args:
        has_host: returns whether a host of this node declares an actor.
    """

    def __init__(self, has_host: Callable[[ActorAddress], bool]) -> None:
        self._has_host = has_host
        self._hosts: deque[_Vanished] = deque(maxlen=WARNINGS_MAX)

    def add(self, actors: Sequence[ActorAddress], *, now_s: float) -> None:
        """Logs that the host of these actors has vanished, and warns about those that no other host here declares."""
        logs.event(_LOG, logging.WARNING, "host.vanished", actors=f"{_names(actors):.200}")
        # A host may register and vanish again before `hosts_changed` is called.
        self._drop(set(actors).__contains__)
        if missing := [actor for actor in actors if not self._has_host(actor)]:
            self._hosts.append(_Vanished(missing, now_s))

    def hosts_changed(self) -> None:
        """Ends the warning for each actor that has a host again, even if that host leaves later."""
        self._drop(self._has_host)

    def warnings(self, *, now_s: float) -> list[str]:
        """Returns one warning for each host."""
        recent = [host for host in self._hosts if now_s < host.since_s + SHOWN_S]
        return [Condition.HOST_VANISHED.says(actors=_names(host.actors)) for host in recent]

    def _drop(self, is_dropped: Callable[[ActorAddress], bool]) -> None:
        hosts = list(self._hosts)
        self._hosts.clear()
        for host in hosts:
            if missing := [actor for actor in host.actors if not is_dropped(actor)]:
                self._hosts.append(host._replace(actors=missing))


def _names(actors: Sequence[ActorAddress]) -> str:
    return ", ".join(sorted(map(str, actors)))
