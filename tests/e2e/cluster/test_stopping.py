"""On Ctrl-C, SIGTERM and `leave`, a node finishes calls in flight, notifies its peers and exits with 0."""

import asyncio
import contextlib
import os
import signal
import sys
from collections.abc import Sequence
from pathlib import Path

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.errors import StartError
from crdtmesh.node.data.location import goes_with_node
from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.errors import CallError, LimitReached
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import crdtmesh, ended, eventually, start_python
from tests.e2e.conftest import Nodes, hosted, linked
from tests.e2e.watch import member_states, value


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
async def test_signal_finishes_calls_in_flight_notifies_peers_and_exits_0(nodes: Nodes, number: int) -> None:
    a = await nodes.start("a", actors=True)
    b = await nodes.start("b", join=a)
    assert await eventually(lambda: linked([a, b]))
    assert await eventually(lambda: hosted([a]))

    async with Client(a.grpc) as client:
        call = asyncio.create_task(client.invoke("test", "echo", "wait", 1.5))
        counted = asyncio.create_task(client.invoke("test", "count", "add", 2))
        await asyncio.sleep(0.5)
        a.signal(number)
        assert "waited" == await call
        assert 2 == await counted
        with pytest.raises(CallError) as refused:
            await client.invoke("test", "echo", "echo", "late", timeout=2)

    assert "not_applied" == refused.value.outcome
    assert 0 == await a.stop()
    assert not Path(a.socket).exists()

    async def told() -> bool:
        return await member_states(b) == {"a": "left", "b": "alive"}

    assert await eventually(told, timeout_s=3.0)
    assert 2 == await value(b, "count")


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
async def test_a_signal_during_the_start_exits_0(tmp_path: Path, number: int) -> None:
    settings = tmp_path / "settings.toml"
    os.mkfifo(settings)
    process = await start_python("-m", "crdtmesh.cli", "up", "--config", str(settings))
    with await asyncio.to_thread(settings.open, "w"):  # returns when the command begins to read it
        process.send_signal(number)
        out, err = await process.communicate()

    assert (0, b"", b"") == (process.returncode, out, err)


async def stuck(folder: Path) -> tuple[asyncio.subprocess.Process, Path]:
    """A node whose actor module never finishes importing, because it serves or waits, and that module's process."""
    imported = folder / "imported"
    (folder / "stuck.py").write_text(
        f"import os, pathlib, time\npathlib.Path({str(imported)!r}).write_text(str(os.getpid()))\ntime.sleep(600)\n"
    )
    ports: Sequence[str] = [text for name in ("gossip", "link", "grpc", "http") for text in (f"--{name}-port", "0")]
    up = ["-m", "crdtmesh.cli", "up", "--name", "a", "--data-dir", str(folder / "a"), "--discovery", "none", *ports]
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, *up, "--actors", "stuck:system"), cwd=folder, stderr=asyncio.subprocess.PIPE
    )
    assert await eventually(lambda: asyncio.sleep(0, imported.exists() and imported.read_text() != ""), timeout_s=40)
    return process, Path("/proc") / imported.read_text()


async def test_a_signal_ends_a_node_whose_actors_are_never_imported(tmp_path: Path) -> None:
    node, _ = await stuck(tmp_path)
    node.terminate()
    assert 0 == await ended(node)


async def test_rights_spent_before_the_actors_were_imported_survive_a_kill(tmp_path: Path) -> None:
    killed, host = await stuck(tmp_path)
    async with Client(f"unix:{tmp_path}/a/run/node.sock", timeout=30) as client:
        with pytest.raises(LimitReached, match="the node is starting"):
            await client.status(timeout=1)
        await client.state.update("shop", "stock", "BoundedCounter", Operation("increment", (10,)))
    killed.kill()
    assert -signal.SIGKILL == await killed.wait()
    assert await eventually(lambda: asyncio.sleep(0, not host.exists()))

    # The rights to sell belong to that run of the node, which was recorded before its first client connected.
    node = LocalNode("a", tmp_path, cluster="crdtmesh", arguments=("--discovery", "none"))
    await node.start()
    async with Client(node.grpc) as client:
        assert (True, 9) == await left(client)
    await node.stop()


