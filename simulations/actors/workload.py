"""The workload of actors with one activation in one run: clients, hosts, the sampler of activations, final states."""

import random
from collections.abc import Mapping
from typing import Any, Final

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.runtime.definition import OPAQUE_TYPE, ActorDefinition
from crdtmesh.runtime.registry.instances import registration_key
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.opaque_state import OpaqueState
from crdtmesh.sdk.actors.system import System
from crdtmesh.testing.cluster.world.clocks import WALL_BASE_MS, MachineClock
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS, Scheduler, SeedStreams
from crdtmesh.wire import payloads
from simulations.actors.activations import ActivationSampler
from simulations.actors.actors import CHIME, CLOCK, GONG, LEDGER, NUMBERS, SHELF, ActorHandlers, addresses
from simulations.actors.checks import Finals, check_actors, check_fault_free, claimed_ticks_run, outbox_calls_run
from simulations.actors.claims import watch_claims
from simulations.actors.clients import ActorClient, CallEndpoints, Nodes
from simulations.actors.events import EventSampler, history_numbers
from simulations.actors.history import ActorHistory, FinalActor, TimerRun
from simulations.clients.history import History, Outcome
from simulations.clients.workload import SYSTEM
from simulations.runs.plan import ActorPlan
from simulations.world.node import SimulatedNode
from simulations.world.trace import Trace
from simulations.world.workloads import Workload

# A timer may be late by its period, a takeover, and the time that a call waits for its owner.
TIMER_LATE_NS: Final = 10 * SECOND_NS


