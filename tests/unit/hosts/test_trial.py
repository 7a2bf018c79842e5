from crdtmesh.replication.outputs import EntryKey
from simulations.clients.history import Call, Outcome
from tests.hosts.matrix import Cell, whole
from tests.hosts.trial import not_borne, without_effect

CELLS = {cell.name: cell for cell in whole()}


def cell(name: str) -> Cell:
    return CELLS[name]


def test_network_fault_without_effect_is_detected() -> None:
    assert ["faults: no frame was cut"] == without_effect(cell("3-split-none"), {"seen": 9, "delivered": 9}, True)
    assert [] == without_effect(cell("3-split-none"), {"seen": 9, "cut": 1}, True)
    assert [] == without_effect(cell("3-clean-none"), {"seen": 9, "delivered": 9}, True)


def test_every_network_fault_has_a_counter_that_proves_it() -> None:
    silent = {each.network for each in CELLS.values() if not each.network_fault.shows}

    assert {"clean"} == silent


def test_a_disk_that_was_not_full_for_the_node_is_found() -> None:
    assert ["faults: diskfull had no effect on the node"] == without_effect(cell("3-clean-diskfull"), {}, False)


def test_slow_link_passes_if_no_node_is_declared_dead_and_quorums_respond() -> None:
    def asked(outcome: Outcome, count: int) -> list[Call]:
        look = Call(
            number=0, client=0, node="h0", key=EntryKey("s", "k", "ORSet"), operations=(), is_update=False,
            level="majority", invoked_ns=0, outcome=outcome,
        )  # fmt: skip
        return [look] * count

    assert [] == not_borne(asked(Outcome.OK, 99) + asked(Outcome.UNKNOWN, 1), 0)
    assert ["progress: 9 of 99 calls at majority failed"] == not_borne(
        asked(Outcome.OK, 90) + asked(Outcome.UNKNOWN, 9), 0
    )
    assert ["membership: 2 times a node was taken for dead that could be reached"] == not_borne([], 2)
