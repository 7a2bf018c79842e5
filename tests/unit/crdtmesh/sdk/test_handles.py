"""State handles apply the documented operations to real data types, and have the types that mypy checks here."""

from __future__ import annotations

import inspect
from collections.abc import Coroutine
from typing import Any, TypeVar, assert_type

import pytest

from crdtmesh.crdts import ReplicaTable, State, registry
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.sdk import Client, sync
from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.handles import types
from crdtmesh.sdk.handles.base import Handle
from crdtmesh.sdk.live.registry import LIVE_TYPES
from crdtmesh.sdk.modes import method
from crdtmesh.sdk.state import StateClient
from crdtmesh.sdk.transport.multiplex import whole
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2

R = TypeVar("R")


class Node:
    """A fake node that holds entries of real data types and records its requests."""

    def __init__(self) -> None:
        self.table = ReplicaTable()
        self.states: dict[tuple[str, str], State[Any]] = {}
        self.asked: list[Any] = []

    async def __call__(self, method: str, request: Any, timeout: float | None = None, *, metadata: Any = ()) -> Any:  # noqa: ASYNC109 - as called
        del metadata
        request = whole(request)
        self.asked.append((method, request, timeout))
        key = request.key
        if method == "State.Delete":
            return state_pb2.DeleteStateResponse(found=self.states.pop((key.key, key.type), None) is not None)
        if method == "State.Get" and (key.key, key.type) not in self.states:
            return state_pb2.GetStateResponse()
        made = State(registry.get(key.type), self.table, replica_id=bytes(16))
        state = self.states.setdefault((key.key, key.type), made)
        if method == "State.Get":
            return state_pb2.GetStateResponse(found=True, key=key, value=values.value_from_plain(key.type, state.value))
        for operation in values.operations_from_mutations(request.mutations):
            state.apply(operation, now_ms=1)
        return state_pb2.UpdateStateResponse(changed=True, value=values.value_from_plain(key.type, state.value))


@pytest.fixture
def node() -> Node:
    return Node()


@pytest.fixture
def client(node: Node) -> Client:
    made = Client("127.0.0.1:1")
    made.state = StateClient(node)
    return made


async def test_handle_reuses_a_request_only_for_the_same_update(client: Client, node: Node) -> None:
    register, items = client.register("shops", "note"), [1]
    for value in (1, 1, True, 1.0, "1", b"1", items):
        await register.set(value)
    items.append(2)
    await register.set(items)
    for operation_id in ("", "first", "second", ""):
        await register.set(1, operation_id=operation_id)
    requests = [request for _, request, _ in node.asked]
    sent = [values.operations_from_mutations(request.mutations)[0].arguments[0] for request in requests]

    assert "[1, 1, True, 1.0, '1', b'1', (1,), (1, 2)]" == repr(sent[:8])
    assert ["", "first", "second", ""] == [request.operation_id for request in requests[8:]]


async def test_counters_count(client: Client) -> None:
    milk = client.counter("shops", "milk")
    assert 0 == assert_type(await milk.get(), int)
    assert 5 == assert_type(await milk.increment(5), int)
    assert 3 == await milk.decrement(amount=2)
    assert 0 == await milk.reset()
    assert assert_type(await milk.delete(), bool)
    for kind in ("GCounter", "ExactCounter", "BoundedCounter"):
        assert 1 == await client.counter("shops", "milk", kind=kind).increment()
    with pytest.raises(InvalidOperation, match="has no operation 'decrement'"):
        await client.counter("shops", "milk", kind="GCounter").decrement()


async def test_elements_and_values_have_the_class_that_was_named(client: Client) -> None:
    bought = client.set("shops", "bought", of=str)
    assert ("milk",) == assert_type(await bought.add("milk"), tuple[str, ...])
    assert () == await bought.remove("milk")
    await bought.add(5)
    assert () == await bought.clear()
    anything = client.set("shops", "anything")
    assert (5,) == assert_type(await anything.add(5), tuple[Any, ...])

    price = client.register("shops", "price", of=int)
    assert 95 == assert_type(await price.set(95), int | None)
    assert None is await price.clear()
    assert (1,) == assert_type(await client.multi_value("shops", "note", of=int).set(1), tuple[int, ...])

    prices = client.map("shops", "prices", of=int)
    assert {"milk": 95} == assert_type(await prices.put("milk", 95), dict[str, int])
    assert {} == await prices.remove("milk")


@pytest.mark.parametrize("kind", ["RWSet", "GSet", "TwoPhaseSet"])
async def test_each_set_is_cleared_by_the_operation_that_it_has(client: Client, kind: Any) -> None:
    found = client.set("shops", "bought", kind=kind)
    assert ("milk",) == await found.add("milk")
    assert () == await found.clear()


