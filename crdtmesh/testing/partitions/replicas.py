"""Replicas of an actor, whose updates a test exchanges by hand."""

import contextlib
from datetime import UTC, datetime
from typing import Any, Final, Generic, Self, TypeVar

from crdtmesh.common.durations import Duration, seconds
from crdtmesh.crdts import ReplicaTable
from crdtmesh.sdk.actors.specs import ActorSpec
from crdtmesh.sdk.actors.system import System
from crdtmesh.sdk.actors.typed_proxy import DeclaredProxy
from crdtmesh.sdk.host.lifespan import lifespan_of
from crdtmesh.sdk.names import nearest
from crdtmesh.sdk.stored_states.opaque import OpaqueType
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.testing.actor_states import ReplicatedStates
from crdtmesh.testing.actors import Asked
from crdtmesh.testing.partitions.replica import USE_THE_KIT, NestedWrite, ReplicaKit, Timeline

A = TypeVar("A")

START: Final = datetime(2030, 1, 1, tzinfo=UTC)
"""The first time on the clocks. It is fixed, so that a history always has the same result."""

COUNT_DEFAULT: Final = 3
_COUNT_MAX: Final = 255


class Replicas(Generic[A]):
    """Replicas of an actor with CRDT state, named `n1`, `n2` and so on. They are partitioned except in `exchange`.

        async with Replicas(system, Basket) as replicas:
            await replicas.at("n1").add("milk")
            await replicas.at("n2").add("tea")
            replicas.exchange()
            assert replicas.state("n1") == {"milk", "tea"}

    Calls have the results and errors of real calls. Effects are recorded and not run. A nested call runs at the same
    replica, and is refused if its target has single-writer state. A replica can spend only its own rights of a
    `BoundedCounter`, as in a partition. The clocks start at 2030-01-01 UTC, and each call moves them by a second.
    Only the order of concurrent insertions into a `YDocument` differs between runs, because Yjs draws its client ids.

    Args:
        system: the system under test. Its lifespan runs once for all replicas.
        actor: the actor's class.
        name: the name of the actor, or of an instance. It is needed only if the class is declared several times.
        count: the number of replicas.

    Attributes:
        names: the names of the replicas.

    Raises:
        ValueError: the class is not one actor of the system, or it has no CRDT state.
    """

    def __init__(self, system: System, actor: type[A], name: str = "", *, count: int = COUNT_DEFAULT) -> None:
        if not 1 <= count <= _COUNT_MAX:
            raise ValueError(f"count: expected 1 to {_COUNT_MAX} replicas, got {count}")
        self._system = system
        self._spec = spec = find_spec(system, actor, name)
        self._actor = ActorRef(system.name, name or "instance", spec.name)
        if not spec.is_template:
            self._actor = ActorRef(system.name, spec.name)
        self._stack = contextlib.AsyncExitStack()
        self._table = table = ReplicaTable()
        self._timeline = timeline = Timeline(round(START.timestamp() * 1_000))
        self.names = replica_names(count)
        self._kits = {each: ReplicaKit(system, each, table, replica_id_of(each), timeline) for each in self.names}

    async def __aenter__(self) -> Self:
        await self._stack.enter_async_context(lifespan_of(self._system))
        for kit in self._kits.values():
            self._stack.push_async_callback(kit.close)
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._stack.aclose()

    def at(self, replica: str) -> A:
        """Returns a proxy whose methods call the actor's actions at one replica."""
        proxy: Any = DeclaredProxy(self._kit(replica), self._spec.actor_class, self._actor, None)
        return proxy  # type: ignore[no-any-return]

    def exchange(self, *replicas: str) -> None:
        """Gives each of these replicas all updates that the others have. Without names, all replicas converge."""
        kits = [self._kit(each) for each in replicas or self.names]
        if len(set(replicas)) == 1:
            raise ValueError(f"an exchange needs at least two replicas, got only {replicas[0]!r}")
        for kit in kits[1:]:
            kits[0].states.join(kit.states)
        for kit in kits[1:]:
            kit.states.join(kits[0].states)

    def state(self, replica: str) -> Any:
        """Returns a copy of the state at one replica, as a handler gets it in `ctx.state`."""
        return self._kit(replica).states.read(self._actor, self._spec)

    def merged(self) -> Any:
        """Returns the state to which the replicas would converge, without changing any of them."""
        observer = ReplicatedStates(self._table, replica_id_of("observer"))
        for kit in self._kits.values():
            observer.join(kit.states)
        return observer.read(self._actor, self._spec)

    def asked(self, replica: str) -> list[Asked]:
        """Returns the effects and broadcasts that turns have requested at one replica, in order."""
        return list(self._kit(replica).asked)

    def skew(self, replica: str, ahead: Duration) -> None:
        """Sets how far a replica's clock is ahead of the true time. With -5 or "-5s", it is behind."""
        self._kit(replica).skew_ms = round(seconds("ahead", ahead) * 1_000)

    def next_call_after(self, pause: Duration) -> None:
        """Sets the time until the next call, which is otherwise a second. With 0, it runs at the same instant."""
        pause_s = seconds("pause", pause)
        if pause_s < 0:
            raise ValueError(f"pause: expected no negative duration, got {pause!r}; use `skew` to set a clock back")
        self._timeline.pause_ms = round(pause_s * 1_000)

    def now(self, replica: str = "") -> datetime:
        """Returns the time of the latest call: on a replica's clock, or without a name, the true time."""
        now_ms = self._kit(replica).wall_ms() if replica else self._timeline.now_ms
        return datetime.fromtimestamp(now_ms / 1_000, UTC)

    def _kit(self, replica: str) -> ReplicaKit:
        if replica not in self._kits:
            raise ValueError(f"no replica {replica!r:.64}; {nearest(str(replica), self.names)}")
        return self._kits[replica]


def nested_writes_at(replicas: Replicas[Any], replica: str) -> list[NestedWrite]:
    """Returns the nested writes that one replica has applied so far."""
    return replicas._kit(replica).nested_writes


def replica_names(count: int) -> tuple[str, ...]:
    """Returns the names of `count` replicas."""
    return tuple(f"n{number}" for number in range(1, count + 1))


def replica_id_of(replica: str) -> bytes:
    """Returns the 16 bytes that identify a replica in dots and stamps."""
    return replica.encode().ljust(16, b"-")


def find_spec(system: System, actor: type, name: str) -> ActorSpec:
    """Returns the declaration of a class. A name selects a declared actor, or else is that of an instance.

    Raises:
        ValueError: there is not exactly one such declaration, or it has no CRDT state.
    """
    if not isinstance(actor, type):
        raise TypeError(f"actor: expected the actor's class, got {actor!r:.64}")
    declared = [spec for spec in system.actors.values() if spec.actor_class is actor]
    found = declared
    if name:
        found = [spec for spec in declared if spec.name == name] or [spec for spec in declared if spec.is_template]
    if len(found) != 1:
        names = ", ".join(repr(spec.name) for spec in declared)
        remedy = f"pass one of the names {names}" if declared else "pass the system that declares it"
        raise ValueError(f"{actor.__name__} does not name one actor of the system {system.name!r}; {remedy}")
    (spec,) = found
    if spec.state is None or isinstance(spec.state, OpaqueType):
        kind = "no state" if spec.state is None else "single-writer state"
        raise ValueError(f"{spec.name!r} has {kind}; {USE_THE_KIT}")
    return spec
