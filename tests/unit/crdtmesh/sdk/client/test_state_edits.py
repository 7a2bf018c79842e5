"""Corrections of an actor's state by hand, on a simulated node."""

import asyncio
import inspect
import json
from dataclasses import dataclass, field
from unittest import mock

import pytest
from google.protobuf.wrappers_pb2 import Int64Value

from crdtmesh.cli.state import swaps
from crdtmesh.cli.state.edits import expected_value, register_value
from crdtmesh.crdts import Operation
from crdtmesh.sdk import Context, System, action, applies, evolves
from crdtmesh.sdk.client.state_edits import value_for_node
from crdtmesh.sdk.entries.json_values import plain_json
from crdtmesh.sdk.entries.message_fields import MessageFields, no_types
from crdtmesh.sdk.state import EntryUpdate
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.testing import simulated

pytestmark = pytest.mark.slow

system = System("shop")


@dataclass
class Booked:
    name: str
    number: int


@system.actor("{a}ledger", state=dict, history="90d")
class Ledger:
    @action
    def book(self, ctx: Context[dict], booking: Booked) -> None:
        ctx.emit(booking)

    @applies
    def booked(self, state: dict, event: Booked) -> None:
        state[event.name] = event.number


@simulated(system, seeds=[1], count=1)
async def test_printed_state_is_written_back_with_its_key_order_and_large_integers(cluster):
    client = cluster.client()
    bookings = [("zoe", 1), ("ann", 2**63)]
    for booking in bookings:
        await client.invoke("shop", "{a}ledger", "book", Booked(*booking))
    printed = plain_json((await client.state.get("shop", "{a}ledger")).value)
    for edited in (printed, printed["value"]):
        value = await register_value(client, ActorRef("shop", "{a}ledger"), edited)
        await client.state.swap("shop", "{a}ledger", value)
        assert bookings == list((await client.state.get("shop", "{a}ledger")).value.items())


async def actions_after_batch(client, operation):
    await client.invoke("shop", "{a}ledger", "book", Booked("zoe", 1))
    counted = EntryUpdate("{a}edits", "PNCounter", Operation("increment", (1,)))
    await client.state.update_together("shop", [EntryUpdate("{a}ledger", "LWWRegister", operation), counted])
    return [event.action async for event in client.history("shop", "{a}ledger")]


@simulated(system, seeds=[1], count=1)
async def test_batch_that_sets_a_state_is_recorded_in_its_history(cluster):
    assert ["book", "crdtmesh.update"] == await actions_after_batch(cluster.client(), Operation("set", ({"zoe": 7},)))


@simulated(system, seeds=[1], count=1)
async def test_batch_that_clears_a_state_removes_its_history(cluster):
    assert [] == await actions_after_batch(cluster.client(), Operation("clear"))


@simulated(system, seeds=[1], count=1)
async def test_consecutive_batches_share_one_history_event(cluster):
    client = cluster.client()
    for _ in range(10):
        await client.invoke("shop", "{a}ledger", "book", Booked("zoe", 1))
        for number in range(2, 5):
            edit = Operation("set", ({"zoe": number},))
            batch = [EntryUpdate(name, "LWWRegister", edit) for name in ("{a}ledger", "{a}copy")]
            await client.state.update_together("shop", batch)
    assert ["book", "crdtmesh.update"] * 10 == [event.action async for event in client.history("shop", "{a}ledger")]


@simulated(system, seeds=[1], count=1)
async def test_first_state_keeps_the_order_of_its_keys(cluster):
    client = cluster.client()
    printed = {"@type": "type.googleapis.com/spawn.JSONType", "value": {"zoe": 1, "ann": 2}}
    value = await register_value(client, ActorRef("shop", "{a}ledger"), printed)
    await client.state.update("shop", "{a}ledger", "LWWRegister", Operation("set", (value,)))
    await client.invoke("shop", "{a}ledger", "book", Booked("bob", 3))
    assert ["zoe", "ann", "bob"] == list((await client.state.get("shop", "{a}ledger")).value)


bank = System("bank")


