"""A likeness beside the previous release."""

import pytest

from crdtmesh.common.call_metadata import WAITING_METADATA
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.common.nested_calls import NESTED_METADATA, NestedCall
from crdtmesh.replication.state.entries.operation_ids import CallHashes, hashes_of, ids_key
from crdtmesh.runtime.messages import CallExtra
from tests.unit.crdtmesh.runtime.mesh import ECHO, STOCK, STOCK_KEY, Node

LIKENESS, SLOT = "b" * 16, "c" * 8


@pytest.mark.parametrize(
    ("gate", "dropped", "stored"),
    [
        ("closed", "", CallHashes()),
        ("closed", "tip", CallHashes("tip")),
        ("open", "", CallHashes("", LIKENESS, SLOT)),
        ("open", "tip", CallHashes("tip")),
        ("latched", "tip", CallHashes("tip", LIKENESS, SLOT)),
    ],
)
def test_record_has_a_likeness_only_if_the_previous_release_cannot_misread_it(gate, dropped, stored):
    node = Node()
    host, upgrade = node.connect(), node.runtime.upgrade
    upgrade.older, upgrade.is_latched = ["old"] * (gate == "closed"), gate == "latched"
    nested = NestedCall("n", is_command=True, dropped=dropped, likeness=LIKENESS, slot=SLOT).encoded()

    node.call(
        STOCK, "add", extra=CallExtra({OPERATION_METADATA: "n", WAITING_METADATA: "", NESTED_METADATA: nested}, ECHO)
    )
    (turn,) = host.take()
    host.answer([(turn.number, "", b"", ())], [])

    assert [stored] == hashes_of(node.replica.read(ids_key(STOCK_KEY)), "n")
    assert (gate == "latched") == upgrade.is_latched
