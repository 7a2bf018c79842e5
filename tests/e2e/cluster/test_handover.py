"""A node that is stopped keeps running until a voter has the writes that it acknowledged."""

from __future__ import annotations

import asyncio
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from crdtmesh.sdk import Client
from crdtmesh.sdk.errors import CallTimeout
from tests.e2e.cli import eventually
from tests.e2e.machine import Machine

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.skipif(not shutil.which("tc") or not shutil.which("unshare"), reason="needs tc and unshare"),
]

# 500 kB take 4 s at 1 Mbit/s, which is longer than a node needs to stop.
ENTRIES, ENTRY_BYTES = 5, 100_000


@pytest.mark.sampled(1)
@pytest.mark.parametrize("how", ["leave", "non-voter"])
def test_sigterm_does_not_interrupt_the_handover_over_a_slow_link(how: str) -> None:
    own_network = ["unshare", "--map-root-user", "--net", "--pid", "--fork", "--kill-child"]
    program = [sys.executable, "-m", "tests.e2e.cluster.test_handover", how]
    subprocess.run([*own_network, *program], cwd=Path(__file__).parents[3], check=True, timeout=120)


def throttle(ports: list[str]) -> None:
    commands = ["qdisc add dev lo root handle 1: htb", "class add dev lo parent 1: classid 1:1 htb rate 1mbit"]
    match = "filter add dev lo parent 1: protocol ip u32 match ip {} {} 0xffff flowid 1:1"
    commands += [match.format(side, port) for side in ("sport", "dport") for port in ports]
    for command in commands:
        subprocess.run(["tc", *command.split()], check=True, capture_output=True)


async def stop_during_handover(folder: Path, how: str) -> None:
    staying, going = (Machine.make(folder / name, cluster="handover") for name in ("staying", "going"))
    contact = f"127.0.0.1:{staying.environment['CRDTMESH_GOSSIP_PORT']}"
    await staying.start("crdtmesh up --discovery none")
    process = await going.start(f"crdtmesh up --discovery none --join {contact} --votes {how == 'leave'}")
    there, here = (
        Client(f"127.0.0.1:{each.environment['CRDTMESH_GRPC_PORT']}", timeout=60) for each in (staying, going)
    )
    async with there, here:
        await there.register("shop", "first").set(1)

        async def has_joined() -> bool:
            return 1 == await here.register("shop", "first").get()

        assert await eventually(has_joined, timeout_s=60)
        throttle([each.environment["CRDTMESH_LINK_PORT"] for each in (staying, going)])
        values = [os.urandom(ENTRY_BYTES) for _ in range(ENTRIES)]
        await asyncio.gather(*(here.register("shop", f"k{n}").set(value) for n, value in enumerate(values)))
        if how == "leave":
            with pytest.raises(CallTimeout):
                await here.leave(timeout=0.3)
        process.terminate()

        assert 0 == await process.wait()
        assert values == [await there.register("shop", f"k{n}").get() for n in range(ENTRIES)]


if __name__ == "__main__":
    subprocess.run(["ip", "link", "set", "lo", "up", "mtu", "1500"], check=True)
    with tempfile.TemporaryDirectory() as made:
        asyncio.run(stop_during_handover(Path(made), sys.argv[1]))
