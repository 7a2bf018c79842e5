"""The embedded node: a process finds or starts it, all workers share it, and it uses the data of `crdtmesh up`."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import re
import resource
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

import crdtmesh
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.embedding.mesh import Embedded
from crdtmesh.embedding.program import Program
from crdtmesh.errors import ConfigError, StartError
from crdtmesh.node.data.users_socket import users_socket_of
from crdtmesh.persistence.store_files import DATABASE_NAME
from crdtmesh.sdk import Client, Context, PNCounter, System, action
from crdtmesh.sdk.transport.unary import STREAMED_FROM
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually
from tests.e2e.deployment.embedded_helpers import data, end_node, end_server, pid_of, start_server
from tests.e2e.machine import Machine

__all__ = ["data", "start_server"]

pytestmark = pytest.mark.e2e

SYSTEM = System("home")

WORKER = """
import sys, crdtmesh
from crdtmesh.crdts.core.operations import Operation
with crdtmesh.embedded("home", data_dir=sys.argv[1]) as mesh:
    mesh.state.update("home", "visits", "PNCounter", Operation("increment"))
    print(mesh.status().start_id, flush=True)
    sys.stdin.read()
"""


FORKING = """
import os, subprocess, sys, time, crdtmesh

class Popen(subprocess.Popen):
    def __init__(self, *args, **options):
        super().__init__(*args, **options)
        if not os.fork():
            time.sleep(600)

subprocess.Popen = Popen
with crdtmesh.embedded("home", data_dir=sys.argv[1]) as mesh:
    print(mesh.status().name, flush=True)
"""


FORKED_EXIT = """
import atexit, os, signal, sys, crdtmesh
from crdtmesh.sdk import System, action

system = System("home")

@system.actor("bell")
class Bell:
    @action
    def ring(self, ctx):
        return "ding"

with crdtmesh.embedded("home", actors=system, data_dir=sys.argv[1]) as mesh:
    if not (child := os.fork()):
        signal.alarm(10)
        atexit.register(os._exit, 0)  # skips gRPC's own cleanup, which does not survive a fork
        sys.exit()
    print(os.waitpid(child, 0)[1], mesh.invoke("home", "bell", "ring"))
