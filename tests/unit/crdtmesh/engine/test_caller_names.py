"""Caller names for calls, streams, actors and nodes, and the limit on their number."""

from __future__ import annotations

from crdtmesh.engine.caller_names import NAMES_MAX, CallerNames
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.messages import CallerId, CallExtra
from crdtmesh.runtime.model.objects import Caller
from crdtmesh.runtime.turns.writes.results import Cause

STREAM, UNARY = CallerId(1), CallerId(2)


def name(names: CallerNames, caller: Caller | None, call: int = 1, *, actor: ActorAddress | None = None) -> str:
    return names.of(Cause(caller, call, "add", CallExtra({}, actor)))


def test_a_call_has_its_own_name_or_that_of_its_stream() -> None:
    names = CallerNames()
    names.note(STREAM, "client/shop")
    names.note(UNARY, "operator/ann", call=7)

    assert "client/shop" == name(names, Caller(STREAM, None), 3)
    assert ["operator/ann", "local"] == [name(names, Caller(UNARY, None), call) for call in (7, 8)]


def test_caller_name_distinguishes_actors_peers_and_the_node_itself() -> None:
    names = CallerNames()

    assert "home/list" == name(names, Caller(STREAM, None), actor=ActorAddress("home", "list"))
    assert "node/north" == name(names, Caller(None, "north"))
    assert ["", ""] == [name(names, None), name(names, Caller(None, None))]


def test_the_oldest_names_are_forgotten() -> None:
    names = CallerNames()
    for call in range(1, NAMES_MAX + 2):
        names.note(UNARY, f"client/{call}", call=call)

    assert ["local", "client/2"] == [name(names, Caller(UNARY, None), call) for call in (1, 2)]


def test_stream_keeps_its_name_while_other_clients_make_many_calls() -> None:
    names = CallerNames()
    names.note(STREAM, "client/shop")
    for call in range(1, NAMES_MAX + 2):
        names.note(UNARY, "operator/ann", call=call)

    assert "client/shop" == name(names, Caller(STREAM, None))
