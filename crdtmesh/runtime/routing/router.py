"""Router: sends a call to a host of this node, to a peer, or back with an error.

A call is admitted once (its number, its deadline, the bounds) and then placed; it is placed again when its place goes
away before it was handed out: a host lost, a link down, a definition changed. A call that was handed out is never
placed again, except when a peer says that it has no host and did nothing.

The module is long because each loss of a place is handled beside the rule by which the place was chosen.
"""

from collections.abc import Collection, Iterable
from typing import Final

from crdtmesh.common.call_metadata import CONSUMER_METADATA, JOB_METADATA, WAITING_METADATA
from crdtmesh.common.levels import (
    NODE_METADATA,
    OPERATION_METADATA,
    READ_LEVEL_METADATA,
    WRITE_LEVEL_METADATA,
    LevelInvalid,
    level_in,
)
from crdtmesh.replication.errors import LimitExceeded
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.operation_ids import check_operation_id
from crdtmesh.replication.update import Update
from crdtmesh.runtime.address import ActorAddress, address_of, state_key
from crdtmesh.runtime.definition import READ_ACTIONS, STATE_TYPE_PREFIX, ActorDefinition, StateKind, check_name
from crdtmesh.runtime.errors import ErrorCode, Outcome, RegistrationRefused
from crdtmesh.runtime.messages import COMMANDS, CONFIRM, ONE_WAY_TIMEOUT_MS, RESTORE, CallExtra
from crdtmesh.runtime.registry.instances import Instances
from crdtmesh.runtime.registry.kernel import Kernel, Need
from crdtmesh.runtime.registry.phases import TurnKind, TurnPhase
from crdtmesh.runtime.registry.placement import LOCAL, NOWHERE, Place, Site
from crdtmesh.runtime.registry.records import Activation, Caller, CallTuple, Turn
from crdtmesh.runtime.registry.remote_offers import hint, nearest_name
from crdtmesh.runtime.routing.lifecycle import Lifecycle
from crdtmesh.runtime.routing.peers import PeerCalls
from crdtmesh.runtime.routing.unplaced import Unplaced
from crdtmesh.runtime.state.durable_calls import DurableCall, problem_of
from crdtmesh.runtime.state.state_lineage import NO_STAMP
from crdtmesh.runtime.turns.dispatch import Turns
from crdtmesh.runtime.turns.replies import Replies

MS_NS: Final = 1_000_000

# Of a call's metadata, what is for this node.
_TERMS: Final = frozenset({WRITE_LEVEL_METADATA, READ_LEVEL_METADATA, OPERATION_METADATA, NODE_METADATA})

# Answers to "which known name did you mean" that are kept, so that a client that calls a wrong name in a loop costs a
# dictionary look-up each time: 256 messages of at most 1 kB.
UNKNOWN_MESSAGES_MAX: Final = 256

_RIGHTS_AWAITED: Final = "this node is about to take back rights of the counter that its last run held; try again"