"""


@SYSTEM.actor("door", state=PNCounter)
class Door:
    @action
    def open(self, ctx: Context) -> int:
        ctx.state.increment()
        return int(ctx.state.value)


def _is_running(pid: int) -> bool:
    """Returns False once a node that this process has started is reaped, and so has closed all its files.

    The states in /proc/PID/task cannot tell, because a listing skips live threads while other threads exit.
    """
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True


async def started_worker(data: Path) -> asyncio.subprocess.Process:
    """A process that uses the node until it is killed; it prints the start id of the node."""
    return await asyncio.create_subprocess_exec(
        *(sys.executable, "-c", WORKER, str(data)), stdin=subprocess.PIPE, stdout=subprocess.PIPE
    )


async def test_workers_share_one_node_that_outlives_each_of_them(data: Path) -> None:
    workers = [await started_worker(data) for _ in range(3)]
    starts = {await worker.stdout.readline() for worker in workers if worker.stdout is not None}
    assert 1 == len(starts)
    for worker in workers:
        worker.kill()
        await worker.communicate()

    async with crdtmesh.embedded("home", data_dir=data) as mesh:
        assert starts == {(await mesh.status()).start_id.encode() + b"\n"}
        entry = await mesh.state.get("home", "visits")
        assert entry is not None
        assert 3 == entry.value


@pytest.mark.long
async def test_requests_succeed_after_the_node_has_died(data: Path) -> None:
    async with crdtmesh.embedded("home", data_dir=data, actors=SYSTEM) as mesh:
        for count in (1, 2):
            assert count == await mesh.invoke("home", "door", "open")
            for _ in range(STREAMED_FROM):
                seen = await mesh.counter("home", "seen").increment()
            first = pid_of(data)
            assert first is not None
            os.kill(first, signal.SIGKILL)
            while _is_running(first):
                time.sleep(0.001)  # noqa: ASYNC251 - so the program is told of its end no earlier than of the request
            if count == 1:
                assert seen + 1 == await mesh.counter("home", "seen").increment()
                assert pid_of(data) not in {None, first}
        assert 3 == await mesh.invoke("home", "door", "open")


async def test_fork_during_node_startup_does_not_lock_others_out(data: Path) -> None:
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-c", FORKING, str(data)), stdout=subprocess.PIPE, start_new_session=True
    )
    assert process.stdout is not None
    try:
        assert b"home\n" == await process.stdout.readline()
        async with asyncio.timeout(30), crdtmesh.embedded("home", data_dir=data) as mesh:
            assert "home" == (await mesh.status()).name
    finally:
        os.killpg(process.pid, signal.SIGKILL)
        await process.communicate()


async def test_a_node_that_dies_while_its_user_has_too_many_files_open_comes_back_later(data: Path) -> None:
    attachment = crdtmesh.embedded("home", data_dir=data)._attachment
    await asyncio.to_thread(attachment.open)
    first = pid_of(data)
    assert first is not None
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (3, limits[1]))
    os.kill(first, signal.SIGKILL)
    await asyncio.sleep(0.5)
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    assert await eventually(lambda: asyncio.sleep(0, pid_of(data) not in {None, first}), timeout_s=40)
    attachment.close()


async def test_process_that_stops_waiting_for_the_node_is_not_its_user(data: Path) -> None:
    embedded = crdtmesh.embedded("home", data_dir=data)

    async def give_up() -> None:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.01):
                await embedded.__aenter__()

    await asyncio.to_thread(asyncio.run, give_up())  # a closing loop waits for the thread that looks for the node
    assert embedded._attachment._connection is None


@pytest.mark.long
async def test_embedded_node_shares_its_data_with_the_command_line(data: Path, tmp_path: Path) -> None:
    node = LocalNode("home", tmp_path, cluster="crdtmesh")
    await node.start()
    async with crdtmesh.embedded("home", data_dir=data) as mesh:
        await mesh.state.update("home", "visits", "PNCounter", Operation("increment", (5,)))
        assert pid_of(data) is None  # the running node is used, and no embedded node is started
        await node.stop()
        entry = await mesh.state.get("home", "visits")  # read from the replacement node
        assert entry is not None
        assert 5 == entry.value


async def test_up_names_the_embedded_node_that_it_waits_for_and_reuses_its_data(data: Path, tmp_path: Path) -> None:
    worker = await started_worker(data)
    assert worker.stdout is not None
    assert await worker.stdout.readline()
    node = LocalNode("home", tmp_path, cluster="crdtmesh", arguments=("--discovery", "none"))
    starting = asyncio.create_task(node.start())
    pid = pid_of(data)

    async def told() -> bool:
        return node.log_path.exists() and f'"event": "waiting", "data_dir": "{data}"' in node.log_path.read_text()

    try:
        assert await eventually(told)
        worker.kill()
        await worker.communicate()
        assert pid is not None
        os.kill(pid, signal.SIGTERM)  # otherwise it would wait for ten seconds
        await starting
        async with Client(node.grpc) as client:
            assert 1 == await client.counter("home", "visits").get()
    finally:
        starting.cancel()
        await node.kill()


async def test_a_process_whose_folder_was_removed_has_a_node_too(
    data: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (folder := tmp_path / "release-1").mkdir()
    monkeypatch.chdir(folder)
    folder.rmdir()

    async with crdtmesh.embedded("home", data_dir=data) as mesh:
        assert 1 == await mesh.counter("home", "visits").increment()


async def test_node_with_other_settings_is_refused_with_the_difference(data: Path) -> None:
    async with crdtmesh.embedded("home", data_dir=data):
        with pytest.raises(ConfigError, match="expected_nodes is 0 there, 3 here"):
            await crdtmesh.embedded("home", data_dir=data, expected_nodes=3).__aenter__()


async def test_a_worker_that_dies_while_it_starts_the_node_leaves_it_to_the_others(data: Path) -> None:
    worker = await started_worker(data)
    # At this point the node's process has started but is not ready yet.
    await eventually(lambda: asyncio.sleep(0, (data / "run" / "node.log").exists()))
    worker.kill()
    await worker.communicate()
    async with crdtmesh.embedded("home", data_dir=data) as mesh:
        assert "home" == (await mesh.status()).name


def test_a_folder_that_can_not_be_written_is_named(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(StartError, match="can't be used: Not a directory; name another folder by data_dir"):
        crdtmesh.embedded("home", data_dir=tmp_path / "file" / "home").__enter__()


async def test_a_node_that_can_not_start_says_why(tmp_path: Path) -> None:
    data = tmp_path / "home"
    data.mkdir()
    (data / DATABASE_NAME).write_text("no database")
    with pytest.raises(StartError, match=r"did not start: error: .*not a crdtmesh store"):
        await crdtmesh.embedded("home", data_dir=data).__aenter__()


@pytest.mark.parametrize(
    ("first_line", "reason"),
    [
        (
            {"protocol": 2, "version": "9.0.0", "pid": 4711, "folder": "/", "settings": {}},
            r"runs version 9.0.0, which this one \(.*\) can't share; end its users, or process 4711",
        ),
        ({"hello": "world"}, "no node that can be shared: expected the greeting of an embedded node"),
        ("", "no node that can be shared"),
    ],
)
async def test_foreign_listener_on_the_socket_is_reported_and_left_alone(
    tmp_path: Path, first_line: object, reason: str
) -> None:
    path = users_socket_of(tmp_path)
    path.parent.mkdir(parents=True)

    async def answer(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(json.dumps(first_line).encode() + b"\n")
        writer.close()

    async with await asyncio.start_unix_server(answer, path):
        with pytest.raises(StartError, match=reason):
            await crdtmesh.embedded("home", data_dir=tmp_path).__aenter__()
        assert path.exists()


async def test_project_with_the_same_name_is_warned_that_it_shares_a_node(data: Path, tmp_path: Path) -> None:
    async with crdtmesh.embedded("home", data_dir=data):
        program = "import sys, crdtmesh\nwith crdtmesh.embedded('home', data_dir=sys.argv[1]) as mesh: mesh.status()"
        other = await asyncio.create_subprocess_exec(
            *(sys.executable, "-c", program, str(data)), cwd=tmp_path, stderr=subprocess.PIPE
        )
        _, told = await other.communicate()
    assert (
        f"embedded.shared node=home started_in={os.getcwd()}; use a different name for each project\n" == told.decode()
    )


def test_actors_that_are_not_a_system_are_refused_at_once() -> None:
    with pytest.raises(TypeError, match="expected a System, or the text 'module:system'"):
        crdtmesh.embedded("shop", actors=object)


def test_a_user_without_a_home_is_told_to_name_a_folder(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("XDG_DATA_HOME", raising=False)
    monkeypatch.setenv("HOME", "/proc/none")  # nobody can make a folder there
    with pytest.raises(StartError, match="can't be used: No such file or directory; name another folder by data_dir"):
        crdtmesh.embedded("home").open()


def test_handle_that_is_entered_again_keeps_the_node_running(data: Path) -> None:
    embedded = crdtmesh.embedded("home", data_dir=data)
    with embedded:
        pass
    with embedded as mesh:
        mesh.status()
        assert not embedded._attachment._is_closed.is_set()
        assert embedded._attachment._connection.fileno() >= 0


def test_forked_child_that_leaves_the_block_exits_and_leaves_its_parent_alone(data: Path) -> None:
    done = subprocess.run([sys.executable, "-c", FORKED_EXIT, data], capture_output=True, text=True, check=False)
    assert "0 ding\n" == done.stdout, done.stderr


# --- the program's current code

PRICES = """
import contextlib, os
from crdtmesh.sdk import System, action