async def test_handles_of_the_remaining_types_apply_their_operations(client: Client) -> None:
    assert assert_type(await client.flag("shops", "open").enable(), bool)
    assert not await client.flag("shops", "open", kind="DWFlag").disable()
    stock = client.counter_map("shops", "stock")
    assert {"milk": 3} == assert_type(await stock.increment("milk", 3), dict[str, int])
    assert {"milk": 2} == await stock.decrement("milk")
    tags = client.multi_map("shops", "tags", of=str)
    assert {"milk": ("cold",)} == await tags.add_binding("milk", "cold")
    assert {"milk": ("fresh",)} == await tags.put("milk", ["fresh"])
    assert {} == await tags.remove_binding("milk", "fresh")
    for kind in ("ORMap", "RWMap", "UWMap"):
        mixed = client.mixed_map("shops", "mixed", kind=kind)
        change = Operation("add", ("milk",))
        assert {"cart": {"ORSet": ("milk",)}} == await mixed.update("cart", "ORSet", change)
        assert {} == await mixed.clear()
    assert {"for": 1, "against": 0} == await client.ballot("shops", "strike").vote(True)


async def test_a_document_changes_by_path(client: Client) -> None:
    order = client.document("shops", "order")
    await order.set(["lines"], [])
    await order.insert(["lines"], -1, {"item": "milk"})
    await order.extend(["lines"], ["tea"])
    await order.move(["lines"], 1, 0)
    assert {"lines": ("tea", {"item": "oats"})} == await order.update(["lines", 1], {"item": "oats"})
    assert {"lines": ("tea",)} == await order.remove(["lines", 1])
    assert {} == await order.clear()


async def test_a_text_is_edited_by_index(client: Client) -> None:
    letter = client.text("shops", "letter")
    assert "" == await letter.create()
    assert "Dear" == assert_type(await letter.insert(0, "Dear"), str)
    assert "Dar" == await letter.delete_text(1)
    assert "Hi" == await letter.set("Hi")


async def test_options_travel_with_each_call(client: Client, node: Node) -> None:
    stock = client.counter("shops", "mary", parent="cart", write="all", read="majority", timeout=2.0)
    await stock.increment()
    await stock.get()
    assert [("cart\x1fmary", 2.0)] * 2 == [(request.key.key, timeout) for _, request, timeout in node.asked]
    assert all(request.level for _, request, _ in node.asked)
    with pytest.raises(TypeError, match="did you mean 'timeout'"):
        client.counter("shops", "milk", timeuot=1)
    with pytest.raises(DefinitionError, match="did you mean 'PNCounter'"):
        client.counter("shops", "milk", kind="PNCountr")


async def test_a_ttl_goes_with_each_change(client: Client, node: Node) -> None:
    await client.flag("presence", "online/anna", ttl=6).enable()
    await client.flag("presence", "online/anna").enable()
    assert [6_000, None] == [request.ttl_ms if request.HasField("ttl_ms") else None for _, request, _ in node.asked]


async def test_the_ttl_of_a_call_overrides_that_of_a_register_handle(client: Client) -> None:
    asked: list[Any] = []

    async def answer(method: str, request: Any, *_: Any, **__: Any) -> Any:
        asked.append(request.whole().ttl_ms)
        return state_pb2.SwapResponse(applied=True)

    client.state = StateClient(answer)
    leader = client.register("shops", "leader", of=str, ttl=15)
    await leader.compare_and_set(None, "anna")
    await leader.compare_and_set(None, "anna", ttl=3)
    assert [15_000, 3_000] == asked


async def test_update_without_value_requests_no_value(client: Client, node: Node) -> None:
    seen = client.set("shops", "seen", of=str, without_value=True)
    added: object = await seen.add("milk")
    assert None is added
    assert node.asked[-1][1].without_value
    assert ("milk",) == await seen.get()


def test_synchronous_handles_return_values_directly(node: Node, request: pytest.FixtureRequest) -> None:
    def run(call: Coroutine[Any, Any, R]) -> R:
        try:
            call.send(None)
        except StopIteration as end:
            return end.value
        raise AssertionError("the node answers at once")

    client = sync.Client("127.0.0.1:1")
    request.addfinalizer(client.close)
    client.run = run
    client.unary = node
    assert 5 == assert_type(client.counter("shops", "milk").increment(5), int)
    assert ("milk",) == assert_type(client.set("shops", "list", of=str).add("milk"), tuple[str, ...])
    assert 5 == client.counter("shops", "milk").get()


def test_every_type_has_its_operations() -> None:
    described = " ".join(inspect.getdoc(getattr(types, name)) or "" for name in types.__all__)
    assert [] == [name for name in LIVE_TYPES if f"`{name}`" not in described]
    for name in types.__all__:
        kind = getattr(types, name)
        assert issubclass(kind, Handle)
        assert all(each.__doc__ for each in vars(kind).values() if isinstance(each, method))


async def test_string_is_not_split_into_its_characters(client: Client) -> None:
    assert {"title": "Tea"} == await client.document("shops", "page").set("title", "Tea")
    with pytest.raises(InvalidOperation, match="add_binding"):
        await client.multi_map("shops", "tags").put("tea", "green")


async def test_operations_from_a_generator_are_applied(client: Client) -> None:
    operations: Any = (Operation("add", (item,)) for item in ("milk", "tea"))
    assert {"milk", "tea"} == set((await client.state.update("shops", "list", "ORSet", operations))[1])
