"""The SDK's errors: either class of a name catches them, and they can be sent to another process."""

import math
import pickle  # noqa: TID251 - process pools of users pickle errors

import pytest

from crdtmesh import sdk
from crdtmesh.crdts import errors as crdt_errors
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.sdk.errors import error_for
from crdtmesh.sdk.state import EntryUpdate, StateClient


def nested(depth):
    return {"a": nested(depth - 1)} if depth else 1


@pytest.mark.parametrize(
    ("name", "change"),
    [
        ("InvalidOperation", lambda: sdk.PNCounter().increment(-1)),
        ("InvalidOperation", lambda: sdk.JsonDocument().update({"k" * 100_000: 1})),
        ("InvalidOperation", lambda: sdk.YDocument().merge(b"\xff\xff")),
        ("InvalidValue", lambda: sdk.ORSet().add(math.nan)),
        ("InvalidValue", lambda: sdk.ORSet().add([sdk.ORSet(), math.nan])),
        ("InvalidValue", lambda: sdk.LWWRegister().set(nested(500))),
        ("InsufficientRights", lambda: sdk.BoundedCounter().decrement(1)),
        ("InsufficientRights", lambda: sdk.BoundedCounter().transfer("other", 1)),
    ],
)
def test_error_of_a_live_state_is_caught_by_the_classes_of_both_packages(name, change):
    with pytest.raises(getattr(crdt_errors, name)) as caught:
        change()

    assert isinstance(caught.value, sdk.InsufficientRights if name == "InsufficientRights" else sdk.InvalidOperation)
    assert ("invalid_operation", "not_applied") == (caught.value.code, caught.value.outcome)


@pytest.mark.parametrize(
    "write",
    [
        lambda state: state.update("s", "k", "ORSet", Operation("add", (math.nan,))),
        lambda state: state.update_together("s", [EntryUpdate("k", "ORSet", Operation("add", (math.nan,)))]),
        lambda state: state.swap("s", "k", math.nan),
        lambda state: state.compare_and_set("s", "k", math.nan, 1),
    ],
)
async def test_value_that_the_client_rejects_is_caught_by_the_classes_of_both_packages(write):
    with pytest.raises(crdt_errors.InvalidValue, match="NaN") as caught:
        await write(StateClient(None))

    assert isinstance(caught.value, sdk.InvalidOperation)
    assert "not_applied" == caught.value.outcome


def test_error_of_a_node_is_caught_by_the_classes_of_the_data_types():
    refusal = sdk.Refused("insufficient_rights").refusal

    assert isinstance(error_for("invalid_operation", "no", "not_applied"), crdt_errors.InvalidOperation)
    assert isinstance(error_for("invalid_operation", "no", "not_applied", refusal), crdt_errors.InsufficientRights)


class SoldOut(sdk.Refused):
    def __init__(self, *, left):
        super().__init__("sold_out", "x" * 2_000, left=left)


@pytest.mark.parametrize(
    "error",
    [
        sdk.Refused("sold_out", "only 3 left", left=3),
        SoldOut(left=3),
        error_for("invalid_operation", "no", "unknown", sdk.Refused("insufficient_rights", has=1).refusal),
        error_for("timeout", "late", "not_applied"),
        error_for("connection_lost", "gone", "unknown"),
    ],
    ids=lambda error: type(error).__name__,
)
def test_error_survives_pickling_as_in_a_process_pool(error):
    copy = pickle.loads(pickle.dumps(error))

    assert (type(error), str(error), vars(error)) == (type(copy), str(copy), vars(copy))
