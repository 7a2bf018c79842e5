"""A node, its host, the commands and the trial cluster on macOS, which is simulated on Linux."""

import asyncio
import json
import os
import signal
import tempfile
from pathlib import Path

import aiohttp
import pytest

from crdtmesh.sdk import Client
from crdtmesh.trial.local_node import LocalNode
from tests.platforms.simulated import SLEEPER, Machine, ends, variables

# The length of $TMPDIR on macOS, without its final slash. It takes half of a socket path.
TMPDIR_CHARS = len("/var/folders/xx/") + 30 + len("/T")


@pytest.fixture(scope="module")
def folder():
    with tempfile.TemporaryDirectory(prefix="m" * (TMPDIR_CHARS - len("/tmp/") - 8), dir="/tmp") as made:
        yield Path(made)


@pytest.fixture(scope="module")
async def node(folder):
    arguments = ("--discovery", "none", "--actors", "tests.platforms.actors:system")
    made = LocalNode("mac", folder, cluster="laptops", arguments=arguments, environment=variables("darwin"))
    await made.start()
    try:
        yield made
    finally:
        assert 0 == await made.stop(), made.log_tail()
    assert "Traceback" not in made.log_path.read_text()


@pytest.fixture
def mac(node, folder):
    return Machine("darwin", CRDTMESH_ENDPOINT=node.grpc, TMPDIR=str(folder))


async def test_node_serves_commands_and_http_and_measures_itself(mac, node):
    assert 2 == (await mac.crdtmesh("invoke", "laptop/count", "add", "2")).json()

    async with aiohttp.ClientSession() as session, session.get(f"http://{node.http}/metrics") as response:
        assert 200 == response.status
        metrics = dict(line.rsplit(" ", 1) for line in (await response.text()).splitlines() if line[0] != "#")
    assert float(metrics["process_resident_memory_bytes"]) > 1 << 20
    async with Client(node.grpc) as client:
        assert [] == [each for each in (await client.status()).warnings if "descriptor" in each]


async def test_orphans_of_a_killed_host_are_ended(node):
    async with Client(node.grpc) as client:
        host, orphan = await client.invoke("laptop", "count", "start_child")
    os.kill(host, signal.SIGKILL)

    assert await ends(orphan)


async def test_lock_ends_the_background_processes_of_its_command(mac):
    ran = await mac.crdtmesh("lock", "jobs/a", "--", "sh", "-c", f"{SLEEPER}; sleep 2; exit 3")

    assert (3, True) == (ran.code, await ends(int(ran.out)))


async def test_guard_ends_the_command_of_a_killed_lock(mac):
    ran = await mac.crdtmesh("lock", "jobs/b", "--", "sh", "-c", f"{SLEEPER}; sleep 0.5; kill -9 $PPID; wait")

    assert (-9, True) == (ran.code, await ends(int(ran.out)))


async def test_second_loopback_address_and_long_socket_path_are_refused_with_a_remedy(folder):
    up = ("up", "--data-dir", folder / "second", "--discovery", "none")
    path = f"{folder}/".ljust(104, "s")
    address, socket = await asyncio.gather(
        Machine("darwin").crdtmesh(*up, "--bind", "127.0.0.2"), Machine("darwin").crdtmesh(*up, "--socket", path)
    )

    assert "sudo ifconfig lo0 alias 127.0.0.2 up" in address.err
    assert "path of 104 bytes exceeds the system's 103" in socket.err


@pytest.mark.long
async def test_trial_cluster_survives_a_partition_and_a_crash(folder):
    ran = await Machine("darwin", TMPDIR=str(folder)).crdtmesh("demo", "--seconds", "5", "--format", "json")

    assert 0 == ran.code, ran.err
    verdict = json.loads(ran.out.splitlines()[-1])
    assert (0, True, 1) == (verdict["lost"], verdict["converged"], verdict["restarted"])
