"""A user function as a host: which turns are sent to it."""

from __future__ import annotations

import asyncio
import threading
from typing import Any, cast

import pytest

from crdtmesh.edge.user_functions.addresses import Target
from crdtmesh.edge.user_functions.host import HttpHost
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import ActorDefinition
from crdtmesh.runtime.errors import ErrorCode, RegistrationRefused
from crdtmesh.runtime.messages import StateUpdate, TurnColumns
from tests.unit.crdtmesh.edge.user_functions.host_helpers import Engine, Function, until


def turn(number: int, action: str = "pay", timeout_ms: int = 60_000) -> TurnColumns:
    columns = TurnColumns()
    columns.turns.append(number)
    columns.actors.append(ActorAddress("shop", "till"))
    columns.actions.append(action)
    columns.type_urls.append("")
    columns.payloads.append(b"")
    columns.timeouts_ms.append(timeout_ms)
    return columns


async def test_call_cancelled_within_its_batch_is_not_made() -> None:
    engine: Any = Engine()
    outcomes: list[str] = []
    target = Target("127.0.0.1", 1, ("127.0.0.1",))
    host = HttpHost(engine, target, on_callback=lambda outcome, took_s: outcomes.append(outcome))
    host.offer(target, [])
    columns = turn(7)
    columns.cancelled.append(7)
    host.deliver_turns(columns)
    for _ in range(3):
        await asyncio.sleep(0)
    assert ["cancelled"] == outcomes
    assert [(7, ErrorCode.HOST_LOST)] == [(failure.id, failure.code) for failure in engine.failures]
    await host.close()


async def test_a_user_function_that_is_back_before_its_last_turn_has_ended_stays() -> None:
    function, engine = Function(), Engine()
    await function.start()
    target = Target("127.0.0.1", function.port, ("127.0.0.1",))
    host = HttpHost(cast("Any", engine), target, on_callback=lambda outcome, took_s: None)
    host.offer(target, [])
    host.deliver_turns(turn(1, "wait"))
    await asyncio.sleep(0.01)
    function.stop()
    host.deliver_turns(turn(2, timeout_ms=100))
    await until(lambda: bool(engine.failures))
    assert ErrorCode.NO_HOST is engine.failures[0].code
    await function.start()
    host.deliver_turns(turn(3))
    await until(lambda: [3] == engine.answered)
    function.may_answer.set()
    await until(lambda: [3, 1] == engine.answered)
    await asyncio.sleep(0)
    assert engine.is_offered
    await host.close()
    function.stop()
    await until(lambda: not function.connections)


class LongEntry:
    """A large state that records which threads read it."""

    def __init__(self) -> None:
        self.readers: list[int] = []

    def value(self) -> tuple[str, ...]:
        self.readers.append(threading.get_ident())
        return ("milk",)


async def test_large_state_is_encoded_for_a_user_function_in_a_thread() -> None:
    function, engine, entry = Function(), Engine(), LongEntry()
    await function.start()
    target = Target("127.0.0.1", function.port, ("127.0.0.1",))
    host = HttpHost(cast("Any", engine), target, on_callback=lambda outcome, took_s: None)
    host.offer(target, [])
    columns = turn(1)
    columns.states.append(StateUpdate(columns.actors[0], "ORSet", True, None, copy=cast("Any", entry)))
    host.deliver_turns(columns)
    await until(lambda: [1] == engine.answered)

    assert 1 == len(entry.readers)
    assert threading.get_ident() not in entry.readers
    await host.close()
    function.stop()


async def test_restored_actors_are_offered_again_after_a_refused_registration() -> None:
    restored, invalid = (ActorDefinition(address=ActorAddress("shop", name)) for name in ("till", "invalid"))
    offers: list[Any] = []

    class Refusing(Engine):
        def open_host(self, sink: Any, definitions: Any, **options: bool) -> int:
            if invalid in definitions:
                raise RegistrationRefused("invalid")
            offers.append(definitions)
            return super().open_host(sink, definitions, **options)

    function, engine = Function(), Refusing()
    await function.start()
    target = Target("127.0.0.1", function.port, ("127.0.0.1",))
    host = HttpHost(cast("Any", engine), target, on_callback=lambda outcome, took_s: None)
    host.expect([restored])
    await until(lambda: engine.is_offered)
    with pytest.raises(RegistrationRefused):
        host.offer(target, [invalid])
    await until(lambda: engine.is_offered)
    assert [[restored], [restored]] == offers
    await host.close()
    function.stop()
    await until(lambda: not function.connections)
