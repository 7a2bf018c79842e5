"""A node in memory whose application is replaced by other releases, with every reader of its states."""

import contextlib
import json
import sqlite3
from dataclasses import asdict, is_dataclass

from crdtmesh.edge.grpc_api.hosts.host_stream import HostStream
from crdtmesh.mirror.mirror import Mirror
from crdtmesh.sdk import Context, System, action
from crdtmesh.sdk.actors.schemas.release_check import ReleaseCheck
from crdtmesh.sdk.client.migration import Migration
from crdtmesh.sdk.client.releases import release_pages
from crdtmesh.sdk.host.calls import HostCalls
from crdtmesh.sdk.host.host_session import registration
from crdtmesh.sdk.sql.sql_tables import SqlTables
from crdtmesh.sdk.transport import in_process
from crdtmesh.testing.system import kit
from crdtmesh.testing.system.node import Clock, MemoryNode


def release(state, name="cart", **options):
    """Returns a release with one template, whose action `put` sets fields, and `show` returns the state."""
    system = System("shop")

    @system.actor(name, unnamed=True, state=state, **options)
    class Cart:
        @action
        def put(self, ctx: Context, fields: dict) -> None:
            for field, value in fields.items():
                setattr(ctx.state, field, value)

        @action
        def show(self, ctx: Context):
            return ctx.state

    return system


def plain(value):
    return json.loads(json.dumps(asdict(value) if is_dataclass(value) else value, default=str))


class Deployment:
    def __init__(self, node, address, client):
        self.node, self.client = node, client
        self._address = address
        self.hosts = contextlib.AsyncExitStack()

    async def deploy(self, system, *, replaces=True):
        if replaces:
            await self.hosts.aclose()
        await self.hosts.enter_async_context(kit._hosting(system, self.node, HostCalls(self._address)))
        await self.client.settle()

    async def call(self, name, action, argument=None, parent="cart"):
        return await self.client.invoke("shop", name, action, argument, parent=parent)

    async def put(self, name, parent="cart", **fields):
        await self.call(name, "put", fields, parent)

    async def stored(self, name, parent="cart"):
        return (await self.client.state.get("shop", name, "LWWRegister", parent=parent)).value

    async def migrate(self, name="", drop=(), *, is_dry_run=False):
        """Returns the finished migration, with `failures` by the name of the instance."""
        failures = {}
        migration = Migration(
            self.client,
            "shop",
            drop,
            is_dry_run=is_dry_run,
            failed=lambda name, _, reason: failures.update({name: reason}),
            progressed=lambda _: None,
        )
        for actor in await migration.select(name):
            await migration.run(actor)
        migration.failures = failures
        return migration

    async def check(self, system):
        check = ReleaseCheck(system)
        async for page in release_pages(self.client, registration(system)):
            for item in page.items:
                check.check(item)
        return check

    async def mirrored(self, query, path=":memory:"):
        """Returns the rows of a query on a new mirror, and the number of outdated states."""
        with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as database:
            mirror = Mirror(self.client, "shop", "", SqlTables(database), decoded=None)
            await mirror.fill()
            database.row_factory = sqlite3.Row
            return [dict(row) for row in database.execute(query)], len(mirror.outdated)


@contextlib.asynccontextmanager
async def deployment(system):
    clock = Clock(1_800_000_000_000)
    node = MemoryNode("shop", clock, HostStream)
    with contextlib.closing(node.engine), in_process.listening(node.connect) as address:
        async with kit.SystemKit(address, node, clock, 30) as client:
            made = Deployment(node, address, client)
            try:
                await made.deploy(system)
                yield made
            finally:
                await made.hosts.aclose()
