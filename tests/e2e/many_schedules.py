"""Three nodes keep answering while 100,000 instances get their cron schedules, and at their first occurrence.

A release that adds a timer to a template creates them all. Waits and stalls are judged in CPU time. `make e2e` runs it,
on Linux. `SCHEDULED_INSTANCES` sets another number of instances.
"""

import asyncio
import contextlib
import itertools
import os
import re
import signal
import time
from collections import Counter
from datetime import UTC, datetime, timedelta
from pathlib import Path

from benchmarks.volume import stores
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.registry.instances import registration_key
from crdtmesh.sdk import CallError, Client
from crdtmesh.trial.local_node import LocalNode
from crdtmesh.wire.gen.crdtmesh.v1.kept_calls_pb2 import ListKeptCallsRequest
from tests.e2e.cli import eventually
from tests.e2e.conftest import hosted, linked
from tests.e2e.shop import are_the_voters
from tests.interop.released import PREVIOUS, unpack

TEST_TIMEOUT_S = 3_600.0

NAMES = [f"s{number}" for number in range(int(os.environ.get("SCHEDULED_INSTANCES", "100000")))]
STALL_CPU_S_MAX = 1.0
WAIT_CPU_S_MAX = 5.0  # half of a client's default timeout

ACTORS = """
from crdtmesh.sdk import Context, System, action, timer

system = System("shop")
invoices = open({invoices!r}, "a", buffering=1)

@system.actor("subscription", unnamed=True, state=dict)
class Subscription:
    @action
    def use(self, ctx: Context) -> int:
        ctx.state["uses"] += 1
        return ctx.state["invoices"]

    @timer(cron="{due.minute} {due.hour} * * *")
    def bill(self, ctx: Context) -> None:
        ctx.state["invoices"] += 1
        invoices.write(f"{{ctx.actor}} {{ctx.state['invoices']}}\\n")
"""


class UpgradedNode(LocalNode):
    """A node that starts as the previous release, and gets its host with the upgrade."""

    async def upgrade(self):
        await self.stop()
        del self._environment["PYTHONSAFEPATH"]
        self._environment.update(PYTHONPATH=str(self.folder), CLOCK_PATH=str(self.folder / "clock"))
        self._program = ("tests.e2e.timed_node", "up")
        self.arguments += ("--actors", "billing:system")
        await self.start()
        assert await eventually(lambda: hosted([self]))

    def cpu_s(self):
        user, system = Path(f"/proc/{self.pid}/stat").read_text().split()[13:15]
        return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")

    def longest_stall_s(self):
        return max(map(float, re.findall(r'"stall_cpu_s": ([\d.]+)', self.log_path.read_text())), default=0.0)


class Callers:
    """Calls one instance after the other, and measures the CPU time that a node spends until a call has succeeded."""

    def __init__(self):
        self.longest_waits_s = {}
        self._names = itertools.cycle(NAMES)

    @contextlib.asynccontextmanager
    async def during(self, phase, nodes):
        waits_s, errors, is_over = [], Counter(), False

        async def keep_calling(node):
            async with Client(node.grpc) as client:
                while not is_over:
                    before_s = node.cpu_s()
                    await use(client, next(self._names), errors)
                    waits_s.append(node.cpu_s() - before_s)
                    await asyncio.sleep(0.5)

        began_s, began_cpu_s = time.monotonic(), sum(node.cpu_s() for node in nodes)
        async with asyncio.TaskGroup() as tasks:
            for node in nodes:
                tasks.create_task(keep_calling(node))
            yield
            is_over = True
        self.longest_waits_s[phase] = max(waits_s)
        cpu_s = sum(node.cpu_s() for node in nodes) - began_cpu_s
        print(
            f"{phase}: {time.monotonic() - began_s:.0f} s, {cpu_s:.0f} CPU s; "
            f"{len(waits_s)} calls waited up to {max(waits_s):.2f} CPU s; retried: {dict(errors)}"
        )


async def use(client, name, errors):
    while True:
        try:
            return await client.invoke("shop", name, "use", parent="subscription")
        except CallError as error:
            errors[error.code] += 1
            await asyncio.sleep(0.1)


async def await_schedules(node):
    """Waits until a node lists one schedule for each instance, and no other work."""
    async with Client(node.grpc, timeout=60) as client:
        while True:
            listed = await client.unary("Actors.KeptCalls", ListKeptCallsRequest(limit=1), None)
            if listed.count == len(NAMES):
                return
            await asyncio.sleep(5)


async def start_old_cluster(nodes):
    older = unpack(nodes.folder / "release", PREVIOUS)
    cluster = nodes.started
    for name in "abc":
        cluster.append(UpgradedNode(name, nodes.folder, cluster=nodes.cluster, environment=older, start_timeout_s=120))
    for node in cluster:
        seeds = [f"--join={other.gossip}" for other in cluster if other is not node]
        node.arguments = ("--discovery", "static", "--expected-nodes", "3", *seeds)
    await asyncio.gather(*(node.start() for node in cluster))
    assert await eventually(lambda: are_the_voters(*cluster))
    await asyncio.gather(*(node.stop() for node in cluster))
    instances = [ActorAddress("shop", name, "subscription") for name in NAMES]
    entries = [entry for each in instances for entry in stores.entries_of(each, {"uses": 0, "invoices": 0})]
    entries += [stores.Written(registration_key(each)) for each in instances]
    stores.add_entries([node.folder / node.name for node in cluster], entries)
    await asyncio.gather(*(node.start() for node in cluster))
    return cluster


async def test_nodes_keep_answering_during_the_upgrade_and_the_first_occurrence(nodes):
    due = (datetime.now(UTC) + timedelta(hours=2)).replace(second=0)
    invoices, callers = nodes.folder / "invoices", Callers()
    (nodes.folder / "billing.py").write_text(ACTORS.format(invoices=str(invoices), due=due))
    cluster = await start_old_cluster(nodes)

    await cluster[0].upgrade()
    for node in cluster[1:]:
        async with callers.during(f"upgrade of {node.name}", [each for each in cluster if each is not node]):
            await node.upgrade()
    async with callers.during("new schedules", cluster):
        await await_schedules(cluster[0])
    assert "" == invoices.read_text(), "yesterday's occurrence was made up for"

    (nodes.folder / "clock").write_text(str((due - datetime.now(UTC)).seconds - 3))
    async with callers.during("first occurrence", cluster):
        for node in cluster:
            node.signal(signal.SIGUSR1)
        while invoices.read_text().count("\n") < len(NAMES):  # noqa: ASYNC110 - the hosts write it
            await asyncio.sleep(1)
        await await_schedules(cluster[0])

    stall_s = max(node.longest_stall_s() for node in cluster)
    print(f"longest stall: {stall_s:.2f} CPU s")
    assert {f"{name} 1" for name in NAMES} == set(invoices.read_text().splitlines())
    assert await linked(cluster)
    assert stall_s <= STALL_CPU_S_MAX
    assert {} == {phase: wait_s for phase, wait_s in callers.longest_waits_s.items() if wait_s > WAIT_CPU_S_MAX}
