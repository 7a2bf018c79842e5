"""A system's lifespan, and a host's warnings about init actions."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator

import pytest

from crdtmesh.sdk import Context, DefinitionError, LWWMap, System, action
from crdtmesh.sdk.host.host import Host
from crdtmesh.sdk.values.advice import warn_once
from crdtmesh.testing import ActorTestKit

KITS = pytest.mark.parametrize("make_kit", [ActorTestKit, ActorTestKit.running])


@pytest.fixture(autouse=True)
def fresh_warnings() -> None:
    warn_once.cache_clear()


def system_with_pool(steps: list[str], connect=lambda: asyncio.sleep(0)) -> System:
    @contextlib.asynccontextmanager
    async def lifespan(_: System) -> AsyncIterator[None]:
        await connect()
        steps.append("opened")
        yield
        steps.append("closed")

    system = System("shop", lifespan=lifespan)

    @system.actor("orders")
    class Orders:
        @action
        def query(self, ctx: Context) -> None:
            steps.append("queried")

    return system


@KITS
async def test_kit_runs_the_lifespan_around_its_calls_even_if_the_test_fails(make_kit) -> None:
    steps: list[str] = []
    with contextlib.suppress(ZeroDivisionError):
        async with make_kit(system_with_pool(steps)) as kit:
            await kit.invoke("shop", "orders", "query")
            raise ZeroDivisionError
    assert ["opened", "queried", "closed"] == steps


async def test_kit_that_was_not_entered_warns_about_the_lifespan(caplog: pytest.LogCaptureFixture) -> None:
    await ActorTestKit(system_with_pool([])).invoke("shop", "orders", "query")
    assert "async with ActorTestKit(system)" in caplog.text


async def test_host_fails_before_it_connects_if_its_lifespan_raises(tmp_path) -> None:
    def connect() -> None:
        raise TimeoutError("no database")

    with pytest.raises(DefinitionError, match="lifespan of 'shop' failed to start: TimeoutError: no database"):
        await Host(system_with_pool([], connect), f"unix:{tmp_path}/none").run()


async def test_host_stops_while_its_lifespan_is_still_starting(tmp_path) -> None:
    steps: list[str] = []
    host = Host(system_with_pool(steps, asyncio.Event().wait), f"unix:{tmp_path}/none")
    asyncio.get_running_loop().call_soon(host.stop)
    await host.run()
    assert [] == steps


def test_lifespan_without_its_decorator_is_refused() -> None:
    async def lifespan(_: System) -> AsyncIterator[None]:
        yield

    with pytest.raises(DefinitionError, match="asynccontextmanager"):
        System("shop", lifespan=lifespan)


@pytest.mark.parametrize(("names", "count"), [("setup", 1), ("Setup", 1), ("Init", 1), ("init", 0), ("init setup", 0)])
async def test_host_warns_if_another_name_than_init_runs_at_activation(names: str, count: int, caplog) -> None:
    system = System("shop")
    system.actor("bank")(type("Bank", (), {name: action(lambda self, ctx: None) for name in names.split()}))
    async with ActorTestKit.running(system):
        assert count == caplog.text.count("runs by itself")


@pytest.mark.parametrize(("state", "writes", "count"), [(LWWMap, True, 1), (LWWMap, False, 0), (dict, True, 0)])
async def test_host_warns_once_if_init_writes_to_a_crdt(state: type, writes: bool, count: int, caplog) -> None:
    system = System("shop")

    @system.actor("north", "south", state=state)
    class Settings:
        @action
        def init(self, ctx: Context) -> None:
            if writes:
                ctx.state["tax"] = 0

        @action
        def set_tax(self, ctx: Context) -> None:
            ctx.state["tax"] = 19

    kit = ActorTestKit(system)
    for name in ("north", "south"):
        await kit.invoke("shop", name, "set_tax")
    assert count == caplog.text.count("wrote to a CRDT state")
