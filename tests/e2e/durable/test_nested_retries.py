"""What the nested calls of a retried job do, with a real node and a Python host."""

import asyncio
import contextlib

import pytest

from crdtmesh.common.nested_calls import RESULT_BYTES_MAX
from crdtmesh.sdk import CallError, Client, Context, PNCounter, Retry, System, UnknownJob, action
from crdtmesh.sdk.host.host import Host
from tests.e2e.conftest import Nodes

system = System("s")
TWICE = Retry(2, backoff=0)


@system.actor("opaque", unnamed=True, state=dict)
class Opaque:
    @action
    def add(self, ctx: Context[dict], amount: int) -> str:
        ctx.state["total"] = ctx.state.get("total", 0) + amount
        return "x" * amount

    @action
    def clear(self, ctx: Context[dict]) -> None:
        ctx.state.clear()

    @action
    def total(self, ctx: Context[dict]) -> int:
        return ctx.state.get("total", 0)


@system.actor("merged", unnamed=True, state=PNCounter)
class Merged:
    @action
    def add(self, ctx: Context[PNCounter], amount: int) -> str:
        ctx.state.increment(amount)
        return "x" * amount

    @action
    def clear(self, ctx: Context[PNCounter]) -> None:
        if ctx.state.value:
            ctx.state.decrement(ctx.state.value)

    @action
    def total(self, ctx: Context[PNCounter]) -> int:
        return ctx.state.value


async def add_and_fail_once(ctx, kind, amounts, operation_id=""):
    """Returns the total before and after the second attempt's write, and the length of that write's result."""
    target = ctx.actor({"opaque": Opaque, "merged": Merged}[kind], ctx.operation_id, operation_id=operation_id)
    before = await target.total()
    if ctx.action == "cleared":
        await target.clear()
    result = await target.add(amounts[ctx.attempt - 1])
    if ctx.attempt == 1:
        raise ConnectionError
    return [before, await target.total(), len(result)]


@system.actor("work")
class Work:
    @action(retry=TWICE)
    async def plain(self, ctx: Context, kind: str, amounts: list[int]) -> list[int]:
        return await add_and_fail_once(ctx, kind, amounts)

    @action(retry=Retry(2, backoff=0, repeat_calls=False))
    async def cleared(self, ctx: Context, kind: str, amounts: list[int]) -> list[int]:
        return await add_and_fail_once(ctx, kind, amounts)

    @action(retry=TWICE)
    async def named(self, ctx: Context, kind: str, amounts: list[int]) -> list[int]:
        return await add_and_fail_once(ctx, kind, amounts, "booking")

    @action(retry=Retry(2, backoff=0, repeat_calls=True))
    async def repeated(self, ctx: Context, kind: str, amounts: list[int]) -> list[int]:
        return await add_and_fail_once(ctx, kind, amounts)

    @action
    async def bill(self, ctx: Context, kind: str) -> None:
        await ctx.actor("s", "bills", parent=kind).add(1)
        ctx.effect("bills", "add", 10, parent=kind, keep=True)


@pytest.fixture
async def client(tmp_path):
    nodes = Nodes(tmp_path)
    try:
        node = await nodes.start("a")
        host = Host(system, node.grpc)
        serving = asyncio.create_task(host.run())
        await host.registered.wait()
        async with Client(node.grpc) as connected:
            yield connected
        host.stop()
        await serving
    finally:
        await nodes.kill()


@pytest.mark.parametrize("kind", ["opaque", "merged"])
async def test_only_a_repeated_write_is_deduplicated(client, kind, caplog):
    async def run(name, *amounts):
        return await (await client.submit("s", "work", name, {"kind": kind, "amounts": amounts})).result(30)

    def warnings(option):
        return sum(option in str(vars(record)) for record in caplog.records if "turn.retried_call" in str(vars(record)))

    assert [1, 2, 1] == await run("repeated", 1, 1)
    assert [1, 1, 1] == await run("cleared", 1, 1)
    assert 0 == warnings("")
    assert [4_000, 4_000, 4_000] == await run("plain", 4_000, 4_000)
    with pytest.raises(CallError, match="an earlier attempt applied this call"):
        await run("plain", RESULT_BYTES_MAX, RESULT_BYTES_MAX)
    assert 1 == warnings("repeat_calls=True")
    assert [1, 1, 1] == await run("named", 1, 2)
    assert 0 == warnings("operation_id=")
    assert not any("another argument" in each for each in (await client.status()).warnings)
    assert [1, 3, 2] == await run("plain", 1, 2)
    assert 1 == warnings("operation_id=")
    (shown,) = [each for each in (await client.status()).warnings if "another argument" in each]
    assert "task of s/work wrote to" in shown


async def test_new_job_with_an_expired_id_applies_its_calls_and_effects(client):
    async with asyncio.timeout(60):
        for _ in range(2):
            job = await client.submit("s", "work", "bill", "opaque", job_id="sync", result_ttl=0.1, write="majority")
            with contextlib.suppress(UnknownJob):
                while await job.status():  # noqa: ASYNC110 - polls another process
                    await asyncio.sleep(0.1)
        while await client.kept_calls():  # noqa: ASYNC110
            await asyncio.sleep(0.1)
    assert 22 == await client.actor(Opaque, "bills").total()
