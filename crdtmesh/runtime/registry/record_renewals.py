"""Writes a known instance's record again when it is spawned at a node that may have missed its deletion.

The new record also survives a later deletion at a node that has not received it. So it is written only when a peer can
receive it, and never at a node that has not been away.
"""

from contextlib import suppress
from typing import Final

from crdtmesh.replication.errors import ReplicationError
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.registry.instances import Instances

# How long a spawn awaits the first link. Peers back off between their connection attempts.
_DEFERRAL_NS: Final = 15_000_000_000


class RecordRenewals:
    """Renews records, and remembers the spawns that precede this node's first link."""

    def __init__(self, kernel: Kernel, instances: Instances) -> None:
        self._kernel: Final = kernel
        self._instances: Final = instances
        # For each instance, until when a link may come. After that, the spawn counts as one at an offline node.
        self._deferred: dict[ActorAddress, int] = {}
        kernel.standing.link_listeners.append(self._peer_up)

    def before_spawn(self, instance: ActorAddress) -> None:
        """Renews a known record if that is needed, now or at the first link. Raises like `Instances.renew`."""
        kernel = self._kernel
        if not (kernel.standing.may_lack_deletions and self._instances.is_recorded(instance)):
            return
        has_live_link = kernel.standing.hears_a_peer and not kernel.standing.has_unproven_links
        if has_live_link or kernel.standing.join.missing:
            self._instances.renew(instance, wall_ms=kernel.wall_ms)
        else:
            self._deferred[instance] = kernel.now_ns + _DEFERRAL_NS

    def _peer_up(self) -> None:
        """Renews the deferred records, before the new link can bring their removal."""
        deferred, self._deferred = self._deferred, {}
        with suppress(ReplicationError):  # the node has become read-only
            for instance, until_ns in deferred.items():
                if self._kernel.now_ns < until_ns and self._instances.is_recorded(instance):
                    self._instances.renew(instance, wall_ms=self._kernel.wall_ms)
