"""Which actor definitions are accepted, and the messages for rejected definitions."""

from typing import Any

import pytest

from crdtmesh.runtime.address import ActorAddress, address_of, state_key
from crdtmesh.runtime.definition import ActorDefinition, Channel, Follow, Handler, Kind, StateKind
from crdtmesh.runtime.errors import ErrorCode, Outcome, RegistrationRefused
from tests.unit.crdtmesh.runtime.mesh import ECHO, SHOP, STOCK, Node, definition

PROJECTION = {"is_stateful": True, "state_type": None, "follows": (Follow("sum", "cart"),)}


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"is_stateful": True, "state_type": "crdtmesh.v1.PNCountr"}, "did you mean 'PNCounter'"),
        ({"address": ActorAddress("_mesh", "stock")}, "the mesh's own"),
        ({"address": ActorAddress("", "stock")}, "1 to 255 bytes expected, got 0"),
        ({"address": ActorAddress("s" * 256, "stock")}, "1 to 255 bytes expected, got 256"),
        ({"address": ActorAddress("shop", "")}, "1 to 256 bytes expected, got 0"),
        ({"address": ActorAddress("shop", "ü" * 129)}, "1 to 256 bytes expected, got 258"),
        ({"address": ActorAddress("shop", "a\0b")}, "printable"),
        ({"address": ActorAddress("shop", "a\nb")}, "printable"),
        ({"address": ActorAddress("shop", "\ud800")}, "printable"),
        ({"channels": (Channel("a\0b"),)}, "topic of actor shop/stock name of printable"),
        ({"channels": (Channel("x" * 10_000),)}, "1 to 256 bytes expected, got 10000"),
        ({"channels": (Channel("x", "a\nb"),)}, "action of actor shop/stock name of printable"),
        ({"channels": (Channel("x"),) * 257}, "at most 256 channels expected, got 257"),
        ({"actions": frozenset({""})}, "action of actor shop/stock name of 1 to 256 bytes"),
        ({"actions": frozenset(map(str, range(1_025)))}, "at most 1024 actions expected, got 1025"),
        (PROJECTION | {"follows": (Follow("sum", "caf\udce9"),)}, "source, action or event name of printable"),
        (PROJECTION | {"follows": (Follow("", "cart", routes=(("a" * 257, "b"),)),)}, "expected, got 257 bytes"),
        (PROJECTION | {"handlers": (Handler("sum", ("\ud800",)),)}, "event name of printable"),
        (PROJECTION | {"handlers": (Handler("sum", (), ("\ud800",)),)}, "event name of printable"),
        (PROJECTION | {"handlers": (Handler("sum", ("Put",) * 4_097),)}, "at most 4096 names"),
    ],
)
def test_refused_registration_says_what_to_change_and_registers_nothing(changes: dict[str, Any], message: str) -> None:
    node = Node()
    good, bad = definition(ECHO), definition(STOCK, **changes)
    with pytest.raises(RegistrationRefused, match=message) as caught:
        node.connect(good, bad)
    assert (ErrorCode.INVALID_REQUEST, Outcome.NOT_APPLIED) == (caught.value.code, caught.value.outcome)
    assert ErrorCode.UNKNOWN_ACTOR == node.failure(node.call(ECHO, "echo")).code


@pytest.mark.parametrize("kind", [Kind.NAMED, Kind.UNKNOWN, Kind.PROXY, Kind.PROJECTION])
def test_kinds_without_a_behaviour_of_their_own_are_named_actors(kind: Kind) -> None:
    node = Node()
    host = node.connect(definition(ECHO, kind=kind))
    call = node.call(ECHO, "echo")
    host.run_all()
    assert node.reply(call)


def test_kind_of_state_follows_from_its_type() -> None:
    assert [StateKind.MERGED, StateKind.MERGED, StateKind.NONE] == [item.state for item in SHOP]
    assert StateKind.OPAQUE is ActorDefinition(address=STOCK, is_stateful=True, state_type="shop.Stock").state
    assert StateKind.NONE is ActorDefinition(address=STOCK, state_type="crdtmesh.v1.PNCounter").state


@pytest.mark.parametrize("address", [STOCK, ActorAddress("shop", "eve", "customer"), ActorAddress("shop", "a/b", "c")])
def test_state_key_identifies_its_actor(address: ActorAddress) -> None:
    assert address == address_of(address.system, state_key(address))
