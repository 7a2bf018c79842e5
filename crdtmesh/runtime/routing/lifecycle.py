"""Life cycle of activations: when an actor comes into memory, moves, and leaves memory.

An activation begins with an actor's first call, or with its registration if the actor is eager. It ends when it was
idle for its timeout, when its host is gone, when another node or another definition is to run it, when somebody stops
it, and when the node needs its room. Where a call goes is decided in `router`.
"""

from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from heapq import heapify, heappop, heappush
from typing import Final

from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress, address_of
from crdtmesh.runtime.definition import ActorDefinition, StateKind
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.events import TurnAbandoned
from crdtmesh.runtime.messages import HostId
from crdtmesh.runtime.registry.instances import Instances
from crdtmesh.runtime.registry.kernel import Kernel, Need
from crdtmesh.runtime.registry.phases import LifecycleEvent, Phase, TimedTask, TurnPhase
from crdtmesh.runtime.registry.records import Activation, Host, Turn
from crdtmesh.runtime.state.opaque_state import NO_STATE
from crdtmesh.runtime.turns.dispatch import Turns
from crdtmesh.runtime.turns.replies import Replies
from crdtmesh.runtime.turns.state_access import LOAD_TIMEOUT_NS

MS_NS: Final = 1_000_000

# Actors put out at one relief: a tenth of those in memory, so that a few seconds of pressure cost no more than needed.
EVICTION_DIVISOR: Final = 10

# Activations checked against their owner in one loop turn. Checking one costs a hash for each node that offers it,
# about 1 µs each: 10 ms for a cluster of ten.
SLICE: Final = 1_000

# Activations looked at for one that is idle, when another one needs its room. They are looked at in the order of
# their idle deadlines, so with more than so many busy ones at the front the node is at its bound.
BUSY_MAX: Final = 64


