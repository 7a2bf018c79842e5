"""Ordinary programs with keys that are not text. Turns that change nothing are checked too, and must succeed."""

import threading
from datetime import date

from pydantic import BaseModel, PrivateAttr

from crdtmesh.sdk import Context, LWWMap, System, action
from crdtmesh.testing import ActorTestKit

system = System("museum")


class Visits(BaseModel):
    by_room: dict[int, int] = {}
    last_day: dict[date, bool] = {}
    _lock: object = PrivateAttr(default_factory=threading.Lock)  # so that two copies are never equal

    def add(self, room: int) -> None:
        self.by_room[room] = self.by_room.get(room, 0) + 1

    def open(self) -> None:
        self.last_day = {date(2030, 1, 2): True}


@system.actor("hall", state=Visits)
class Hall:
    @action
    def visit(self, ctx: Context, room: int) -> None:
        ctx.state.add(room)

    @action
    def count(self, ctx: Context, room: int) -> int:
        ctx.state.open()
        return ctx.state.by_room[room]


@system.actor("wings", state=LWWMap[Visits])
class Wings:
    @action
    def visit(self, ctx: Context, room: int) -> None:
        if "east" not in ctx.state:
            ctx.state["east"] = Visits()
        ctx.state["east"].add(room)

    @action
    def count(self, ctx: Context, room: int) -> int:
        ctx.state["east"].open()
        return ctx.state["east"].by_room[room]


async def test_counts_with_declared_keys_grow_between_turns_that_change_nothing():
    async with ActorTestKit(system) as kit:
        for name in ("hall", "wings"):
            for count in (1, 2, 3):
                await kit.invoke("museum", name, "visit", 7)
                assert [count, count] == [await kit.invoke("museum", name, "count", 7) for _ in range(2)]
