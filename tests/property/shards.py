"""Builds shards from the deltas of a test world."""

from __future__ import annotations

from crdtmesh.crdts.core.clock import HybridClock
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.replication.state.entries.events import EntryName, Event, KeyDelta
from crdtmesh.replication.state.shards.shard import Shard
from tests.property.strategies import World


def events_of(world: World) -> list[Event]:
    """Converts a world's deltas to events. Each event owns the dots that no earlier delta contains."""
    name = EntryName("key", world.data_type.name)
    seen = CausalContext(world.table)
    events = []
    for delta in world.deltas:
        [(first, last)] = delta.context.difference(seen).intervals()
        seen.update(delta.context)
        events.append(Event(first, last, (KeyDelta(name, world.data_type, delta),)))
    return events


def shard_of(world: World, replica_id: bytes, events: list[Event]) -> Shard:
    shard = Shard("shop", HybridClock(replica_id), table=world.table)
    for event in events:
        shard.apply_event(event)
    return shard
