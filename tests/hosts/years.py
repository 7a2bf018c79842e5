"""Three machines run unattended for five years by their clocks: `python -m tests.hosts.years`.

Each year has a power cut after which the router is the last to start, and a new lease for a running machine. In the
second year, the machine with the CA's key is off for three months, and in the fourth year another machine is. No
command is typed after the set-up. Each month, the running nodes must form a majority, have every acknowledged write,
and hold fresh certificates.
"""

from __future__ import annotations

import argparse
import asyncio
import itertools
import os
import shutil
import sys
import tempfile
import time
from functools import partial
from pathlib import Path
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.sdk.errors import CallError
from tests.e2e.cli import eventually
from tests.hosts.enclosure import ENCLOSED, enclose
from tests.hosts.lan import Lan, Machine

_SETTLE_TIMEOUT_S: Final = 120.0
# A certificate is renewed when 243 days are left.
_FRESH_DAYS: Final = 240


class Years:
    """The shop, and the writes that its nodes have acknowledged."""

    def __init__(self, folder: Path) -> None:
        self._lan = Lan(folder)
        self._machines = [Machine(self._lan, name) for name in ("office", "till", "stock")]
        self._leases = itertools.count(10)
        self._acknowledged: set[str] = set()
        self._day = 0

    async def run(self, years: int) -> None:
        office, till, _ = self._machines
        switched = {14: office.cut_power, 17: office.boot, 38: till.cut_power, 41: till.boot}
        await self._check_fixed_address()
        await self._set_up()
        for month in range(1, 12 * years + 1):
            self._day = month * 366 // 12
            self._lan.go_to(self._day)
            if month in switched:
                await switched[month]()
            if month % 12 == 6:
                self._machines[-1 - month // 12 % 3].get_address(next(self._leases))
            if month % 12 == 0:
                await self._power_cut()
            await self._check()
            print(f"day {self._day}: {len(self._acknowledged)} acknowledged writes, none lost", flush=True)
        await asyncio.gather(*(machine.cut_power() for machine in self._machines))

    async def _check_fixed_address(self) -> None:
        """A separate node with a fixed address starts before it has that address, and serves there when it has."""
        kiosk = Machine(self._lan, "kiosk")
        kiosk.command = ["up", "--bind", "10.7.0.9", "--api-bind", "10.7.0.9"]
        kiosk.get_address(9)
        await kiosk.run("certs", "init")
        await kiosk.run("certs", "issue")
        token = (await kiosk.run("tokens", "issue", "remote", "--role", "reader"))["token"]
        await kiosk.boot()
        await kiosk.cut_power()
        kiosk.drop_address()
        await kiosk.boot()
        async with kiosk.client() as client:
            assert "api_bind" in str((await client.status()).warnings)
        kiosk.get_address(9)

        async def has_recovered() -> bool:
            status = await kiosk.run("status", "--endpoint", "tls:10.7.0.9:9980", CRDTMESH_TOKEN=token)
            return "links 10.7.0.9:7947" in status["listeners"] and not status["warnings"]

        assert await eventually(has_recovered)
        await kiosk.cut_power()

    async def _set_up(self) -> None:
        """Follows the manual. Each machine has another kind of `bind`: a subnet, the printed one, and an interface."""
        office, till, stock = self._machines
        for machine in self._machines:
            machine.get_address(next(self._leases))
        await office.run("certs", "init")
        await office.run("certs", "issue")
        office.command = ["up", "--bind", "10.7.0.0/24"]
        await office.boot()
        token = (await office.run("invite", "--uses", "2"))["token"]
        till.command = (await till.run("join", token))["up"].split()[1:]
        await stock.run("join", token)
        stock.command = ["up", "--bind", "eth0"]
        await asyncio.gather(till.boot(), stock.boot())
        await self._check()

    async def _power_cut(self) -> None:
        for machine in self._machines:
            assert await self._write(machine, "before the power cut", "local")
            await machine.cut_power()
            machine.drop_address()
        await asyncio.gather(*(machine.boot() for machine in self._machines))
        for machine in self._machines:
            assert await self._write(machine, "without a network", "local")
            machine.get_address(next(self._leases))

    async def _check(self) -> None:
        running = [machine for machine in self._machines if machine.is_on]
        checks = {
            "forms no majority": partial(self._write, what="sale", level="majority"),
            "lacks writes": self._has_all,
        }
        if self._machines[0].is_on:
            checks["has not renewed its certificate"] = self._is_fresh
        for failure, check in checks.items():
            for machine in running:
                is_passed = await eventually(partial(check, machine), timeout_s=_SETTLE_TIMEOUT_S)
                assert is_passed, f"day {self._day}: {machine.name} {failure}"

    async def _write(self, machine: Machine, what: str, level: str) -> bool:
        item = f"{machine.name}, day {self._day}, {what}"
        async with machine.client() as client:
            try:
                await client.state.update("shop", "sales", "ORSet", Operation("add", (item,)), write=level)
            except CallError:
                return False
        self._acknowledged.add(item)
        return True

    async def _has_all(self, machine: Machine) -> bool:
        async with machine.client() as client:
            entry = await client.state.get("shop", "sales")
        return entry is not None and self._acknowledged <= {*entry.value}

    async def _is_fresh(self, machine: Machine) -> bool:
        async with machine.client() as client:
            ends_s = (await client.status()).security.certificate_ends_s
        return ends_s > time.time() + (self._day + _FRESH_DAYS) * 86_400


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--years", type=int, default=5)
    years = parser.parse_args().years
    enclose(sys.argv[1:], module="tests.hosts.years")
    if ENCLOSED not in os.environ or not (shutil.which("ip") and shutil.which("cc")):
        print("stepped down: the five years are left out, because they need namespaces, ip and a C compiler")
        return
    folder = Path(tempfile.mkdtemp(prefix="years-", dir="/var/tmp"))  # a node treats a tmpfs as ephemeral
    print(f"if this run fails, its logs stay in {folder}")
    asyncio.run(Years(folder).run(years))
    shutil.rmtree(folder)


if __name__ == "__main__":
    main()
