"""With `thorough=True`, the simulated cluster tells wrong offline models from right ones."""

from functools import partial

import pytest

from crdtmesh.testing import Counterexample, simulated
from tests.simulation.offline_models import MODELS, late_reading, order_by_clock, tickets
from tests.unit.crdtmesh.testing.cluster.scenarios import Log, retried, system

QUICK = (tickets, late_reading, order_by_clock)
SOME_LONG = [pytest.param(make, marks=() if make in QUICK else pytest.mark.long) for make in MODELS]


def check(make, actor: str, **options) -> None:
    model = make()

    @simulated(model.system, thorough=True, **options)
    async def test(cluster) -> None:
        await model.scenario(cluster, actor)

    test()


@pytest.mark.sampled(1)
@pytest.mark.parametrize("make", SOME_LONG)
def test_wrong_model_fails_within_the_default_seeds(make) -> None:
    with pytest.raises(Counterexample) as found:
        check(make, "wrong")

    assert AssertionError is type(found.value.__cause__)
    assert "without any fault" not in str(found.value)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("make", QUICK)
def test_right_model_passes_an_outage_and_a_wrong_clock(make) -> None:
    check(make, "right", seeds=2)


@pytest.mark.long
@pytest.mark.parametrize("make", MODELS)
def test_right_model_passes_200_seeds(make) -> None:
    check(make, "right", seeds=200)


# In seed 66, the block ends just before a stalled link times out.
@pytest.mark.sampled(1)
@pytest.mark.parametrize("seeds", [[0, 66], pytest.param(200, marks=pytest.mark.long)])
def test_retries_with_one_id_apply_once_despite_outages(seeds) -> None:
    @simulated(system, seeds=seeds)
    async def test(cluster) -> None:
        client = cluster.client()
        async with cluster.faults("offline"):
            for item in "abc":
                await retried(partial(client.actor(Log, "log", operation_id=item).add, item))
        assert list("abcd") == await client.actor(Log, "log").add("d")

    test()
