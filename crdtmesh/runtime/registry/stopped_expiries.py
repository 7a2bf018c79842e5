"""The templates whose expiry a host without the ttl has stopped, for `status` and the log.

Such a host counts as a release that removes the ttl, even if it was started by mistake and soon leaves. If instances
had expiry times, the warning outlasts the host, because they may now stay until their next change. Otherwise it lasts
only while the hosts differ, as they also do during a release that adds the ttl.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.events import ExpiryStopped
from crdtmesh.runtime.kernel.kernel import Kernel

SHOWN_NS: Final = 7 * 24 * 3_600 * 1_000_000_000
"""How long lost expiry times are shown. Nothing tells a mistake from a release that removes the ttl on purpose."""


class StoppedExpiries:
    """Logs and lists the stops. Each collection has at most one item for each template that was ever declared."""

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self._differing: set[ActorAddress] = set()
        self._affected_ns: dict[ActorAddress, int] = {}
        # The templates that were logged since all their hosts last had a ttl.
        self._logged: set[ActorAddress] = set()

    def declared(self, ttls: Mapping[EntryKey, Sequence[int]]) -> None:
        """Takes the ttls of each template's hosts, because hosts have come or gone."""
        self._differing.clear()
        for key, declared in ttls.items():
            template = ActorAddress(key.system, key.key)
            if all(declared):
                self._logged.discard(template)
            elif any(declared):
                self._differing.add(template)
                self._log(template)

    def affected(self, template: ActorAddress) -> None:
        """Records that an instance has an expiry time, although its template has no ttl any more."""
        self._affected_ns[template] = self._kernel.now_ns
        self._log(template)

    def _log(self, template: ActorAddress) -> None:
        if template not in self._logged:
            self._logged.add(template)
            self._kernel.emit(ExpiryStopped(template))

    def recent(self) -> list[ActorAddress]:
        """Returns the templates to warn of, sorted."""
        now_ns = self._kernel.now_ns
        affected = [template for template, at_ns in self._affected_ns.items() if now_ns < at_ns + SHOWN_NS]
        return sorted(self._differing.union(affected))
