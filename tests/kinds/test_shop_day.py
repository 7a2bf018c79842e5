"""A shop's ordinary day logs no warning on which its owner cannot act."""

import itertools

import pytest

from examples.shop.actors import system
from examples.shop.till import Till
from tests.applications.machines import simulate

pytestmark = [pytest.mark.slow, pytest.mark.long]

TILLS = ("n1", "n2", "n3")
LAPTOP = "n4"


class Shop:
    """Three tills and a laptop that does not vote."""

    def __init__(self, cluster):
        self.cluster = cluster
        self._numbers = itertools.count()

    async def sell(self, name):
        await Till(name, self.cluster.client(name)).deliver(f"delivery-{next(self._numbers)}", "tea", 5)
        await Till(name, self.cluster.client(name)).sell(f"sale-{next(self._numbers)}", "tea", "good")

    async def switch_on(self, *names, apart_s):
        for name in names:
            self.cluster.absent.discard(name)
            self.cluster.start(name)
            await self.cluster.wait(apart_s)

    async def cut_power(self, *names, duration_s):
        for name in names:
            self.cluster.absent.add(name)
            self.cluster.crash(name)
        await self.cluster.wait(duration_s)
        await self.switch_on(*names, apart_s=3)
        await self.cluster.wait(20)

    def take_warnings(self):
        """Returns the events since the last call, without their times and nodes."""
        log = self.cluster._simulation.log
        events = {line.split("  ")[-1] for line in log}
        log.clear()
        return events


def test_only_a_till_that_stays_without_power_causes_a_warning():
    async def day(cluster):
        shop = Shop(cluster)
        cluster.add(LAPTOP, votes=False)
        await cluster.wait(10)

        for duration_s in (4, 20, 60):
            await shop.sell(LAPTOP)
            cluster.suspend(LAPTOP, duration_s)
            await cluster.wait(duration_s + 20)
        assert set() == shop.take_warnings()

        for name in (LAPTOP, *TILLS):
            await shop.sell(name)
            await cluster.wait(2)
            await cluster.retire(name)
            await cluster.wait(12)
        assert set() == shop.take_warnings()

        await shop.switch_on(*TILLS, LAPTOP, apart_s=20)
        assert set() == shop.take_warnings()

        await shop.cut_power("n1", duration_s=1)
        await shop.cut_power(*TILLS, LAPTOP, duration_s=20)
        assert set() == shop.take_warnings()

        await shop.cut_power("n1", duration_s=30)
        assert {"member.died member=n1"} == shop.take_warnings()

    simulate(day, system, spare=1)
