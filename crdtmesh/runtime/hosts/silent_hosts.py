"""The hosts that have sent nothing since a call to them timed out.

A blocked host keeps its connection and its actors, and is not restarted while it runs a job or a one-way call. Silence
alone proves nothing, because a job may compute for hours. So a host is reported only once a caller has suffered.
"""

from typing import NamedTuple

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.messages import HostId


class SilentHost(NamedTuple):
    """The turn that a host had not answered at the first timeout, and the time of that timeout."""

    actor: ActorAddress
    action: str
    since_ns: int


class SilentHosts:
    """At most one record for each connected host."""

    def __init__(self) -> None:
        self._suspects: dict[HostId, SilentHost] = {}

    def suspect(self, host: HostId, silence: SilentHost) -> None:
        """Records a timeout, unless the host has been silent since an earlier one."""
        self._suspects.setdefault(host, silence)

    def clear(self, host: HostId) -> None:
        """Forgets a host that has sent something, or has disconnected."""
        self._suspects.pop(host, None)

    def since(self, latest_ns: int) -> list[SilentHost]:
        """Returns the hosts whose first timeout was at or before a time."""
        return [each for each in self._suspects.values() if each.since_ns <= latest_ns]
