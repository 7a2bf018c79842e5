"""Runs steps on a new shop, chooses them for coverage, and reduces a list of steps that has failed."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import itertools
import os
import random
import shutil
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from tests.e2e.disks import SlowDisks
from tests.interop.released import PREVIOUS, ROOT, has_release, unpack
from tests.together import checks
from tests.together.events import EVENTS
from tests.together.features import DERIVED, FEATURES, OUTAGE, RESTORED, Clients, template
from tests.together.findings import Finding, until
from tests.together.model import ACCOUNTS
from tests.together.nursery import Nursery
from tests.together.readers import READERS, Readers
from tests.together.world import Versions, World

# A shop is replaced after this many steps, which bounds its books and the work of a reduction.
STEPS_MAX = 30


class Step(NamedTuple):
    """An event, and the seed of its choices. A shop begins on the previous version if its steps have an upgrade."""

    event: str
    seed: int

    def __str__(self) -> str:
        return f"{self.event}:{self.seed}"

    @classmethod
    def parse(cls, text: str) -> Step:
        event, _, seed = text.partition(":")
        if event not in EVENTS:
            raise ValueError(event)
        return cls(event, int(seed or 0))


@dataclass
class Coverage:
    """The pairs that have passed all checks, and how often each event has not."""

    features: set[tuple[str, str]] = field(default_factory=set)
    successions: Counter[tuple[str, str]] = field(default_factory=Counter)
    failures: Counter[str] = field(default_factory=Counter)

    def missing(self, event: str) -> list[str]:
        return [feature for feature in (*FEATURES, *DERIVED) if (feature, event) not in self.features]

    def __str__(self) -> str:
        pairs = f"{len(self.features)} of {len(EVENTS) * len(FEATURES | DERIVED)} pairs of a feature and an event"
        lacking = ", ".join(event for event in EVENTS if self.missing(event))
        ordered = f"{len(self.successions)} of {len(EVENTS) ** 2} ordered pairs of events"
        return f"{pairs}{f' (incomplete: {lacking})' if lacking else ''}; {ordered}"

    def choose(self, world: World, chance: random.Random) -> Iterator[Step]:
        """Prefers events with uncovered features, then new successions. An old mesh is upgraded in its second step."""
        last = ""
        for number in range(STEPS_MAX):
            possible = [name for name, event in EVENTS.items() if event.is_possible(world)]
            if world.is_old:
                possible = [name for name in possible if (name == "upgrade") == (number > 0)]
            chance.shuffle(possible)
            last = min(possible, key=functools.partial(self._rank, last))
            yield Step(last, chance.randrange(1_000))

    def _rank(self, last: str, event: str) -> tuple[bool, int]:
        is_tried = not self.missing(event) or self.failures[event] > 0
        return is_tried, self.successions[last, event] + self.failures[event]


@contextlib.contextmanager
def versions(folder: Path, *, upgrades: bool, is_previous_tested: bool = False) -> Iterator[Versions]:
    """Starts a nursery for the code that this process has imported, and one to upgrade from if `upgrades` is set."""
    can_hang_disks = bool(shutil.which("cc"))
    disks = SlowDisks(folder).environment("nursery") if can_hang_disks else {}
    path = os.pathsep.join(filter(None, (os.environ.get("PYTHONPATH"), str(ROOT))))
    with contextlib.ExitStack() as stack:
        tested, previous = stack.enter_context(contextlib.closing(Nursery({**disks, "PYTHONPATH": path}))), None
        if upgrades and has_release():
            previous = stack.enter_context(contextlib.closing(Nursery(previous_variables(folder / "previous"))))
        yield Versions(tested, previous, can_hang_disks, is_previous_tested)


def previous_variables(folder: Path) -> dict[str, str]:
    return {**unpack(folder, PREVIOUS), "PYTHONPATH": os.pathsep.join((str(folder), str(ROOT)))}


@dataclass
class Scenario:
    """The life of one shop.

    Attributes:
        skipped: checks that are not made, because they have already found a fault.
        steps: those that have begun.
    """

    folder: Path
    versions: Versions
    coverage: Coverage = field(default_factory=Coverage)
    skipped: frozenset[str] = frozenset()
    steps: list[Step] = field(default_factory=list)

    async def replay(self, steps: list[Step]) -> list[Finding]:
        return await self.run(lambda _: steps, is_old=any(step.event == "upgrade" for step in steps))

    async def run(self, plan: Callable[[World], Iterable[Step]], *, is_old: bool) -> list[Finding]:
        """Runs the steps that are possible, up to the first one with findings, and returns these."""
        self.folder.mkdir()
        world = World(self.folder, self.versions)
        try:
            await self._open(world, is_old=is_old and bool(self.versions.previous))
            for step in plan(world):
                if EVENTS[step.event].is_possible(world):
                    await self._step(world, step)
                if world.findings:
                    break
        except Finding as finding:
            world.findings.append(finding)
        finally:
            await world.close()
        if world.findings and self.steps:
            self.coverage.failures[self.steps[-1].event] += 1
        return world.findings

    async def _open(self, world: World, *, is_old: bool) -> None:
        await world.open(is_old=is_old)
        clients = Clients(world, OUTAGE, "all")

        async def open_account(name: str) -> None:
            assert "applied" == await template(clients, f"first-{next(world.numbers)}", name)

        await asyncio.gather(*(until("open", functools.partial(open_account, name)) for name in ACCOUNTS))
        await until("stock", functools.partial(checks.stock, world))

    async def _step(self, world: World, step: Step) -> None:
        event, began_s = EVENTS[step.event], time.monotonic()
        self.steps.append(step)
        world.random.seed(step.seed)
        clients = Clients(world, event.errors, "majority" if event.loses_disk else "local")
        held = RESTORED if event.holds_restored else ()
        async with contextlib.AsyncExitStack() as stack:
            readers = Readers(world)
            stack.push_async_callback(readers.close)
            stack.push_async_callback(clients.cancel)
            await until("live", readers.live_copy)
            clients.start(*(feature for feature in FEATURES if feature not in held))
            await asyncio.sleep(world.random.uniform(0.05, 0.6))
            await event.happen(world, clients)
            clients.start(*held)
            await clients.stop()
            happened_s = time.monotonic()
            await self._check(world, readers)
        print(f"{step}: {happened_s - began_s:.1f} s, checked in {time.monotonic() - happened_s:.1f} s", flush=True)
        if not world.findings:
            used = [name for name in FEATURES | DERIVED if clients.acknowledged[DERIVED.get(name, name)]]
            self.coverage.features.update((name, step.event) for name in used)
            self.coverage.successions.update(itertools.pairwise(each.event for each in self.steps[-2:]))

    async def _check(self, world: World, readers: Readers) -> None:
        await world.agree_on_voters()
        await until("work_is_done", functools.partial(checks.work_is_done, world))
        states = await until("books", functools.partial(checks.books, world))
        general = (checks.histories, checks.expiry, checks.cron, checks.optional_parts, checks.stock, checks.health)
        newer = (checks.instance_ttl, checks.table, checks.offline_work, *[checks.stream] * world.has_new_commands)
        pending = {check.__name__: functools.partial(check, world) for check in (*general, *newer)}
        if not world.is_old:
            pending |= {name: functools.partial(getattr(readers, name), states) for name in READERS}

        async def make(name: str) -> None:
            try:
                await until(name, pending[name])
            except Finding as finding:
                world.findings.append(finding)

        await asyncio.gather(*(make(name) for name in pending if name not in self.skipped))


async def reduce(steps: list[Step], fails: Callable[[list[Step]], Awaitable[bool]]) -> list[Step]:
    """Leaves out ever smaller groups of steps before the last one, as long as the rest still fails."""
    size = len(steps) - 1
    while size:
        start = 0
        while start + size < len(steps):
            shorter = steps[:start] + steps[start + size :]
            if await fails(shorter):
                steps = shorter
            else:
                start += size
        size = min(size // 2, len(steps) - 1)
    return steps
