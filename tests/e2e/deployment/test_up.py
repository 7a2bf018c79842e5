import asyncio
import itertools
import os
import socket
import sqlite3
import sys
from pathlib import Path

import pytest

from crdtmesh.config.settings import NodeConfig
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.errors import StartError
from crdtmesh.sdk.client.client import Client
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import Nodes
from tests.e2e.watch import logged


@pytest.mark.parametrize(
    ("option", "setting"),
    [("gossip", "--gossip-port"), ("link", "--link-port"), ("grpc", "--grpc-port"), ("http", "--http-port")],
)
async def test_a_taken_port_is_named_with_its_setting(nodes: Nodes, option: str, setting: str) -> None:
    with socket.socket() as holder:
        holder.bind(("127.0.0.1", 0))
        holder.listen()
        port = str(holder.getsockname()[1])

        with pytest.raises(StartError) as refused:
            await nodes.start("a", f"--{option}-port", port)

    assert port in str(refused.value)
    assert setting in str(refused.value)


async def test_output_error_is_reported_in_one_line() -> None:
    command = f"{sys.executable} -m crdtmesh.cli --help > /dev/full"
    process = await asyncio.create_subprocess_shell(command, stderr=asyncio.subprocess.PIPE)

    _, error = await process.communicate()

    assert 1 == process.returncode
    assert b"error: the output can't be written: No space left on device\n" == error


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_full", [False, True])
async def test_node_keeps_running_if_its_output_is_unwritable(tmp_path: Path, is_full: bool) -> None:
    """Either the pipe has no reader, or the disk of the log file is full."""
    if is_full:
        writer = os.open("/dev/full", os.O_WRONLY)
    else:
        reader, writer = os.pipe()
        os.close(reader)
    ports = [option for name in ("gossip", "link", "grpc", "http") for option in (f"--{name}-port", "0")]
    up = [*("-m", "crdtmesh.cli", "up", "--discovery", "none"), "--data-dir", str(tmp_path), *ports]
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, *up), stdout=writer, stderr=writer if is_full else asyncio.subprocess.DEVNULL
    )
    os.close(writer)

    async def answers() -> bool:
        return 0 == (await crdtmesh("status", endpoint=f"unix:{tmp_path}/run/node.sock")).code

    assert await eventually(answers)
    process.terminate()
    assert 0 == await process.wait()


async def test_a_directory_in_use_is_refused(nodes: Nodes) -> None:
    first = await nodes.start("a")

    with pytest.raises(StartError, match=r"in use|lock"):
        await nodes.start("a", "--discovery", "none")

    assert 0 == (await crdtmesh("status", endpoint=first.grpc)).code


async def test_a_directory_of_another_node_is_refused_untouched(nodes: Nodes) -> None:
    first = await nodes.start("a")
    await first.stop()
    before = _contents(nodes.folder / "a")

    with pytest.raises(StartError, match="belongs to"):
        await nodes.start("b", "--data-dir", str(nodes.folder / "a"))

    assert before == _contents(nodes.folder / "a")


async def test_a_directory_of_a_newer_format_is_refused_untouched(nodes: Nodes) -> None:
    first = await nodes.start("a")
    await first.stop()
    database = nodes.folder / "a" / "state.sqlite3"
    with sqlite3.connect(database) as connection:
        connection.execute("UPDATE meta SET value = '999' WHERE name = 'format_version'")
        assert 1 == connection.total_changes
    connection.close()
    before = _contents(nodes.folder / "a")

    with pytest.raises(StartError, match="newer"):
        await nodes.start("a")

    assert before == _contents(nodes.folder / "a")


async def test_insecure_mode_is_logged_at_each_start(tmp_path: Path) -> None:
    node = LocalNode(
        "a", tmp_path, cluster="test-insecure", arguments=("--bind", "0.0.0.0", "--insecure", "--discovery", "none")
    )
    try:
        await node.start()
        status = (await crdtmesh("status", "--format", "json", endpoint=node.grpc)).json()
    finally:
        await node.stop()

    assert any("--insecure" in warning for warning in status["warnings"])
    assert await logged("--insecure", node)


