"""The holds of ended work, by which a node recognises an attempt that arrives late."""

from collections import Counter
from functools import partial

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.operation_ids import OPERATION_ID_MS
from crdtmesh.runtime.state.held_ids import Hold
from crdtmesh.runtime.state.state_lineage import Lineage, id_hash
from crdtmesh.runtime.turns.deduplication.released_holds import RELEASED_MAX, ReleasedHolds

NOW_MS = 1_700_000_000_000
STOCK = EntryKey("shop", "stock", "LWWRegister")
ENDED, RUNNING = b"ended---", b"running-"


def test_hold_of_ended_work_counts_for_its_state_and_owner_until_its_window_ends():
    released, lineage = ReleasedHolds(), Lineage()
    options = {"now_ms": NOW_MS, "evicted": Counter(), "release": partial(released.add, STOCK, NOW_MS)}
    for name, owner in (("seat", ENDED), ("meal", RUNNING)):
        lineage = lineage.with_hold(name, owner, can_run=RUNNING.__eq__, **options)

    assert not lineage.holds("seat", ENDED)
    assert released.has(STOCK, ENDED, "seat", NOW_MS)
    assert not released.has(STOCK, ENDED, "meal", NOW_MS)
    assert not released.has(STOCK, RUNNING, "seat", NOW_MS)
    assert not released.has(STOCK._replace(key="till"), ENDED, "seat", NOW_MS)
    assert not released.has(STOCK, ENDED, "seat", NOW_MS + OPERATION_ID_MS)


def test_oldest_hold_is_forgotten_at_the_limit():
    released = ReleasedHolds()
    for number in range(RELEASED_MAX + 1):
        released.add(STOCK, NOW_MS, Hold(NOW_MS, ENDED, id_hash(str(number))))

    assert [False, True] == [released.has(STOCK, ENDED, name, NOW_MS) for name in "01"]