class Lifecycle:
    """The activations of one node.

    Attributes:
        activations: the actors in memory.
        by_key: those whose state is an entry, by the entry.
        put_out_early: activations that were put out of memory before their time, to make room.
    """

    def __init__(self, kernel: Kernel, replies: Replies, turns: Turns, instances: Instances) -> None:
        self._kernel = kernel
        self._activations_max = kernel.options.activations_max
        self._overdue_ns = kernel.options.overdue_max_ms * MS_NS
        self._placement = kernel.placement
        self._replies = replies
        self._turns = turns
        self._instances = instances
        self._hosts = instances.hosts
        self._remote_offers = instances.remote_offers
        self._nobody = Host(HostId(0), keeps_state=False, window_max=1)
        self._activation_count = 0
        # When each activation may be idle: one item for each, put back with its new time when it comes up too early.
        self._idle: list[tuple[int, int, Activation]] = []
        self._suspects: deque[Activation] = deque()
        self.activations: dict[ActorAddress, Activation] = {}
        self.by_key = turns.own_work.activations
        self.put_out_early = 0

    # --- begin

    def activate(self, definition: ActorDefinition, host: Host, *, now_ns: int) -> Activation | None:
        """Brings an actor into memory; None when the node is at its bound and all that it holds is busy."""
        if len(self.activations) >= self._activations_max and not self.evict(1, now_ns=now_ns):
            return None
        if definition.address.parent:
            self._remember(definition.address)
        if (consumer := host.activations.get(definition.address)) is not None:
            self.activations[definition.address] = consumer
            self._kernel.pass_on(Need.ACTIVATED, definition, now_ns)
            return consumer
        activation = Activation(definition, host, now_ns=now_ns)
        kept = None if activation.key is None else self.by_key.get(activation.key)
        waiting = [] if kept is None else list(kept.mailbox)
        if kept is not None:
            kept.happen(LifecycleEvent.HOST_LOST)
            self._deactivate(kept)
        self._begin(activation, now_ns)
        self.activations[definition.address] = activation
        host.activations[definition.address] = activation
        self._place_again(waiting, now_ns)
        self._kernel.pass_on(Need.ACTIVATED, definition, now_ns)
        self._initialize(activation, now_ns)
        return activation

    def consumer(self, definition: ActorDefinition, host: Host, *, now_ns: int) -> Activation | None:
        """Returns the activation that runs a stateless actor's shared messages on one host; None at the node's bound.

        Unless it is the actor's ordinary activation, only the host lists it, and other calls do not reach it.
        """
        address = definition.address
        if (activation := host.activations.get(address)) is not None:
            return activation
        if address not in self.activations and self._placement.owns(address, self._remote_offers.nodes(address)):
            return self.activate(definition, host, now_ns=now_ns)
        activation = host.activations[address] = Activation(definition, host, now_ns=now_ns)
        self._begin(activation, now_ns)
        self._initialize(activation, now_ns)
        return activation

    def _initialize(self, activation: Activation, now_ns: int) -> None:
        if (action := activation.definition.init_action) is not None:
            turn = self._turns.internal(activation.definition, action, NO_STATE, now_ns=now_ns)
            self._turns.offer(activation, turn, now_ns=now_ns)

    def keep(self, key: EntryKey, *, now_ns: int) -> Activation | None:
        """An activation without a host, for the node's own work on a state that all voters agree on.

        It gives way to one with a host. None when the node is at its bound.
        """
        if len(self.by_key) >= self._activations_max and not self.evict(1, now_ns=now_ns):
            return None
        definition = ActorDefinition(address=address_of(key.system, key.key), is_stateful=True)
        activation = Activation(definition, self._nobody, now_ns=now_ns)
        activation.key = key
        with suppress(ReplicationError):  # a node that is read-only says so in the reply to the update itself
            self._turns.own_work.found(key, wall_ms=self._kernel.wall_ms)
        self._begin(activation, now_ns)
        return activation

    def _begin(self, activation: Activation, now_ns: int) -> None:
        activation.happen(LifecycleEvent.BOUND)
        if not self._turns.own_work.load(activation, now_ns=now_ns):
            activation.happen(LifecycleEvent.LOADED)
        if activation.key is not None:
            self.by_key[activation.key] = activation
        self._activation_count += 1
        heappush(self._idle, (activation.idle_deadline_ns, self._activation_count, activation))
        self._kernel.timers.arm_by(TimedTask.PASSIVATE, activation.idle_deadline_ns)

    def activate_eagerly(self, definition: ActorDefinition, *, now_ns: int) -> None:
        """Activates an actor that wants it at its registration, where it is this node's to run."""
        address = definition.address
        is_wanted = definition.is_eager and definition.is_stateful and not definition.has_instances
        if not is_wanted or address in self.activations:
            return
        is_ours = definition.state is StateKind.MERGED or self._placement.owns(
            address, self._remote_offers.nodes(address)
        )
        host = self._hosts.choose(address)
        if is_ours and host is not None:
            self.activate(host.definition(address), host, now_ns=now_ns)

    def _remember(self, instance: ActorAddress) -> None:
        """An instance was called with its parent, which later calls may leave out."""
        try:
            self._instances.remember(instance, wall_ms=self._kernel.wall_ms)
        except ReplicationError:
            # A node that is read-only says so in the reply to the call itself.
            return

    def resume(self, *, now_ns: int) -> None:
        """Has activations ask for their next ballot that have waited for it, and places updates that wait for one."""
        own_work = self._turns.own_work
        turns, own_work.displaced = own_work.displaced, []
        self._place_again(turns, now_ns)
        for activation in own_work.pauses.due(now_ns):
            if activation.phase is Phase.LOADING or (activation.phase is not Phase.COLD and activation.late_answers):
                own_work.ask(activation, now_ns=now_ns)

    def loaded(self, activation: Activation, problem: tuple[ErrorCode, str] | None, *, now_ns: int) -> None:
        """The state of an activation is there; or it can't be had, and the waiting callers are told why."""
        if activation.phase is Phase.COLD:
            return
        if problem is None and now_ns - activation.claim.asked_ns > LOAD_TIMEOUT_NS:
            # The node stood still meanwhile, and what came is as old as that.
            problem = ErrorCode.TIMEOUT, "a majority answered too late when it was asked for the state; call again"
        if problem is None:
            activation.claim.confirm(activation.claim.asked_ns, now_ns)
        if activation.late_answers:
            self._turns.answered_late(activation, problem, now_ns=now_ns)
            self._turns.unblock(activation.host, now_ns=now_ns)
            self.settle_drained(now_ns=now_ns)
        if activation.phase is not Phase.LOADING:
            return
        if problem is None:
            activation.happen(LifecycleEvent.LOADED)
            self._turns.pump(activation, now_ns=now_ns)
            self.settle_drained(now_ns=now_ns)
            return
        activation.happen(LifecycleEvent.LOAD_FAILED)
        for turn in list(activation.mailbox):
            self._replies.fail(turn, problem[0], Outcome.NOT_APPLIED, problem[1])
        self._deactivate(activation)

    # --- move

    def redefine(self, definition: ActorDefinition, *, now_ns: int) -> None:
        """An actor was registered again: a running activation of another definition ends its turns and moves."""
        if definition.has_instances:
            parent = (definition.address.system, definition.address.name)
            for address, activation in list(self.activations.items()):
                if (address.system, address.parent) == parent:
                    self._redefine(activation, replace(definition, address=address), now_ns)
        hosts = [self._hosts.get(host) for host, _ in self._hosts.declared(definition.address)]
        found = [each.activations.get(definition.address) for each in hosts if each is not None]
        for same in dict.fromkeys([self.activations.get(definition.address), *found]):
            if same is not None:
                self._redefine(same, definition, now_ns)

    def _redefine(self, activation: Activation, definition: ActorDefinition, now_ns: int) -> None:
        if activation.definition != definition:
            self._move(activation, now_ns)

    def host_leaving(self, host: Host, *, now_ns: int) -> None:
        """A host is to end: its activations end behind their turns in flight, and waiting calls go elsewhere."""
        for activation in list(host.activations.values()):
            self._move(activation, now_ns)

    def _move(self, activation: Activation, now_ns: int) -> None:
        """Ends an activation behind its turns in flight; the calls that wait for it are placed again."""
        activation.happen(LifecycleEvent.REDEFINED)
        if not activation.in_flight:
            self._turns.drained.append(activation)
            self.settle_drained(now_ns=now_ns)

    def owners_changed(self) -> None:
        """Other nodes offer actors than before: activations that may exist once only are checked, in slices."""
        self._suspects = deque(
            activation
            for activation in self.activations.values()
            if activation.definition.state is not StateKind.MERGED
        )
        if self._suspects:
            self._kernel.timers.arm(TimedTask.MOVE, 0)

    def ask_again(self) -> None:
        """Has activations whose state must be a majority's ask for it before they go on."""
        for activation in self.by_key.values():
            if activation.asks_majority:
                activation.claim.fresh_until_ns = activation.claim.seen_until_ns = 0

    def move(self, *, now_ns: int) -> None:
        """Moves activations that have another owner now."""
        suspects = self._suspects
        for _ in range(min(SLICE, len(suspects))):
            activation = suspects.popleft()
            address = activation.definition.address
            is_here = activation.phase in {Phase.ACTIVE, Phase.LOADING}
            if is_here and not self._placement.owns(address, self._remote_offers.nodes(address)):
                self._move(activation, now_ns)

    def settle_drained(self, *, now_ns: int) -> None:
        """Ends activations whose last turn in flight was answered, and places the calls that waited for them."""
        drained = self._turns.drained
        while drained:
            activation = drained.pop()
            if activation.phase is Phase.DRAINING and not activation.in_flight:
                waiting = list(activation.mailbox)
                activation.happen(LifecycleEvent.DRAINED)
                self._deactivate(activation)
                self._place_again(waiting, now_ns)

    # --- end

    def host_lost(self, host: Host, *, now_ns: int) -> None:
        """A host is gone: the turns that it had are `host_lost`, the calls that waited for it are placed again."""
        waiting: list[Turn] = []
        apart = [activation for beside in host.apart.values() for activation in beside]
        for activation in [*host.activations.values(), *apart]:
            waiting += self._take_from_host(activation, "went away during the call")
        self._turns.drop(host)
        self._place_again(waiting, now_ns)

    def _take_from_host(self, activation: Activation, why: str) -> list[Turn]:
        """Ends an activation whose turns in flight are lost; gives the calls that waited behind them."""
        waiting: list[Turn] = []
        for turn in activation.in_flight:
            if turn.phase is TurnPhase.READ_PENDING:
                waiting.append(turn)
            else:
                activation.host.turn_count -= 1
                message = f"the host of actor {activation.definition.address} {why}"
                self._replies.fail(turn, ErrorCode.HOST_LOST, Outcome.UNKNOWN, message)
        waiting.extend(activation.mailbox)
        activation.happen(LifecycleEvent.HOST_LOST)
        self._deactivate(activation)
        return waiting

    def abandon_overdue(self, *, now_ns: int) -> None:
        """Gives up turns that their hosts have not ended long after their deadline; their actors begin anew.

        A handler that can't be stopped, or an answer that a host has lost, would hold an actor for ever. A later
        answer to such a turn is ignored.
        """
        overdue = self._turns.overdue
        for turn in overdue.due(now_ns):
            activation = turn.activation
            if turn.phase is not TurnPhase.DISPATCHED or activation is None:
                continue
            # Turns of an actor run one after the other: if any is late, the first one holds it up.
            first, host = activation.in_flight[0], activation.host
            if (due_ns := first.deadline_ns + self._overdue_ns) > now_ns:
                overdue.add(due_ns, turn.number)
                continue
            waiting = self._take_from_host(
                activation, "did not end this call or an earlier one, so the turn was abandoned"
            )
            message = (
                f"actor {activation.definition.address}: action {first.call[2][:256]!r} did not end long after its "
                "deadline and was abandoned; let handlers end when they are cancelled, and block in threads only"
            )
            self._kernel.emit(TurnAbandoned(activation.definition.address, (host.id,), message))
            self._turns.unblock(host, now_ns=now_ns)
            self._place_again(waiting, now_ns)

    def _place_again(self, turns: Iterable[Turn], now_ns: int) -> None:
        """Has another place found for calls whose place went away before they were handed out."""
        for turn in turns:
            self._kernel.pass_on(Need.PLACE, turn, now_ns)

    def _deactivate(self, activation: Activation) -> None:
        """Takes an activation out of memory; nothing of it is in flight any more."""
        address, host = activation.definition.address, activation.host
        activation.mailbox.clear()
        activation.in_flight.clear()
        self._turns.close_view(activation)
        if activation.key is not None:
            del self.by_key[activation.key]
        if host is self._nobody:
            return
        if host.activations.get(address) is not activation:
            self._deactivate_apart(activation)
            return
        if self.activations.get(address) is activation:
            del self.activations[address]
        del host.activations[address]
        self._turns.columns(host).released.append(address)

    def _deactivate_apart(self, activation: Activation) -> None:
        """The one turn of an activation has ended that went on beside others: the next one may have its place."""
        address, host = activation.definition.address, activation.host
        for kind in [kind for kind, beside in host.apart.items() if activation in beside]:
            host.apart[kind].remove(activation)
            if not host.apart[kind]:
                del host.apart[kind]
        main = self.activations.get(address)
        if main is not None and main.mailbox:
            self._turns.pump(main, now_ns=self._kernel.now_ns)

    def passivate_now(self, address: ActorAddress) -> bool:
        """Takes an activation out of memory now, unless it has something to do; whether it did."""
        activation = self.activations.get(address)
        return activation is not None and self._passivate_if_idle(activation)

    def _passivate_if_idle(self, activation: Activation) -> bool:
        if activation.phase is not Phase.ACTIVE or not activation.is_idle:
            return False
        activation.happen(LifecycleEvent.IDLE)
        self._deactivate(activation)
        return True

    def evict(self, wanted: int, *, now_ns: int) -> int:
        """Puts idle activations out of memory before their time, those first that would be put out first anyway.

        Returns:
            How many were put out; fewer where too many at the front are busy.

        Complexity: O(log n) for each that is looked at.
        """
        idle = self._idle
        busy: list[tuple[int, int, Activation]] = []
        made = 0
        while made < wanted and idle and len(busy) < BUSY_MAX:
            deadline_ns, order, activation = heappop(idle)
            if activation.phase is Phase.COLD:
                continue
            if activation.idle_deadline_ns > deadline_ns:
                # It was used since: its place in the order is another one.
                heappush(idle, (activation.idle_deadline_ns, order, activation))
            elif self._passivate_if_idle(activation):
                made += 1
            else:
                later_ns = max(deadline_ns, now_ns + activation.definition.idle_timeout_ns // 2)
                busy.append((later_ns, order, activation))
        for item in busy:
            heappush(idle, item)
        self.put_out_early += made
        return made

    def relieve(self, *, now_ns: int) -> int:
        """Puts a part of the actors out of memory, the longest idle ones first; how many it found."""
        return self.evict(-(-len(self.activations) // EVICTION_DIVISOR), now_ns=now_ns)

    def passivate(self, *, now_ns: int) -> None:
        """Puts activations out of memory that were idle for their timeout. Complexity: O(log n) for each due."""
        idle = self._idle
        while idle and idle[0][0] <= now_ns:
            _, order, activation = heappop(idle)
            if activation.phase is Phase.COLD:
                continue
            if activation.idle_deadline_ns <= now_ns and self._passivate_if_idle(activation):
                continue
            # Busy for longer than its timeout: look again after half of it.
            later_ns = max(activation.idle_deadline_ns, now_ns + activation.definition.idle_timeout_ns // 2)
            heappush(idle, (later_ns, order, activation))
        if len(idle) > 2 * len(self.activations) + 1_024:
            idle[:] = [item for item in idle if item[2].phase is not Phase.COLD]
            heapify(idle)

    def next_move_ns(self) -> int | None:
        """When `move` has something to do."""
        return 0 if self._suspects else None

    def next_idle_ns(self) -> int | None:
        """When `passivate` has something to do; may be early."""
        return self._idle[0][0] if self._idle else None