@contextlib.asynccontextmanager
async def lifespan(system):
    global price
    from price_list import MILK as price
    yield
    print("closed", price)

system = System("shop", lifespan=lifespan)

@system.actor("prices", state=dict)
class Prices:
    @action
    def milk(self, ctx):
        return price, os.getpid()
"""

CELL = """
from crdtmesh.sdk import System, action

system = System("shop")

@system.actor("prices", state={state})
class Prices:
    @action
    def milk(self, ctx):
        return {price}
"""


@pytest.mark.parametrize("executable", ["", "/usr/bin/uwsgi-core", "/elsewhere/bin/python3"])
def test_node_gets_the_interpreter_of_the_programs_environment(executable: str, monkeypatch) -> None:
    monkeypatch.setattr(sys, "executable", executable)
    assert Path(Program.current().python).match(f"{sys.prefix}/bin/python*")


def write_release(folder: Path, price: str) -> Path:
    folder.mkdir(exist_ok=True)
    (folder / "prices.py").write_text(PRICES)
    (folder / "price_list.py").write_text(f"MILK = {price}")
    return folder


@pytest.mark.long
async def test_only_a_program_with_changed_code_that_loads_replaces_the_host(
    data: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    async def run_program() -> tuple[int, int]:
        async with crdtmesh.embedded("home", data_dir=data, actors="prices:system") as mesh:
            return tuple(await mesh.invoke("shop", "prices", "milk"))

    monkeypatch.setattr(sys, "executable", str(tmp_path / "uwsgi"))
    monkeypatch.syspath_prepend(release := write_release(tmp_path / "release-1", "95"))
    async with crdtmesh.embedded("home", data_dir=data, actors="prices:system") as earlier:
        first = await run_program()
        write_release(release, "95")
        assert first == await run_program()

        write_release(release, "1 / 0")
        assert first == await run_program()
        assert "embedded.old_code" in caplog.text
        assert "the lifespan of 'shop' failed to start: ZeroDivisionError" in caplog.text

        write_release(release, "96")
        workers = asyncio.gather(run_program(), run_program())
        while not workers.done():
            await earlier.invoke("shop", "prices", "milk")  # an error ends the test
            await asyncio.sleep(0.01)
        assert [96] == [price for price, _ in set(workers.result())]
        assert "closed 95" in (data / "run" / "node.log").read_text()

        monkeypatch.syspath_prepend(write_release(tmp_path / "release-2", "97"))
        price, _ = await run_program()
        assert 97 == price


@pytest.mark.long
async def test_longest_attached_program_with_actors_decides_the_host(data: Path, start_server) -> None:
    async with crdtmesh.embedded("home", data_dir=data) as script:

        async def runs(release: int, account: str) -> bool:
            return [release, account] == list(await script.invoke("shop", "bank", "account"))

        assert b"can't host bank:system" in await end_server(await start_server("old", "(", "live"))

        server = await start_server("old", 1, "live")
        assert await runs(1, "live")

        await end_server(await start_server("old", 2, "cron"))
        assert await runs(2, "live")

        successor = await start_server("new", 3, "next")
        async with crdtmesh.embedded("home", data_dir=data):
            assert await runs(2, "live")
        await end_server(server)
        assert await eventually(lambda: runs(3, "next"))
        assert b"embedded.code_waits" in await end_server(successor)


@pytest.mark.long
async def test_release_gets_its_environment_when_the_old_server_has_left(data: Path, start_server) -> None:
    async with crdtmesh.embedded("home", data_dir=data) as script:

        async def runs(release: int, account: str) -> bool:
            return [release, account] == list(await script.invoke("shop", "bank", "account"))

        old = await start_server("shop", 1, "old")
        new = await start_server("shop", 2, "new")
        assert await runs(2, "old")
        await end_server(old)
        assert await eventually(lambda: runs(2, "new"))

        # In a plain restart, the cron script becomes the longest-attached program, but it has brought no code.
        cron = await start_server("shop", 2, "cron")
        await end_server(new)
        await start_server("shop", 2, "new")
        assert await runs(2, "new")
        await end_server(cron)
        assert await runs(2, "new")


@pytest.mark.long
async def test_release_that_needs_its_environment_loads_when_the_old_server_has_left(data: Path, start_server) -> None:
    async with crdtmesh.embedded("home", data_dir=data) as script:

        async def runs(release: int, account: str) -> bool:
            return [release, account] == list(await script.invoke("shop", "bank", "account"))

        old = await start_server("shop", 1, "old")
        await start_server("shop", 2, "new", on_import='assert os.environ["ACCOUNT"] == "new"')
        assert await runs(1, "old")
        await end_server(old)
        assert await eventually(lambda: runs(2, "new"))


async def test_actors_in_a_program_and_actors_of_a_module_do_not_share_a_node(data: Path, start_server) -> None:
    # Both hosts would get calls, so a script's environment would serve some of a server's.
    system = System("shop")
    system.actor("bank")(type("Bank", (), {"account": action(lambda self, ctx: None)}))
    async with crdtmesh.embedded("home", data_dir=data, actors=system):
        assert b"actors is None there" in await end_server(await start_server("shop", 1, "cron"))
    await start_server("shop", 1, "live")
    with pytest.raises(ConfigError, match="actors is 'bank:system' there"):
        await crdtmesh.embedded("home", data_dir=data, actors=system).__aenter__()


@pytest.mark.long
async def test_server_gets_its_host_back_after_a_later_program_has_restarted_the_node(data: Path, start_server) -> None:
    server = await start_server("shop", 1, "live")
    await start_server("shop", 1, "cron")
    async with crdtmesh.embedded("home", data_dir=data) as script:

        async def runs(account: str) -> bool:
            return account in await script.invoke("shop", "bank", "account")

        server.send_signal(signal.SIGSTOP)
        try:
            os.kill(pid := pid_of(data), signal.SIGKILL)
            assert await eventually(lambda: asyncio.sleep(0, pid_of(data) not in {None, pid}))
            assert await eventually(lambda: runs("cron"))
        finally:
            server.send_signal(signal.SIGCONT)
        assert await eventually(lambda: runs("live"))


async def test_program_does_not_replace_the_host_of_a_node_that_up_started(
    data: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PYTHONPATH", str(write_release(tmp_path / "release", "95")), prepend=os.pathsep)
    node = LocalNode("home", tmp_path, cluster="crdtmesh", arguments=("--actors", "prices:system"))
    await node.start()
    try:
        write_release(tmp_path / "release", "120")
        async with crdtmesh.embedded("home", data_dir=data, actors="prices:system") as mesh:
            price, _ = await mesh.invoke("shop", "prices", "milk")
        assert 95 == price
    finally:
        await node.stop()


def test_cell_that_is_run_again_replaces_its_actors_and_no_others(data: Path) -> None:
    def hosting(cell: object) -> Embedded:
        names: dict = {}
        exec(cell, names)
        return crdtmesh.embedded("home", data_dir=data, actors=names["system"])

    with contextlib.ExitStack() as handles:
        mesh = handles.enter_context(crdtmesh.embedded("home", data_dir=data, actors=SYSTEM))
        for price, state in [(95, "dict"), (120, "dict"), (130, "'ORSet'")]:
            cell = compile(CELL.format(price=price, state=state), "cell", "exec")
            handles.enter_context(hosting(cell))
            assert price == mesh.invoke("shop", "prices", "milk")
        with hosting(cell):  # the same code, as from a factory
            assert 3 == mesh.status().hosts
        assert 1 == mesh.invoke("home", "door", "open")


# --- the guide's set-up for several machines

SHARING = """
import sys, time, crdtmesh

