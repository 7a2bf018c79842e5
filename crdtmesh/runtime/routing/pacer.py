"""Flow control for the calls that a node makes to many actors at once: timers, and the plain messages of large topics.

Each actor has a queue of *starts*, and waits in a lane (`start_lanes`). A loop iteration serves a few actors of each
lane, within the limits of `common.pacing`. A message for another node is paced twice, because only that node knows
whether the actor must load.

- **Order.** Any other call of an actor first releases the actor's waiting starts, whatever the limits.
- **Backpressure.** An actor gets all its waiting messages together. A fast publisher therefore lengthens the
  iterations, which slows it down, instead of building a backlog.
"""

from collections.abc import Callable, Mapping
from math import ceil
from typing import Final, NamedTuple

from crdtmesh.common.pacing import STARTS_PER_PASS_MAX
from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.definition import ActorDefinition, StateKind
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.events import MessagesDropped
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.objects import Activation, Turn
from crdtmesh.runtime.model.phases import TimedTask, TurnPhase
from crdtmesh.runtime.placement.placement import Site
from crdtmesh.runtime.registry.instances import Instances
from crdtmesh.runtime.routing.peers import PeerCalls
from crdtmesh.runtime.routing.start_lanes import NO_TARGET, Lane, Target
from crdtmesh.runtime.turns.replies.replies import Replies

SORTED_PER_PASS_MAX: Final = 512
"""The most actors for which one loop iteration finds the lane. Each takes about 20 µs."""

# The shares of `calls_max` and `peer_calls_max` above which a lane waits. The rest is for other calls, and the
# difference keeps actors that need no majority from waiting for loads.
_LOADING_SHARE: Final = 0.75
_SHARE: Final = 0.875


class Start(NamedTuple):
    """A call that waits for its lane: a timer's, a message of this node, or a message that already has a turn.

    Attributes:
        run: makes or places the call for an actor. Returns its turn; None if there is none.
        size_bytes: for a message of this node, its share of the backlog; otherwise 0.
        turn: the turn of a peer's message, or of a message that must be placed again.
    """

    run: Callable[[ActorAddress], Turn | None]
    size_bytes: int = 0
    turn: Turn | None = None


