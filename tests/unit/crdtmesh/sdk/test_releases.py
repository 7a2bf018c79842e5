"""Migrations, generated defaults and `actors check`, on a node in memory."""

import datetime as dt
import uuid
from dataclasses import dataclass, field

import pydantic
import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from crdtmesh.crdts import Operation
from crdtmesh.sdk import Context, HandlerError, InvalidRequest, LWWMap, System, action, applies, evolves
from crdtmesh.sdk.client.migration import MigrationRefused
from crdtmesh.sdk.stored_states.stored_fields import filter_message
from crdtmesh.wire.payloads import UnreadableAnswer
from tests.unit.crdtmesh.sdk.deployments import deployment, release


@dataclass
class Euros:
    price: int = 0
    extra: str = ""


def to_cents(_, stored):
    if stored["price"] == 13:
        raise ValueError("unlucky")
    return stored | {"price": stored["price"] * 100}


@evolves(upcast=to_cents)
@dataclass
class Cents:
    price: int = 0


@dataclass
class WithId:
    price: int = 0
    id: str = field(default_factory=lambda: uuid.uuid4().hex)


@dataclass
class WithDay:
    price: int = 0
    id: dt.date = field(default_factory=dt.date.today)


class ModelWithId(pydantic.BaseModel):
    price: int = 0
    id: uuid.UUID = pydantic.Field(default_factory=uuid.uuid4)


@evolves(upcast=lambda _, stored: stored | {"id": uuid.uuid4().hex})
@dataclass
class UpcastId:
    price: int = 0
    id: str = ""


@dataclass
class OldLine:
    sku: str = ""
    note: str = ""
    gift: bool = False


@dataclass
class OldCart:
    lines: list[OldLine] = field(default_factory=list)
    note: str = "top"


@dataclass
class Line:
    sku: str = ""


@dataclass
class Cart:
    lines: list[Line] = field(default_factory=list)


async def test_migration_keeps_expiry_and_unknown_fields_and_runs_no_init_and_makes_no_event():
    system, started = System("shop"), []

    @system.actor("cart", unnamed=True, state=Cents, history="9d")
    class Started:
        @action
        def init(self, ctx: Context) -> None:
            started.append(ctx.ref.name)

    async with deployment(release(Euros, history="9d")) as mesh:
        await mesh.put("a", price=12, extra="kept")
        edit = Operation("set", ({"price": 12, "extra": "kept"},))
        await mesh.client.state.update("shop", "a", "LWWRegister", edit, parent="cart", ttl=3_600)
        before = await mesh.client.state.get("shop", "a", "LWWRegister", parent="cart")
        await mesh.deploy(system)

        assert 1 == (await mesh.migrate()).changed

        after = await mesh.client.state.get("shop", "a", "LWWRegister", parent="cart")
        assert {"price": 1200, "extra": "kept"} == after.value
        assert before.expires_at is not None
        assert before.expires_at == after.expires_at
        assert [] == started
        history = mesh.client.history("shop", "a", parent="cart")
        assert ["put", "crdtmesh.update"] == [event.action async for event in history]
        assert 0 == (await mesh.migrate()).changed
        assert {} == mesh.node.engine.runtime._lifecycle.activations


async def test_failing_upcaster_and_dry_run_leave_states_unchanged():
    async with deployment(release(Euros)) as mesh:
        await mesh.put("a", price=12)
        await mesh.put("b", price=13)
        await mesh.deploy(release(Cents))
        assert 1200 == (await mesh.call("a", "get"))["price"]

        assert 1 == (await mesh.migrate(is_dry_run=True)).changed
        assert 12 == (await mesh.stored("a"))["price"]

        migration = await mesh.migrate()
        assert ["b"] == list(migration.failures)
        assert "unlucky" in migration.failures["b"]
        assert [1200, 13] == [(await mesh.stored(name))["price"] for name in "ab"]


async def test_migration_is_refused_while_hosts_differ_in_format():
    async with deployment(release(Euros)) as mesh:
        await mesh.put("a", price=12)
        await mesh.deploy(release(Cents), replaces=False)
        with pytest.raises(MigrationRefused, match="differ in the format"):
            await mesh.migrate()
        with pytest.raises(InvalidRequest, match="differ in the format"):
            await mesh.call("a", "crdtmesh.migrate", {"drop": [], "dry_run": False})


async def test_readers_of_an_earlier_release_refuse_a_migrated_state():
    async with deployment(release(Cents)) as mesh:
        await mesh.put("a", price=1200)
        await mesh.deploy(release(Euros))
        with pytest.raises(HandlerError, match="a later release"):
            await mesh.call("a", "get")
        async with mesh.client.live("shop", parent="cart", of=Euros) as carts:
            with pytest.raises(UnreadableAnswer, match="a later release"):
                carts["a"]


