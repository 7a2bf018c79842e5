"""`crdtmesh up --reload` loads changed actors without failing any call."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from crdtmesh.sdk.client.client import Client
from tests.e2e.cli import eventually
from tests.e2e.machine import Machine

HOME = """
from crdtmesh.sdk import Context, ORSet, PNCounter, System, action
import os, time, words

system = System("home")

@system.actor("door", state=PNCounter)
class Door:
    @action
    def open(self, ctx: Context) -> str:
        ctx.state.increment()
        return words.ANSWER

@system.actor("oven")
class Oven:
    @action
    def bake(self, ctx: Context) -> str:
        while not os.path.exists("done"):
            time.sleep(0.02)
        return words.ANSWER
"""


@pytest.fixture
async def machine(tmp_path: Path) -> AsyncIterator[Machine]:
    """A machine whose node runs `home.py` and reloads it on changes."""
    print(f"logs in {tmp_path}")
    made = Machine.make(tmp_path / "kitchen", cluster=tmp_path.name)
    (made.folder / "home.py").write_text(HOME)
    (made.folder / "words.py").write_text('ANSWER = "one"\n')
    process = await made.start("crdtmesh up --actors home:system --reload --drain-timeout-s 100")
    try:
        assert process.stdout is not None
        assert b"is ready" in await asyncio.wait_for(process.stdout.readline(), 30)
        yield made
    finally:
        process.terminate()
        await asyncio.wait_for(process.communicate(), 20)
    assert 0 == process.returncode


@pytest.mark.long
async def test_changed_file_is_reloaded_without_failed_calls_and_a_broken_file_is_not(machine: Machine) -> None:
    words = machine.folder / "words.py"
    async with Client(f"127.0.0.1:{machine.environment['CRDTMESH_GRPC_PORT']}") as client:
        calls = 0

        async def answers(expected: str) -> bool:
            nonlocal calls
            calls += 1
            found: object = await client.invoke("home", "door", "open")  # an error ends the test
            return expected == found

        assert await answers("one")
        words.write_text('ANSWER = "two"\n')  # same length as before, and possibly within the same second
        assert await eventually(lambda: answers("two"), timeout_s=60)
        words.write_text("ANSWER = = 3\n")
        log = machine.folder / "log"
        assert await eventually(lambda: _says(log, "host.not_reloaded"), timeout_s=60)
        assert await answers("two")
        words.write_text('ANSWER = "three"\n')
        assert await eventually(lambda: answers("three"), timeout_s=60)
        assert calls == await client.counter("home", "door").get()


async def test_running_job_finishes_with_the_old_code_while_calls_reach_the_new_code(machine: Machine) -> None:
    async with Client(f"127.0.0.1:{machine.environment['CRDTMESH_GRPC_PORT']}") as client:

        async def is_reloaded() -> bool:
            return bool("two" == await client.invoke("home", "door", "open"))

        async def is_running() -> bool:
            return "running" == (await old.status()).phase

        old = await client.submit("home", "oven", "bake")
        assert await eventually(is_running)
        (machine.folder / "words.py").write_text('ANSWER = "two"\n')
        try:
            assert await eventually(is_reloaded)
            new = await client.submit("home", "oven", "bake")
        finally:
            (machine.folder / "done").touch()
        assert ["one", "two"] == [await old.result(timeout=30), await new.result(timeout=30)]


async def test_redefined_actor_replaces_the_old_definition(machine: Machine) -> None:
    changed = HOME.replace("state=PNCounter", "state=ORSet").replace("increment()", 'add("x")')
    (machine.folder / "home.py").write_text(changed)
    async with Client(f"127.0.0.1:{machine.environment['CRDTMESH_GRPC_PORT']}") as client:

        async def is_a_set() -> bool:
            return any(each.state_type.endswith("ORSet") for each in await client.actors("home"))

        assert await eventually(is_a_set, timeout_s=60)
        assert "one" == await client.invoke("home", "door", "open")


async def _says(log: Path, word: str) -> bool:
    return log.exists() and word in log.read_text()
