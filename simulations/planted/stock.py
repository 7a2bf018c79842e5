"""Planted bugs in how nodes fetch, share and recover the rights of bounded counters."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.node.rights import counter_rights, own_rights, stranded_rights
from crdtmesh.node.rights.run_owners import Disk, RunOwners
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.rights.exchange import RightsExchange, RightsRequest
from crdtmesh.runtime.rights.fetcher import RightsFetcher
from crdtmesh.runtime.turns.writes import rights_waits
from crdtmesh.runtime.turns.writes.rights_waits import RightsWaits
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted
from simulations.runs.plan import FaultPlan, MessagePlan, RunPlan, WorkloadPlan


def refuse_sales_without_fetching(patch: Patch) -> None:
    """Violates: a decrement that lacks rights waits while its node fetches them."""

    def waits(self: RightsWaits, turn: Turn, key: EntryKey, operations: Sequence[Operation]) -> bool:
        del self, turn, key, operations
        return False

    patch.setattr(RightsWaits, "_waits", waits)


def fetch_rights_only_for_sales(patch: Patch) -> None:
    """Violates: each node that uses a counter keeps a share of it."""
    patch.setattr(RightsFetcher, "_check_share", lambda _self, _counter: True)


def hide_transfers_from_running_turns(patch: Patch) -> None:
    """Violates: a turn cannot spend the rights that its node gave away while it ran."""
    grant = RightsExchange._grant

    def grant_unseen(self: RightsExchange, request: RightsRequest) -> None:
        activation = self._activations.get(request.counter)
        view = None if activation is None else activation.view
        before = None if view is None else view.copied().store
        grant(self, request)
        if view is not None:
            view.own_store = before

    patch.setattr(RightsExchange, "_grant", grant_unseen)
    patch.setattr(rights_waits, "refresh_view", lambda _activation: None)


def hand_over_rights_at_every_stop(patch: Patch) -> None:
    """Violates: a connected majority can sell after any kind of stop."""
    patch.setattr(counter_rights, "_is_majority_off", lambda _engine, _running: False)


def hand_over_only_to_sellers(patch: Patch) -> None:
    """Violates: a stopping node spreads its rights over all running voters."""
    original = counter_rights._even_out

    def even_out(shares: Mapping[bytes, int], amount: int) -> dict[bytes, int]:
        return original({run: share for run, share in shares.items() if share} or shares, amount)

    patch.setattr(counter_rights, "_even_out", even_out)


def await_a_majority_despite_the_promise(patch: Patch) -> None:
    """Violates: with `disk_never_copied`, a node sells its share offline after a power cut."""
    patch.setattr(own_rights, "_reaches_majority", lambda _engine, _node: True)


def free_the_stock_of_absent_members(patch: Patch) -> None:
    """Violates: `state reclaim` never frees the rights of a member that is merely off."""

    def of_running(disks: Collection[Disk], enrolled: Collection[str], starts: Mapping[str, str]) -> RunOwners:
        del enrolled
        return RunOwners(disks, (), starts)

    patch.setattr(stranded_rights, "RunOwners", of_running)


def leave_stock_with_replaced_disks(patch: Patch) -> None:
    """Violates: `state reclaim` frees the rights of a member's earlier disk."""
    patch.setattr(stranded_rights, "listing", lambda own, disks: [] if own in disks else [own.writing()])


def stocktaking(plan: RunPlan) -> RunPlan:
    """Biases a run to its stocktaking, after a short day without faults."""
    stock = MessagePlan(parts=("stock",), never_copied=True, has_stocktaking=True)
    return replace(busy_tills(plan), faulty_ns=3 * SECOND_NS, messages=stock)


def busy_tills(plan: RunPlan) -> RunPlan:
    """Biases a run to tills that compete for stock, without faults."""
    stock = MessagePlan(think_ns_mean=300 * MILLISECOND_NS, stickiness=0.0, parts=("stock",))
    workload = WorkloadPlan(clients=0)
    return RunPlan(
        seed=plan.seed, nodes=3, faulty_ns=plan.faulty_ns, faults=FaultPlan(), workload=workload, messages=stock
    )


PLANTED: Sequence[Planted] = (
    Planted(refuse_sales_without_fetching, busy_tills),
    Planted(fetch_rights_only_for_sales, busy_tills),
    Planted(hide_transfers_from_running_turns, busy_tills),
    Planted(hand_over_rights_at_every_stop, stocktaking, first=2),
    Planted(hand_over_only_to_sellers, stocktaking, first=6),
    Planted(await_a_majority_despite_the_promise, stocktaking),
    Planted(free_the_stock_of_absent_members, stocktaking),
    Planted(leave_stock_with_replaced_disks, stocktaking),
)