class Router:
    """Admits calls, places them, and ends them when it is too late.

    Attributes:
        awaits_host: a host of this node's own is being started, and may declare actors that are unknown so far.
        is_draining: no call is admitted any more, but those of the node itself.
    """

    def __init__(
        self,
        kernel: Kernel,
        *,
        replies: Replies,
        turns: Turns,
        routes: PeerCalls,
        lifecycle: Lifecycle,
        instances: Instances,
    ) -> None:
        self._kernel = kernel
        self._options = kernel.options
        self._placement = kernel.placement
        self._instances = instances
        self._unplaced = Unplaced(kernel)
        self._live = kernel.live
        self._replies = replies
        self._turns = turns
        self.routes = self._routes = routes
        self.pins = turns.results.pins
        self._hosts = instances.hosts
        self._remote_offers = instances.remote_offers
        self._deadlines = turns.deadlines
        self._numbers = turns.numbers
        self._lifecycle = lifecycle
        self._unknown_messages: dict[ActorAddress, str] = {}
        self.awaits_host = kernel.options.awaits_host
        self.is_draining = False

    # --- in

    def take(self, caller: Caller, calls: Iterable[CallTuple], *, now_ns: int) -> None:
        """Takes calls of a caller, in order."""
        activations = self._lifecycle.activations
        for call in calls:
            turn = self.admit(caller, call, now_ns=now_ns)
            if turn is None:
                continue
            activation = activations.get(call[1])
            is_known = activation is not None and call[2] in activation.definition.actions
            if activation is not None and is_known and (call[6] is None or not (call[6].scheduled_ms or turn.node)):
                self.enqueue(activation, turn, now_ns=now_ns)
            else:
                self._place(turn, now_ns)

    def admit(self, caller: Caller, call: CallTuple, *, now_ns: int) -> Turn | None:
        """Makes a turn of a call; None when it was refused."""
        options = self._options
        call_id = call[0]
        is_refused = self.is_draining and not caller.is_node
        if call_id in caller.calls or is_refused or len(self._live) >= options.calls_max:
            self._refuse(caller, call_id)
            return None
        terms = None if (extra := call[6]) is None or _TERMS.isdisjoint(extra.metadata) else extra
        if terms is not None and (problem := _problem(terms)) is not None:
            self._replies.refuse(caller, call_id, ErrorCode.INVALID_REQUEST, problem)
            return None
        timeout_ms = call[5] or options.timeout_default_ms
        if timeout_ms > options.timeout_max_ms:  # noqa: PLR1730 - `min` costs as much as half of this function
            timeout_ms = options.timeout_max_ms
        number = next(self._numbers)
        turn = Turn(number, caller, call, now_ns + timeout_ms * MS_NS)
        if call[5] == ONE_WAY_TIMEOUT_MS:
            turn.is_one_way = True
        if terms is not None:
            turn.write_level = level_in(terms.metadata, WRITE_LEVEL_METADATA)
            turn.operation_id = terms.metadata.get(OPERATION_METADATA, "")
            turn.node = terms.metadata.get(NODE_METADATA, "")
        caller.calls[call_id] = self._live[number] = turn
        self._deadlines.add(turn.deadline_ns, number)
        return turn

    def _refuse(self, caller: Caller, call_id: int) -> None:
        if self.is_draining:
            self._replies.refuse(caller, call_id, ErrorCode.DRAINING, f"node {self._placement.node} is shutting down")
        elif call_id in caller.calls:
            message = f"call id {call_id} is in flight already; ids are unique among a caller's calls in flight"
            self._replies.refuse(caller, call_id, ErrorCode.INVALID_REQUEST, message)
        else:
            message = f"node {self._placement.node} has {self._options.calls_max} calls in flight (calls_max)"
            self._replies.refuse(caller, call_id, ErrorCode.MAILBOX_FULL, message)

    def enqueue(self, activation: Activation, turn: Turn, *, now_ns: int) -> None:
        """Puts a turn into an actor's mailbox, and hands out the turns that can go."""
        count = len(activation.mailbox)
        if count >= self._options.mailbox_max and not (_is_refusal_silent(turn) and count < self._options.unheard_max):
            message = f"{count} calls wait for actor {activation.definition.address} (mailbox_max); call later"
            self._replies.fail(turn, ErrorCode.MAILBOX_FULL, Outcome.NOT_APPLIED, message)
            return
        extra = turn.call[6]
        if extra is not None and WAITING_METADATA in extra.metadata and self._waits_for(activation, extra):
            message = f"actor {activation.definition.address} waits for this call, which would wait for it in turn"
            self._replies.fail(turn, ErrorCode.INVALID_REQUEST, Outcome.NOT_APPLIED, f"{message}; use an effect")
            return
        activation.used_ns = now_ns
        self._turns.offer(activation, turn, now_ns=now_ns)

    def _waits_for(self, activation: Activation, extra: CallExtra) -> bool:
        """Whether a turn in flight of this very activation waits for a call."""
        run = self._kernel.replica.replica_id.hex()
        waiting = {each.partition("/")[2] for each in extra.metadata[WAITING_METADATA].split() if each.startswith(run)}
        return bool(waiting) and any(str(turn.number) in waiting for turn in activation.in_flight)

    def take_update(
        self, caller: Caller, number: int, update: Update, *, left: tuple[DurableCall, ...] = (), now_ns: int
    ) -> None:
        """Takes an update of a caller, and the calls that it leaves in a value that all voters agree on."""
        address = address_of(update.key.system, update.key.key)
        turn = self.admit(caller, (number, address, "", "", b"", update.timeout_ms, None), now_ns=now_ns)
        if turn is not None:
            turn.kind, turn.update, turn.outbox_calls = TurnKind.UPDATE, update, left
            turn.operation_id, turn.write_level = update.operation_id, update.level
            self.place_update(turn, update, now_ns=now_ns)

    def place_update(self, turn: Turn, update: Update, *, now_ns: int) -> None:
        """Puts an update from outside into the queue of the actor that has this state, or has it applied at once."""
        activation = self._lifecycle.by_key.get(update.key)
        for other, _ in update.others:
            busy = self._lifecycle.by_key.get(other)
            if busy is not None and busy.in_flight:
                activation = busy
        keys = self._turns.own_work.agreed_keys(update)
        if update.only_looks and self._defers_to_owner(turn, is_agreed=bool(keys)):
            return
        agreed: list[Activation] = []
        for each in keys:
            own = self._lifecycle.by_key.get(each) or self._lifecycle.keep(each, now_ns=now_ns)
            if own is None:
                self._refuse_activation(turn)
                return
            agreed.append(own)
        if agreed:
            # In the queue of one that has no ballot yet; it is placed again as long as another one has none.
            activation = next((own for own in agreed if not own.is_ready(now_ns)), agreed[0])
        if activation is None:
            self._turns.own_work.apply(turn, update, None, now_ns=now_ns, wall_ms=self._kernel.wall_ms)
        else:
            self.enqueue(activation, turn, now_ns=now_ns)

    def _defers_to_owner(self, turn: Turn, *, is_agreed: bool) -> bool:
        """Sends a look at an actor's opaque state to the actor's owner; False where it is for this node to answer.

        Readers look when nobody confirms a value, most often since an activation has just begun and not written yet. A
        ballot that was taken here would overtake that one, and end a call whose caller did nothing wrong.
        """
        caller, address = turn.caller, turn.call[1]
        if caller is not None and caller.peer is not None:
            if not is_agreed:
                message = f"node {self._placement.node} does not have the state of actor {address} yet"
                self._replies.fail(turn, ErrorCode.NO_HOST, Outcome.NOT_APPLIED, message)
            return not is_agreed
        if caller is None or turn.tried or not is_agreed or not self._kernel.keeps_work:
            return False
        place = self._placement.where(
            address,
            state=StateKind.OPAQUE,
            is_available=False,
            has_local_host=self._hosts.has_host(address),
            offering=self._remote_offers.nodes(address),
            reachable=self._routes.reachable,
        )
        if place.site is not Site.PEER:
            return False
        turn.call = (*turn.call[:2], CONFIRM, *turn.call[3:])
        self._routes.route(turn, self._routes.peer(place.peer))
        return True

    def await_rights(self, turn: Turn, now_ns: int) -> None:
        """Has an update tried again that lacks rights which this node is about to take back."""
        turn.activation = None
        if not self._unplaced.wait(turn, now_ns):
            self._replies.fail(turn, ErrorCode.TIMEOUT, Outcome.NOT_APPLIED, _RIGHTS_AWAITED)

    # --- places

    def _place(self, turn: Turn, now_ns: int) -> None:
        """Finds the place of a turn that has none: here, at a peer, or nowhere."""
        if turn.call[2] in COMMANDS and turn.caller is not None and turn.caller.id is None:
            self._kernel.pass_on(Need.COMMAND, turn, now_ns)
            return
        if turn.node and turn.caller is not None and turn.caller.id is None and self._place_consumer(turn, now_ns):
            return
        address = self._instances.resolve(turn.call[1])
        if address is not turn.call[1]:
            turn.call = (turn.call[0], address, *turn.call[2:])
        if not _is_durable_effect(turn) and self._holds_or_refuses(turn, address, now_ns):
            return
        definition = self._hosts.definition(address)
        if turn.call[6] is not None and turn.call[6].scheduled_ms:
            self._schedule(turn, now_ns)
            return
        activation = self._lifecycle.activations.get(address)
        if activation is None and self._kernel.awaits_rights(address) and self._unplaced.wait(turn, now_ns):
            return
        host = self._hosts.choose(address) if activation is None else activation.host
        place = self._where(turn, definition, has_local_host=host is not None, is_active=activation is not None)
        if place.site is Site.PEER:
            self._routes.route(turn, self._routes.peer(place.peer))
        elif place.site is Site.NOWHERE or host is None:
            if not (_may_wait(turn, place) and self._unplaced.wait(turn, now_ns)):
                self._place_nowhere(turn, definition, place.peer, now_ns)
        elif self._decide_kind(turn, host.definition(address) if activation is None else activation.definition):
            if activation is None:
                activation = self._lifecycle.activate(host.definition(address), host, now_ns=now_ns)
            if activation is None:
                self._refuse_activation(turn)
            else:
                self.enqueue(activation, turn, now_ns=now_ns)
                if turn.kind is TurnKind.RESTORE:
                    self._lifecycle.settle_drained(now_ns=now_ns)

    def _place_consumer(self, turn: Turn, now_ns: int) -> bool:
        """Places a message for one host of a shared group (`messaging.consumers`). Returns False for other calls."""
        address, extra = turn.call[1], turn.call[6]
        number = None if extra is None else extra.metadata.get(CONSUMER_METADATA)
        if number is None or self._instances.has_state(address):
            return False
        is_ours = turn.caller is not None and turn.caller.is_node
        if is_ours and turn.node in self._routes.reachable and not turn.tried:
            self._routes.route(turn, self._routes.peer(turn.node))
            return True
        hosts = self._hosts.equals(address) if turn.node == self._placement.node else []
        host = next((each for each in hosts if str(each.id) == number), None)
        if host is None:
            message = f"a consumer of {address} at node {turn.node[:64]} has gone"
            self._replies.fail(turn, ErrorCode.NO_HOST, Outcome.NOT_APPLIED, message)
        elif self._decide_kind(turn, host.definition(address)):
            activation = self._lifecycle.consumer(host.definition(address), host, now_ns=now_ns)
            if activation is None:
                self._refuse_activation(turn)
            else:
                self.enqueue(activation, turn, now_ns=now_ns)
        return True

    def _holds_or_refuses(self, turn: Turn, address: ActorAddress, now_ns: int) -> bool:
        """Returns True if the turn is for a view, waits for the node's own host, or was refused as unknown."""
        if self._kernel.view_tables and self._is_view(turn, address):
            self._kernel.pass_on(Need.VIEW, turn, now_ns)
            return True
        is_ours = turn.caller is not None and turn.caller.peer is None
        if self.awaits_host and is_ours and not self._is_known(address) and self._unplaced.wait(turn, now_ns):
            return True
        return self.refuses_unknown(turn, address)

    def _is_view(self, turn: Turn, address: ActorAddress) -> bool:
        """Returns True if a turn calls a view. As in Spawn, an action of the same name takes precedence."""
        table, extra = self._kernel.view_tables.get(address), turn.call[6]
        if table is None or turn.call[2] not in table.views or (extra is not None and extra.scheduled_ms):
            return False
        offer = self._hosts.definition(address) or self._remote_offers.offer(address)
        return offer is None or turn.call[2] not in offer.actions

    def _is_known(self, address: ActorAddress) -> bool:
        """Whether a host here or another node offers an actor, or did."""
        return self._hosts.definition(address) is not None or self._remote_offers.offer(address) is not None

    def refuses_unknown(self, turn: Turn, address: ActorAddress) -> bool:
        """Ends a turn of an actor that nobody knows, or that can't have this name or operation id; whether it did."""
        if not self._is_known(address):
            if self.awaits_host:
                message = (
                    f"actor {address} is unknown so far: the host of node {self._placement.node} has not connected"
                )
                self._replies.fail(turn, ErrorCode.NO_HOST, Outcome.NOT_APPLIED, message)
            else:
                self._replies.fail(turn, ErrorCode.UNKNOWN_ACTOR, Outcome.NOT_APPLIED, self._unknown(address))
            return True
        if address.parent:
            try:
                check_name("actor", address.name)
            except RegistrationRefused as error:
                self._replies.fail(turn, ErrorCode.INVALID_REQUEST, Outcome.NOT_APPLIED, str(error))
                return True
        if turn.node and (problem := self._is_not_at(turn.node, address)):
            self._replies.fail(turn, *problem)
            return True
        if turn.operation_id and turn.is_clients_own and not self._instances.has_state(address):
            self._turns.own_work.refuse_id(turn)  # at another node it would pass for a kept call
            return True
        return False

    def _refuse_activation(self, turn: Turn) -> None:
        count = self._options.activations_max
        message = f"node {self._placement.node} has {count} actors in memory, all busy (activations_max); call later"
        self._replies.fail(turn, ErrorCode.LIMIT_REACHED, Outcome.NOT_APPLIED, message)

    def _schedule(self, turn: Turn, now_ns: int) -> None:
        """Passes on a call that is to be made later. Clients are told if the actor has no such action."""
        extra = turn.call[6]
        assert extra is not None
        if problem := problem_of(extra.scheduled_ms, extra.metadata, wall_ms=self._kernel.wall_ms):
            self._replies.fail(turn, ErrorCode.INVALID_REQUEST, Outcome.NOT_APPLIED, problem)
            return
        is_job = JOB_METADATA in extra.metadata
        if not turn.is_clients_own or not self.refuses_action(turn, () if is_job else READ_ACTIONS):
            self._kernel.pass_on(Need.SUBMIT if is_job else Need.LATER, turn, now_ns)

    def refuses_action(self, turn: Turn, reads: Collection[str] = READ_ACTIONS) -> bool:
        """Ends a turn of an action that its actor, which is known, does not have; whether it did."""
        offer = self._hosts.definition(turn.call[1]) or self._remote_offers.offer(turn.call[1])
        assert offer is not None
        if turn.call[2] in offer.actions or turn.call[2] in reads:
            return False
        self._refuse_action(turn, offer.actions)
        return True

    def owns(self, address: ActorAddress) -> bool:
        """Whether this node has a host for an actor and is its owner."""
        return self._hosts.has_host(address) and self._placement.owns(address, self._remote_offers.nodes(address))

    def _where(self, turn: Turn, definition: ActorDefinition | None, *, has_local_host: bool, is_active: bool) -> Place:
        """Decides the place; a call from a peer is run here or refused, since its view may be old, and so may ours."""
        address = turn.call[1]
        offering = self._remote_offers.nodes(address)
        offer = definition or self._remote_offers.offer(address)
        state = StateKind.NONE if offer is None else offer.state
        is_routed = turn.caller is not None and turn.caller.peer is not None
        if turn.node and not is_routed:
            return self._named(turn, has_local_host=has_local_host)
        if is_routed and (turn.node or state is StateKind.MERGED or is_active or not has_local_host):
            return LOCAL if has_local_host else NOWHERE
        if state is StateKind.OPAQUE and turn.tried:
            # The node that should run the actor says that another should: the views differ, and will agree in a moment.
            return Place(Site.NOWHERE, turn.tried[-1])
        place = self._placement.where(
            address,
            state=state,
            is_available=offer is not None and offer.is_available,
            has_local_host=has_local_host,
            offering=[name for name in offering if name not in turn.tried] if turn.tried else offering,
            reachable=self._routes.reachable,
        )
        # Only this node can check that a guarded task is still open. The actor's new node dispatches it by itself.
        is_guarded = turn.call[6] is not None and turn.call[6].guard is not None
        return NOWHERE if (is_routed and place.site is Site.PEER) or (is_guarded and place != LOCAL) else place

    def _is_not_at(self, node: str, address: ActorAddress) -> tuple[ErrorCode, Outcome, str] | None:
        """Why an actor can't be called at a node of the caller's choice; None where it can."""
        offer = self._hosts.definition(address) or self._remote_offers.offer(address)
        if offer is not None and offer.state is StateKind.OPAQUE:
            message = f"actor {address} has an opaque state, which lives at one place; call it without naming a node"
            return ErrorCode.INVALID_REQUEST, Outcome.NOT_APPLIED, message
        own = [self._placement.node] if self._hosts.has_host(address) else []
        nodes = [*own, *self._remote_offers.nodes(address)]
        if node in nodes:
            return None
        message = (
            f"node {node[:64]!r} has no host of actor {address}; nodes with a host: {', '.join(nodes[:8]) or 'none'}"
        )
        return ErrorCode.NO_HOST, Outcome.NOT_APPLIED, message

    def _named(self, turn: Turn, *, has_local_host: bool) -> Place:
        """The place of a turn whose caller has named the node."""
        if turn.node == self._placement.node:
            return LOCAL if has_local_host else NOWHERE
        is_reachable = turn.node in self._routes.reachable and turn.node not in turn.tried
        return Place(Site.PEER if is_reachable else Site.NOWHERE, turn.node)

    def _decide_kind(self, turn: Turn, definition: ActorDefinition) -> bool:
        """Notes whether the node or a handler runs a turn; False, and the turn has ended, if its action is unknown."""
        action = turn.call[2]
        if action in definition.actions:
            turn.kind = TurnKind.HANDLER
        elif action in READ_ACTIONS and not definition.answers_reads:
            turn.kind = TurnKind.READ
        elif action == RESTORE and turn.caller is not None and turn.caller.id is None:
            # Nodes only: a client's call by this name is one of an action that there is none of.
            turn.kind = TurnKind.RESTORE
        else:
            self._refuse_action(turn, definition.actions)
            return False
        return True

    def _refuse_action(self, turn: Turn, actions: Iterable[str]) -> None:
        # Spawn's words, which its SDKs' users know, and a hint.
        action = turn.call[2]
        shown = action[:256] if action.isprintable() else ascii(action[:256])[1:-1]
        message = f"Action [{shown}] not found for Actor [{turn.call[1].name}]"
        message += hint(action, sorted(actions))
        self._replies.fail(turn, ErrorCode.UNKNOWN_ACTION, Outcome.NOT_APPLIED, message)

    def _place_nowhere(self, turn: Turn, definition: ActorDefinition | None, owner: str, now_ns: int) -> None:
        """No host within reach. The state is here all the same, so a read of it is answered."""
        address, action = turn.call[1], turn.call[2]
        type_name: str | None = None
        has_own_reads = False
        offer = self._remote_offers.offer(address)
        if definition is not None:
            type_name, has_own_reads = definition.type_name, definition.answers_reads
        elif offer is not None and offer.state_type.startswith(STATE_TYPE_PREFIX):
            type_name = offer.state_type.removeprefix(STATE_TYPE_PREFIX)
            has_own_reads = not READ_ACTIONS.isdisjoint(offer.actions)
        if type_name is not None and action in READ_ACTIONS and not has_own_reads:
            turn.kind = TurnKind.READ
            self._turns.own_work.read(turn, EntryKey(address.system, state_key(address), type_name), now_ns=now_ns)
            return
        if owner:
            message = f"actor {address} runs on node {owner}, which is unreachable"
        else:
            nodes = ", ".join(self._remote_offers.nodes(address)[:8])
            where_else = f"; offered by {nodes} (unreachable)" if nodes else ""
            message = f"no host of actor {address} is connected to node {self._placement.node}{where_else}"
        self._replies.fail(turn, ErrorCode.NO_HOST, Outcome.NOT_APPLIED, message)

    def place_again(self, turns: Iterable[Turn], *, now_ns: int) -> None:
        """Places turns whose place went away before they were handed out."""
        for turn in turns:
            self.place_one_again(turn, now_ns)

    def place_one_again(self, turn: Turn, now_ns: int) -> None:
        """Places one turn whose place went away before it was handed out."""
        turn.phase = TurnPhase.QUEUED
        if turn.activation is not None:  # it had a place, so it may wait for the next one as long as for the first
            turn.activation = None
            turn.place_until_ns = 0
        turn.peer = None
        turn.run, turn.has_written, turn.stamp, turn.read_check_ns = None, False, NO_STAMP, 0
        if not turn.is_due:
            turn.phase = TurnPhase.DONE
            self._live.pop(turn.number, None)
        elif turn.update is not None:
            self.place_update(turn, turn.update, now_ns=now_ns)
        else:
            if turn.is_one_way:
                self._unplaced.accept(turn, now_ns)
            self._place(turn, now_ns)

    def _unknown(self, address: ActorAddress) -> str:
        message = self._unknown_messages.get(address)
        if message is None:
            # Spawn's words, and a hint.
            message = f"Actor {address.name[:256]!r} not found on ActorSystem {address.system[:256]!r}"
            message += self._hint(address)
            if len(self._unknown_messages) >= UNKNOWN_MESSAGES_MAX:
                self._unknown_messages.clear()
            self._unknown_messages[address] = message
        return message

    def _hint(self, address: ActorAddress) -> str:
        """The known name nearest to one that no actor has, as the end of a message."""
        known = [*self._hosts.names(address.system), *self._remote_offers.names(address.system)]
        if known:
            return hint(address.name, known)
        nearest = nearest_name(address.system, sorted({*self._hosts.systems(), *self._remote_offers.systems()}))
        return "; no actor of that system is known" + (f", did you mean system {nearest!r}?" if nearest else "")

    def names_changed(self) -> None:
        """Forgets the messages about unknown actors: other actors are known than before."""
        self._unknown_messages.clear()

    def retry(self, *, now_ns: int) -> None:
        """Tries calls that wait for a place."""
        self.place_again(self._unplaced.due(now_ns), now_ns=now_ns)

    def hurry(self, *, now_ns: int) -> None:
        """Tries all calls that wait for a place, at once."""
        self._unplaced.hurry(now_ns)

    def resume_tasks(self) -> None:
        """Lets the activations go on whose next task has waited for a catch-up."""
        for activation in self.pins.take_waiting():
            self._turns.pump(activation, now_ns=self._kernel.now_ns)
        self._lifecycle.settle_drained(now_ns=self._kernel.now_ns)

    def next_retry_ns(self) -> int | None:
        """When `retry` has something to do."""
        return self._unplaced.next_ns()

    # --- too late

    def expire(self, *, now_ns: int) -> None:
        """Tells callers whose deadline has passed."""
        for turn in self._deadlines.due(now_ns):
            if turn.deadline_ns > now_ns:  # its time began anew with its turn
                continue
            if not turn.is_due:
                if turn.is_void:  # its caller was told, but its host may never answer
                    self._abandon(turn)
                continue
            if turn.phase is TurnPhase.QUEUED:
                self._take_out(turn)
                message = "the deadline passed before the call reached a host"
                if turn.place_until_ns and self._kernel.awaits_rights(turn.call[1]):
                    message = _RIGHTS_AWAITED
                elif turn.place_until_ns and turn.activation is None:
                    message += "; no host of its actor was reachable"
                self._replies.fail(turn, ErrorCode.TIMEOUT, Outcome.NOT_APPLIED, message)
            elif turn.phase is TurnPhase.READ_PENDING or turn.kind is TurnKind.READ:
                message = "the deadline passed before the state could be read"
                self._replies.report_failure(turn, ErrorCode.TIMEOUT, Outcome.NOT_APPLIED, message)
            else:
                message = "the deadline passed; the call may have had its effect, or still get it"
                self._replies.report_failure(turn, ErrorCode.TIMEOUT, Outcome.UNKNOWN, message)
                self._abandon(turn)

    def let_go(self, caller: Caller) -> None:
        """The caller is gone; its calls that nobody waits for go on without it."""
        for turn in [turn for turn in caller.calls.values() if turn.is_one_way]:
            del caller.calls[turn.id]
            turn.caller = None

    def cancel(self, caller: Caller, ids: Iterable[int]) -> None:
        """The caller no longer waits for these; ids that it has not in flight are ignored."""
        for call_id in ids:
            turn = caller.calls.pop(call_id, None)
            if turn is None:
                continue
            turn.caller = None
            if turn.phase is TurnPhase.QUEUED:
                self._take_out(turn)
                turn.phase = TurnPhase.DONE
                del self._live[turn.number]
            else:
                self._abandon(turn)

    def _take_out(self, turn: Turn) -> None:
        """Takes a queued turn out of its mailbox; a turn queued for a peer is skipped when it is sent."""
        if turn.activation is not None:
            turn.activation.mailbox.remove(turn)

    def _abandon(self, turn: Turn) -> None:
        """Tells the host or the peer of a turn that its caller is gone. A host's answer is applied all the same."""
        if turn.phase is TurnPhase.HELD:
            self._kernel.pass_on(Need.UNROUTE, turn, self._kernel.now_ns)
        if turn.phase is not TurnPhase.DISPATCHED:
            return
        if turn.activation is not None:
            self._turns.columns(turn.activation.host).cancelled.append(turn.number)
            self._turns.watch(turn)
        else:
            self._routes.cancel(turn)
            turn.phase = TurnPhase.DONE
            del self._live[turn.number]


