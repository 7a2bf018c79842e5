"""Actors for the web UI tests: jobs that end on request, and calls that fail until paper is supplied."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass

from crdtmesh.sdk import Context, System, action, applies, timer

system = System("films")


@system.actor("render")
class Render:
    """An actor whose jobs encode films, and run until `end` is called."""

    def __init__(self) -> None:
        self.is_over = asyncio.Event()
        self.has_paper = False

    @action(limit=1)
    async def encode(self, ctx: Context, film: str) -> str:
        """Reports 40% progress at the step "sound", and then waits until `end` is called."""
        ctx.progress(0.4, "sound")
        await self.is_over.wait()
        return f"{film}.webm"

    @action
    def end(self, ctx: Context) -> None:
        """Ends all jobs."""
        self.is_over.set()

    @action
    def fill(self, ctx: Context) -> None:
        """Brings paper."""
        self.has_paper = True

    @action
    def bill(self, ctx: Context, text: str) -> None:
        """Fails without paper."""
        if not self.has_paper:
            raise ValueError(f"no paper for {text}")

    @timer(cron="0 6 * * *", zone="Europe/Berlin")
    def report(self, ctx: Context) -> None:
        """Runs each morning."""


@dataclass
class Reel:
    scenes: int = 0
    last: str = ""


@dataclass
class SceneCut:
    scene: str


@system.actor("reel", unnamed=True, state=Reel, history="30d")
class Reels:
    """Instances with a JSON state and an event history."""

    @action
    def cut(self, ctx: Context[Reel], scene: str) -> None:
        """Adds a scene."""
        ctx.emit(SceneCut(scene))

    @applies
    def scene_cut(self, state: Reel, event: SceneCut) -> None:
        state.scenes += 1
        state.last = event.scene
