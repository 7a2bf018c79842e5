"""Registry of running timers: replicated state, so that a timer outlives the node that runs it.

One entry of the system `_mesh` for each actor with timers, written when it is spawned or first activated. The actor's
owner runs its timers; a node that becomes the owner, because another one died or a host came, begins with them. A node
looks for the actors that it has come to own in slices, since there may be a hundred thousand instances.
"""

from collections import deque
from collections.abc import Iterator
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import MESH_SYSTEM

_SEPARATOR: Final = "\x1f"
# No name has the separator, so these keys are nobody else's.
_PREFIX: Final = f"timed{_SEPARATOR}"
_TYPE: Final = "EWFlag"

# Looked at in one loop turn. One costs a hash for each node that offers the actor, about 1 µs each.
SLICE: Final = 1_000


class TimerRegistry:
    """The actors whose timers run, as far as this node knows."""

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        # A dict for its order.
        self._known: dict[ActorAddress, None] = {}
        self._suspects: deque[ActorAddress] = deque()
        for key in sorted(replica.keys(MESH_SYSTEM, _PREFIX)):
            self.changed(key)

    def remember(self, actor: ActorAddress, *, wall_ms: int) -> None:
        """An actor with timers was activated. A node that is read-only says so in the reply to the call itself."""
        if actor not in self._known:
            self._update(actor, "enable", wall_ms)

    def forget(self, actor: ActorAddress, *, wall_ms: int) -> None:
        """An actor was stopped or deleted: nobody runs its timers until it is activated again."""
        if actor in self._known:
            self._update(actor, "disable", wall_ms)
            # Now, and not when the change is heard of: it may be activated again before.
            self._known.pop(actor, None)

    def _update(self, actor: ActorAddress, operation: str, wall_ms: int) -> None:
        try:
            self._replica.update(_key(actor), [Operation(operation)], ticket=None, wall_ms=wall_ms)
        except ReplicationError:
            return

    def changed(self, key: EntryKey) -> ActorAddress | None:
        """An entry of the system `_mesh` changed; gives the actor whose timers are to end, if any."""
        actor = _actor(key)
        if actor is None:
            return None
        view = self._replica.read(key)
        if view is None or view.value() is not True:
            self._known.pop(actor, None)
            return actor
        if actor not in self._known:
            self._known[actor] = None
            self._suspects.append(actor)
        return None

    def spawned(self, actor: ActorAddress) -> None:
        """An instance was spawned: its timers, if it has any, run from now on."""
        self._suspects.append(actor)

    def owners_changed(self) -> None:
        """Other nodes, or this one, offer other actors than before."""
        self._suspects = deque(self._known)

    def take_suspects(self) -> Iterator[ActorAddress]:
        """The next slice of those that may be this node's to run."""
        suspects = self._suspects
        for _ in range(min(SLICE, len(suspects))):
            yield suspects.popleft()

    @property
    def has_suspects(self) -> bool:
        """Whether there is something to look at."""
        return bool(self._suspects)


def _key(actor: ActorAddress) -> EntryKey:
    return EntryKey(MESH_SYSTEM, _PREFIX + _SEPARATOR.join(actor), _TYPE)


def _actor(key: EntryKey) -> ActorAddress | None:
    if key.type_name != _TYPE or not key.key.startswith(_PREFIX):
        return None
    parts = key.key.removeprefix(_PREFIX).split(_SEPARATOR)
    return ActorAddress(parts[0], parts[1], parts[2]) if len(parts) == len(ActorAddress._fields) else None
