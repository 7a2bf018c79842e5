"""A handler can return the sets that the operators of its state build."""

import pytest

from crdtmesh.sdk import Context, ORSet, System, action
from crdtmesh.sdk.actors.calls.results import encode_result
from crdtmesh.testing import ActorTestKit
from crdtmesh.wire import payloads


async def test_returned_set_arrives_as_a_sorted_list():
    system = System("shop")

    @system.actor("tags", state=ORSet)
    class Tags:
        @action
        def common(self, ctx: Context[ORSet[str]], tags: list[str]) -> set[str]:
            ctx.state |= {"c", "b", "a"}
            return ctx.state & tags

    async with ActorTestKit.running(system) as kit:
        assert ["a", "c"] == await kit.actor(Tags, "tags").common(["c", "x", "a"])


def test_nested_set_of_mixed_types_is_encoded():
    assert {"found": [["a", 1]]} == payloads.decode(*encode_result({"found": [{1, "a"}]}))


def test_result_that_contains_itself_is_refused():
    result = []
    result.append(result)
    with pytest.raises(payloads.PayloadError):
        encode_result(result)
