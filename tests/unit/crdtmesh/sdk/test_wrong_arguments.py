"""Arguments of a wrong type: the error names the argument and what was expected, and nothing is sent."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from crdtmesh.sdk import Client, EntryUpdate, Operation
from crdtmesh.wire.payloads import PayloadError

ADD = Operation("add", ("milk",))

Call = Callable[[Any], Any]


@pytest.mark.parametrize(
    ("call", "said"),
    [
        (lambda client: client.state.get("shops", 7), "key: expected text, got 7"),
        (lambda client: client.state.get("shops", "milk", 7), "type_name: expected text, got 7"),
        (lambda client: client.counter(7, "milk").increment(), "system: expected text, got 7"),
        (
            lambda client: client.state.update("shops", "milk", "ORSet", ADD, operation_id=7),
            "operation_id: expected text",
        ),
        (
            lambda client: client.state.update("shops", "milk", "ORSet", ADD, ttl=[30]),
            "ttl: expected a number of seconds",
        ),
        (
            lambda client: client.state.update("shops", "milk", "ORSet", Operation("add", 5)),
            "operations: expected such as",
        ),
        (
            lambda client: client.state.update_together("shops", [("milk", "ORSet")]),
            "updates: expected such as EntryUpdate",
        ),
        (
            lambda client: client.spawn("shops", ["ann", "joe"], parent="cart"),
            "name: expected text, got .'ann', 'joe'.",
        ),
        (lambda client: client.invoke("shops", "till", "open", timeout=[5]), "timeout: expected a number of seconds"),
        (lambda client: client.send("shops", "till", "open", delay=[5]), "delay: expected a number of seconds"),
        (lambda client: client.send("shops", "till", "open", at="18:00"), "at: expected a datetime"),
        (lambda client: client.actors(7), "system: expected text"),
        (lambda client: client.ticket("notes/*", read=True, ttl=[1]), "ttl: expected a number of seconds"),
    ],
)
async def test_error_names_the_argument(call: Call, said: str) -> None:
    with pytest.raises(TypeError, match=said):
        await call(Client("127.0.0.1:1"))


@pytest.mark.parametrize("address", [9980, None, ["127.0.0.1:9980"]])
def test_non_string_address_gets_an_example(address: Any) -> None:
    with pytest.raises(TypeError, match=r"such as '127\.0\.0\.1:9980'"):
        Client(address)


def test_numeric_level_gets_the_list_of_valid_levels() -> None:
    with pytest.raises(ValueError, match=r"to\(n\).*, 2 found"):
        Client("127.0.0.1:1").state.get("shops", "milk", read=2).send(None)


async def test_text_that_no_message_can_carry_is_named() -> None:
    with pytest.raises(PayloadError, match="key: expected text without surrogates"):
        await Client("127.0.0.1:1").state.get("shops", "m\udcfcsli")


async def test_one_operation_needs_no_list_among_several_entries() -> None:
    sent = []

    async def unary(_method: str, request: Any, *_: Any) -> Any:
        sent.append(request)
        raise ConnectionError

    client = Client("127.0.0.1:1")
    client.unary = unary
    with pytest.raises(ConnectionError):
        await client.state.update_together("shops", [EntryUpdate("milk", "ORSet", ADD)])

    assert "add" == sent[0].mutations.operations[0].name