async def test_unknown_field_of_a_list_item_warns_until_it_is_dropped():
    async with deployment(release(OldCart)) as mesh:
        await mesh.put("a", lines=[{"sku": "tea", "note": "n", "gift": True}])
        (finding,) = (await mesh.check(release(Cart))).findings
        assert "blocking_fields" == finding.problem
        assert "lines.note, lines.gift" in finding.message
        # The check cannot tell a removal from a rollback, after which a drop would erase the newer release's values.
        assert not finding.is_unsafe
        assert "--drop" not in finding.message
        await mesh.deploy(release(Cart))
        with pytest.raises(MigrationRefused, match="still declares"):
            await mesh.migrate(drop=["lines.sku"])

        assert {"lines.note": 1} == (await mesh.migrate(drop=["lines[0].note"])).dropped
        assert {"lines": [{"sku": "tea", "gift": True}], "note": "top"} == await mesh.stored("a")

        await mesh.migrate(drop=["gift"])
        assert ["unknown_fields"] == [each.problem for each in (await mesh.check(release(Cart))).findings]


def test_unknown_field_of_a_message_is_dropped_by_its_number():
    unknown = b"\xf8\x07\x01"  # field 127
    message = FileDescriptorProto(name="a", message_type=[{"name": "b"}])
    clean = message.SerializeToString()
    message.message_type[0].MergeFromString(unknown)
    data = message.SerializeToString() + unknown
    assert clean + unknown == filter_message(
        message.DESCRIPTOR, data, lambda each: each.path == ("message_type", "127")
    )


@pytest.mark.parametrize("kind", [WithId, WithDay, ModelWithId, UpcastId])
@pytest.mark.parametrize("read", ["show", "get"])
async def test_generated_default_is_stored_before_it_is_shown_and_no_other_reader_invents_it(kind, read):
    async with deployment(release(Euros, history="9d")) as mesh:
        await mesh.put("a", price=12)
        await mesh.deploy(release(kind, history="9d"))
        async with mesh.client.live("shop", parent="cart", of=kind) as carts:
            with pytest.raises(UnreadableAnswer, match="awaits migration"):
                carts["a"]
            assert 1 == carts.awaiting_migration

            shown = (await mesh.call("a", read))["id"]

            assert shown == (await mesh.stored("a"))["id"]
            await carts.sync()
            assert shown == str(carts["a"].id)
        assert ["put"] == [event.action async for event in mesh.client.history("shop", "a", parent="cart")]


async def test_each_new_instance_gets_its_own_generated_default_and_keeps_it():
    async with deployment(release(WithId)) as mesh:
        ids = [(await mesh.call("a", "show"))["id"], (await mesh.call("b", "get"))["id"]]
        await mesh.deploy(release(WithId))
        assert ids[0] != ids[1]
        assert ids == [(await mesh.call(name, "show"))["id"] for name in "ab"]


@dataclass
class Priced:
    price: int


async def test_rebuild_keeps_a_generated_default():
    system = System("shop")

    @system.actor("cart", unnamed=True, state=WithId, history="9d")
    class Sourced:
        @action
        def price(self, ctx: Context, price: int) -> str:
            if price:
                ctx.emit(Priced(price))
            return ctx.state.id

        @applies
        def priced(self, state: WithId, event: Priced) -> None:
            state.price = event.price

    async with deployment(system) as mesh:
        ids = {"a": await mesh.call("a", "price", 0), "b": await mesh.call("b", "price", 2)}
        for name, shown in ids.items():
            await mesh.call(name, "price", 3)
            await mesh.client.invoke("shop", name, "crdtmesh.rebuild", parent="cart", operation_id="r")
            assert {"price": 3, "id": shown} == await mesh.stored(name)


async def test_generated_default_in_a_typed_map_is_stored_by_the_turn_that_reads_it():
    system = System("shop")

    @system.actor("catalog", state=LWWMap[WithId])
    class Catalog:
        @action
        def id_of(self, ctx: Context, sku: str) -> str:
            return ctx.state[sku].id

    async with deployment(system) as mesh:
        await mesh.client.map("shop", "catalog").put("tea", {"price": 3})
        typed = mesh.client.map("shop", "catalog", of=WithId)
        with pytest.raises(UnreadableAnswer, match="default is generated"):
            await typed.get()
        shown = await mesh.call("catalog", "id_of", "tea", parent="")
        assert shown == (await typed.get())["tea"].id
        (finding,) = (await mesh.check(catalog_of(Needy))).findings
        assert "missing field 'currency'" in finding.message


@dataclass
class Needy:
    currency: str


def catalog_of(kind):
    system = System("shop")
    system.actor("catalog", state=LWWMap[kind])(type("Catalog", (), {"noop": action(lambda self, ctx: None)}))
    return system


def with_reply(name):
    system = System("shop")

    def start(self, ctx: Context) -> None:
        ctx.submit("worker", "work", delay=60, answers=name)

    def done(self, ctx: Context) -> None:
        pass

    system.actor("boss", state=Euros, history="1d")(type("Boss", (), {"start": action(start), name: action(done)}))
    system.actor("worker")(type("Worker", (), {"work": action(lambda self, ctx: None)}))
    return system


async def test_check_finds_a_missing_reply_action_and_lists_what_it_cannot_check():
    async with deployment(with_reply("done")) as mesh:
        await mesh.call("boss", "start", parent="")
        await mesh.client.settle()
        same, renamed = await mesh.check(with_reply("done")), await mesh.check(with_reply("finished"))
    assert [] == same.findings
    assert 2 == len(same.unchecked)
    assert [("undeclared", "boss", "done")] == [(each.problem, each.actor, each.action) for each in renamed.findings]
