"""Slow catch-ups: a peer answers the small requests of leases and catch-up rounds, but its data does not arrive.

On a real link the data waits behind a backlog. Here it is lost and later repaired, which delays it just as much.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from crdtmesh.replication.messages import Kind
from simulations.world.node import SimulatedNode

_DATA: Final = (Kind.PUSH, Kind.REPAIR, Kind.STAGE, Kind.HAS)


def lose_data(node: SimulatedNode, source: str, is_lost: Callable[[], bool]) -> None:
    """Makes a node discard the data that it receives from a peer, whenever `is_lost` returns True."""

    def receive(handler: Callable[..., None], peer: str, *arguments: object) -> None:
        if peer != source or not is_lost():
            handler(peer, *arguments)

    handlers: Any = node.replica._receiver._handlers  # private: the kind of a message is known only after decompression
    for kind in _DATA:
        handlers[kind] = partial(receive, handlers[kind])
