"""Each kind of write goes to a node throughout its shutdown. If it is acknowledged, its effect survives."""

import asyncio
import importlib
import pkgutil
from typing import NamedTuple

import pytest

from crdtmesh.replication.replica import Replica
from crdtmesh.sdk import CallError, Client
from crdtmesh.wire.gen.crdtmesh import v1
from tests.kinds import writes
from tests.kinds.actors import simulate
from tests.kinds.writes import PERIOD_S, RUNS, SHOP, WRITES

SERVICES = {"application": ("State.", "Streams.", "Actors.", "ActorHost."), "operator": ("Cluster.",)}
WITHOUT_DURABLE_EFFECT = {
    *("State.Select", "State.AwaitSelect", "State.Tables", "Streams.List"),
    *("State.Get", "State.List", "State.Watch", "State.FlushWatch", "Streams.Read", "Streams.Follow"),
    *("Actors.Subscribe", "Actors.Probe", "Actors.List", "Actors.History", "Actors.Calls", "Actors.KeptCalls"),
    *("Actors.FindWork", "Actors.CheckRelease", "Pages.List"),
    *("Cluster.Members", "Cluster.Status", "Cluster.Sync", "Cluster.Explain", "Cluster.Changes"),
    "Actors.Register",  # a registration ends with its node
    "Tickets.Issue",  # a ticket is signed, and not stored
    *("Multiplex.Unary", "Shortcuts.Open"),  # these carry the other methods
}
NOT_SENT = {
    "Cluster.Leave",  # it is the shutdown
    "Cluster.Revoke",  # its response names the nodes that lack the records, and simulated nodes have no certificates
    *("Pages.Invite", "Pages.Revoke"),  # simulated nodes have no page, and no file of revocations
}

# Seconds since the shutdown began. A call is in flight for the first half second. A leaving node loses its links
# after about a second, and exits after about three.
CALL_ENDS_S = 0.5
BEFORE_S, DURING_CALL_S = -1.0, 0.25
MOMENTS_S = (BEFORE_S, -0.001, DURING_CALL_S, 0.51, 0.55, 1.0, 1.4, 2.5)


class Mesh(NamedTuple):
    """A client and the replica of a node that stays."""

    client: Client
    replica: Replica


class Attempt:
    """One write at one moment."""

    def __init__(self, write, number, mesh):
        self.write = write
        self.at_s = MOMENTS_S[number]
        self.steps = write(mesh, f"{write.__name__}-{number}")
        self.error = None

    async def prepare(self):
        self._request = await anext(self.steps)

    async def send(self, client):
        await asyncio.sleep(self.at_s - BEFORE_S)
        try:
            await asyncio.wait_for(self._request(client), 5)
        except (CallError, TimeoutError, writes.NothingDone) as error:
            self.error = error

    async def problem(self):
        if self.error is None:
            return "" if await anext(self.steps) else "was acknowledged and lost"
        is_spawn = self.write in (writes.spawn, writes.spawn_subscriber)
        must_succeed = self.at_s <= (DURING_CALL_S if is_spawn else BEFORE_S)
        return f"failed with {self.error!r}" if must_succeed else ""


def test_each_grpc_method_is_sent_or_has_no_durable_effect():
    names = [each.name for each in pkgutil.iter_modules(v1.__path__) if each.name.endswith("_pb2")]
    files = [importlib.import_module(f"{v1.__name__}.{name}").DESCRIPTOR for name in names]
    services = [service for file in files for service in file.services_by_name.values()]
    sent = {method for methods in WRITES.values() for method in methods}
    methods = [f"{service.name}.{method.name}" for service in services for method in service.methods]
    assert sorted(methods) == sorted([*sent, *WITHOUT_DURABLE_EFFECT, *NOT_SENT])
    assert all(any(map(method.startswith, SERVICES.values())) for method in sent)


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.parametrize("ending", ["restart", "leave", "stop without a volume"])
@pytest.mark.parametrize("services", SERVICES.values(), ids=SERVICES)
def test_acknowledged_write_survives_the_shutdown_of_its_node(services, ending, monkeypatch):
    async def shut_down(cluster, client):
        call = asyncio.create_task(client.invoke(SHOP, "worker", "sleep", CALL_ENDS_S - BEFORE_S, timeout=5))
        await asyncio.sleep(-BEFORE_S)
        storage = cluster._simulation.machines["n3"].node._storage
        monkeypatch.setattr(type(storage), "goes_with_node", ending == "stop without a volume")
        if ending == "leave":
            await client.leave(timeout=30)
        else:
            cluster.stop("n3")
        await call

    async def scenario(cluster):
        mesh = Mesh(cluster.client("n1"), cluster._simulation.machines["n1"].node.engine.replica)
        client = cluster.client("n3", timeout=3)
        chosen = [write for write, methods in WRITES.items() if methods[0].startswith(services)]
        attempts = [Attempt(write, number, mesh) for write in chosen for number in range(len(MOMENTS_S))]
        await cluster.advance(1)
        await mesh.client.invoke(SHOP, "ledger", "book")
        await asyncio.gather(*(each.prepare() for each in attempts))
        await cluster.advance(2)
        await asyncio.gather(shut_down(cluster, client), *(each.send(client) for each in attempts))
        await client.close()
        await cluster.advance(5)
        if ending == "restart":
            await cluster.recover()
        await mesh.client.publish(SHOP, "news", keep=True)
        await cluster.advance(PERIOD_S + 10)
        problems = {f"{each.write.__name__} at {each.at_s} s": await each.problem() for each in attempts}
        assert not any(problems.values()), "\n".join(f"{what} {text}" for what, text in problems.items() if text)

    RUNS.clear()
    simulate(scenario, writes.shop(len(MOMENTS_S)), nodes=3)


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize("nodes", [1, 3])
def test_timers_start_if_an_instance_is_spawned_while_the_only_node_with_a_host_stops(nodes):
    async def scenario(cluster):
        for node in cluster.names[1:]:
            cluster.stop(f"{node}.host")
        call = asyncio.create_task(cluster.client("n1").invoke(SHOP, "worker", "sleep", 3))
        await cluster.advance(2)
        cluster.stop("n1")
        await cluster.advance(0.5)
        await cluster.client(cluster.names[-1]).spawn(SHOP, "ann", parent="timed")
        await call
        await cluster.recover()
        await cluster.advance(PERIOD_S + 10)

    RUNS.clear()
    simulate(scenario, writes.shop(1), nodes)
    assert 1 == RUNS["ann"]
