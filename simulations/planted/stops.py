"""Planted bugs of actors that are stopped or deleted while they are called."""

from collections.abc import Sequence
from dataclasses import replace

from crdtmesh.edge.deletion import Removal
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.model.phases import LifecycleEvent, Phase
from crdtmesh.runtime.node_commands import Commands
from crdtmesh.runtime.routing.lifecycle import Lifecycle
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted
from simulations.runs.plan import RunPlan, StatePlan, WorkloadPlan


def stop_in_the_middle_of_a_turn(patch: Patch) -> None:
    """Violates: an actor stops only after its queued calls."""

    def stop_here(self: Commands, turn: Turn, address: ActorAddress, now_ns: int) -> None:
        activation = self._lifecycle.activations.get(address)
        if activation is not None and activation.phase is Phase.ACTIVE:
            activation.host.turn_count -= len(activation.in_flight)
            activation.transition(LifecycleEvent.REDEFINED)
            activation.transition(LifecycleEvent.DRAINED)
            self._lifecycle._deactivate(activation)
        original(self, turn, address, now_ns)

    original = Commands.stop_here
    patch.setattr(Commands, "stop_here", stop_here)


def forget_calls_behind_a_stop(patch: Patch) -> None:
    """Violates: calls that arrive after the stop reactivate the actor."""

    def settle_drained(self: Lifecycle, *, now_ns: int) -> None:
        for activation in self._turns.drained:
            activation.mailbox.clear()
        original(self, now_ns=now_ns)

    original = Lifecycle.settle_drained
    patch.setattr(Lifecycle, "settle_drained", settle_drained)


def delete_an_actor_but_not_its_state(patch: Patch) -> None:
    """Violates: a deleted actor restarts with an empty state."""

    def entries(self: Removal, actor: ActorAddress) -> list[EntryKey]:
        del self, actor
        return []

    patch.setattr(Removal, "_entries", entries)


def actors_are_stopped(plan: RunPlan) -> RunPlan:
    """Biases a run to a few actors that are constantly called and stopped, without other faults."""
    workload = WorkloadPlan(
        clients=6,
        think_ns_mean=100 * MILLISECOND_NS,
        keys=1,
        turns=1.0,
        turns_waiting=0.5,
        handler_ns_max=200 * MILLISECOND_NS,
        stop_ns_mean=100 * MILLISECOND_NS,
        mix=(("ORSet", 1.0),),
    )
    return RunPlan(seed=plan.seed, nodes=plan.nodes, faulty_ns=plan.faulty_ns, workload=workload)


def actors_are_deleted(plan: RunPlan) -> RunPlan:
    """Biases a run to actors that are called and deleted on all nodes."""
    state = StatePlan(
        clients=4,
        think_ns_mean=100 * MILLISECOND_NS,
        by_actor=1.0,
        write=0.0,
        read=0.0,
        follow=0.0,
        batch=0.0,
        scan=0.0,
        once=0.0,
        expire=0.0,
        look=0.0,
        survey=0.0,
        readers=0,
    )
    return replace(actors_are_stopped(plan), state=state)


PLANTED: Sequence[Planted] = (
    Planted(delete_an_actor_but_not_its_state, actors_are_deleted),
    Planted(forget_calls_behind_a_stop, actors_are_stopped),
    Planted(stop_in_the_middle_of_a_turn, actors_are_stopped),
)
"""The bugs of this module."""
