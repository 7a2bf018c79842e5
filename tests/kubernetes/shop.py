"""The application in the test bed's pods. Its actions are not idempotent."""

import asyncio
import contextlib
import os
from dataclasses import dataclass

from crdtmesh.sdk import Context, PNCounter, System, action


@contextlib.asynccontextmanager
async def lifespan(system):
    if os.environ["SHOP_VERSION"] == "hung":  # as with a database that does not respond
        await asyncio.Event().wait()
    yield


system = System(os.environ.get("PROXY_ACTOR_SYSTEM_NAME", "spawn-system"), lifespan=lifespan)


@dataclass
class Sales:
    count: int = 0


@system.actor("till", state=Sales)
class Till:
    @action
    def sell(self, ctx: Context[Sales]) -> int:
        ctx.state.count += 1
        return ctx.state.count

    @action
    def version(self, ctx: Context[Sales]) -> str:
        return os.environ["SHOP_VERSION"]


@system.actor("clock", state=PNCounter)
class Clock:
    @action
    def strike(self, ctx: Context[PNCounter]) -> None:
        ctx.state.increment()
