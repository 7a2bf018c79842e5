"""Helpers for the tests of timers and durable calls."""

from typing import Any

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.options import RuntimeOptions
from crdtmesh.runtime.placement.placement import Placement
from crdtmesh.runtime.runtime import Runtime
from tests.unit.crdtmesh.runtime.mesh import (
    ECHO,
    STOCK,
    TYPE_URL,
    Host,
    Node,
    definition,
)


def answer_all(host: Host) -> list[str]:
    """Answers the pending turns and returns their actions."""
    turns = host.take()
    host.answer([(turn.number, TYPE_URL, b"", ()) for turn in turns], [])
    return [turn.action for turn in turns]


def later(node: Node, delay_ms: int) -> CallExtra:
    return CallExtra({"trace": "1"}, STOCK, scheduled_ms=node.wall_ms + delay_ms)


def restart(node: Node, *, now_ns: int = 0) -> None:
    """A new runtime on the state of the old one, without hosts."""
    placement = Placement(node.name, b"key")
    node.runtime = Runtime(
        RuntimeOptions(), placement=placement, replica=node.replica, encode_state=lambda *_: b"", now_ns=now_ns
    )
    node.runtime.upgrade.latch()


def ticking(actor: ActorAddress = ECHO, **changes: Any) -> Any:
    return definition(actor, timers=(("tick", 100),), actions=frozenset({"echo", "tick"}), **changes)


def counting(actor: ActorAddress, **changes: Any) -> Any:
    return ticking(actor, is_stateful=True, state_type="crdtmesh.v1.PNCounter", **changes)