class ActorWork(Workload):
    """The actor workload of a run.

    Attributes:
        actor_history: the recorded history.
        endpoints: pass the clients' calls to the nodes.
    """

    def __init__(
        self,
        plan: ActorPlan,
        mesh: Nodes,
        *,
        scheduler: Scheduler,
        streams: SeedStreams,
        trace: Trace,
        history: History,
    ) -> None:
        self.actor_history = ActorHistory()
        self.endpoints = CallEndpoints(mesh, scheduler=scheduler, trace=trace)
        self._plan = plan
        self._mesh = mesh
        self._scheduler = scheduler
        self._history = history
        self._clients = [
            ActorClient(
                plan,
                rng=streams.stream("asking", number),
                scheduler=scheduler,
                endpoints=self.endpoints,
                actor_history=self.actor_history,
            )
            for number in range(plan.clients)
        ]
        ledgers = [actor for actor in addresses(plan) if actor.name.startswith(LEDGER)]
        EventSampler(mesh, ledgers, scheduler=scheduler, actor_history=self.actor_history)
        ActivationSampler(mesh, scheduler=scheduler, actor_history=self.actor_history, history=history)

    def opened(self, node: SimulatedNode) -> None:
        """Starts recording the activations and cron claims of a node that has just started."""

        def activated(definition: ActorDefinition, now_ns: int) -> None:
            upward.activated(definition, now_ns)
            begun = self.actor_history.activations.setdefault((node.name, definition.address.name), [])
            begun.append(self._scheduler.now_ns)

        def claimed(due_ms: int) -> None:
            self.actor_history.ticks.append((self._scheduler.now_ns, due_ms // 1_000))

        watch_claims(node.engine.runtime, CHIME, claimed)
        kernel = node.engine.runtime._kernel  # private, as in `activations`
        upward = kernel.upward
        kernel.upward = upward._replace(activated=activated)

    def lost(self, node: SimulatedNode) -> None:
        """Ends the open calls at a node whose process has ended."""
        self.endpoints.lost(node)

    def start(self) -> None:
        """Starts the clients."""
        for client in self._clients:
            client.start()

    def stop(self) -> None:
        """Stops the clients."""
        # Do not wait for calls that a fast clock has postponed beyond this time.
        self.actor_history.due_by_ms = WALL_BASE_MS + self._scheduler.now_ns // MILLISECOND_NS + self._plan.later_ms_max
        for client in self._clients:
            client.stop()

    def declare(self, system: System, node: str, *, rng: random.Random, clock: MachineClock) -> None:
        """Declares the actors on a host."""
        handlers = ActorHandlers(
            node, plan=self._plan, actor_history=self.actor_history, rng=rng, scheduler=self._scheduler, clock=clock
        )
        handlers.declare(system, self._plan)

    def pending_problems(self) -> list[str]:
        """Returns the work that is still outstanding."""
        if any(call.outcome is Outcome.OPEN for call in reversed(self.actor_history.calls)):
            return ["an actor call has no reply yet"]
        for call in self.actor_history.overdue(self._history, wall_ms=self.actor_history.due_by_ms):
            return [f"actor call #{call.number} of {call.actor.name}, stored by {call.node}, has not run yet"]
        finals = self._finals()
        overdue = (
            outbox_calls_run(self.actor_history, self._history, finals)
            or claimed_ticks_run(self.actor_history, self._history, finals)
        )[:1]
        return overdue or self._silent()

    def _silent(self) -> list[str]:
        """Returns the timers that have fired before but are now overdue, unless they were lost with a disk."""
        since_ns = self._scheduler.now_ns - self._plan.timer_ms * MILLISECOND_NS - TIMER_LATE_NS
        last = {beat.name: beat for beat in self.actor_history.timer_runs}
        return [
            f"the timer of {name} has stopped"
            for name, beat in sorted(last.items())
            if beat.at_ns < since_ns and not self._is_lost(beat)
        ]

    def _is_lost(self, last: TimerRun) -> bool:
        """Whether the node that last ran a timer has lost its disk since, and no node has the timer's registration."""
        key = registration_key(ActorAddress(SYSTEM, last.name, CLOCK))
        is_stored = any(node.replica.read(key) is not None for node in self._mesh.nodes.values() if node.is_ready)
        return not is_stored and self._history.wipes_between(last.node, last.at_ns, self._scheduler.now_ns)

    def verdict(self, *, was_fault_free: bool) -> list[str]:
        """Returns the violated guarantees."""
        failures = check_actors(self.actor_history, self._history, self._finals())
        return failures + (
            [f"fault_free: {text}" for text in check_fault_free(self.actor_history)] if was_fault_free else []
        )

    def counted(self) -> Mapping[str, int]:
        """Returns event counts for the report."""
        twice = sum(len(runs) > 1 for runs in self.actor_history.runs_of().values())
        seconds = self.actor_history.overlapped_ns // SECOND_NS
        counts = {
            "actor.overlapped_s": seconds,
            "actor.made_twice": twice,
            "actor.beats": len(self.actor_history.timer_runs),
        }
        return counts | {"actor.ticks": len(self.actor_history.ticks)}

    def _finals(self) -> Finals:
        return {name: self.held(node) for name, node in self._mesh.nodes.items() if node.is_ready}

    def held(self, node: SimulatedNode) -> Mapping[str, FinalActor]:
        """Returns a node's final state of each actor."""
        actors = [*addresses(self._plan), ActorAddress(SYSTEM, GONG), ActorAddress(SYSTEM, CHIME)]
        return {address.name: _final_actor(node, address) for address in actors}


def _final_actor(node: SimulatedNode, address: ActorAddress) -> FinalActor:
    if address.name == SHELF:
        shelf = node.replica.read(EntryKey(address.system, SHELF, "ORSet"))
        value = None if shelf is None else shelf.value()
        texts = value if isinstance(value, list | tuple) else ()
        return FinalActor(tuple(int(str(text)) for text in texts), frozenset())
    key = EntryKey(address.system, state_key(address), OPAQUE_TYPE)
    view = node.replica.read(key)
    if view is None:
        return FinalActor((), frozenset())
    state = opaque.from_plain(opaque.current(view.store))
    lost = [sibling for _, sibling in opaque.losing_siblings(view.store)]
    siblings = node.replica.read(key._replace(type_name=opaque.SIBLINGS_TYPE))
    put = {} if siblings is None else siblings.value()
    lost += [opaque.from_plain(value) for value in put.values()] if isinstance(put, dict) else []
    sibling_numbers = frozenset(number for sibling in lost for number in _numbers(sibling))
    events = history_numbers(node, address) if address.name.startswith(LEDGER) else None
    return FinalActor(tuple(_numbers(state)), sibling_numbers, events)


def _numbers(state: OpaqueState) -> list[int]:
    value: Any = payloads.decode(state.type_url, state.data) if state.type_url else {}
    return list(value.get(NUMBERS, []))
