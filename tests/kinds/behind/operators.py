"""Rows for releases and for the commands of operators."""

from crdtmesh.common.entry_keys import IGNORED_FIELDS_PREFIX, MESH_SYSTEM
from crdtmesh.crdts import Operation
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.announcements import announcement, entry_key
from crdtmesh.runtime.turns.deduplication import site_receipts
from crdtmesh.sdk import System
from crdtmesh.sdk.client.releases import release_pages
from crdtmesh.sdk.errors import CallError, error_for
from crdtmesh.sdk.host.host_session import registration
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, cluster_pb2, kept_calls_pb2
from tests.applications.machines import outcome
from tests.kinds.behind.actors import SHOP, Counts, system
from tests.kinds.behind.cell import Cell
from tests.kinds.behind.duties import Projection


class RebuildOfAProjection(Projection):
    async def act(self, client):
        request = actors_pb2.RebuildRequest(actor={"system": SHOP, "name": self.name})
        return (await client.unary("Actors.RebuildProjection", request, None)).pending


class CheckOfARelease(Cell):
    async def missed(self, client):
        await self.call(client, "cart")

    async def act(self, client):
        pages = release_pages(client, registration(system))
        return self.name in [item.actor.name async for page in pages for item in page.items]


class RegistrationOfARename(Cell):
    """The actor gets its first state under the old name during the absence."""

    async def missed(self, client):
        await client.counter(self.name, "old").increment()

    async def act(self, client):
        renamed = System(self.name)
        renamed.actor("new", state="PNCounter", was="old")(Counts)
        return (await client.unary("Actors.Register", registration(renamed), None)).status.status

    async def after(self, client):
        return await client.counter(self.name, "new").get()


class ForgettingASiteAgain(Cell):
    async def missed(self, client):
        await client.unary("Actors.ForgetSite", kept_calls_pb2.ForgetSiteRequest(name=self.name), None)

    act = missed

    async def after(self, client):
        return site_receipts._generations(self.story.office_replica)[site_receipts.short_hash(self.name)]


class UndoingANewlyIgnoredField(Cell):
    @property
    def key(self):
        return EntryKey(MESH_SYSTEM, f"{IGNORED_FIELDS_PREFIX}{SHOP}\x1f{self.name}\x1fpay", "ORSet")

    async def missed(self, client):
        self.story.office_replica.update(self.key, [Operation("add", ("tip",))], ticket=None, wall_ms=0)

    async def act(self, client):
        request = kept_calls_pb2.IgnoreFieldRequest(system=SHOP, actor=self.name, action="pay", field="tip", undo=True)
        await client.unary("Actors.IgnoreField", request, None)

    async def after(self, client):
        return self.story.office_replica.read(self.key) is None


class RemovalOfANewMember(Cell):
    async def missed(self, client):
        self.story.office_replica.update(entry_key(self.name), [announcement(bytes(8), [])], ticket=None, wall_ms=0)

    async def act(self, client):
        await client.remove_member(self.name)

    async def after(self, client):
        return self.story.office_replica.read(entry_key(self.name)) is None


class SearchForNewlyStrandedStock(Cell):
    async def missed(self, client):
        lost_run = self.name[-16:].encode().hex()
        operations = [Operation("increment", (1,)), Operation("transfer", (lost_run, 1))]
        await client.state.update(SHOP, self.name, "BoundedCounter", operations)

    async def act(self, client):
        response = await outcome(client.unary("Cluster.Reclaim", cluster_pb2.ReclaimRequest(dry_run=True), None))
        # It reads all data from a majority, which can time out on these links. It reports that as an invalid request.
        if "too few respond" in str(response):
            raise error_for("timeout", str(response), response.outcome)
        if isinstance(response, CallError):
            raise response
        if response.awaited:  # it says that it cannot decide without these members
            raise error_for("timeout", str(response.awaited), "not_applied")
        return self.name in [each.key for each in response.counters]