async def left(client: Client) -> tuple[bool, object]:
    """Sells one item and returns the remaining stock."""
    changed, value = await client.state.update("shop", "stock", "BoundedCounter", Operation("decrement", (1,)))
    assert isinstance(value, dict)
    return changed, value["value"]


async def test_a_second_signal_does_not_hurt(nodes: Nodes) -> None:
    node = await nodes.start("a", actors=True)

    node.signal(signal.SIGINT)
    node.signal(signal.SIGTERM)

    assert 0 == await node.stop()


async def test_a_second_ctrl_c_ends_a_node_at_once(nodes: Nodes) -> None:
    node = await nodes.start("a", "--drain-timeout-s", "60", actors=True)
    assert await eventually(lambda: hosted([node]))

    async with Client(node.grpc) as client:
        assert 2 == await client.invoke("test", "count", "add", 2)
        call = asyncio.create_task(client.invoke("test", "echo", "wait", 50, timeout=55))
        await asyncio.sleep(0.5)
        node.signal(signal.SIGINT)
        node.signal(signal.SIGINT)  # a second signal, because `uv run` forwards the one that the terminal already sent
        await asyncio.sleep(0.6)
        node.signal(signal.SIGINT)
        with pytest.raises(CallError) as lost:
            await call

    assert ("unknown", 130) == (lost.value.outcome, await node.ended())
    assert "what was acknowledged is on disk" in node.log_tail() or goes_with_node(nodes.folder.resolve())
    await node.start()
    assert 2 == await value(node, "count")


async def test_signals_until_the_very_end_do_not_change_the_exit_code(tmp_path: Path) -> None:
    node = LocalNode("a", tmp_path, cluster="crdtmesh", arguments=("--discovery", "none"))
    await node.start()

    async def hurry() -> None:
        with contextlib.suppress(StartError, ProcessLookupError):  # it has ended
            while True:
                node.signal(signal.SIGTERM)
                await asyncio.sleep(0.0005)

    hurried = asyncio.create_task(hurry())

    assert 0 == await node.ended()
    await hurried


async def test_leave_notifies_peers_stops_the_node_and_exits_0(nodes: Nodes) -> None:
    a = await nodes.start("a")
    b = await nodes.start("b", join=a)
    assert await eventually(lambda: linked([a, b]))

    ran = await crdtmesh("leave", "--format", "json", endpoint=b.grpc)

    assert {"left": True} == ran.json()
    assert 0 == await b.ended()
    assert {"a": "alive", "b": "left"} == await member_states(a)
    assert 1 == (await crdtmesh("status", "--timeout", "1", endpoint=b.grpc)).code


async def test_node_that_left_can_rejoin(nodes: Nodes) -> None:
    a = await nodes.start("a")
    b = await nodes.start("b", join=a)
    assert await eventually(lambda: linked([a, b]))
    assert 0 == await b.stop()
    await b.start()

    async def back() -> bool:
        return await member_states(a) == {"a": "alive", "b": "alive"} and await linked([a, b])

    assert await eventually(back)


async def test_call_that_outlasts_the_drain_has_an_unknown_outcome(nodes: Nodes) -> None:
    node = await nodes.start("a", "--drain-timeout-s", "0.3", actors=True)
    assert await eventually(lambda: hosted([node]))

    async with Client(node.grpc) as client:
        call = asyncio.create_task(client.invoke("test", "echo", "wait", 30, timeout=40))
        await asyncio.sleep(0.5)
        node.signal(signal.SIGTERM)
        with pytest.raises(CallError) as cut:
            await call

    assert "unknown" == cut.value.outcome
    assert 0 == await node.stop()
