"""An open `client.answers` does not bring back an instance that has ended."""

import asyncio
import contextlib

import pytest

from crdtmesh.sdk import Context, LWWMap, System, action
from crdtmesh.testing import simulated

pytestmark = pytest.mark.slow

STATES = {"single-writer": {"state": dict}, "crdt": {"state": LWWMap}, "local": {"state": dict, "write": "local"}}
ENDINGS = [
    *[("single-writer", ending) for ending in ("handler", "passivated", "ttl")],
    *[("crdt", ending) for ending in ("client", "passivated", "ttl")],
    ("local", "passivated"),
]


def chat(**options):
    system = System("chat")

    @system.actor("room", unnamed=True, **options)
    class Room:
        @action
        def init(self, ctx: Context) -> None:
            if "host" not in ctx.state:
                ctx.state["host"] = True

        @action
        def enter(self, ctx: Context, person: str) -> list[str]:
            ctx.state[person] = True
            return sorted(ctx.state)

        @action
        def leave(self, ctx: Context, person: str) -> None:
            ctx.state[person] = False
            ctx.effect("door", "note", person, keep=True)

        @action
        def people(self, ctx: Context, _: str) -> list[str]:
            if "guard" not in ctx.state:  # a read that fills in a default
                ctx.state["guard"] = True
            return sorted(ctx.state)

        @action
        def close(self, ctx: Context) -> None:
            ctx.delete()

    @system.actor("door", state=dict)
    class Door:
        @action
        def note(self, ctx: Context, person: str) -> list[str]:
            ctx.state[person] = True
            return sorted(ctx.state)

    return system


async def follow(client, shown):
    page = client.answers("chat", "lobby", "people", "ann", parent="room", on_open="enter", on_cancel="leave")
    async with contextlib.aclosing(page):
        async for people in page:
            shown.append(people)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("state", "ending"), ENDINGS)
def test_instance_stays_gone_while_its_reader_watches_reconnects_and_leaves(state, ending):
    options = {"ttl": {"ttl": "5s"}, "passivated": {"idle_timeout": "1s"}}.get(ending, {})

    @simulated(chat(**options, **STATES[state]), seeds=[1])
    async def scenario(cluster):
        client, shown = cluster.client("n3"), []
        room = client.actor("chat", "lobby", parent="room")

        async def is_gone():
            await cluster.advance(4)
            states = [entry async for entry in client.state.list("chat", parent="room")]
            return not states and not await client.instances("chat")

        page = asyncio.create_task(follow(cluster.client("n1", "n2"), shown))
        assert not await is_gone()
        if ending == "handler":
            await room.close()
        elif ending == "ttl":
            await cluster.advance(15)
        else:
            await client.delete("chat", "lobby", parent="room")
        assert await is_gone()
        cluster.crash("n1")
        assert await is_gone()
        assert ["ann", "guard", "host"] == shown[0]
        assert ["guard", "host"] == shown[-1]
        assert page.cancel()
        assert await is_gone()
        assert ["ann", "ben"] == await client.invoke("chat", "door", "note", "ben")
        assert ["ben", "host"] == await room.enter("ben")

    scenario()
