"""A farm's actors, for the tests of expiring work and of per-node actors."""

import asyncio
from datetime import UTC, datetime

from crdtmesh.sdk import System, action, listens, timer
from crdtmesh.testing import simulated

SYSTEM = "farm"
DAILY = {"cron": "0 5 * * *"}

RAN = []
"""(node, what) for each handler that has run in the current simulation."""

idle = System(SYSTEM)


@idle.actor("idle")
class Idle:
    @action
    def nothing(self, ctx):
        pass


def farm(cron=None, **options):
    """Returns a system with the actor `gateway`. `cron` has the options of its schedule."""
    system = System(SYSTEM)

    @system.actor("office")
    class Office:
        @action
        def nothing(self, ctx):
            pass

        @action
        def request(self, ctx, what: str, terms: dict):
            ctx.effect("gateway", "open", what, **terms)

    @system.actor("gateway", **options)
    class Gateway:
        @action
        def open(self, ctx, what: str):
            RAN.append((ctx.node_name, what))
            return ctx.node_name

        @action
        async def rinse(self, ctx):
            RAN.append((ctx.node_name, "rinse"))
            await asyncio.sleep(40)

        @action
        def pass_on(self, ctx):
            return ctx.forward("valve", "open")

        @action
        def request(self, ctx, what: str, terms: dict):
            ctx.effect("gateway", "open", what, metadata=dict(ctx.metadata), **terms)

        @action
        def announce(self, ctx, what: str):
            ctx.broadcast("orders", what, expires="5m")

        @listens("orders", in_order=True)
        def on_order(self, ctx, what: str):
            RAN.append((ctx.node_name, what))

        @timer(**(cron or {"cron": "0 5 1 7 *"}))
        def irrigate(self, ctx):
            RAN.append((ctx.node_name, "cron"))

    return system


def on_farm(cron=None, count=3, **options):
    """Runs a test on a simulated cluster that hosts `farm`, from 04:51."""

    def decorate(test):
        @simulated(farm(cron, **options), seeds=1, count=count, now=datetime(2030, 1, 1, 4, 50, tzinfo=UTC))
        async def run(cluster):
            RAN.clear()
            await cluster.advance("1m")
            await cluster.client("n1").invoke(SYSTEM, "office", "nothing")  # a test without any turn is refused
            await test(cluster)

        def case():
            run()

        return case

    return decorate


def ran_at(*nodes):
    """Returns what has run at these nodes, or at any."""
    return [what for node, what in RAN if not nodes or node in nodes]


def stop_hosts(cluster):
    for node in cluster.names:
        cluster.stop(f"{node}.host")