async def test_second_node_is_offered_an_address_with_free_ports(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = str(taken.getsockname()[1])
        ran = await crdtmesh("up", "--data-dir", str(tmp_path / "second"), "--link-port", port)

    assert 1 == ran.code
    assert "--link-port" in ran.err
    assert "--bind 127.0.0.2" in ran.err


async def test_grpc_port_in_use_is_reported_without_grpc_logs(tmp_path: Path) -> None:
    free = [argument for name in ("gossip", "link", "http") for argument in (f"--{name}-port", "0")]
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = str(taken.getsockname()[1])
        ran = await crdtmesh("up", "--data-dir", str(tmp_path / "a"), "--discovery", "none", "--grpc-port", port, *free)

    assert 1 == ran.code
    assert "Address already in use" in ran.err
    assert "--api-bind 127.0.0.2" in ran.err
    assert "add_port" not in ran.err


async def test_config_show_prints_what_up_would_use(tmp_path: Path) -> None:
    ran = await crdtmesh("config", "show", "--data-dir", str(tmp_path), "--format", "json")

    assert NodeConfig(data_dir=tmp_path).dump() == ran.json()


def _contents(folder: Path) -> dict[str, bytes]:
    return {str(path): path.read_bytes() for path in sorted(folder.rglob("*")) if path.is_file()}


@pytest.mark.parametrize(
    ("actors", "reason"),
    [("tests.e2e.actrs:system", "no module"), ("tests.e2e.actors:systm", "did you mean 'system'?")],
)
async def test_actors_that_can_not_be_loaded_end_the_node_with_the_reason(
    tmp_path: Path, actors: str, reason: str
) -> None:
    ports = [argument for name in ("gossip", "link", "grpc", "http") for argument in (f"--{name}-port", "0")]
    ran = await crdtmesh("up", "--data-dir", str(tmp_path / "a"), "--discovery", "none", "--actors", actors, *ports)

    assert 1 == ran.code
    assert reason in ran.err
    assert actors in ran.err.splitlines()[-1]


async def test_a_socket_path_that_holds_something_else_is_refused_untouched(nodes: Nodes) -> None:
    path = nodes.folder / "mine"
    path.write_text("not a socket")

    with pytest.raises(StartError, match="is not a socket"):
        await nodes.start("a", "--socket", str(path))

    assert "not a socket" == path.read_text()


@pytest.mark.parametrize(
    ("text", "hint"), [("grpc_prot = 1\n", "did you mean 'grpc_port'"), ("grpc_port = 'x'\n", "expected a port number")]
)
async def test_a_settings_file_that_can_not_be_used_is_named_with_the_key(tmp_path: Path, text: str, hint: str) -> None:
    file = tmp_path / "mesh.toml"
    file.write_text(text)

    ran = await crdtmesh("up", "--config", str(file), "--data-dir", str(tmp_path / "a"))

    assert 2 == ran.code
    assert str(file) in ran.err
    assert hint in ran.err
    assert not (tmp_path / "a").exists()


async def test_a_node_that_is_ready_has_its_actors(nodes: Nodes) -> None:
    node = await nodes.start("a", actors=True)
    async with Client(node.grpc) as client:
        assert "ready" == (await client.status()).state
        assert "room" in {actor.name for actor in await client.actors("test")}


async def test_actor_output_follows_the_ready_line(
    nodes: Nodes, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "printing_actors.py").write_text(
        "from crdtmesh.sdk import Context, System, action\n"
        "print('imported')\n"
        "system = System('test')\n"
        "@system.actor('parrot')\n"
        "class Parrot:\n"
        "    @action\n"
        "    def say(self, ctx: Context, text: str) -> None:\n"
        "        print(text)\n"
    )
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    node = await nodes.start("a", "--actors", "printing_actors:system")  # reads the first line as JSON
    assert "imported" in node.log_tail()
    numbers = itertools.count()
    async with Client(node.grpc) as client:

        async def said() -> str:
            number = str(next(numbers))
            await client.invoke("test", "parrot", "say", number)
            return "" if number == node.log_tail(1) else number

        number = await eventually(said)
    assert node._process is not None
    output = node._process.stdout
    assert output is not None
    assert f"{number}\n".encode() == await asyncio.wait_for(output.readline(), 10)


async def test_status_works_while_a_node_imports_its_actors(
    nodes: Nodes, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    loaded = tmp_path / "loaded"
    (tmp_path / "slow_actors.py").write_text(
        "import pathlib, time\n"
        f"while not pathlib.Path({str(loaded)!r}).exists():\n"
        "    time.sleep(0.01)\n"
        "from tests.e2e.actors import system\n"
    )
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    starting = asyncio.create_task(nodes.start("a", "--actors", "slow_actors:system"))
    await asyncio.sleep(0)
    async with Client(nodes.started[0].grpc, timeout=50) as client:
        status = asyncio.create_task(client.status())
        await client.state.update("test", "sold", "PNCounter", Operation("increment"))
        loaded.touch()
        assert "a" == (await status).name
    await starting


async def test_broken_module_is_reported_with_its_line_and_the_node_never_joins(
    nodes: Nodes, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "wrong_actors.py").write_text("from crdtmesh.sdk import System\nsystem = Sytem('s')\n")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    first = await nodes.start("first")
    with pytest.raises(StartError, match=r"wrong_actors.py, line 2: NameError: name 'Sytem'"):
        await nodes.start("a", "--actors", "wrong_actors:system", join=first)
    async with Client(first.grpc) as client:
        assert ["first"] == [member.name for member in await client.members()]
