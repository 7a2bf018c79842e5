"""Each SDK and a second site fetch a large reply over a slow line: `python -m tests.hosts.slow_lines`.

They know the office only by its name, which is unknown at first and later gets another address. In the end the office
vanishes in the middle of a reply, which they must notice long before their calls time out.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

from tests.hosts.enclosure import ENCLOSED, enclose
from tests.hosts.lan import Lan, Machine
from tests.sdks.programs import install_package, make_go_module
from tests.sdks.toolchains import run

# Two addresses turn on the clients' search for a node that responds.
_ADDRESSES: Final = ("tls:office.test:9980", "tls:spare.test:9980")
_TIMEOUT_S: Final = 150
_NOTICED_S_MAX: Final = 30

# For each line `SIZE SECONDS` of its input, a program fetches a reply, and prints its size or the error.
_IN_PYTHON: Final = """
import sys
from crdtmesh.sdk import CallError
from crdtmesh.sdk.sync import Client

with Client(*sys.argv[1:]) as client:
    for line in sys.stdin:
        size, seconds = map(int, line.split())
        try:
            print(len(client.invoke("office", "prices", "fetch", size, timeout=seconds)), flush=True)
        except CallError as error:
            print(error.code, error, flush=True)
"""

_IN_TYPESCRIPT: Final = """
import { readFileSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { connect } from 'crdtmesh'

const authority = readFileSync(process.env.CRDTMESH_AUTHORITY)
const mesh = connect({ addresses: process.argv.slice(2), token: process.env.CRDTMESH_TOKEN, authority })
for await (const line of createInterface(process.stdin)) {
  const [size, timeout] = line.split(' ').map(Number)
  const call = mesh.actor('office/prices', { timeout }).fetch(size)
  console.log(await call.then((reply) => `${reply.length}`, (error) => `${error.code} ${error.message}`))
}
"""

_IN_GO: Final = """package main

import (
	"context"
	"crypto/x509"
	"fmt"
	"os"
	"time"

	. "example.com/crdtmesh"
)

var mesh *Mesh

func fetch(size int, timeout time.Duration) (reply string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if mesh == nil {
		authority := x509.NewCertPool()
		text, _ := os.ReadFile(os.Getenv("CRDTMESH_AUTHORITY"))
		authority.AppendCertsFromPEM(text)
		if mesh, err = Connect(ctx, At(os.Args[1:]...), WithToken(os.Getenv("CRDTMESH_TOKEN"), authority)); err != nil {
			return "", err
		}
	}
	return Call[string](ctx, mesh.Actor("office", "prices"), "fetch", size)
}

func main() {
	for {
		var size, seconds int
		if _, err := fmt.Scan(&size, &seconds); err != nil {
			return
		}
		if reply, err := fetch(size, time.Duration(seconds)*time.Second); err != nil {
			fmt.Println(CodeOf(err), err)
		} else {
			fmt.Println(len(reply))
		}
	}
}
"""


class Callers:
    """The office, and one machine for each kind of caller."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._lan = Lan(folder)
        self._office = Machine(self._lan, "office")
        self._machines = {name: Machine(self._lan, name) for name in ("python", "go", "typescript", "site")}
        self._programs: dict[str, asyncio.subprocess.Process] = {}
        for name, text in {"hosts": "", "nsswitch.conf": "hosts: files\n"}.items():
            (folder / name).write_text(text)
            subprocess.run(["mount", "--bind", folder / name, f"/etc/{name}"], check=True)  # only in the enclosure

    async def run(self, size: int, line: str) -> None:
        await self._set_up()
        for error in await self._fetch(1, timeout_s=3):
            assert any(words in error for words in ("can't be resolved", "no such host", "ENOTFOUND")), error
        await self._move_office(10)

        self._slow_down(line)
        assert {str(size)} == await self._fetch(size)

        asyncio.get_running_loop().call_later(2, self._office.drop_address)
        async with asyncio.timeout(_NOTICED_S_MAX):
            assert str(size) not in await self._fetch(size)
        await self._move_office(11)

        for program in self._programs.values():
            program.kill()
            await program.wait()
        await asyncio.gather(self._office.cut_power(), self._machines["site"].cut_power())

    async def _set_up(self) -> None:
        office, site = self._office, self._machines["site"]
        shutil.copy(Path(__file__).with_name("site_actors.py"), office.home)
        await office.run("certs", "init")
        await office.run("certs", "issue")
        token = (await office.run("tokens", "issue", "shop", "--role", "client"))["token"]
        authority = shutil.copy(office.home / ".config/crdtmesh/crdtmesh/authority.pem", site.home / "office.pem")
        (site.home / "office.token").write_text(token)
        office.command = ["up", "--api-bind", "0.0.0.0", "--actors", "site_actors:office"]
        site.command = ["up", "--remote-dir", ".", "--remote", f"office={_ADDRESSES[0]}"]
        await asyncio.gather(office.boot(), site.boot())
        commands = {
            "python": (sys.executable, "-c", _IN_PYTHON, *_ADDRESSES),
            "go": (self._folder / "go-program/fetch", *_ADDRESSES),
            "typescript": ("node", self._folder / "fetch.js", *_ADDRESSES),
            "site": (sys.executable, "-c", _IN_PYTHON, "127.0.0.1:9980"),
        }
        variables = {**os.environ, "CRDTMESH_TOKEN": token, "CRDTMESH_AUTHORITY": str(authority)}
        for number, (name, command) in enumerate(commands.items(), 20):
            self._machines[name].get_address(number)
            self._programs[name] = await asyncio.create_subprocess_exec(
                "ip", "netns", "exec", name, *command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=variables
            )

    def _slow_down(self, line: str) -> None:
        for name in self._machines:
            subprocess.run(f"tc qdisc add dev {name} root tbf burst 8kb {line}".split(), check=True)

    async def _move_office(self, number: int) -> None:
        self._office.get_address(number)
        self._office.ip("route change 10.7.0.0/24 dev eth0 congctl cubic")  # unlike BBR, it fills the line's buffer
        (self._folder / "hosts").write_text(f"10.7.0.{number} office.test spare.test\n")
        for _ in range(20):
            if await self._fetch(1, timeout_s=10) == {"1"}:
                return
            await asyncio.sleep(2)
        raise AssertionError("the office was not found at its new address")

    async def _fetch(self, size: int, *, timeout_s: int = _TIMEOUT_S) -> set[str]:
        """Makes one call in each program, and returns their outputs."""
        started_s = time.monotonic()

        async def fetch(name: str) -> str:
            program = self._programs[name]
            program.stdin.write(f"{size} {timeout_s}\n".encode())
            output = (await program.stdout.readline()).decode().strip()
            print(f"{name}, after {time.monotonic() - started_s:.0f} s: {output}", flush=True)
            return output

        return set(await asyncio.gather(*map(fetch, self._programs)))


def _build(folder: Path) -> None:
    install_package(folder)
    (folder / "fetch.js").write_text(_IN_TYPESCRIPT)
    module = folder / "go-program"
    module.mkdir()
    make_go_module(module)
    (module / "main.go").write_text(_IN_GO)
    run("go", "build", "-o", "fetch", "main.go", folder=module)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--size", type=int, default=1_500_000, help="of the reply, in bytes")
    parser.add_argument("--line", default="rate 256kbit latency 2s", help="as the options of tc-tbf")
    parser.add_argument("--folder", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if ENCLOSED in os.environ:
        print(f"if this run fails, its logs stay in {options.folder}")
        asyncio.run(Callers(options.folder).run(options.size, options.line))
        shutil.rmtree(options.folder)
        return
    if all(map(shutil.which, ("ip", "tc", "cc", "go", "npm"))):
        folder = tempfile.mkdtemp(prefix="lines-", dir="/var/tmp")  # a node treats a tmpfs as ephemeral
        _build(Path(folder))  # first, because the enclosure has no network
        enclose([*sys.argv[1:], "--folder", folder], module="tests.hosts.slow_lines")
        shutil.rmtree(folder)
    print("stepped down: the slow lines are left out, because they need namespaces, ip, tc, a C compiler, Go and npm")


if __name__ == "__main__":
    main()
