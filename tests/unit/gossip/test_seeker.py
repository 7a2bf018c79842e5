"""Periodic joins, with agents on the in-memory transport."""

import asyncio
from contextlib import AsyncExitStack

from gossip import Agent, AgentConfig, Endpoint, MemoryNetwork, seeker
from gossip.discovery import static
from tests.waits import HANG_S


async def test_node_that_has_a_peer_finds_a_listed_name_at_its_new_address(monkeypatch):
    network, listed, addresses = MemoryNetwork(), Endpoint("hall", 7946), []

    async def addresses_of(_):
        return addresses

    async def start(name, *join):
        config = AgentConfig(name=name, bind=Endpoint("127.0.0.1", 0), join=join, join_interval_s=0.01)
        agent = Agent(config, transport=network.transport(config.bind))
        stack.push_async_callback(agent.close)
        await agent.start()
        return agent

    async def until_known(name):
        while a.member(name) is None:  # noqa: ASYNC110
            await asyncio.sleep(0.01)

    monkeypatch.setattr(static, "addresses_of", addresses_of)
    monkeypatch.setattr(seeker, "RESOLVE_INTERVAL_S", 0.05)
    async with AsyncExitStack() as stack, asyncio.timeout(HANG_S):
        addresses[:] = [(await start("b")).local.endpoint]
        a = await start("a", listed)
        await until_known("b")
        addresses[:] = [(await start("c")).local.endpoint]
        await until_known("c")
        assert {"a", "b", "c"} == {member.name for member in a.members() if member.is_present}
