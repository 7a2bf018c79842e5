"""Waiting routes: the pipes and forwards of stored work whose target cannot take a call now.

The attempt fails with a refusal, for which the work's owner counts no attempt and retries later
(`durable.tasks.retry`). A stateful first actor has stored the route, so that retry skips its handler. A stateless actor
stores nothing, so its route is kept here, in memory. Its handler runs again only after a restart or a takeover.
"""

import enum
from collections import Counter, OrderedDict
from collections.abc import Callable
from typing import Final, NamedTuple

from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.model.phases import TimedTask
from crdtmesh.runtime.refusals import refusal_value, refused
from crdtmesh.runtime.workflow import RouteCall

WAITING_MAX: Final = 1_024
"""With this many waiting routes, a stateful actor's further work waits before its handler runs.

Each route takes a record in the actor's state. A stateless actor has no such limit, because the routes to one absent
host would stop its work for all other targets.
"""

WAITING_BYTES_MAX: Final = 64 << 20
"""With this many bytes of waiting routes in memory, any actor's further work waits before its handler runs."""

ROUTE_BYTES: Final = 1_024
"""The memory that a waiting route takes besides its argument, rounded up. It also bounds routes without an argument."""

SWEEP_NS: Final = 5_000_000_000
_SWEEP_MAX: Final = 1_024

# How long a route counts as waiting without a retry, unless it is in memory for work that can still run. Retries come
# within five minutes.
_IDLE_NS_MAX: Final = 3_600_000_000_000

_REASON: Final = "route_waits"


class Wait(enum.StrEnum):
    """Why a route waits."""

    BUSY = "busy"
    """The target is overloaded or unreachable."""
    ABSENT = "absent"
    """The target has no host."""
    UNDECLARED = "undeclared"
    """No host has declared the target or its action, or can read the call. As a direct call, it ends after a day."""


class _Waiting(NamedTuple):
    group: ActorAddress
    call: RouteCall | None
    since_ns: int
    has_state: bool
    undeclared: str

    @property
    def size_bytes(self) -> int:
        return ROUTE_BYTES + (0 if self.call is None else len(self.call.payload))


class WaitingRoutes:
    """Counts the waiting routes of each actor, and keeps those that are not stored.

    Args:
        can_run: returns whether the work with this owner can still run.
    """

    def __init__(self, kernel: Kernel, can_run: Callable[[bytes], bool]) -> None:
        self._kernel = kernel
        self._can_run = can_run
        self._routes: OrderedDict[tuple[ActorAddress, str, bytes], _Waiting] = OrderedDict()
        self._counts: Counter[ActorAddress] = Counter()
        self._sizes: Counter[ActorAddress] = Counter()

    def add(self, turn: Turn, call: RouteCall | None, *, undeclared: str) -> None:
        """Records that a turn's route waits.

        Args:
            turn: the first actor's turn.
            call: None if the first actor has stored the route.
            undeclared: the name of the target, if no host has declared it; otherwise empty.
        """
        self.take(turn)
        # The instances of a stateless template share a limit, because their routes take memory.
        group = turn.actor if call is None else declared_as(turn.actor)
        has_state = turn.activation is not None and turn.activation.key is not None
        route = self._routes[_key_of(turn)] = _Waiting(group, call, self._kernel.now_ns, has_state, undeclared)
        self._counts[group] += has_state
        self._sizes[group] += route.size_bytes
        self._kernel.timers.arm_by(TimedTask.WAITING_ROUTES, self._kernel.now_ns + SWEEP_NS)

    def undeclared_targets(self) -> Counter[str]:
        """Returns how many routes wait for each target that no host has declared. Complexity: O(routes)."""
        return Counter(route.undeclared for route in self._routes.values() if route.undeclared)

    def has(self, turn: Turn) -> bool:
        """Whether an earlier attempt of a turn has left a route that waits."""
        return _key_of(turn) in self._routes

    def take(self, turn: Turn) -> RouteCall | None:
        """Ends the wait of a turn's route. Returns the route if it was kept here."""
        return self._remove(_key_of(turn))

    def is_full(self, actor: ActorAddress) -> bool:
        """Whether an actor's further work must wait before its handler runs."""
        if not self._routes:
            return False
        groups = (actor, declared_as(actor))
        return any(self._counts[each] >= WAITING_MAX or self._sizes[each] >= WAITING_BYTES_MAX for each in groups)

    def tick(self, *, now_ns: int) -> None:
        """Forgets routes that will not be retried here, because their work was dropped or has run elsewhere."""
        for _ in range(min(_SWEEP_MAX, len(self._routes))):
            key, route = next(iter(self._routes.items()))
            self._routes.move_to_end(key)
            _, _, owner = key
            is_idle = now_ns > route.since_ns + _IDLE_NS_MAX and (route.call is None or not owner)
            if is_idle or (owner and not self._can_run(owner)):
                self._remove(key)

    def next_ns(self) -> int | None:
        """Returns when to call `tick` next, or None."""
        return self._kernel.now_ns + SWEEP_NS if self._routes else None

    def _remove(self, key: tuple[ActorAddress, str, bytes]) -> RouteCall | None:
        route = self._routes.pop(key, None)
        if route is None:
            return None
        self._counts[route.group] -= route.has_state
        self._sizes[route.group] -= route.size_bytes
        if not self._sizes[route.group]:
            del self._counts[route.group], self._sizes[route.group]
        return route.call


def as_waiting(failure: CallFailure, wait: Wait) -> CallFailure:
    """Returns a failure with the refusal of a waiting route. A refusal also reaches another mesh."""
    if failure.is_unreadable:
        return refused(failure, _REASON, wait=wait.value, is_unreadable=True)
    return refused(failure, _REASON, wait=wait.value)


def is_unreadable(failure: CallFailure) -> bool:
    """Whether a host could not read a call, or the last call of its chain of routes."""
    return failure.is_unreadable or (
        wait_in(failure) is not None and refusal_value(failure, _REASON, "is_unreadable") is True
    )


def wait_in(failure: CallFailure) -> Wait | None:
    """Returns why a route waits, if a failure has the refusal of `as_waiting`. An action cannot raise that refusal."""
    wait = None if failure.code is ErrorCode.HANDLER_ERROR else refusal_value(failure, _REASON, "wait")
    return None if wait is None else next((each for each in Wait if each == wait), Wait.BUSY)


def _key_of(turn: Turn) -> tuple[ActorAddress, str, bytes]:
    return turn.actor, turn.operation_id, turn.work.owner
