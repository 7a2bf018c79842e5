"""A projection whose handler always fails keeps a simulated cluster busy."""

import pytest

from crdtmesh.sdk import Context, System, action, follows
from crdtmesh.testing.cluster import settling, skipping
from crdtmesh.testing.cluster.runs import play

pytestmark = pytest.mark.slow

system = System("shop")


@system.actor("cart", state=dict, history="90d")
class Cart:
    @action
    def put(self, ctx: Context, item: str) -> None:
        ctx.state[item] = 1


@system.actor("popular", state=dict)
class Popular:
    @follows("cart", from_start=True)
    def count(self, ctx: Context, item: str) -> None:
        raise ValueError(f"no price for {item}")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("wait", [lambda cluster: cluster.advance("3d"), lambda cluster: cluster.dead_letters()])
def test_run_that_cannot_end_names_the_projection_and_escapes_its_message(monkeypatch, wait):
    monkeypatch.setattr(skipping, "BUSY_S_MAX", 40)
    monkeypatch.setattr(settling, "_SETTLE_S_MAX", 20)

    async def test(cluster):
        await cluster.client().invoke("shop", "cart", "put", "tea\x1b[2J")
        await wait(cluster)

    run = play(test, [system], 0, count=1)

    assert "The projection shop/popular is stuck" in str(run.error)
    for text in (str(run.error), run.story.text(), run.findings.failures[0].text):
        assert "no price for tea\\x1b[2J" in text
        assert "\x1b" not in text
