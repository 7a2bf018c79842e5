"""Followings: which actors follow which sources, and since when.

Decides which sources a follower lacks something of when this node becomes its owner: all that are there. A follower
that does not begin with the start begins with the time at which some node first owned it. That time is kept beside its
state.
"""

from collections.abc import Callable, Iterator, Sequence
from hashlib import blake2b
from typing import Final, NamedTuple

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.operation_ids import SEPARATOR
from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.runtime.definition import MESH_SYSTEM, OPAQUE_TYPE, ActorDefinition, Follow
from crdtmesh.runtime.durable.scheduled_calls import ScheduledCalls
from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.state.history.blocks import EVENTS_MARK
from crdtmesh.runtime.state.history.offsets import SOURCE_BYTES

FOLLOWS_MARK: Final = f"{SEPARATOR}follows{SEPARATOR}"
"""Between the key of a follower's state and the name of a source that it follows: since when, in Unix milliseconds."""

_SINCE_TYPE: Final = "FWWRegister"


class ProjectionSource(NamedTuple):
    """An actor, and the source that one of its actions follows."""

    actor: ActorAddress
    follow: Follow

    @property
    def state(self) -> EntryKey:
        """The entry of the follower's state."""
        return EntryKey(self.actor.system, state_key(self.actor), OPAQUE_TYPE)

    @property
    def since(self) -> EntryKey:
        """The entry that says since when."""
        name = self.name_of(ActorAddress(self.actor.system, self.follow.source)).hex()
        return EntryKey(self.actor.system, f"{state_key(self.actor)}{FOLLOWS_MARK}{name}", _SINCE_TYPE)

    def name_of(self, source: ActorAddress) -> bytes:
        """Names a source, and the action that follows it, in the state of the follower."""
        return blake2b("\0".join((self.follow.action, *source)).encode(), digest_size=SOURCE_BYTES).digest()


def is_followed(key: EntryKey) -> bool:
    """Whether an entry may be the state of a source, or says since when somebody follows one."""
    if key.system == MESH_SYSTEM:
        return False
    return FOLLOWS_MARK in key.key if SEPARATOR in key.key else key.type_name == OPAQUE_TYPE


class ProjectionSources:
    """The followings that hosts of this node declare.

    Args of the constructor:
        schedules: is told which sources are due.
        owns: whether an actor is this node's to call.
    """

    def __init__(self, kernel: Kernel, schedules: ScheduledCalls, owns: Callable[[ActorAddress], bool]) -> None:
        self._kernel = kernel
        self._schedules = schedules
        self._has_host = owns
        self._declared: dict[ActorAddress, tuple[ProjectionSource, ...]] = {}
        # By system and name of an actor or template.
        self._by_source: dict[tuple[str, str], list[ProjectionSource]] = {}
        self._owned: set[ProjectionSource] = set()

    def __iter__(self) -> Iterator[ProjectionSource]:
        """All of them."""
        return (each for every in self._declared.values() for each in every)

    def of(self, source: EntryKey) -> Sequence[ProjectionSource]:
        """The followings whose source is the actor with this state."""
        return self._by_source.get((source.system, source.key.partition(INSTANCE_SEPARATOR)[0]), ())

    def declare(self, definition: ActorDefinition) -> None:
        """A host offers an actor."""
        actor = definition.address
        followings = tuple(ProjectionSource(actor, follow) for follow in definition.follows)
        if followings == self._declared.get(actor, ()):
            return
        self._declared[actor] = followings
        self._by_source.clear()
        for following in self:
            self._by_source.setdefault((following.actor.system, following.follow.source), []).append(following)

    def owners_changed(self) -> None:
        """Followers may be this node's to call now: the events that they have missed are due."""
        for following in self:
            if self.owns(following) and following not in self._owned:
                self._owned.add(following)
                self._schedules.note(0, following.since)

    def owns(self, following: ProjectionSource) -> bool:
        """Whether this node tells a follower its events; the node that does so next looks at all sources."""
        if self._kernel.keeps_work and self._has_host(following.actor):
            return True
        self._owned.discard(following)
        return False

    def changed(self, key: EntryKey) -> bool:
        """An entry has changed; whether that makes a source due."""
        if not self._by_source:
            return False
        if EVENTS_MARK in key.key:
            key = EntryKey(key.system, key.key.partition(SEPARATOR)[0], OPAQUE_TYPE)
        if not (is_followed(key) and (SEPARATOR in key.key or self.of(key))):
            return False
        self._schedules.note(0, key)
        return True

    def begin(self, since: EntryKey) -> None:
        """Notes since when an actor follows others, if that is new, and has all of these looked at."""
        replica, following = self._kernel.replica, next((each for each in self._owned if each.since == since), None)
        if following is None:
            return
        if not following.follow.from_start and self.since_ms(following) is None:
            now = [Operation("set", (self._kernel.wall_ms,))]
            try:
                replica.update(since, now, ticket=None, wall_ms=self._kernel.wall_ms)
            except ReplicationError:
                self._schedules.again(since, now_ns=self._kernel.now_ns)
                return
        system, source = following.actor.system, following.follow.source
        self._schedules.note(0, EntryKey(system, source, OPAQUE_TYPE))
        for key in replica.keys(system, f"{source}{INSTANCE_SEPARATOR}", OPAQUE_TYPE):
            self._schedules.note(0, key)

    def since_ms(self, following: ProjectionSource) -> int | None:
        """Since when an actor follows others, in Unix milliseconds; None where that has not arrived here yet."""
        if following.follow.from_start:
            return following.follow.since_ms
        entry = self._kernel.replica.read(following.since)
        since_ms = None if entry is None else entry.value()
        return since_ms if isinstance(since_ms, int) else None
