"""Which results of a host are rolled back turns."""

import pytest

from crdtmesh.edge.adapters.rollbacks import STREAM_ITEM, with_rollback
from crdtmesh.runtime.messages import TurnEffects
from crdtmesh.sdk import StatusError
from crdtmesh.sdk.actors.responses import Response, answered, refused

ERROR = StatusError("unavailable", "try again")


def test_raised_status_is_a_rollback():
    item = refused(Response(is_contract_call=True), ERROR).SerializeToString()
    assert (1, STREAM_ITEM, item, TurnEffects(is_rolled_back=True)) == with_rollback((1, STREAM_ITEM, item, ()))


@pytest.mark.parametrize(
    "payload",
    [answered(Response(is_contract_call=True), ERROR, is_delegated=False).SerializeToString(), b"", b"\xff"],
    ids=["returned status", "no status", "malformed"],
)
def test_other_result_is_unchanged(payload):
    assert (1, STREAM_ITEM, payload, ()) == with_rollback((1, STREAM_ITEM, payload, ()))
