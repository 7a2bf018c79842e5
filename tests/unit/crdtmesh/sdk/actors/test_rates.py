"""A rate limits only jobs, so an actor with a state may not declare one."""

import pytest

from crdtmesh.sdk import Context, DefinitionError, ORSet, System, action


@pytest.mark.parametrize("state", [ORSet, dict])
def test_rate_is_refused_only_if_the_actor_has_a_state(state):
    class Visits:
        @action(rate="1/m")
        def write(self, ctx: Context) -> None: ...

    with pytest.raises(DefinitionError, match="the rate of write cannot apply"):
        System("clinic").actor("visits", state=state)(Visits)
    assert Visits is System("clinic").actor("visits")(Visits)
