"""All SDKs against real nodes of 0.2.0 and of this version: each new option works, or names the version that it needs.

The programs are in `options`. `make e2e` runs this file.
"""

from __future__ import annotations

import asyncio
import contextlib
import sys
from pathlib import Path
from typing import NamedTuple

import pytest

from crdtmesh.sdk import Client, UnknownActor
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually
from tests.interop.released import unpack
from tests.sdks.programs import build_source

PROGRAMS = Path(__file__).parent / "options"
NEEDS_VERSION = "version 0.3.0"

RESULTS = {
    "answers": "ok",
    "answers with an error": "closed",
    "existing call": "unknown_instance",
    "existing send": "ok",
    "existing effect": "ok",
    "stored send": "ok",
    "stored job": "ok",
    "stored message": "ok",
    "reader's prefetch": "ok",
    "host's prefetch": "ok",
    "was": "ok",
    "list": "stock/milk",
    "watch": "stock/milk",
}
PYTHON_RESULTS = {
    "existing nested call": "unknown_instance",
    "repeat_calls": "ok",
    "handle's operation id": "1",
    "sync": "ok",
}
WORK_ON_OLDER_NODES = {"list", "watch", "handle's operation id"}


class Program(NamedTuple):
    """A program, which hosts the system that is named after its language."""

    system: str
    command: list[str]

    async def run(self, address: str, mode: str) -> dict[str, str]:
        process = await asyncio.create_subprocess_exec(*self.command, address, mode, stdout=asyncio.subprocess.PIPE)
        try:
            output, _ = await asyncio.wait_for(process.communicate(), 90)
        finally:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
        assert 0 == process.returncode, output
        results = dict(line.split(": ", 1) for line in output.decode().splitlines())
        return {name: NEEDS_VERSION if NEEDS_VERSION in result else result for name, result in results.items()}


@pytest.fixture(scope="module", params=["python", "go", "typescript"])
def program(request):
    if request.param == "python":
        return Program("python", [sys.executable, str(PROGRAMS / "main.py")])
    sources = {"go": (PROGRAMS / "main.go").read_text(), "typescript": (PROGRAMS / "main.js").read_text()}
    return Program(request.param, build_source(request, "options", **sources))


@pytest.fixture(scope="module")
async def nodes(tmp_path_factory):
    """An `older` and a `current` node, which host the office. Each has a shop, for which the office is remote."""
    folder = tmp_path_factory.mktemp("v")
    release = unpack(folder / "release")
    started = {}

    async def start(name, *arguments, **options):
        started[name] = LocalNode(name, folder, cluster=name, arguments=("--discovery", "none", *arguments), **options)
        await started[name].start()

    async def start_pair(name, environment):
        await start(name, "--actors", "site_actors:office", environment=environment)
        await start(f"{name}-shop", "--remote", f"office={started[name].grpc}")

    for path in (folder, folder / "release"):
        (path / "site_actors.py").write_text((PROGRAMS.parents[1] / "e2e" / "site_actors.py").read_text())
    try:
        await asyncio.gather(start_pair("older", release), start_pair("current", {"PYTHONPATH": str(folder)}))
        yield started
    finally:
        await asyncio.gather(*(node.kill() for node in started.values()))


@pytest.mark.parametrize("version", ["older", "current"])
async def test_each_new_option_works_or_names_the_version_that_it_needs(program, nodes, version):
    expected = RESULTS | (PYTHON_RESULTS if program.system == "python" else {})
    if version == "older":
        expected |= dict.fromkeys(expected.keys() - WORK_ON_OLDER_NODES, NEEDS_VERSION)
    async with Client(nodes[version].grpc) as client:
        await client.create_subscription(program.system, "news", "reader")
        await client.counter(program.system, "stock/milk").increment()

        assert expected == await program.run(nodes[version].grpc, "options")

        assert [] == await client.instances(program.system)
        if version == "older":  # a refused host must not have registered, because it would have got queued work
            with pytest.raises(UnknownActor):
                await client.invoke(program.system, "cart", "echo", "")


@pytest.mark.parametrize("version", ["older", "current"])
async def test_calls_and_effects_reach_another_mesh(program, nodes, version):
    expected = dict.fromkeys(("one-way", "durable", "effects", "cancel"), "ok")
    expected |= {"operation id": "1", "refusal": "closed"}
    expected["existing call"] = NEEDS_VERSION if version == "older" else "unknown_instance"
    receipts = {f"{program.system} {kind}" for kind in ("one-way", "durable", "effect", "outbox")}

    assert expected == await program.run(nodes[f"{version}-shop"].grpc, "remote")

    async with Client(nodes[version].grpc) as office, Client(nodes[f"{version}-shop"].grpc) as shop:

        async def have_arrived():
            return receipts <= set(await office.set("office", "ledger").get()) and not await shop.kept_calls()

        assert await eventually(have_arrived)


async def test_lock_serves_its_waiters_in_order_at_an_older_node(program, nodes):
    address = nodes["older"].grpc
    waiters = []
    async with Client(address) as client, client.lock(program.system, "door"):

        async def all_wait():
            return len(waiters) == len(await client.set(program.system, "lock-queue/door").get())

        for _ in range(3):
            waiters.append(asyncio.create_task(program.run(address, "lock")))
            assert await eventually(all_wait, timeout_s=60)

    tokens = [int((await waiter)["token"]) for waiter in waiters]
    assert sorted(set(tokens)) == tokens
