"""Registry of running timers: replicated state, so that a timer outlives the node that runs it.

Each actor with timers has one entry in the system `_mesh`, written when the actor is spawned or first activated. The
actor's owner runs its timers. If another node becomes the owner, because a node died or a host connected, the new owner
starts the timers. Each node checks the registered actors in small batches, because there may be 100,000 instances.
"""

from collections import OrderedDict, deque
from collections.abc import Iterator
from typing import Final

from crdtmesh.common.entry_keys import TIMED_PREFIX
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.definition import MESH_SYSTEM
from crdtmesh.runtime.registry.instances import REGISTRATION_TYPE, registration_key

_SEPARATOR: Final = "\x1f"

# The most actors whose owner is checked in one loop iteration. Starting an actor's timers takes about 0.2 ms.
SLICE: Final = 128


class TimerRegistry:
    """The actors whose timers run, as far as this node knows.

    Attributes:
        declared: the named actors and the templates that have been among them since this node started.
    """

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        # A dict is used as an ordered set.
        self._known: dict[ActorAddress, None] = {}
        self.declared: set[ActorAddress] = set()
        # Single candidates, such as new instances, come before the scan of all actors.
        self._candidates: deque[ActorAddress] = deque()
        self._scan: OrderedDict[ActorAddress, None] = OrderedDict()
        # The newly spawned instances among the candidates. They are checked although they are not in `_known` yet.
        self._spawned: dict[ActorAddress, None] = {}
        for key in sorted(replica.keys(MESH_SYSTEM, TIMED_PREFIX, REGISTRATION_TYPE)):
            self.changed(key)
        self._candidates.clear()  # the host that declares them starts a scan

    def __contains__(self, actor: ActorAddress) -> bool:
        return actor in self._known

    def remember(self, actor: ActorAddress, *, wall_ms: int) -> None:
        """Records in the replicated state that an actor's timers are running. Does nothing on a read-only node."""
        if actor not in self._known:
            self._update(actor, "enable", wall_ms)

    def renew(self, actor: ActorAddress, *, wall_ms: int) -> None:
        """Repeats an actor's registration, if it has one, so that it survives a removal that has not arrived."""
        if actor in self._known:
            self._update(actor, "enable", wall_ms)

    def forget(self, actor: ActorAddress, *, wall_ms: int) -> None:
        """Unregisters a stopped or deleted actor. No node runs its timers until it is activated again."""
        self._spawned.pop(actor, None)
        if actor in self._known:
            self._update(actor, "disable", wall_ms)
            # Forget the actor now, without waiting for the replica's change event. Otherwise `remember` would do
            # nothing if the actor is activated again in between.
            self._known.pop(actor, None)

    def _update(self, actor: ActorAddress, operation: str, wall_ms: int) -> None:
        try:
            self._replica.update(registration_key(actor), [Operation(operation)], ticket=None, wall_ms=wall_ms)
        except ReplicationError:
            return

    def changed(self, key: EntryKey) -> ActorAddress | None:
        """Handles a changed internal (`_mesh`) entry. If it unregisters an actor's timers, returns that actor."""
        actor = registered_actor(key)
        if actor is None:
            return None
        view = self._replica.read(key)
        if view is None or view.value() is not True:
            self._known.pop(actor, None)
            return actor
        if actor not in self._known:
            self._known[actor] = None
            self.declared.add(declared_as(actor))
            if actor not in self._spawned:
                self._candidates.append(actor)
        return None

    def spawned(self, actor: ActorAddress) -> None:
        """Queues an actor for a check of whether this node must start its timers, even if it is not registered yet."""
        self._spawned[actor] = None
        self._candidates.append(actor)

    def recheck(self, actor: ActorAddress) -> None:
        """Queues a registered actor for `take_candidates`, which skips it if it has been stopped by then."""
        self._candidates.append(actor)

    def owners_changed(self) -> None:
        """Queues all actors with timers for `take_candidates`, because their owners may have changed.

        An unfinished scan continues where it is, so that frequent changes starve no actor.
        """
        self._scan.update(self._known)

    def take_candidates(self) -> Iterator[ActorAddress]:
        """Dequeues and yields up to `SLICE` actors whose timers this node may have to start."""
        candidates = self._candidates
        for _ in range(min(SLICE, len(candidates) + len(self._scan))):
            actor = candidates.popleft() if candidates else self._scan.popitem(last=False)[0]
            if actor in self._spawned or actor in self._known:  # otherwise it was stopped while it was queued
                self._spawned.pop(actor, None)
                yield actor

    @property
    def has_candidates(self) -> bool:
        """Whether any actors wait for a check of whether this node must start their timers."""
        return bool(self._candidates or self._scan)


def registered_actor(key: EntryKey) -> ActorAddress | None:
    """Returns the actor of a `registration_key`; None for any other key."""
    if key.type_name != REGISTRATION_TYPE or not key.key.startswith(TIMED_PREFIX):
        return None
    parts = key.key.removeprefix(TIMED_PREFIX).split(_SEPARATOR)
    return ActorAddress(parts[0], parts[1], parts[2]) if len(parts) == len(ActorAddress._fields) else None
