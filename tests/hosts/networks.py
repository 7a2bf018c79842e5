"""Three nodes form one mesh on LANs that are drawn from seeds: `python -m tests.hosts.networks`.

Each machine may have a second card, a VPN and container bridges, and its switch port may start late. The nodes get
their certificates by invitation, and have no address in their settings. Then machines get new leases, connect to a VPN
or reboot. After each step, all nodes must be linked at their LAN addresses, and serve majority writes.
"""

from __future__ import annotations

import argparse
import asyncio
import itertools
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.sdk.errors import CallError
from tests.hosts.enclosure import ENCLOSED, enclose
from tests.hosts.lan import Lan, Machine

_MODULE: Final = "tests.hosts.networks"
_MEET_S_MAX: Final = 45.0
# Longer than the queries that mDNS makes at its start.
_LATE_S: Final = 17.0
# More than the multicast memberships that Linux allows a socket.
_BRIDGES: Final = 24


class Shop:
    """The LAN of one seed."""

    def __init__(self, folder: Path, seed: int) -> None:
        lan = Lan(folder)
        self._machines = [Machine(lan, name) for name in ("office", "till", "stock")]
        self._rng = random.Random(seed)
        self._leases = itertools.count(10)
        self._addresses: dict[str, str] = {}
        self._uplinks = itertools.count(1)
        self._writes = 0

    async def run(self) -> None:
        for machine in self._machines:
            self._equip(machine)
        await self._enrol()
        await self._start_others()
        await self._check()
        for step in self._rng.sample([self._renew_lease, self._connect_vpn, self._reboot, self._cut_power], 3):
            await step(self._rng.choice(self._machines))
            await self._check()

    async def close(self) -> None:
        await asyncio.gather(*(machine.cut_power() for machine in self._machines))

    def _equip(self, machine: Machine) -> None:
        machine.command = ["up", "--bind", "0.0.0.0"]
        parts = [part for part in ("bridges", "second card", "VPN") if self._rng.random() < 0.45]
        print(f"  {machine.name} has {', '.join(parts) or 'one card'}")
        if "bridges" in parts:
            for number in range(_BRIDGES):
                machine.ip(f"link add br{number} up type bridge", f"address add 172.17.{number}.1/24 dev br{number}")
            machine.replace_card()
        self._lease(machine)
        if "second card" in parts:
            self._add_uplink(machine, "10.0.2.15")  # the same on each machine, as behind a hypervisor's NAT
        if "VPN" in parts:
            self._add_uplink(machine, f"10.8.0.{next(self._leases)}")

    def _lease(self, machine: Machine) -> None:
        address = self._addresses[machine.name] = f"10.7.0.{next(self._leases)}"
        machine.drop_address()
        machine.ip(f"address add {address}/24 dev eth0", "route add default via 10.7.0.1 metric 100")

    def _add_uplink(self, machine: Machine, address: str) -> None:
        """Adds an interface that takes the default route, and leads to no other machine."""
        number = next(self._uplinks)
        machine.ip(
            f"link add wan{number} up type veth peer name far{number}",
            f"link set far{number} up",
            f"address add {address}/24 dev wan{number}",
            f"route add default via {address.rpartition('.')[0]}.1 dev wan{number} metric {100 - number}",
        )

    async def _enrol(self) -> None:
        office, *others = self._machines
        await office.run("certs", "init")
        await office.run("certs", "issue")
        await office.boot()
        token = (await office.run("invite", "--uses", "2"))["token"]
        for joined in await asyncio.gather(*(machine.run("join", token) for machine in others)):
            assert f"{self._addresses['office']}:7946" == joined["gossip"]

    async def _start_others(self) -> None:
        late = [machine for machine in self._machines if self._rng.random() < 0.3]
        await self._boot(self._machines[1:], late=late)

    async def _boot(self, machines: list[Machine], *, late: list[Machine]) -> None:
        for machine in late:
            print(f"  the switch port of {machine.name} is late")
            machine.plug(is_in=False)
        await asyncio.gather(*(machine.boot() for machine in machines))
        if late:
            await asyncio.sleep(_LATE_S)
        for machine in late:
            machine.plug(is_in=True)

    async def _renew_lease(self, machine: Machine) -> None:
        print(f"  {machine.name} gets a new lease")
        machine.drop_address()
        await asyncio.sleep(self._rng.choice([0, 3]))
        self._lease(machine)

    async def _connect_vpn(self, machine: Machine) -> None:
        print(f"  {machine.name} connects to a VPN")
        self._add_uplink(machine, f"10.9.0.{next(self._leases)}")
        await asyncio.sleep(2)

    async def _reboot(self, machine: Machine) -> None:
        print(f"  {machine.name} reboots")
        await machine.cut_power()
        await asyncio.sleep(self._rng.choice([0, 10]))
        await machine.boot()

    async def _cut_power(self, late: Machine) -> None:
        print("  all machines reboot with new leases")
        for machine in self._machines:
            await machine.cut_power()
            self._lease(machine)
        await self._boot(self._machines, late=[late])

    async def _check(self) -> None:
        started_s = time.monotonic()
        while problems := [problem for machine in self._machines if (problem := await self._problem_of(machine))]:
            assert time.monotonic() - started_s < _MEET_S_MAX, problems
            await asyncio.sleep(1)
        print(f"    one mesh after {time.monotonic() - started_s:.0f} s", flush=True)
        for machine in self._machines:
            async with machine.client() as client:
                await client.state.update("shop", "sales", "GCounter", Operation("increment", (1,)), write="majority")
                self._writes += 1
                assert self._writes == (await client.state.get("shop", "sales", "GCounter", read="majority")).value

    async def _problem_of(self, machine: Machine) -> str:
        async with machine.client() as client:
            try:
                members, status = await client.members(), await client.status()
            except CallError as error:
                return f"{machine.name}: {error}"
        linked = {each.name: each.address.rpartition(":")[0] for each in members if each.is_linked}
        if linked == self._addresses and set(status.majority.voters) == set(linked):
            return ""
        return f"{machine.name} is linked to {linked}, and has the voters {status.majority.voters}"


async def _run(folder: Path, seed: int) -> None:
    shop = Shop(folder, seed)
    try:
        await shop.run()
    finally:
        await shop.close()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seeds", type=int, nargs="*", default=range(1, 21))
    seeds = parser.parse_args().seeds
    enclose(sys.argv[1:], module=_MODULE)
    if ENCLOSED not in os.environ or not (shutil.which("ip") and shutil.which("cc")):
        print("stepped down: the seeded LANs are left out, because they need namespaces, ip and a C compiler")
    elif len(seeds) > 1:
        command = ("unshare", "--net", "--mount", sys.executable, "-m", _MODULE)  # each LAN in namespaces of its own
        failed = [seed for seed in seeds if subprocess.run([*command, str(seed)], check=False).returncode]
        print(f"{len(seeds) - len(failed)} passed, {len(failed)} failed")
        sys.exit(f"failed seeds: {failed}" if failed else 0)
    else:
        folder = Path(tempfile.mkdtemp(prefix="networks-", dir="/var/tmp"))  # a node treats a tmpfs as ephemeral
        print(f"seed {seeds[0]}; if it fails, its logs stay in {folder}", flush=True)
        asyncio.run(_run(folder, seeds[0]))
        shutil.rmtree(folder)


if __name__ == "__main__":
    main()
