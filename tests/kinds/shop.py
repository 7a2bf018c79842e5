"""Runs a scenario of durable work on the simulated cluster, and declares the actors that most scenarios share."""

import asyncio

from crdtmesh.sdk import Context, System, action
from crdtmesh.testing import simulated


def simulate(system, scenario, *arguments, count=1):
    """Returns the result of `await scenario(cluster, *arguments)`."""
    found = []

    @simulated(system, seeds=[1], count=count)
    async def run(cluster):
        found.append(await scenario(cluster, *arguments))

    run()
    return found[0]


async def wait(seconds):
    """Like `cluster.advance`, but skips no time, so that the nodes notice a fault."""
    for _ in range(seconds):
        await asyncio.sleep(1)


class Account:
    @action
    def book(self, ctx: Context, item) -> None:
        ctx.state.setdefault("items", []).append(item)

    @action
    def items(self, ctx: Context) -> list:
        return ctx.state.get("items", [])


def shop():
    """Returns a system with a single-writer `account`, and the list of what its stateless `mailer` has sent."""
    system, sent = System("shop"), []
    system.actor("account", state=dict)(Account)

    @system.actor("mailer")
    class Mailer:
        @action
        def send(self, ctx: Context, text) -> None:
            sent.append(text)

        @action
        def flaky(self, ctx: Context) -> None:
            if ctx.attempt < 3:
                raise ConnectionError

    return system, sent


async def booked(cluster):
    await cluster.settle()
    return await cluster.client().invoke("shop", "account", "items")


async def retry_dead_letters(cluster):
    for each in await cluster.dead_letters():
        await cluster.client().retry_calls(each.id)
    await cluster.settle()


async def deploy(cluster, **releases):
    for node, system in releases.items():
        cluster.restart(f"{node}.host", system)
    await cluster.recover()
    await wait(2)
