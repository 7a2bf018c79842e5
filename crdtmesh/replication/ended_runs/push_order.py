"""Causal delivery for counters: a pushed delta is applied only after the events that it supersedes.

A total may include totals that an earlier update folded. A node that has missed that update still holds them, and would
count them twice:

    r1: 5      r2 folds r1 and adds 1: 6, supersedes r1      r2 adds 1: 7, supersedes only the 6
    a node that applies the first and the last reads 12

Such a delta is left to anti-entropy, which sends all missing changes of an entry together.
"""

from bisect import bisect_right
from collections.abc import Sequence
from typing import Final

from crdtmesh.crdts import registry
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.replication.state.entries.events import Event
from crdtmesh.replication.state.shards.shard import Shard

_WITH_TOTALS: Final = {"BoundedCounter", "GCounter", "ORMap", "PNCounter", "PNCounterMap", "RWMap"}

# All other types are checked, because a user's type may contain a counter.
_WITHOUT_TOTALS: Final = frozenset(filter(registry.is_built_in, registry.names())) - _WITH_TOTALS

ShardEvent = tuple[Shard, Event]


def has_gap(events: Sequence[ShardEvent]) -> bool:
    """Returns False if the counters' deltas supersede only applied dots of live runs, so that none is early."""
    for shard, (first, last, parts) in events:
        for name, _, delta in parts:
            if name.type_name in _WITHOUT_TOTALS:
                continue
            bounds = delta.context.bounds
            applied = shard.applied.bounds
            for start, stop in zip(bounds[::2], bounds[1::2], strict=True):
                end = first if first < stop <= last + 1 else stop
                if start >= end:
                    continue
                at = bisect_right(applied, start)
                if not at & 1 or applied[at] < end:
                    return True
    return False


def split_early(events: Sequence[ShardEvent]) -> tuple[list[ShardEvent], list[ShardEvent]]:
    """Splits the events of a push into those that can be applied in this order, and those that came too early."""
    ready: list[ShardEvent] = []
    early: list[ShardEvent] = []
    accepted: dict[int, CausalContext] = {}
    for shard, event in events:
        if shard.number not in accepted:
            accepted[shard.number] = shard.applied.copy()
        applied = accepted[shard.number]
        dots = event.dots
        contexts = [part.delta.context for part in event.parts if part.name.type_name not in _WITHOUT_TOTALS]
        if all(context.difference(dots).issubset(applied) for context in contexts):
            applied.update(dots)
            ready.append((shard, event))
        else:
            early.append((shard, event))
    return ready, early
