"""A generated service follows the manual on three nodes: a new field, a rollback, the field again, and a restore.

Run by `make e2e`. Jobs book bills by nested calls throughout. A line that ends with a release's name belongs to it.

The manual asks for a named nested call in work that a new field may interrupt. The bills of the first deployment have
such a name. The later ones have none, so that their ids depend on the field that the rollback ignores.
"""

import asyncio
import contextlib
import itertools
import os
import re
import shlex
import sys

import pytest

from crdtmesh.sdk import Client
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import Nodes, linked
from tests.sdks.toolchains import require, run

PYTHON = """
from dataclasses import dataclass

@dataclass
class Bill:
    number: int
    name: str
    tip: int = 0  # faulty fixed

@system.actor("ledger", state=dict)
class Ledger:
    @action
    def book(self, ctx: Context, bill: dict) -> None:
        ctx.state.setdefault("numbers", []).append(bill["number"])

@system.actor("cashier")
class Cashier:
    @action
    async def charge(self, ctx: Context, bill: Bill) -> None:
        await ctx.actor("inn", "ledger", operation_id=bill.name).book(bill)
        assert not bill.tip  # faulty
"""
GO = """
type bill struct {
    Number int `json:"number"`
    Name string `json:"name"`
    Tip int `json:"tip"` // faulty fixed
}
type booked struct { Numbers []int `json:"numbers"` }

var ledger = crdtmesh.NewActor("ledger", crdtmesh.Own[booked]).
    Handle("book", func(_ context.Context, state *crdtmesh.Opaque[booked], next bill) error {
        state.Value.Numbers = append(state.Value.Numbers, next.Number)
        return nil
    })

var cashier = crdtmesh.NewActor("cashier", crdtmesh.Stateless).
    Handle("charge", func(ctx context.Context, _ *crdtmesh.None, next bill) error {
        turn := crdtmesh.TurnOf(ctx)
        err := turn.Call(ctx, turn.Actor("ledger"), "book", next, nil, crdtmesh.WithOperationID(next.Name))
        if next.Tip > 0 { panic("a tip") } // faulty
        return err
    })
"""
TYPESCRIPT = """
import { opaque, Stateless } from 'crdtmesh'

const Bill = z.object({
  number: z.int(),
  name: z.string(),
  tip: z.int().default(0), // faulty fixed
})
export const ledger = actor('ledger', opaque(() => ({ numbers: [] as number[] })), {
  book: validated(Bill, (state, bill) => { state.value.numbers.push(bill.number) }),
})
export const cashier = actor('cashier', Stateless, {
  charge: validated(Bill, async (_, bill, turn) => {
    await turn.call('ledger', 'book', bill, { operationId: bill.name })
    if (bill.tip) throw new Error('a tip') // faulty
  }),
})
"""
# The file with the actors, their source, and the commands that build and run a host.
LANGUAGES = {
    "python": ("inn/actors.py", PYTHON, "true", f"{sys.executable} -m crdtmesh.sdk.host inn.actors:system"),
    "go": ("actors.go", GO, "go build", "./inn"),
    "typescript": ("src/actors.ts", TYPESCRIPT, "npm run build", "node dist/main.js"),
}