def _is_durable_effect(turn: Turn) -> bool:
    """Returns whether a call is a durable effect that bypassed the outbox because of an older node.

    It is stored even if its actor is unknown, because the actor may have a host by the due time.
    """
    extra, caller = turn.call[6], turn.caller
    return extra is not None and extra.scheduled_ms > 0 and not extra.is_kept and caller is not None and caller.is_node


def _is_refusal_silent(turn: Turn) -> bool:
    """Whether nobody would hear that a call is refused: it is an effect or a message, or was accepted before."""
    return turn.is_one_way and (turn.caller is None or turn.caller.id is None or turn.place_until_ns > 0)


def _may_wait(turn: Turn, place: Place) -> bool:
    """Whether a call without a place may get one in a moment: its actor's node is known, or a host was there before.

    The latter holds for calls that were accepted and that nobody waits for. A caller who waits is told, and decides; so
    does the node that a call came from.
    """
    caller, extra = turn.caller, turn.call[6]
    if extra is not None and extra.guard is not None:
        return False
    if caller is None:
        return turn.is_one_way
    is_accepted = turn.is_one_way and (caller.is_node or turn.place_until_ns > 0)
    return bool(place.peer) or (is_accepted and caller.peer is None)


def _problem(extra: CallExtra) -> str | None:
    """Why the level or the operation id of a call can't be used; to ignore either would be a false promise."""
    for name in (WRITE_LEVEL_METADATA, READ_LEVEL_METADATA):
        try:
            level_in(extra.metadata, name)
        except LevelInvalid as error:
            return f"{name}: {error}"
    if OPERATION_METADATA in extra.metadata:
        try:
            check_operation_id(extra.metadata[OPERATION_METADATA])
        except LimitExceeded as excess:
            return f"{OPERATION_METADATA}: {excess}"
    return None
