"""Hosts of `up --host-command`, and hosts that vanish. `tests/sdks/test_new_projects.py` runs Go and TypeScript."""

import asyncio
import os
import shlex
import signal
import sys

import psutil
import pytest

from crdtmesh.errors import StartError
from crdtmesh.node.actors.command_host import CommandHost
from crdtmesh.sdk import CallError, Client
from tests.e2e.calls.releases_helpers import get, warning
from tests.e2e.cli import eventually
from tests.e2e.watch import have_ended, logged, status

ACTORS = """
import asyncio, contextlib, os
from crdtmesh.sdk import System, action

@contextlib.asynccontextmanager
async def lifespan(system):
    print("host has started")
    yield
    await asyncio.sleep(0.3)
    print("host has cleaned up")

system = System("inn", lifespan=lifespan)

@system.actor(os.environ["ACTOR"])
class Desk:
    @action
    def pid(self, ctx) -> int:
        return os.getpid()
"""

# A further action, and a limit of one second instead of a minute.
BLOCKING = """
    @action
    def block(self, ctx, seconds: float) -> None:
        time.sleep(seconds)

import time
from crdtmesh.sdk.host import host
from crdtmesh.sdk.host.process import deadline_watch
host.PROCESS_WATCH = deadline_watch.DeadlineWatch(1)
"""


@pytest.fixture
def host(tmp_path):
    """Returns the command of a host for one actor. Its shell stays in between, and forwards no signal."""
    (tmp_path / "inn.py").write_text(ACTORS)
    python = shlex.quote(sys.executable)
    return lambda actor: f"cd {tmp_path} && ACTOR={actor} {python} -m crdtmesh.sdk.host inn:system; exit"


async def pid_of(node, actor):
    async with Client(node.grpc, timeout=30) as client:
        return await client.invoke("inn", actor, "pid")


async def is_ready(node):
    return 200 == (await asyncio.to_thread(get, node, "/health/ready"))[0]


async def metrics(node):
    return (await asyncio.to_thread(get, node, "/metrics"))[1]


async def test_node_and_early_calls_wait_for_every_command(nodes, host, tmp_path):
    late = f"until [ -e {tmp_path}/go ]; do sleep 0.1; done; {host('bar')}"
    flags = ("--host-command", host("desk"), "--host-command", late)
    starting = asyncio.create_task(nodes.start("a", *flags, actors=True))
    await asyncio.sleep(0)
    (node,) = nodes.started

    async def has_two_hosts():
        return "host has started" in node.log_tail(100) and 2 == (await status(node)).hosts

    assert await eventually(has_two_hosts)
    early = asyncio.create_task(pid_of(node, "bar"))
    assert await pid_of(node, "desk")
    assert not await is_ready(node)
    (tmp_path / "go").touch()
    assert await early
    await starting
    assert await is_ready(node)

    descendants = psutil.Process(node.pid).children(recursive=True)
    assert 0 == await node.stop()
    assert await have_ended(descendants)
    assert 2 == node.log_path.read_text().count("host has cleaned up")
    assert "host.killed" not in node.log_path.read_text()


async def test_command_is_restarted_without_leftovers_and_ends_with_a_killed_node(nodes, host):
    node = await nodes.start("a", "--host-command", f"(trap '' TERM; exec sleep 600) & {host('desk')}")
    first = psutil.Process(await pid_of(node, "desk"))
    descendants = psutil.Process(node.pid).children(recursive=True)
    first.parent().kill()
    assert await eventually(lambda: have_ended(descendants))
    assert await eventually(lambda: is_ready(node))
    assert first.pid != await pid_of(node, "desk")
    assert not await warning(node, "vanished")

    descendants = psutil.Process(node.pid).children(recursive=True)
    await node.kill()
    assert await eventually(lambda: have_ended(descendants))


async def test_failing_command_stops_a_lone_node_but_not_a_member(nodes, host, tmp_path):
    failing = f"cat {tmp_path}/release && {host('desk')}"
    with pytest.raises(StartError, match="has registered no actors: its process ended with code 1"):
        await nodes.start("alone", "--host-command", failing)

    node = await nodes.start("b", join=await nodes.start("a"))

    async def has_two_voters():
        return 2 == len((await status(node)).majority.voters)

    assert await eventually(has_two_voters)
    await node.stop()
    node.arguments += ("--host-command", failing)
    await node.start()
    assert await warning(node, "is not running, so this node is not ready: its process ended with code 1")
    assert not await is_ready(node)
    assert "crdtmesh_application_down 1" in await metrics(node)
    (tmp_path / "release").touch()
    assert await eventually(lambda: is_ready(node))


async def test_host_that_vanishes_is_reported_until_its_actors_return(nodes, host):
    node = await nodes.start("a")

    async def has_hosts(count):
        return count == (await status(node)).hosts

    async def run_host_until(number):
        process = await asyncio.create_subprocess_shell(f"export CRDTMESH_ENDPOINT={node.grpc}; {host('desk')}")
        assert await eventually(lambda: has_hosts(1))
        os.kill(await pid_of(node, "desk"), number)
        await process.wait()
        assert await eventually(lambda: has_hosts(0))

    await run_host_until(signal.SIGKILL)
    assert await warning(node, "the host of inn/desk vanished")
    assert "crdtmesh_vanished_hosts 1" in await metrics(node)
    assert await is_ready(node)

    await run_host_until(signal.SIGTERM)
    assert not await warning(node, "vanished")
    assert "crdtmesh_vanished_hosts 0" in await metrics(node)
    assert 1 == await logged("host.vanished", node)


async def test_command_that_makes_its_output_non_blocking_leaves_the_log_pipe_blocking(tmp_path):
    program = "import os; os.set_blocking(1, False); os.set_blocking(2, False); print('last words', end='')"
    has_ended = asyncio.Event()
    command = CommandHost(
        shlex.join([sys.executable, "-c", program]),
        "id",
        socket=tmp_path / "node.sock",
        stop_timeout_s=1,
        on_refused=has_ended.set,
        has_registered=lambda: False,
        keeps_trying=None,
    )
    log, writer = os.pipe()
    original = os.dup(2)
    os.dup2(writer, 2)
    try:
        command.start()
        await has_ended.wait()
        await command.stop()
        assert os.get_blocking(2)
        assert b"last words" in await asyncio.to_thread(os.read, log, 4_096)
    finally:
        os.dup2(original, 2)
        for descriptor in (log, writer, original):
            os.close(descriptor)


async def test_blocked_host_is_restarted_only_after_the_deadline_of_its_turn(nodes, host, tmp_path):
    (tmp_path / "inn.py").write_text(ACTORS + BLOCKING)
    node = await nodes.start("a", "--host-command", host("desk"))
    first = await pid_of(node, "desk")
    async with Client(node.grpc) as client:
        await client.invoke("inn", "desk", "block", 1.5, timeout=200)
        with pytest.raises(CallError):
            await client.invoke("inn", "desk", "block", 200, timeout=1)

    async def has_restarted():
        return 2 == node.log_path.read_text().count("host has started") and await is_ready(node)

    assert await eventually(has_restarted)
    assert first != await pid_of(node, "desk")
    assert await logged("in block", node)
