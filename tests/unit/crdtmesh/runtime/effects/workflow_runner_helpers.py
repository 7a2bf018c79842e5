"""What `test_workflow_runner` shares with other tests."""

from typing import Any

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.messages import TurnEffects
from crdtmesh.runtime.workflow import Invocation, Route, RouteKind, Workflow
from tests.unit.crdtmesh.runtime.mesh import (
    ECHO,
    STOCK,
    SYSTEM,
    TYPE_URL,
    Host,
    SeenTurn,
    definition,
)

NEXT = ActorAddress(SYSTEM, "next")
LAST = ActorAddress(SYSTEM, "last")
ACTORS = (definition(ECHO), definition(NEXT), definition(LAST), definition(STOCK, "PNCounter"))


def workflow(**parts: Any) -> Workflow:
    return Workflow(**{"effects": (), "broadcast": None, "route": None, **parts})


def route(kind: RouteKind, actor: ActorAddress) -> Workflow:
    return workflow(route=Route(kind, actor.name, "echo", ()))


def effect(actor: ActorAddress, payload: bytes = b"", **changes: Any) -> Invocation:
    fields: dict[str, Any] = {
        "actor": actor,
        "action": "echo",
        "type_url": TYPE_URL,
        "payload": payload,
        "is_async": True,
        "caller": None,
        "metadata": {},
        "scheduled_ms": 0,
        "templates": (),
    }
    return Invocation(**{**fields, **changes})


def answer(host: Host, turn: SeenTurn, payload: bytes = b"", after: Workflow | None = None, did: Any = ()) -> None:
    host.answer([(turn.number, TYPE_URL, payload, TurnEffects(did, None, after))], [])


def one(host: Host) -> SeenTurn:
    (turn,) = host.take()
    return turn
