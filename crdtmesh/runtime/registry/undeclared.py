"""Decides whether an actor has merely no host now, or was never declared, so that its stored work must end."""

from typing import Final

from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.registry.instances import Instances

UNKNOWN_ACTOR_NS: Final = 3_600_000_000_000
"""How long a node must have run before it dead-letters the calls of an actor that no host has declared.

The calls must also be overdue by a day. Being overdue is not enough, because after a long downtime calls are overdue
before any host has had time to connect.
"""


class UndeclaredActors:
    """The actors that no host has declared, on any node."""

    def __init__(self, kernel: Kernel, instances: Instances) -> None:
        self._kernel = kernel
        self._instances = instances
        self._started_ns = kernel.now_ns

    def includes(self, actor: ActorAddress) -> bool:
        """Whether no node knows an actor, although hosts and peers have had time to connect."""
        if self._kernel.now_ns < self._started_ns + UNKNOWN_ACTOR_NS or not self._kernel.lease.may_take_over:
            return False
        return self.is_unknown(actor)

    def is_unknown(self, actor: ActorAddress) -> bool:
        """Whether no node knows an actor so far."""
        if self._kernel.per_node.includes(actor):  # its node may stay away for any time
            return False
        instances, absent = self._instances, self._instances.remote_offers.ever_offered
        names = {declared_as(actor), actor._replace(name=instances.template_of(actor))}
        return not any(instances.kind(name) is not None or absent(name) for name in names)