class Service:
    """A project of `crdtmesh new` with two further actors, its host, and the numbers of its acknowledged bills."""

    def __init__(self, language, folder):
        run("crdtmesh", "new", "inn", "--language", language, folder=folder)
        self.project = folder / "inn"
        name, self._source, self._build, self._command = LANGUAGES[language]
        self._actors = self.project / name
        self._generated = self._actors.read_text()
        for main in [*self.project.glob("main.go"), *self.project.glob("src/main.ts")]:
            main.write_text(re.sub(r"newGuests\(\)|guests", r"\g<0>, ledger, cashier", main.read_text()))
        if language == "typescript":
            run("npm", "install", "--prefer-offline", "--no-audit", folder=self.project)
        self.hosts = []
        self.submitted = []
        self._numbers = itertools.count()

    async def deploy(self, release, node, client):
        """Starts the new host, and then stops the old one."""
        lines = [each for each in self._source.splitlines() if "faulty" not in each or release in each]
        self._actors.write_text(self._generated + "\n".join(lines))
        await asyncio.to_thread(run, *self._build.split(), folder=self.project)
        variables = os.environ | {"CRDTMESH_ENDPOINT": node.grpc}
        self.hosts.append(await asyncio.create_subprocess_exec(*self._command.split(), cwd=self.project, env=variables))

        async def has_registered():
            return len(self.hosts) == (await client.status()).hosts

        assert await eventually(has_registered)
        while self.hosts[1:]:
            self.hosts[0].terminate()
            await self.hosts.pop(0).wait()

    async def charge(self, client, **fields):
        number = next(self._numbers)
        await client.submit("inn", "cashier", "charge", {"number": number, "name": "", **fields})
        self.submitted.append(number)

    @contextlib.asynccontextmanager
    async def load(self, client, **fields):
        has_ended = asyncio.Event()

        async def submit():
            while not has_ended.is_set():
                await self.charge(client, **fields)
                await asyncio.sleep(0.1)

        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(submit())
            yield
            has_ended.set()

    async def check_ledger(self, client):
        async def has_finished():
            return not await client.kept_calls()

        assert await eventually(has_finished), await client.kept_calls()
        ledger = await client.state.get("inn", "ledger", "LWWRegister", read="majority")
        assert self.submitted == sorted(ledger.value["numbers"])


async def command(*arguments, endpoint=""):
    done = await crdtmesh(*map(str, arguments), endpoint=endpoint)
    assert 0 == done.code, done.err
    return done.out


async def release_and_roll_back(service, node, client):
    async def dead_letters():
        return [call.id for call in await client.kept_calls() if call.phase == "given up"]

    async def remedy():
        return re.search(r"crdtmesh (calls ignore-field .*)", "\n".join((await client.status()).warnings))

    await service.deploy("first", node, client)
    async with service.load(client, name="book"):
        await service.deploy("faulty", node, client)
    await service.check_ledger(client)
    async with service.load(client, tip=1):
        assert await eventually(dead_letters)
        await service.deploy("first", node, client)
        printed = await eventually(remedy)
    await client.retry_calls(*await dead_letters())
    await command(*shlex.split(printed[1]), endpoint=node.grpc)
    await service.check_ledger(client)
    async with service.load(client, tip=1):
        await service.deploy("fixed", node, client)
    await service.check_ledger(client)


async def restore(service, nodes, client):
    backup, cluster = nodes.folder / "night.backup", f"--cluster={nodes.cluster}"
    await command("backup", backup, cluster, "--name=a", f"--data-dir={nodes.folder / 'a'}")
    await service.charge(client, tip=1)
    await service.check_ledger(client)
    service.submitted.pop()  # the backup lacks it
    await asyncio.gather(*(node.stop() for node in nodes.started))
    for node in nodes.started:
        data = nodes.folder / node.name
        data.rename(data.with_suffix(".old"))
        await command("restore", backup, cluster, f"--name={node.name}", f"--data-dir={data}")
    await asyncio.gather(*(node.start() for node in nodes.started))
    assert await eventually(lambda: linked(nodes.started))


@pytest.mark.parametrize("language", LANGUAGES)
async def test_ledger_has_each_bill_once_after_releases_a_rollback_and_a_restore(language, tmp_path):
    if language != "python":
        require("go" if language == "go" else "npm")
    service, nodes = Service(language, tmp_path), Nodes(tmp_path)
    try:
        node = await nodes.start("a")
        for name in "bc":
            await nodes.start(name, join=node)
        assert await eventually(lambda: linked(nodes.started))
        async with Client(node.grpc) as client:
            await release_and_roll_back(service, node, client)
            await restore(service, nodes, client)

            async def has_host():
                return (await client.status()).hosts

            assert await eventually(has_host)
            await service.charge(client, tip=1)
            await service.check_ledger(client)
    finally:
        for host in service.hosts:
            with contextlib.suppress(ProcessLookupError):
                host.kill()
            await host.wait()
        await nodes.kill()
