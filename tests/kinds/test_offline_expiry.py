"""Expiry at a node without a majority."""

from unittest import mock

import pytest

from crdtmesh.observability import logs
from crdtmesh.sdk import Context, System, action
from crdtmesh.testing.cluster.runs import play

pytestmark = pytest.mark.slow

system = System("shop")


@system.actor("cart", unnamed=True, state="ORSet", ttl="5m")
class Cart:
    @action
    def add(self, ctx: Context, item: str) -> None:
        ctx.state.add(item)


def is_logged(test):
    """Returns whether a node has logged an entry that it emptied. That is never a warning."""
    with mock.patch.object(logs, "event", wraps=logs.event) as event:
        run = play(test, [system], 1)
    if run.error is not None:
        raise run.error
    assert "actor.expired_entry_restarted" not in str(run.log)
    return any("actor.expired_entry_restarted" in call.args for call in event.call_args_list)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_partitioned", [False, True])
def test_expired_counter_starts_again_and_its_node_logs_that_if_a_voter_may_have_extended_it(is_partitioned):
    async def test(cluster):
        client = cluster.client("n1")
        visits = client.counter("shop", "visits", ttl=8)
        await visits.increment(10)
        if is_partitioned:
            cluster.partition("n1")
        await cluster.advance(9)
        await visits.increment(1)

        assert 1 == await visits.get()

    assert is_partitioned == is_logged(test)


@pytest.mark.long
def test_node_does_not_log_an_expired_register_that_is_set_again():
    async def test(cluster):
        client = cluster.client("n1")
        session = client.register("shop", "session", ttl=8)
        await session.set("old")
        cluster.partition("n1")
        await cluster.advance(9)
        await session.set("new")

        assert "new" == await session.get()

    assert not is_logged(test)
