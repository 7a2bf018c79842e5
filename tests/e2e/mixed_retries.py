"""Tasks are retried throughout an upgrade with a rollback, and their requested work runs once. `make e2e` runs it.

Each order's task requests a call, a job, a message and a named call, and its forward fails until the end.
"""

import asyncio
from collections import Counter

from crdtmesh.sdk import Client
from crdtmesh.trial.local_node import LocalNode
from crdtmesh.version import __version__
from crdtmesh.wire.gen.crdtmesh.v1.cluster_pb2 import StatusRequest
from tests.e2e.cli import eventually
from tests.e2e.conftest import hosted, linked
from tests.interop.released import PREVIOUS, unpack

ACTORS = """
import os
from datetime import UTC, datetime
from crdtmesh.sdk import Context, Retry, System, action, listens
system = System("shop")

@system.actor("front", unnamed=True)
class Front:
    @action(retry=Retry(attempts=1000, backoff=3, max_backoff=3))
    def order(self, ctx: Context, name: str):
        ctx.effect("worker", "note", f"{name} call", keep=True)
        ctx.submit("worker", "note", f"{name} job")
        ctx.effect("worker", "note", "reminder", at=datetime(2090, 1, 1, tzinfo=UTC), call_id=name)
        ctx.broadcast("orders", f"{name} message", keep=True, answers="answered")
        return ctx.forward("gate", "enter")
    @action
    def answered(self, ctx: Context, receipt: str) -> None:
        ctx.effect("worker", "note", receipt.strip(), keep=True)

@system.actor("gate", concurrent=True)
class Gate:
    @action
    def enter(self, ctx: Context, name: str) -> None:
        assert os.path.exists(os.environ["GATE"])
        ctx.effect("worker", "note", f"{name} end", keep=True)

@system.actor("billing", state=dict)
class Billing:
    @listens("orders")
    def bill(self, ctx: Context, text: str) -> str:
        return text.ljust(400)

@system.actor("worker")
class Worker:  # stateless, so that no deduplication window hides a second copy
    @action
    def note(self, ctx: Context, text: str) -> None:
        with open(os.environ["LEDGER"], "a") as ledger:
            ledger.write(text + "\\n")
"""


async def place_orders(nodes, orders):
    assert await eventually(lambda: linked(nodes), timeout_s=60)
    assert await eventually(lambda: hosted(nodes), timeout_s=60)
    for node in nodes:
        async with Client(node.grpc, timeout=30) as client:
            for start in (client.send, client.submit):
                orders.append(f"o{len(orders)}")
                await start("shop", orders[-1], "order", orders[-1], parent="front", delay=0)
    await asyncio.sleep(4)  # longer than the backoff, so that each task runs at this stage


async def has_only_reminders(node, count):
    async with Client(node.grpc, timeout=30) as client:
        return ["reminder"] * count == [call.argument for call in await client.kept_calls()]


async def test_requested_work_runs_once_across_an_upgrade_and_a_rollback(nodes):
    folder, cluster, orders = nodes.folder, nodes.started, []
    current = {"PYTHONPATH": str(folder), "GATE": str(folder / "gate"), "LEDGER": str(folder / "ledger")}
    older = {**current, **unpack(folder / "release", PREVIOUS)}
    for place in (folder, folder / "release"):
        (place / "order_actors.py").write_text(ACTORS)
    cluster += [
        LocalNode(name, folder, cluster=nodes.cluster, environment=older, start_timeout_s=120) for name in "abc"
    ]
    for node in cluster:
        seeds = [f"--join={other.gossip}" for other in cluster if other is not node]
        node.arguments = ("--discovery=static", "--expected-nodes=3", "--actors=order_actors:system", *seeds)
    await asyncio.gather(*(node.start() for node in cluster))
    await place_orders(cluster, orders)

    a, b, c = cluster
    for node, release in ((a, current), (b, current), (a, older), (a, current), (c, current)):
        await node.stop()
        node._environment.update(release)
        await node.start()
        async with Client(node.grpc) as client:
            status = await client.unary("Cluster.Status", StatusRequest(), None)
        assert (release is current) == (status.version == __version__), "the node runs the wrong release"
        await place_orders(cluster, orders)
    (folder / "gate").touch()

    assert await eventually(lambda: has_only_reminders(a, len(orders)), timeout_s=60)
    expected = Counter(f"{name} {way}" for name in orders for way in ("call", "job", "message", "end"))
    assert expected == Counter((folder / "ledger").read_text().splitlines())
