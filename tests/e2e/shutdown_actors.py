"""Actors whose jobs record each start, for the tests of shutdown."""

import asyncio
import ctypes
import os
from pathlib import Path

from crdtmesh.sdk import Context, System, action

system = System("shutdown")


def _record(folder: str, name: str) -> int:
    with Path(folder, name).open("a") as file:
        file.write(f"{os.getpid()}\n")
    return len(Path(folder, name).read_text().split())


@system.actor("ledger")
class Ledger:
    @action
    def book(self, ctx: Context, name: str) -> str:
        return f"booked {name}"


@system.actor("work")
class Work:
    @action
    async def until_shutdown(self, ctx: Context, folder: str, name: str) -> str:
        _record(folder, name)
        while not ctx.is_shutting_down:  # noqa: ASYNC110
            await asyncio.sleep(0.05)
        await asyncio.sleep(0.5)
        return str(await ctx.actor(Ledger, "ledger").book(name))

    @action
    async def hang_once(self, ctx: Context, folder: str, name: str) -> str:
        if _record(folder, name) == 1:
            await asyncio.sleep(600)
        return "second start"

    @action
    def exit_once(self, ctx: Context, folder: str, name: str) -> str:
        if _record(folder, name) == 1:
            ctypes.CDLL(None)._exit(2)
        return "second start"
