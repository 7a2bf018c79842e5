"""Planted bugs of placement, takeover and delayed calls, which the checkers of actors must catch."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.runtime.durable.schedules.timer_registry import TimerRegistry
from crdtmesh.runtime.liveness.liveness import Liveness
from crdtmesh.runtime.model.objects import Activation, Turn
from crdtmesh.runtime.model.phases import LifecycleEvent, TurnPhase
from crdtmesh.runtime.placement.placement import LOCAL, Placement
from crdtmesh.runtime.routing.lifecycle import Lifecycle
from crdtmesh.runtime.routing.peers import PeerCalls
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.opaque_state import OpaqueState, to_plain
from crdtmesh.runtime.turns.ballots.state_access import StateAccess
from crdtmesh.runtime.turns.replies.replies import Replies
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS
from simulations.actors.plan import with_actors
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted
from simulations.runs.plan import ActorPlan, FaultPlan, RunPlan
from simulations.tasks.stories import owner_returns_during_a_long_call


def begin_without_asking_a_majority(patch: Patch) -> None:
    """Violates: a new or resumed owner does a quorum read before its first turn, because its copy may be stale."""

    def load(self: StateAccess, activation: Activation, *, now_ns: int) -> bool:
        activation.claim.confirm(now_ns + 3_600 * SECOND_NS)
        return False

    patch.setattr(StateAccess, "load", load)


def run_wherever_it_is_called(patch: Patch) -> None:
    """Violates: an actor with an opaque state runs at its owner, and nowhere else."""

    def where(self: Placement, address: Any, *, has_local_host: bool, **rest: Any) -> Any:
        return LOCAL if has_local_host else original(self, address, has_local_host=has_local_host, **rest)

    original = Placement.where
    patch.setattr(Placement, "where", where)
    patch.setattr(Placement, "owns", lambda self, address, offering: True)


def acknowledge_a_majority_with_one_disk(patch: Patch) -> None:
    """Violates: a write at a majority is acknowledged when a majority has it."""

    def hold(self: Replies, turn: Turn, key: Any, level: Any, type_url: str, payload: bytes, **rest: Any) -> None:
        del key, level, rest
        self.hold(turn, type_url, payload)

    patch.setattr(Replies, "hold_until_level", hold)


def hand_over_without_draining(patch: Patch) -> None:
    """Violates: an activation finishes its turns in flight before it moves, because their handlers have run."""

    def move(self: Lifecycle, activation: Activation, now_ns: int) -> None:
        turns = [*activation.in_flight, *activation.mailbox]
        activation.host.turn_count -= len(activation.in_flight)
        activation.transition(LifecycleEvent.REDEFINED)
        activation.transition(LifecycleEvent.DRAINED)
        self._deactivate(activation)
        self._place_again(turns, now_ns)

    patch.setattr(Lifecycle, "_move", move)


def leave_later_calls_to_their_owner(patch: Patch) -> None:
    """Violates: another node takes over the queue of an owner that has died."""
    patch.setattr(Liveness, "may_replace", lambda self, owner: False)


def keep_one_loser(patch: Patch) -> None:
    """Violates: every losing sibling (a concurrent value that lost) is saved under its own key."""

    def save_sibling(stamp: str, sibling: OpaqueState) -> Operation:
        del stamp
        return Operation("put", ("last", to_plain(sibling)))

    patch.setattr(opaque, "save_sibling", save_sibling)


def send_again_what_was_sent(patch: Patch) -> None:
    """Violates: a call that a peer may have run is not run again."""

    def down(self: PeerCalls, name: str) -> Any:
        peer = self._peers.get(name)
        sent = [] if peer is None else list(peer.sent.values())
        if peer is not None:
            peer.sent.clear()
        caller, unsent = original(self, name)
        for turn in sent:
            turn.phase = TurnPhase.QUEUED
        return caller, [*unsent, *sent]

    original = PeerCalls.down
    patch.setattr(PeerCalls, "down", down)


def let_timers_die_with_their_node(patch: Patch) -> None:
    """Violates: the new owner of an actor starts the actor's timers."""
    patch.setattr(TimerRegistry, "owners_changed", lambda self: None)


def busy(plan: RunPlan, **changes: Any) -> RunPlan:
    """Returns a plan with busy actor clients and these changes to their parameters."""
    actors = ActorPlan(
        clients=4,
        think_ns_mean=50 * MILLISECOND_NS,
        stickiness=0.0,
        ledgers=1,
        handler_ns_max=200 * MILLISECOND_NS,
        turns_failing=0.0,
        timer_ms=500,
    )
    workload = replace(plan.workload, clients=1, padding=0, levels=0.0)
    return with_actors(replace(plan, hostless=0, workload=workload), replace(actors, **changes))


def mesh_is_split(plan: RunPlan) -> RunPlan:
    """Biases a run to partitions that last until each side declares the other dead, with clients on both sides."""
    faults = FaultPlan(partitions=3, partition_ns_max=15 * SECOND_NS)
    plan = replace(plan, faults=faults, hostile=None, stays_down=False)
    return busy(plan, later=0.0, handler_ns_max=MILLISECOND_NS, stickiness=1.0, clients=8)


def owners_change(plan: RunPlan) -> RunPlan:
    """Biases a run to nodes that come and go while handlers wait."""
    faults = replace(plan.faults, crashes=12, disk_losses=0.0, down_ns_max=3 * SECOND_NS, partitions=2, joins=4)
    return busy(replace(plan, faults=faults), later=0.0, turns_waiting=1.0, handler_ns_max=SECOND_NS)


def an_owner_is_lost(plan: RunPlan) -> RunPlan:
    """Biases a run to one node that goes down permanently, with enough timers that it almost certainly owns one."""
    faults = replace(plan.faults, crashes=0, joins=0)
    return busy(replace(plan, faults=faults, stays_down=True), later=0.0, ledgers=8)


def mesh_is_cut(plan: RunPlan) -> RunPlan:
    """Biases a run to frequent partitions, with actors that are served on both sides."""
    faults = replace(plan.faults, partitions=8, partition_ns_max=3 * SECOND_NS, crashes=0, joins=0)
    return busy(replace(plan, faults=faults), later=0.0)


PLANTED: Sequence[Planted] = (
    Planted(hand_over_without_draining, owners_change),
    Planted(keep_one_loser, mesh_is_split, first=2),
    Planted(leave_later_calls_to_their_owner, history=owner_returns_during_a_long_call),
    Planted(let_timers_die_with_their_node, an_owner_is_lost, first=2),
    Planted(run_wherever_it_is_called, owners_change),
    Planted(send_again_what_was_sent, mesh_is_cut, first=2),
)
"""Those that the checkers of this workload catch; `planted.blackbox` has the others."""
