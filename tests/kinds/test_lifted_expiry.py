"""Each way to remove a register's expiry, as every node then reports it."""

import pytest

from tests.applications.machines import simulate
from tests.kinds.behind.states import shop

pytestmark = pytest.mark.slow


def test_get_shows_no_expiry_after_a_ttl_of_zero():
    async def scenario(cluster):
        state = cluster.client("n1").state
        ways = {
            "swap": lambda key: state.swap("shop", key, "bert", ttl=0),
            "compare_and_set": lambda key: state.compare_and_set("shop", key, "anna", "bert", ttl=0),
            "set": lambda key: cluster.client("n1").register("shop", key, ttl=0).set("bert"),
            "touch": lambda key: state.update("shop", key, "LWWRegister", [], ttl=0),
        }
        for ttl_s in (60, 86_400):  # a distant time is stored elsewhere
            for way, lift in ways.items():
                key = f"{way}-{ttl_s}"
                await state.swap("shop", key, "anna", ttl=ttl_s)
                assert (await state.get("shop", key)).expires_at is not None
                await lift(key)
                await cluster.advance(1)
                for node in ("n1", "n2"):
                    assert None is (await cluster.client(node).state.get("shop", key)).expires_at, (key, node)

    simulate(scenario, shop)