with {line} as mesh:
    mesh.set("shop", "items").add(sys.argv[1])
    print(flush=True)
    while len(items := mesh.set("shop", "items").get()) < 3:
        time.sleep(0.05)
    print(*sorted(items))
"""


@pytest.mark.long
async def test_guide_joins_a_second_machine_and_keeps_the_data_of_the_first(tmp_path: Path) -> None:
    guide = (Path(__file__).parents[3] / "docs/guides/recipes.md").read_text().partition("### Several machines")[2]
    # Both machines are on loopback here, and get their ports and their peer from the environment.
    line = re.sub(r', (\w+_port=\d+|discovery="mdns")', "", re.search(r"crdtmesh\.embedded\(.*\)", guide)[0])
    (tmp_path / "program.py").write_text(SHARING.format(line=line.replace("0.0.0.0", "127.0.0.1")))
    *certify, invite = re.findall(r"`(crdtmesh (?:certs \w+|invite))`", guide)
    office, till = (Machine.make(tmp_path / name, cluster="crdtmesh") for name in ("office", "till"))
    office.environment["CRDTMESH_NAME"] = re.search(r"CRDTMESH_NAME=(\w+)", guide)[1]
    till.environment["CRDTMESH_JOIN"] = f"127.0.0.1:{office.environment['CRDTMESH_GOSSIP_PORT']}"

    async with contextlib.AsyncExitStack() as cleanup:

        async def start_program(machine: Machine, item: str) -> asyncio.subprocess.Process:
            cleanup.push_async_callback(end_node, machine.folder / "crdtmesh" / machine.environment["CRDTMESH_NAME"])
            process = await machine.start(f"{sys.executable} ../program.py {item}")
            cleanup.callback(lambda: process.returncode is None and process.kill())
            assert await process.stdout.readline(), (machine.folder / "log").read_text()
            return process

        async with crdtmesh.embedded("shop", data_dir=office.folder / "crdtmesh/shop") as mesh:
            await mesh.set("shop", "items").add("bread")
        await end_node(office.folder / "crdtmesh/shop")
        for command in certify:
            await office.run(command)
        first = await start_program(office, "milk")
        await till.run(re.search(r"crdtmesh join \S+", await office.run(invite))[0])
        for process in (first, await start_program(till, "tea")):
            output, _ = await asyncio.wait_for(process.communicate(), 60)
            assert b"bread milk tea\n" == output
