"""What `GCounter`, `PNCounter` and `BoundedCounter` share: each replica keeps one total, and folds its predecessors'.

To *fold* an ended run, a replica adds that run's total to its own and supersedes its dot, in the delta of an ordinary
update. The holder of the state names the runs for which that is safe (`Predecessors`).
"""

from typing import Any

from crdtmesh.crdts.core.base import WHOLE, Delta, Predecessors, Touched
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, Dot
from crdtmesh.crdts.core.stores import absorb_dot_fun
from crdtmesh.crdts.counters.totals import SCANNED_MAX, Totals


def indexed(store: dict[Dot, Any]) -> dict[Dot, Any]:
    """Returns a plain store, with an index if it has many totals."""
    return Totals(store) if len(store) > SCANNED_MAX else store


def absorb_totals(store: dict[Dot, Any], context: CausalContext, delta: Delta[Any]) -> tuple[dict[Dot, Any], Touched]:
    """Implements `DataType.absorb` for a counter."""
    if type(store) is Totals:
        return store, WHOLE if store.absorb(context, delta) else ()
    if not absorb_dot_fun(store, context, delta.store, delta.context):
        return store, ()
    return Totals(store) if len(store) > SCANNED_MAX else store, WHOLE


def dots_of_replica(store: dict[Dot, Any], replica: int) -> list[Dot]:
    """Returns the live dots of one replica."""
    if type(store) is Totals:
        return store.dots_of(replica)
    found: list[Dot] = []
    for dot in store:
        if dot >> DOT_BITS == replica:
            found += (dot,)
    return found


def foldable(store: dict[Dot, Any], predecessors: Predecessors) -> dict[Dot, Any]:
    """Returns the part of a store that the predecessors wrote."""
    if type(store) is Totals:
        return {dot: store[dot] for dot in store.foldable(predecessors)}
    return {dot: payload for dot, payload in store.items() if dot >> DOT_BITS in predecessors.replicas}
