"""A node that runs under systemd reports its state on the notification socket."""

from __future__ import annotations

import asyncio
import os
import socket
from pathlib import Path

import psutil
import pytest

from crdtmesh.trial.local_node import LocalNode

pytestmark = pytest.mark.e2e

DEPLOY = Path(__file__).parents[3] / "deploy"

SHOP = """
from crdtmesh.sdk import Context, System, action

system = System("shop")

@system.actor("till")
class Till:
    @action
    def sell(self, ctx: Context) -> None:
        pass
"""


@pytest.mark.parametrize("is_abstract", [False, True])
async def test_systemd_is_notified_of_start_liveness_and_stop(tmp_path: Path, is_abstract: bool) -> None:
    path = f"@crdtmesh-{os.getpid()}" if is_abstract else str(tmp_path / "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as manager:
        manager.bind(path.replace("@", "\0"))
        node = LocalNode(
            "home",
            tmp_path,
            cluster="unit",
            arguments=("--discovery", "none"),
            environment={"NOTIFY_SOCKET": path, "WATCHDOG_USEC": "200000"},
        )
        await node.start()
        loop = asyncio.get_running_loop()
        assert b"READY=1\nSTATUS=node home of cluster unit" == await loop.sock_recv(manager, 1024)
        assert [b"WATCHDOG=1"] * 3 == [await loop.sock_recv(manager, 1024) for _ in range(3)]
        assert 0 == await node.stop()
        told: list[bytes] = []
        while not told or told[-1] == b"WATCHDOG=1":
            told.append(await loop.sock_recv(manager, 1024))
        assert b"STOPPING=1\nSTATUS=draining" == told[-1]


async def test_status_text_names_actors_that_do_not_run_until_they_run_again(tmp_path: Path) -> None:
    module = tmp_path / "shop.py"
    module.write_text(SHOP)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as manager:
        manager.bind(str(tmp_path / "notify"))
        node = LocalNode(
            "home",
            tmp_path,
            cluster="unit",
            arguments=("--discovery", "none", "--actors", "shop:system"),
            environment={"NOTIFY_SOCKET": str(tmp_path / "notify"), "PYTHONPATH": str(tmp_path)},
        )

        async def status_ends_with(text: bytes) -> None:
            async with asyncio.timeout(120):
                while not (await asyncio.get_running_loop().sock_recv(manager, 1024)).endswith(text):
                    pass

        await node.start()
        try:
            await status_ends_with(b"STATUS=node home of cluster unit")
            module.write_text("import a_missing_package")
            for host in psutil.Process(node.pid).children():
                host.kill()
            await status_ends_with(
                b"the application shop:system is not running, so this node is not ready: "
                b"its process ended with code 2; the node's log has the reason"
            )
            module.write_text(SHOP)
            await status_ends_with(b"STATUS=node home of cluster unit")
        finally:
            await node.stop()
