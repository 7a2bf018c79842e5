"""Ordinary jobs whose nested calls find no host. They must pass on the previous release too."""

import pytest

from crdtmesh.sdk import CallError, Context, System, action
from crdtmesh.testing import simulated

pytestmark = pytest.mark.slow


def test_job_falls_back_if_an_optional_service_is_missing():
    def release(*, has_rates):
        system = System("shop")

        class Rates:
            @action
            def today(self, ctx: Context) -> int:
                return 2

        @system.actor("clerk")
        class Clerk:
            @action
            async def price(self, ctx: Context, service: str) -> int:
                try:
                    return await ctx.actor("shop", service, timeout=1).today()
                except CallError:
                    return 1

        if has_rates:
            system.actor("rates")(Rates)
        return system

    @simulated(release(has_rates=True), seeds=[1], count=1)
    async def run(cluster):
        async def price(service):
            return await (await cluster.client().submit("shop", "clerk", "price", service)).result()

        assert (2, 1) == (await price("rates"), await price("misspelt"))
        cluster.restart("n1.host", release(has_rates=False))
        await cluster.advance("10s")
        assert 1 == await price("rates")

    run()
