"""A rate limits only jobs, so it causes a warning on an actor with a state."""

import pytest

from crdtmesh.sdk import Context, ORSet, System, action
from crdtmesh.sdk.actors.advice import warn_once


def declare(state, **options):
    warn_once.cache_clear()

    @System("clinic").actor("visits", state=state)
    class Visits:
        @action(**options)
        def write(self, ctx: Context) -> None: ...


@pytest.mark.parametrize(("state", "count"), [(None, 0), (ORSet, 1), (dict, 1)])
def test_rate_warns_if_the_actor_has_a_state(caplog, state, count):
    declare(state, rate="1/m")
    assert count == caplog.text.count("the rate of write has no effect")
