"""How long a request waits for a node whose standing changes meanwhile."""

import itertools
from types import SimpleNamespace

import pytest

from crdtmesh.engine.catch_up import await_basis
from crdtmesh.runtime.errors import CopyIsBehind
from crdtmesh.runtime.standing.rules import Basis, Rule

pytestmark = pytest.mark.stand_in


def engine_that_waits_and_then_holds(*, has_caught_up):
    """Its clock advances by a millisecond at each reading."""
    rules = itertools.chain([Rule.WAIT], itertools.repeat(Rule.HOLD))
    standing = SimpleNamespace(
        rule=lambda _: next(rules), permits=lambda _: False, has_caught_up=has_caught_up, cause="a peer has more"
    )
    runtime = SimpleNamespace(standing=standing)
    clock = SimpleNamespace(clock_ns=itertools.count(0, 1_000_000).__next__)
    return SimpleNamespace(runtime=runtime, woken=lambda: runtime, watches=clock)


async def test_wait_ends_like_a_hold_once_the_node_has_caught_up():
    engine = engine_that_waits_and_then_holds(has_caught_up=True)

    await await_basis(engine, Basis.DIRECTORY, 10)

    assert 6_000_000 == engine.watches.clock_ns()


async def test_hold_does_not_end_a_wait_while_data_is_missing():
    with pytest.raises(CopyIsBehind, match="a peer has more"):
        await await_basis(engine_that_waits_and_then_holds(has_caught_up=False), Basis.DIRECTORY, 10)