@bank.actor("account", unnamed=True, state=Int64Value, revisions=4)
class Account:
    @action
    async def add(self, ctx: Context[Int64Value], cents: int) -> list:
        await asyncio.sleep(3)  # longer than the interval between revisions
        ctx.state.value += cents
        return [ctx.state.value, dict(ctx.tags)]


@simulated(bank, seeds=[1], count=1)
async def test_edit_of_a_well_known_message_keeps_its_tags(cluster):
    client, url, tags = cluster.client(), "type.googleapis.com/google.protobuf.Int64Value", {"tier": "gold"}
    await client.state.swap("bank", "ann", (url, b"", tags), parent="account")
    for envelope, expected in (({}, tags), ({"@type": url}, tags), ({"@tags": {}}, {})):
        value = await value_for_node(
            client.unary, MessageFields(no_types), ActorRef("bank", "ann", "account"), envelope | {"value": "7"}
        )
        await client.state.swap("bank", "ann", value, parent="account")
        assert [8, expected] == await client.invoke("bank", "ann", "add", 1, parent="account")


@simulated(bank, seeds=[1], count=1)
async def test_deletion_removes_the_revision_that_a_running_turn_saves(cluster):
    client = cluster.client()
    await client.invoke("bank", "ann", "add", 1, parent="account")
    running = asyncio.ensure_future(client.invoke("bank", "ann", "add", 1, parent="account"))
    await asyncio.sleep(2)
    await client.delete("bank", "ann", parent="account")
    await running
    assert ([], "") == await client.state.page("bank", parent="account")


@simulated(bank, seeds=[1], count=1)
async def test_compare_and_set_matches_a_printed_message(cluster):
    client = cluster.client()
    await client.invoke("bank", "ann", "add", 1, parent="account")
    printed = plain_json((await client.state.get("bank", "ann", parent="account")).value)
    for value, is_applied in ((printed | {"value": "2"}, False), (printed | {"value": "x"}, False), (printed, True)):
        with mock.patch("crdtmesh.cli.state.edits.message_fields", return_value=MessageFields(no_types)):
            expected = await expected_value(client, ActorRef("bank", "ann", "account"), value)
        written = await client.state.compare_and_set("bank", "ann", expected, None, parent="account")
        assert is_applied == written.applied


@evolves(upcast=lambda _, stored: stored)
@dataclass
class Versioned:
    value: int = 0


@dataclass
class Nested:
    value: int = 0
    lines: list[Versioned] = field(default_factory=lambda: [Versioned()])


@dataclass
class Flat:
    value: int = 0


class Tagged:
    @action
    def add(self, ctx: Context) -> list:
        if ctx.state.value == 0:
            ctx.tags["tier"] = "gold"
        ctx.state.value += 4711
        return [ctx.state.value, dict(ctx.tags)]


STATES = {each.__name__: each for each in (Flat, Versioned, Nested, Int64Value)}
tagged = System("tagged")
for state_name, state_class in STATES.items():
    tagged.actor(state_name, unnamed=True, state=state_class)(Tagged)


@pytest.mark.sampled(3)
@pytest.mark.parametrize("command", [swaps.swap, swaps.compare_and_set], ids=lambda each: each.name)
@pytest.mark.parametrize("parent", STATES)
@simulated(tagged, seeds=[1], count=1)
async def test_each_command_edits_the_printed_state_of_each_encoding_and_keeps_its_tags(cluster, command, parent):
    client = cluster.client()
    await client.invoke("tagged", "ann", "add", parent=parent)
    printed = json.dumps(plain_json((await client.state.get("tagged", "ann", parent=parent)).value))
    arguments = {"key": "tagged/ann", "parent": parent, "value": printed.replace("4711", "1000")}
    if command is swaps.compare_and_set:
        arguments["expected"] = printed
    with mock.patch("crdtmesh.cli.state.edits.message_fields", return_value=MessageFields(no_types)):
        await inspect.unwrap(command.callback)(client, output="json", ttl=None, operation_id="", **arguments)
    assert [5711, {"tier": "gold"}] == await client.invoke("tagged", "ann", "add", parent=parent)
