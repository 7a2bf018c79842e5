"""`python -m crdtmesh.sdk.host` as a process: its startup, output and exit."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from crdtmesh.sdk.errors import Forbidden
from crdtmesh.sdk.host.host import main
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb
from crdtmesh.wire.gen.spawn.actors import actor_pb2
from tests.unit.crdtmesh.sdk.host_double import system

if TYPE_CHECKING:
    from tests.unit.crdtmesh.sdk.conftest import Node

MODULE = """
import asyncio
import ctypes
import os
import time
from crdtmesh.sdk import Context, System, action

system = System("s")
OWN_NODE = os.environ["CRDTMESH_ENDPOINT"]

@system.actor("a")
class A:
    @action
    async def nap(self, ctx: Context) -> str:
        await asyncio.sleep(0.2)
        return "rested"

    @action
    def where(self, ctx: Context) -> str:
        return OWN_NODE

    @action
    async def run_program(self, ctx: Context) -> str:
        process = await asyncio.create_subprocess_exec("true", process_group=0)  # uvloop lacks this option
        return f"exited with {await process.wait()}"

    @action
    def block(self, ctx: Context) -> None:
        time.sleep(60)

    @action
    def hold_gil(self, ctx: Context) -> None:
        ctypes.PyDLL(None).sleep(60)
"""


async def start(folder: Path, *arguments: str) -> asyncio.subprocess.Process:
    (folder / "sdk_process_actors.py").write_text(MODULE)
    return await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "crdtmesh.sdk.host", "sdk_process_actors:system", *arguments),
        cwd=folder,
        stderr=asyncio.subprocess.PIPE,
    )


@pytest.mark.slow
async def test_a_host_finds_the_node_as_the_commands_do(
    node: Node, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CRDTMESH_ENDPOINT", node.address)
    process = await start(tmp_path)

    await node.accept_host()

    process.terminate()
    assert 0 == await process.wait()


@pytest.mark.slow
async def test_actors_are_told_where_their_node_is(node: Node, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("CRDTMESH_ENDPOINT", raising=False)
    process = await start(tmp_path, "--endpoint", node.address)
    stream, _ = await node.accept_host()
    who = [pb.Binding(handle=1, actor=actor_pb2.ActorId(system="s", name="a")), pb.Binding(handle=1, action="where")]
    await stream.send(pb.TurnBatch(bindings=who, turn=[1], actor=[1], action=[1]))

    answer = await stream.next()

    assert node.address in str(answer)
    process.terminate()
    stream.close()
    await process.communicate()


@pytest.mark.slow
async def test_handler_may_use_all_of_asyncio(node: Node, tmp_path: Path) -> None:
    process = await start(tmp_path, "--endpoint", node.address)
    stream, _ = await node.accept_host()
    actor = pb.Binding(handle=1, actor=actor_pb2.ActorId(system="s", name="a"))
    action = pb.Binding(handle=1, action="run_program")
    await stream.send(pb.TurnBatch(bindings=[actor, action], turn=[1], actor=[1], action=[1]))

    answer = await stream.next()

    process.terminate()
    stream.close()
    await process.communicate()
    assert "exited with 0" in str(answer)


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
async def test_signal_lets_running_turns_finish_and_ends_with_0(
    node: Node, tmp_path: Path, number: signal.Signals
) -> None:
    process = await start(tmp_path, "--endpoint", node.address)
    stream, _ = await node.accept_host()
    await stream.send(
        pb.TurnBatch(
            bindings=[
                pb.Binding(handle=1, actor=actor_pb2.ActorId(system="s", name="a")),
                pb.Binding(handle=1, action="nap"),
            ],
            turn=[1, 2],
            actor=[1, 1],
            action=[1, 1],
        )
    )
    # The failure of an unknown action proves that the host has read, and therefore started, the earlier turn.
    await stream.send(pb.TurnBatch(bindings=[pb.Binding(handle=2, action="?")], turn=[3], actor=[1], action=[2]))
    assert [3] == [failure.turn for failure in (await stream.next()).failures]
    process.send_signal(number)
    answered: list[int] = []
    while (batch := await stream.next()) is not None:
        answered += batch.turn
    assert [1, 2] == answered
    stream.close()
    _, errors = await process.communicate()
    assert (0, b"") == (process.returncode, errors)


@pytest.mark.slow
async def test_host_ends_when_its_parent_is_another_process(node: Node, tmp_path: Path) -> None:
    process = await start(tmp_path, "--endpoint", node.address, "--parent-pid", str(os.getppid()))
    _, errors = await process.communicate()
    assert 0 == process.returncode
    assert b"host.parent_gone" in errors


@pytest.mark.slow
async def test_refused_actors_end_the_host_with_2(node: Node, tmp_path: Path) -> None:
    node.refusal = "no such type"
    process = await start(tmp_path, "--endpoint", node.address)
    stream, _ = await node.accept_host()
    _, errors = await process.communicate()
    stream.close()
    assert 2 == process.returncode
    assert b"error: the node refused the actors of 's': no such type\n" == errors


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["sdk_nowhere:system"], "error: no module 'sdk_nowhere'"),
        (["examples.shops:sytem"], "examples.shops:sytem does not exist; did you mean 'system'?"),
        (
            ["examples.shops:system", "--endpoint", "nowhere"],
            "error: expected HOST:PORT, tls:HOST:PORT or unix:PATH, got 'nowhere'",
        ),
    ],
)
def test_wrong_arguments_end_the_host_with_2(
    arguments: list[str], message: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CRDTMESH_ENDPOINT", "")  # so that monkeypatch restores it afterwards
    assert 2 == main(arguments)
    assert message in capsys.readouterr().err


@pytest.mark.slow
def test_help_names_every_option() -> None:
    done = subprocess.run(
        [sys.executable, "-m", "crdtmesh.sdk.host", "--help"], check=True, capture_output=True, text=True
    )
    for option in ("MODULE:SYSTEM", "--endpoint", "--log-level", "--drain-timeout", "--parent-pid"):
        assert option in done.stdout


@pytest.mark.slow
@pytest.mark.parametrize("name", ["block", "hold_gil"])
async def test_handler_that_blocks_for_too_long_is_shown_and_ends_the_process(node, tmp_path, name) -> None:
    process = await start(tmp_path, "--endpoint", node.address, "--blocked-timeout", "3")
    stream, _ = await node.accept_host()
    who = [pb.Binding(handle=1, actor=actor_pb2.ActorId(system="s", name="a")), pb.Binding(handle=1, action=name)]
    await stream.send(pb.TurnBatch(bindings=who, turn=[1], actor=[1], action=[1]))
    assert await stream.next() is None
    stream.close()
    _, errors = await process.communicate()
    assert 1 == process.returncode
    assert f"in {name}".encode() in errors


def test_host_with_rejected_credentials_names_the_cause_without_a_traceback(tmp_path, monkeypatch, capsys) -> None:
    async def rejected(address: str, *, timeout_s: float) -> None:
        raise Forbidden("the token has expired", outcome="not_applied")

    monkeypatch.setattr("crdtmesh.sdk.host.host.open_channel", rejected)
    monkeypatch.setattr("crdtmesh.sdk.host.host._load", lambda *_: system())
    monkeypatch.setattr("crdtmesh.sdk.host.host._stop_on_signals", lambda _: None)
    monkeypatch.setenv("CRDTMESH_ENDPOINT", f"unix:{tmp_path}/none")

    assert 2 == main(["shops:system"])
    assert "error: the token has expired\n" == capsys.readouterr().err