class Pacer:
    """The starts that wait at one node.

    Attributes:
        waiting: each actor's starts, the oldest first. An actor stays, even without starts, until its lane serves it.
        message_count, size_bytes: the waiting messages of this node, with one for each subscriber, and their memory.
    """

    def __init__(
        self,
        kernel: Kernel,
        replies: Replies,
        instances: Instances,
        routes: PeerCalls,
        activations: Mapping[ActorAddress, Activation],
    ) -> None:
        self._kernel = kernel
        self._replies = replies
        self._instances = instances
        self._routes = routes
        self._activations = activations
        self.waiting: dict[ActorAddress, list[Start]] = {}
        self.message_count = 0
        self.size_bytes = 0
        self._turn_count = 0
        self._unsorted = Lane()
        self._lanes: dict[Target, Lane] = {}
        # The actors whose starts are running. Their calls must not release the later starts.
        self._starting: set[ActorAddress] = set()
        self._expedited: list[ActorAddress] = []

    def add(self, actor: ActorAddress, start: Start, *, is_repeat: bool = False) -> None:
        """Queues a start for an actor's canonical address. With `is_repeat`, its turn goes before all later starts."""
        if not self.waiting:
            self._arm()
        if actor not in self.waiting:
            self.waiting[actor] = []
            self._unsorted.push(actor)
        starts = self.waiting[actor]
        starts.insert(_count_before(starts, start.turn if is_repeat else None), start)
        self._count(start, 1)

    def _count(self, start: Start, sign: int) -> None:
        if start.turn is not None:
            self._turn_count += sign
        elif start.size_bytes:
            self.message_count += sign
            self.size_bytes += sign * start.size_bytes

    # --- order

    def release(self, named: ActorAddress, before: Turn | None = None) -> None:
        """Runs an actor's waiting starts at once, because another call follows; or only those older than a turn."""
        actor = self._instances.canonical(named)
        starts = self.waiting.get(actor)
        if starts and actor not in self._starting:
            self._run(actor, _count_before(starts, before))

    def expedite(self, named: ActorAddress, now_ns: int) -> None:
        """Releases an actor in this loop iteration, because work is being stored for it that any node may start.

        A link sends an iteration's calls before its writes. The release waits for `settle`, since a turn is ending.
        """
        if self.waiting:
            self._expedited.append(self._instances.canonical(named))

    def drop_messages(self, actor: ActorAddress, now_ns: int) -> None:
        """Drops the messages that wait for a deleted instance, which they would create again."""
        starts = self.waiting.get(actor, [])
        for start in starts:
            self._count(start, -1)
            if start.turn is not None and start.turn.phase is TurnPhase.QUEUED:
                self._replies.reply(start.turn, "", b"")
        starts[:] = [start for start in starts if start.turn is None and not start.size_bytes]

    def abandon(self) -> None:
        """Gives up all starts at the end of a shutdown. A peer places its messages again, and the others are lost."""
        for starts in self.waiting.values():
            for start in starts:
                if start.turn is not None and start.turn.phase is TurnPhase.QUEUED:
                    self._replies.fail(start.turn, ErrorCode.DRAINING, Outcome.NOT_APPLIED, "the node is shutting down")
            starts.clear()
        if self.message_count:
            self._kernel.emit(MessagesDropped(self.message_count, is_shutdown=True))
        self.message_count = self.size_bytes = self._turn_count = 0

    def owners_changed(self) -> None:
        """Finds all lanes again. A peer then soon gets back the messages for the actors that have moved."""
        for lane in self._lanes.values():
            lane.move_to(self._unsorted)

    # --- steps of the loop

    def tick(self, *, now_ns: int) -> None:
        """Assigns some new actors to their lanes, and serves each lane."""
        for _ in range(SORTED_PER_PASS_MAX):
            if not self._unsorted.has_actors:
                break
            actor = self._unsorted.pop()
            self._lane(self._target(actor)).push(actor)
        for target, lane in list(self._lanes.items()):
            lane.refresh()
            self._serve(target, lane)
        self._lanes = {target: lane for target, lane in self._lanes.items() if not lane.is_idle}

    def settle(self) -> None:
        """Ends a loop iteration: releases the expedited actors, and asks for a `tick` if a lane has room again."""
        expedited, self._expedited = self._expedited, []
        for actor in expedited:
            # Only its owner starts the stored work of a single-writer actor, and that call releases it.
            if self.waiting.get(actor) and not self._target(actor).loads_here:
                self.release(actor)
        for lane in self._lanes.values():
            lane.refresh()
        if self._unsorted.has_actors or any(self._can_serve(target, lane) for target, lane in self._lanes.items()):
            self._arm()

    def _arm(self) -> None:
        self._kernel.timers.arm_by(TimedTask.PACE, self._kernel.now_ns)

    def _lane(self, target: Target) -> Lane:
        if target not in self._lanes:
            self._lanes[target] = Lane()
        return self._lanes[target]

    def _can_serve(self, target: Target, lane: Lane) -> bool:
        return lane.has_actors and not lane.is_full and self._capacity(target) > 0

    def _serve(self, target: Target, lane: Lane) -> None:
        for _ in range(STARTS_PER_PASS_MAX):
            if not self._can_serve(target, lane):
                return
            actor = lane.pop()
            current = self._target(actor)
            if current == target:
                lane.started(self._run(actor, self._capacity(target)))
            if self.waiting[actor]:
                self._lane(current).push(actor)
            else:
                del self.waiting[actor]

    def _run(self, actor: ActorAddress, most: int) -> Turn | None:
        """Runs an actor's oldest starts, and returns the first turn."""
        starts = self.waiting[actor][:most]
        del self.waiting[actor][:most]
        first: Turn | None = None
        self._starting.add(actor)
        for start in starts:
            self._count(start, -1)
            turn = start.run(actor)
            first = first or turn
        self._starting.discard(actor)
        return first

    def _capacity(self, target: Target) -> int:
        """Returns how many more calls a lane may have in flight. The router would fail calls beyond its limits."""
        options = self._kernel.options
        share = _LOADING_SHARE if target.may_load else _SHARE
        in_flight = len(self._kernel.live) - self._turn_count  # a waiting turn must not wait for itself
        capacity = ceil(share * options.calls_max) - in_flight
        if (peer := self._routes.reachable.get(target.peer)) is None:
            return capacity
        return min(capacity, ceil(share * options.peer_calls_max) - len(peer.sent) - len(peer.unsent))

    def _target(self, actor: ActorAddress) -> Target:
        """Predicts what a call of an actor would wait for. The router decides where it goes."""
        template = declared_as(actor)
        offer = self._instances.described(template)
        if offer is None:
            return NO_TARGET
        hosts = [host for host, _ in self._instances.hosts.declared(template)]
        place = self._kernel.placement.where(
            actor,
            state=offer.state,
            is_available=offer.is_available,
            has_local_host=bool(hosts),
            offering=self._instances.remote_offers.nodes(actor),
            reachable=self._routes.reachable,
        )
        if place.site is Site.PEER:
            return Target(peer=place.peer, may_load=offer.state is StateKind.OPAQUE and not offer.is_available)
        if place.site is Site.NOWHERE or not isinstance(offer, ActorDefinition):
            return NO_TARGET
        activation = self._activations.get(actor)
        is_loaded = activation is not None and activation.is_ready(self._kernel.now_ns)
        return Target(host=hosts[0], may_load=offer.asks_majority and not is_loaded)


def _count_before(starts: list[Start], turn: Turn | None) -> int:
    """Returns how many of an actor's starts precede a turn that is placed again; for None, which is a new call, all."""
    if turn is None:
        return len(starts)
    for count in range(len(starts), 0, -1):
        other = starts[count - 1].turn
        if other is not None and other.number < turn.number:
            return count
    return 0
