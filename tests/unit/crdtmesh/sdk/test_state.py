"""Sessions of the SDK: which tokens a later answer replaces, also when calls run in parallel."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Any

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.sdk.errors import CallTimeout
from crdtmesh.sdk.state import EntryUpdate, Session, StateClient, StateEntry
from crdtmesh.sdk.transport.multiplex import whole
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2

ADD = Operation("add", ("milk",))


class Node:
    """A fake node that replies with the given tokens when the test releases each call."""

    def __init__(self, *tokens: str) -> None:
        self._tokens = list(tokens)
        self.after: list[Sequence[str]] = []
        self.gates: list[asyncio.Event] = []

    async def __call__(self, method: str, request: Any, timeout: float | None) -> Any:  # noqa: ASYNC109 - as called
        del timeout
        token = self._tokens.pop(0)
        if self.gates:
            await self.gates.pop(0).wait()
        if method == "State.Get":
            self.after.append(list(request.whole().after))
            return state_pb2.GetStateResponse(token=token)
        return state_pb2.UpdateStateResponse(token=token)


def client_of(node: Callable[..., Any]) -> StateClient:
    return StateClient(node)


async def test_read_sends_the_tokens_of_all_disks_that_were_written_to() -> None:
    session, a, b = Session(), Node("3-a.1", "3-a.2"), Node("3-b.1", "3-b.2")
    for node in (a, b, a):
        await client_of(node).update("shop", "list", "ORSet", ADD, session=session)
    await client_of(b).get("shop", "list", session=session)
    assert [["3-b.1", "3-a.2"]] == b.after
    assert ["3-b.2"] == session.tokens("shop"), "the read's token replaces all tokens that it waited for"


async def test_token_of_a_parallel_call_is_kept() -> None:
    session, node = Session(), Node("3-a.1", "3-a.2", "3-a.3")
    gates = asyncio.Event(), asyncio.Event()
    node.gates = list(gates)
    state = client_of(node)
    first, second = (asyncio.create_task(state.update("shop", "list", "ORSet", ADD, session=session)) for _ in range(2))
    await asyncio.sleep(0)
    gates[1].set()
    await second
    gates[0].set()
    await first
    assert ["3-a.2", "3-a.1"] == session.tokens("shop"), "the token that arrived last is older, so both are kept"
    await state.update("shop", "list", "ORSet", ADD, session=session)
    assert ["3-a.3"] == session.tokens("shop")


async def test_read_sends_the_token_of_an_update_with_an_unknown_outcome() -> None:
    session, node = Session(), Node("3-b.1")

    async def unsure(method: str, request: Any, timeout: float | None) -> Any:  # noqa: ASYNC109 - as called
        del method, request, timeout
        error = CallTimeout("1 of 2 voters have the update so far")
        error.token = "3-a.2"
        raise error

    session.saw("shop", "3-a.1")
    for write in (
        client_of(unsure).update("shop", "list", "ORSet", ADD, session=session),
        client_of(unsure).delete("shop", "list", session=session),
        client_of(unsure).swap("shop", "list", 1, session=session),
    ):
        with pytest.raises(CallTimeout):
            await write
    await client_of(node).get("shop", "list", session=session)
    assert [["3-a.1", "3-a.2"]] == node.after, "an error's token covers only its update, so both tokens are sent"


def test_tokens_of_other_shards_and_systems_stay() -> None:
    session = Session()
    for system, token in (("shop", "3-a.1"), ("shop", "4-a.1"), ("home", "3-a.1"), ("shop", "3-a.2")):
        session.saw(system, token)
    assert ["4-a.1", "3-a.2"] == session.tokens("shop")
    session.saw("shop", "4-b.1", before=session.tokens("shop"), has_awaited=True)
    assert ["3-a.2", "4-b.1"] == session.tokens("shop")


def test_token_of_a_node_that_names_no_disk_replaces_what_a_read_had_waited_for() -> None:
    session = Session()
    session.saw("shop", "3-a.1")
    session.saw("shop", "3.1", before=["3-a.1"], has_awaited=True)
    assert ["3.1"] == session.tokens("shop")


async def test_the_state_of_an_instance_is_named_by_its_template() -> None:
    asked: list[str] = []

    async def node(method: str, request: Any, timeout: float | None) -> Any:  # noqa: ASYNC109 - as called
        del timeout
        request = whole(request)
        asked.append(request.prefix if method == "State.List" else request.key.key)
        answers = {"State.Get": state_pb2.GetStateResponse, "State.Update": state_pb2.UpdateStateResponse}
        answers |= {"State.Delete": state_pb2.DeleteStateResponse, "State.List": state_pb2.ListStateResponse}
        return answers[method]()

    state = client_of(node)
    await state.get("shop", "mary", parent="cart")
    await state.update("shop", "mary", "ORSet", ADD, parent="cart")
    await state.update_together("shop", [EntryUpdate("mary", "ORSet", [ADD], parent="cart")])
    await state.delete("shop", "mary", parent="cart")
    assert [] == [entry async for entry in state.list("shop", "ma", parent="cart")]

    assert ["cart\x1fmary"] * 4 + ["cart\x1fma"] == asked
    entry = StateEntry(system="shop", key=asked[0], type_name="ORSet", value=())
    assert ("mary", "cart") == (entry.name, entry.parent)
