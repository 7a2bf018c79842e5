"""A wall clock that jumps far ahead and back neither delays later removals nor makes them unsafe."""

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.agreement.registers import GONE_MS, REGISTER_TYPE, UNTIL_TAG
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.operation_ids import OPERATION_ID_MS, ids_key
from crdtmesh.replication.update import Update
from tests.unit.crdtmesh.replication.mesh import STOCK, Mesh, increment
from tests.unit.crdtmesh.replication.state.expiry.expiry_helpers import (
    connected,
    expired_in_a_cut,
    pass_by,
    rejoined,
    removed,
)

YEAR_MS = 365 * 86_400_000


def set_clock(mesh: Mesh, name: str, ahead_ms: int) -> None:
    mesh[name].ahead_ms = ahead_ms
    mesh.advance(0)


def test_operation_ids_written_during_the_jump_are_kept_for_the_usual_time() -> None:
    mesh = connected("a")
    replica = mesh["a"].replica
    set_clock(mesh, "a", YEAR_MS)
    replica.apply(Update(STOCK, [increment()], operation_id="x"), wall_ms=mesh.wall_ms + YEAR_MS)
    set_clock(mesh, "a", 0)

    pass_by(mesh, OPERATION_ID_MS / 1000 - 1)
    assert replica.read(ids_key(STOCK)) is not None
    pass_by(mesh, 60)
    assert replica.read(ids_key(STOCK)) is None


def test_low_memory_during_the_jump_does_not_disable_later_polls() -> None:
    mesh = connected("a", "b", "c")
    set_clock(mesh, "b", YEAR_MS)
    mesh["b"].replica.relieve()
    set_clock(mesh, "b", 0)

    expired_in_a_cut(mesh)

    assert 0 == removed(mesh)["b"]


def test_poll_that_failed_during_the_jump_is_repeated() -> None:
    mesh = connected("a", "b", "c")
    expired_in_a_cut(mesh)
    for ahead_ms in (YEAR_MS, 0):
        for name in "abc":
            set_clock(mesh, name, ahead_ms)
    assert 0 == sum(removed(mesh).values())

    rejoined(mesh)

    assert sum(removed(mesh).values()) > 0


@pytest.mark.parametrize("ahead_ms", [0, YEAR_MS])
def test_register_that_was_deleted_during_the_jump_is_removed(ahead_ms: int) -> None:
    mesh = connected("a")
    key = EntryKey("shop", "seat", REGISTER_TYPE)
    deletion = Update(key, [Operation("set", (["", b"", {UNTIL_TAG: GONE_MS}],))], is_linearizable=True, inside=(key,))
    set_clock(mesh, "a", ahead_ms)
    mesh["a"].replica.apply(deletion, wall_ms=mesh.wall_ms + ahead_ms)
    set_clock(mesh, "a", 0)
    assert mesh["a"].replica.read(key) is None

    pass_by(mesh, 60)

    assert {"a": 1} == removed(mesh)
