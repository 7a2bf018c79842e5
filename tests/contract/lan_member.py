"""One machine of `test_gossip_lan`: a gossip agent that prints the member names whenever they change."""

import asyncio
import sys

from gossip import LOCAL, Agent, AgentConfig, Endpoint, MdnsDiscovery


async def main(name: str, bind: str, address: str) -> None:
    """Runs the agent until it is killed.

    Args:
        name: the member's name.
        bind: the address to bind to. A wildcard address uses all interfaces.
        address: this machine's address.
    """
    discovery = MdnsDiscovery(() if bind in ("::", "0.0.0.0") else (bind,))
    config = AgentConfig(
        name=name,
        bind=Endpoint(bind, 7946),
        advertise=Endpoint(address, 7946),
        discoveries=(discovery,),
        is_insecure=True,
        swim=LOCAL,
    )
    async with Agent(config) as agent:
        print("started", flush=True)
        async for _ in agent.events():
            print(*sorted(member.name for member in agent.members() if member.is_present), flush=True)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
