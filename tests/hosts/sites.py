"""Three shops report their sales to an office of three nodes: `python -m tests.hosts.sites`.

Each shop has a slow line. The lines fail while replies are in flight, nodes are killed on both sides, a token is
rotated, and an office node is first partitioned and then revoked. The office's ledger must equal the shops' sales.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import random
import secrets
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Final

from crdtmesh.sdk.errors import CallError
from tests.e2e.cli import eventually
from tests.hosts.enclosure import ENCLOSED, enclose
from tests.hosts.lan import Lan, Machine

_IDENTITY: Final = ".config/crdtmesh/crdtmesh"
_TIMEOUT_S: Final = 180.0
_SLOW_LINE: Final = "tc qdisc add dev eth0 root tbf rate 256kbit burst 8kb latency 2s"


class Chain:
    """The office and its shops. `sales` is how many sales each shop makes in each step."""

    def __init__(self, folder: Path, sales: int) -> None:
        self._lan = Lan(folder)
        self._office = [Machine(self._lan, name) for name in ("head", "second", "third")]
        self._shops = [Machine(self._lan, name) for name in ("north", "south", "west")]
        self._sales = sales
        self._sold = 0
        self._addresses: dict[Machine, str] = {}
        for number, machine in enumerate([*self._office, *self._shops], 10):
            machine.get_address(number)
            self._addresses[machine] = f"10.7.0.{number}"
            shutil.copyfile(Path(__file__).with_name("site_actors.py"), machine.home / "site_actors.py")

    async def run(self) -> None:
        await self._set_up()
        for step in (self._sell, self._lose_replies, self._kill_nodes, self._rotate_token, self._lose_office_node):
            await step()
            await self._check(step.__name__.strip("_").replace("_", " "))
        await asyncio.gather(*(machine.cut_power() for machine in self._addresses))

    async def _set_up(self) -> None:
        head, *others = self._office
        for machine in self._office:
            (machine.home / "crdtmesh.toml").write_text('api_bind = "0.0.0.0"\nactors = "site_actors:office"\n')
        await head.run("certs", "init")
        await head.run("certs", "issue")
        head.command = ["up", "--bind", "0.0.0.0"]
        await head.boot()
        invitation = (await head.run("invite", "--uses", "2"))["token"]
        for machine in others:
            machine.command = (await machine.run("join", invitation))["up"].split()[1:]
        # The shops prefer the node that will be lost.
        remote = ",".join(f"tls:{self._addresses[machine]}:9980" for machine in reversed(self._office))
        for shop in self._shops:
            (shop.home / "remote").mkdir()
            shutil.copyfile(head.home / _IDENTITY / "authority.pem", shop.home / "remote/office.pem")
            await self._issue_token(shop)
            shop.command = [
                "up",
                "--actors",
                "site_actors:shop",
                "--remote-dir",
                "remote",
                "--remote",
                f"office={remote}",
            ]
            _run(shop, _SLOW_LINE)
        await asyncio.gather(*(machine.boot() for machine in (*others, *self._shops)))
        assert await eventually(partial(_has_voters, head, 3), timeout_s=_TIMEOUT_S)

    async def _issue_token(self, shop: Machine, *options: str) -> None:
        issued = await self._office[0].run("tokens", "issue", shop.name, "--role", "caller", *options)
        self._copy_tokens()
        (shop.home / "remote/office.token").write_text(issued["token"])

    def _copy_tokens(self) -> None:
        head, *others = self._office
        for machine in others:
            shutil.copy(head.home / _IDENTITY / "tokens.json", machine.home / _IDENTITY)

    async def _sell(self) -> None:
        async def sell_at(shop: Machine) -> None:
            async with shop.client() as client:
                for number in range(self._sales):
                    # One sale exceeds the window, and takes ten seconds of the line.
                    note = secrets.token_hex(160_000 if not self._sold and not number else 500)
                    sale = {"cents": random.randrange(1, 10_000), "note": note}
                    self._sold += sale["cents"]
                    await _retried(partial(client.invoke, "shop", "till", "sell", sale, operation_id=note[:32]))

        await asyncio.gather(*map(sell_at, self._shops))

    async def _lose_replies(self) -> None:
        """The office books sales while nothing reaches the shops, and then forgets their operation ids."""
        booked = await _total(self._office[0], "office", "ledger")
        self._route("add", self._office, self._shops)
        await self._sell()

        async def has_booked_more() -> bool:
            return await _total(self._office[0], "office", "ledger") > booked

        assert await eventually(has_booked_more, timeout_s=_TIMEOUT_S), "no call was in flight"
        await self._shops[0].cut_power()
        self._lan.go_to(1)
        await self._shops[0].boot()
        self._route("del", self._office, self._shops)

    async def _kill_nodes(self) -> None:
        for shop, receiver in zip(self._shops, self._office, strict=True):
            await self._sell()
            await asyncio.gather(shop.cut_power(), receiver.cut_power())
            await asyncio.gather(shop.boot(), receiver.boot())

    async def _rotate_token(self) -> None:
        shop = self._shops[1]
        await asyncio.gather(self._sell(), self._issue_token(shop, "--rotate"))
        await self._office[0].run("tokens", "revoke", shop.name, "--old")
        self._copy_tokens()
        await self._sell()

    async def _lose_office_node(self) -> None:
        *rest, lost = self._office
        for shop in self._shops:  # so that it connects to that node
            await shop.cut_power()
        await asyncio.gather(*(shop.boot() for shop in self._shops))
        self._route("add", [lost], rest)
        await self._sell()
        await self._check("partition an office node")
        self._route("del", [lost], rest)
        assert await eventually(partial(_has_voters, lost, 3), timeout_s=_TIMEOUT_S)
        await rest[0].run("members", "revoke", lost.name)
        await self._shops[0].cut_power()
        await self._shops[0].boot()
        await self._sell()

    def _route(self, verb: str, sources: list[Machine], targets: list[Machine]) -> None:
        """Adds or deletes the routes that drop all packets from some machines to others."""
        for source in sources:
            for target in targets:
                _run(source, f"ip route {verb} blackhole {self._addresses[target]}")

    async def _check(self, step: str) -> None:
        for shop in self._shops:
            is_drained = await eventually(partial(_is_drained, shop), timeout_s=_TIMEOUT_S)
            assert is_drained, f"{step}: {shop.name} still has calls or dead letters"
        sold = sum([await _total(shop, "shop", "till") for shop in self._shops])
        booked = await _total(self._office[0], "office", "ledger")
        assert self._sold == sold == booked, f"{step}: {self._sold} acknowledged, {sold} sold, {booked} booked"
        print(f"{step}: {booked} cents sold and booked", flush=True)


def _run(machine: Machine, command: str) -> None:
    subprocess.run(["ip", "netns", "exec", machine.name, *command.split()], check=True)


async def _retried(call: Callable[[], Awaitable[int]]) -> int:
    async with asyncio.timeout(_TIMEOUT_S):
        while True:
            with contextlib.suppress(CallError):
                return await call()
            await asyncio.sleep(0.5)


async def _total(machine: Machine, system: str, actor: str) -> int:
    async with machine.client() as client:
        return await _retried(partial(client.invoke, system, actor, "total"))


async def _is_drained(shop: Machine) -> bool:
    async with shop.client() as client:
        return not await client.kept_calls(limit=1)


async def _has_voters(machine: Machine, count: int) -> bool:
    async with machine.client() as client:
        majority = (await client.status()).majority
    return len(majority.voters) == count and not majority.missing


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--sales", type=int, default=400, help="sales of each shop in each step")
    sales = parser.parse_args().sales
    enclose(sys.argv[1:], module="tests.hosts.sites")
    if ENCLOSED not in os.environ or not all(map(shutil.which, ("ip", "tc", "cc"))):
        print("stepped down: the shops are left out, because they need namespaces, ip, tc and a C compiler")
        return
    folder = Path(tempfile.mkdtemp(prefix="sites-", dir="/var/tmp"))  # a node treats a tmpfs as ephemeral
    print(f"if this run fails, its logs stay in {folder}", flush=True)
    asyncio.run(Chain(folder, sales).run())
    shutil.rmtree(folder)


if __name__ == "__main__":
    main()
