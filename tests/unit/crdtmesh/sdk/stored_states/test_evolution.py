"""Events that were stored by earlier versions of a program, and rebuilds from them."""

from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any

import pytest
from google.protobuf import any_pb2, duration_pb2, type_pb2

from crdtmesh.common.call_metadata import EVENT_METADATA, FOLD_METADATA, FORCE_METADATA, UPCAST_ACTION
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.sdk import ActorRef, Context, DefinitionError, System, action, applies, evolves, follows
from crdtmesh.sdk.actors.applies import Journal
from crdtmesh.sdk.actors.folding import FOLD_ACTION, REBUILD_ACTION, RebuildRefused
from crdtmesh.sdk.host.copies.hosted_actor import HostedActor
from crdtmesh.sdk.host.copies.opaque_copy import OpaqueCopy
from crdtmesh.sdk.host.turn_results import _effects
from crdtmesh.sdk.stored_states.evolution import EventReader, UpcastFailed
from crdtmesh.sdk.stored_states.opaque import OpaqueType
from crdtmesh.testing import ActorTestKit, ProjectionFailed
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2
from crdtmesh.wire.gen.spawn.actors.actor_pb2 import ActorState


@dataclass
class Booking:
    cents: int


def in_cents(name: str, stored: dict[str, Any]) -> dict[str, int]:
    return {"cents": 100 * stored["euros"]}


@evolves(was="PaidIn", upcast=in_cents)
@dataclass
class Deposit(Booking):
    pass


@evolves(was=["Charged"])
@dataclass(slots=True)
class Fee(Booking):
    pass


@dataclass
class Closed:
    pass


system = System("bank")


@system.actor("account", unnamed=True, state=Booking, initial=Booking(0), history="90d")
class Account:
    @action
    def deposit(self, ctx: Context[Booking], cents: int) -> None:
        ctx.emit(Deposit(cents))
        ctx.emit(Fee(1))
        ctx.emit(Closed())

    @applies
    def deposited(self, state: Booking, event: Deposit) -> None:
        state.cents += event.cents

    @applies
    def charged(self, state: Booking, event: Fee) -> None:
        state.cents -= event.cents

    @applies
    def closed(self, state: Booking, event: Closed) -> None: ...


@system.actor("audit", state=dict)
class Audit:
    @follows("account", from_start=True)
    def booked(self, ctx: Context[Any], event: Booking) -> None:
        if event.cents < 0:
            raise ValueError("negative")
        ctx.state.setdefault("seen", []).append([ctx.caller and ctx.caller.name, type(event).__name__, event.cents])

    @action
    def seen(self, ctx: Context[Any]) -> list[Any]:
        return list(ctx.state.get("seen", []))


def page(*events, base=None):
    found = actors_pb2.HistoryResponse()
    if base is not None:
        found.beginning.place, found.beginning.state.type_url, found.beginning.state.value = base
    for place, (name, value) in enumerate(events, found.beginning.place + 1):
        type_url, data = payloads.encode(value)
        called = value if not name else "deposit"
        found.events.add(place=place, name=name, action=called, value={"type_url": type_url, "value": data})
    found.last = found.beginning.place + len(events)
    return found


async def run(action_name, stored, **metadata):
    async def history():
        yield stored

    spec = system.actors["account"]
    context = Context(Booking(77))
    context.metadata = {OPERATION_METADATA: "1", **metadata}
    context.calls, context.journal = SimpleNamespace(history=history), Journal(Account(), spec.appliers, dict)
    await spec.folding[action_name].call(Account(), context)
    return context


async def test_rebuild_reads_earlier_names_and_shapes():
    stored = page(
        ("PaidIn", {"euros": 2}), ("Deposit", {"euros": 1}), ("Deposit", {"cents": 5}), ("Charged", {"cents": 1})
    )
    assert Booking(304) == (await run(REBUILD_ACTION, stored)).state


async def test_upcaster_that_raises_fails_the_rebuild():
    with pytest.raises(UpcastFailed, match=r"KeyError.*PaidIn"):
        await run(REBUILD_ACTION, page(("Deposit", {"cents": 5}), ("PaidIn", {})))


async def test_rebuild_starts_from_the_state_before_the_first_event():
    base = (0, *payloads.encode({"cents": 1_000}))
    assert Booking(1_005) == (await run(REBUILD_ACTION, page(("Deposit", {"cents": 5}), base=base))).state
    assert Booking(77) == (await run(REBUILD_ACTION, page())).state


