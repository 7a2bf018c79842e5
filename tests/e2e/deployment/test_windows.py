"""The client, a host and the commands on a simulated Windows, with a node on Linux, as in WSL."""

import json

import pytest

from crdtmesh.cli.overview import COMMANDS, GROUPS
from crdtmesh.sdk import Client
from tests.e2e.cli import ended, eventually
from tests.e2e.conftest import Nodes
from tests.platforms.simulated import SLEEPER, Machine, ends

CLIENTS = """
import asyncio, os
import crdtmesh.sdk, crdtmesh.sdk.sync

for name in crdtmesh.sdk.__all__:
    getattr(crdtmesh.sdk, name)

async def main():
    async with crdtmesh.sdk.Client(os.environ["CRDTMESH_ENDPOINT"]) as client:
        await client.set("home", "list").add("milk")
        async with client.lock("home", "door"):
            print(await client.invoke("test", "echo", "echo", "async"))

asyncio.run(main())
with crdtmesh.sdk.sync.Client(os.environ["CRDTMESH_ENDPOINT"]) as client:
    print(client.invoke("test", "echo", "echo", "blocking"))
try:
    crdtmesh.embedded("home")
except crdtmesh.errors.ConfigError as error:
    print(error)
"""

# Runs many commands in one process, to save their starts.
COMMAND_LINES = """
import json, sys
from click.testing import CliRunner
from crdtmesh.cli.main import cli

results = [CliRunner().invoke(cli, line, catch_exceptions=False) for line in json.loads(sys.argv[1])]
print(json.dumps([(each.exit_code, each.output) for each in results]))
"""


@pytest.fixture(scope="module")
async def node(tmp_path_factory):
    nodes = Nodes(tmp_path_factory.mktemp("wsl"))
    try:
        yield await nodes.start("a", actors=True)
    finally:
        await nodes.kill()


@pytest.fixture
def windows(node):
    return Machine("win32", CRDTMESH_ENDPOINT=node.grpc)


async def run_all(machine, lines):
    results = (await machine.python("-c", COMMAND_LINES, json.dumps(lines))).json()
    return {" ".join(line): tuple(result) for line, result in zip(lines, results, strict=True)}


async def test_both_clients_work_and_an_embedded_node_is_refused(windows):
    ran = await windows.python("-c", CLIENTS)

    assert ["async", "blocking"] == ran.out.splitlines()[:2], ran.err
    assert "crdtmesh.embedded needs Linux or macOS; on Windows, run it in WSL" in ran.out


async def test_commands_that_call_a_node_work_and_all_have_help(windows, tmp_path):
    lines = [
        *(["status"], ["members"], ["actors", "list"], ["calls"], ["config", "show"], ["warnings"]),
        ["invoke", "test/count", "add", "1"],
        ["invoke", "test/count", "add", "1", "--cron", "@yearly"],
        ["submit", "test/echo", "echo", '"job"'],
        ["publish", "test/news", '"hello"'],
        ["state", "list", "test/"],
        ["sql", "test/", "SELECT 1"],
        ["mirror", "test/", str(tmp_path / "mirror.sqlite")],
        ["once", "test/first", "--", "true"],
        ["types", "tests.platforms.actors:system"],
        *([name, "--help"] for name in COMMANDS),
    ]

    assert {} == {line: result for line, result in (await run_all(windows, lines)).items() if result[0] != 0}


async def test_commands_that_need_a_node_on_this_machine_say_to_use_wsl(windows):
    lines = [[name] for name in ("up", "trial", "demo", "backup", "restore", "controller", *GROUPS["Security"])]

    results = await run_all(windows, lines)

    assert {(2, True)} == {(code, "run it in WSL" in output) for code, output in results.values()}, results


async def test_redirected_output_is_utf_8(windows):
    assert "Käse ✓" in (await windows.crdtmesh("sql", "test/", "SELECT 'Käse ✓'")).out


async def test_lock_ends_the_background_processes_of_its_command(windows):
    ran = await windows.crdtmesh("lock", "jobs/a", "--", "sh", "-c", f"{SLEEPER}; exit 3")

    assert (3, True) == (ran.code, await ends(int(ran.out))), ran.err


async def test_host_serves_calls_and_stops_on_a_signal(windows, node):
    host = await windows.start("-m", "crdtmesh.sdk.host", "tests.platforms.actors:system")
    try:
        async with Client(node.grpc) as client:

            async def has_both_hosts():
                return (await client.status()).hosts == 2

            assert await eventually(has_both_hosts)
        assert 2 == (await windows.crdtmesh("invoke", "laptop/count", "add", "2")).json()
    finally:
        host.terminate()
    assert 0 == await ended(host)