@pytest.mark.parametrize(
    "stored",
    [page(("", "crdtmesh.update"), ("Deposit", {"cents": 5})), page(("Deposit", {"cents": 5}), base=(3, "", b""))],
)
async def test_rebuild_that_would_lose_a_change_is_refused_unless_forced_also_after_truncation(stored):
    with pytest.raises(RebuildRefused, match="--force"):
        await run(REBUILD_ACTION, stored)
    assert Booking(5) == (await run(REBUILD_ACTION, stored, **{FORCE_METADATA: "1"})).state
    base = (await run(FOLD_ACTION, stored, **{FOLD_METADATA: str(stored.last)})).journal.beginning
    with pytest.raises(RebuildRefused):
        await run(REBUILD_ACTION, page(base=base))
    assert Booking(5) == (await run(REBUILD_ACTION, page(base=base), **{FORCE_METADATA: "1"})).state


def test_history_shows_the_present_form_and_leaves_unreadable_events_as_stored():
    stored = page(("PaidIn", {"euros": 2}), ("PaidIn", {}), ("Closed", {}))
    (event,) = system.actors["account"].folding[UPCAST_ACTION].call(Account(), Context(None), stored).events
    assert (1, "Deposit", {"cents": 200}) == (
        event.place,
        event.name,
        payloads.decode(event.value.type_url, event.value.value),
    )


@pytest.mark.parametrize(
    ("name", "value", "expected"),
    [
        ("Booking", {"cents": 1}, [[None, "Booking", 1]]),
        ("PaidIn", {"euros": 2}, [[None, "Deposit", 200]]),
        ("Charged", {"cents": 3}, [[None, "Fee", 3]]),
        ("Closed", {}, []),
    ],
)
def test_projection_gets_subclasses_and_their_earlier_versions(name, value, expected):
    context = Context({}, ref=ActorRef("bank", "audit"))
    context.metadata = {f"{EVENT_METADATA}.name": name}
    system.actors["audit"].actions["booked"].call(Audit(), context, value)
    assert expected == context.state.get("seen", [])


def test_renamed_protobuf_message_is_parsed_as_the_present_class(monkeypatch):
    monkeypatch.setattr(duration_pb2.Duration, "__crdtmesh_evolves__", None, raising=False)
    reader = EventReader(evolves(was="old.Pause")(duration_pb2.Duration))
    stored = any_pb2.Any(type_url="type.googleapis.com/old.Pause", value=b"\x08\x07")
    assert 7 == reader.read("old.Pause", stored).seconds


@pytest.mark.parametrize("arguments", [{}, {"was": ""}, {"was": 3}, {"was": [Booking]}, {"upcast": "f"}])
def test_malformed_declaration_is_refused(arguments):
    with pytest.raises(DefinitionError, match="evolves"):
        evolves(**arguments)


async def test_kit_runs_projections_before_the_call_returns():
    kit = ActorTestKit(system)
    await kit.actor(Account, "ann").deposit(5)
    assert [["ann", "Deposit", 5], ["ann", "Fee", 1]] == await kit.actor(Audit, "audit").seen()


async def test_kit_fails_the_test_if_a_projection_fails():
    with pytest.raises(ProjectionFailed, match="negative"):
        await ActorTestKit(system).actor(Account, "ann").deposit(-5)


@pytest.mark.parametrize("unknown", [{}, {"note": "of ann"}])
@pytest.mark.parametrize("cents", [1, 2, None], ids=["equal", "changed", "left alone"])
def test_assigned_state_is_a_row_without_the_fields_of_another_release(unknown, cents):
    record = HostedActor(system.actors["account"], ActorRef("bank", "ann"), Account())
    type_url, data = payloads.encode({"cents": 1} | unknown)
    record.opaque.load(ActorState(state={"type_url": type_url, "value": data}))
    context = Context(record.opaque.begin()[0])
    if cents is None:
        assert _effects(record, 1, context) is None
        return
    context.state = Booking(cents)
    effects = _effects(record, 1, context)
    assert (cents == 1) == effects.adds_row
    assert bool(unknown) == effects.HasField("handler_state")
    assert b"of ann" not in effects.handler_state


@pytest.mark.parametrize("is_nested", [False, True])
@pytest.mark.parametrize("is_reloaded", [False, True])
@pytest.mark.parametrize("is_in_event", [False, True])
def test_edited_message_is_a_row_with_only_its_events_unknown_fields(is_nested, is_reloaded, is_in_event):
    kind, noted = OpaqueType(type_pb2.Type), type_pb2.Type(name="ann")
    (noted.fields.add() if is_nested else noted).MergeFromString(payloads.field(15, b"gold"))
    copy = OpaqueCopy(kind, kind.initial())
    copy.begin(payloads.encode(noted))
    stored = copy.change(noted, {})
    copy.commit()
    if is_reloaded:
        copy.load(stored)
    state, tags = copy.begin(payloads.encode(noted if is_in_event else None))
    state.name = "bob"
    assert b"gold" in copy.change(state, tags).state.value
    assert is_in_event == (b"gold" in copy.handler_state)
