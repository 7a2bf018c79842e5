"""A node's memory of its crashes, and of the tasks that ran during them."""

import pytest

from crdtmesh.runtime.kernel.node_crashes import RECENT_MS, NodeCrashes


def started(stored, wall_ms=0):
    crashes = NodeCrashes()
    crashes.begin(stored, lambda: None, wall_ms=wall_ms)
    return crashes


def crash(crashes, *running, wall_ms=0):
    for task_id in running if crashes.is_watching else ():
        crashes.start_when_stored(task_id, lambda: None)
    return started(crashes.record()[0], wall_ms)


def test_task_is_a_suspect_after_four_crashes_and_the_culprit_after_seven():
    crashes, verdicts = started(None), []
    for _ in range(7):
        crashes = crash(crashes, "poison")
        verdicts.append(crashes.is_suspect("poison") + crashes.is_culprit("poison"))
    assert [0, 0, 0, 1, 1, 1, 2] == verdicts
    assert not crashes.is_suspect("waiting")


def test_node_that_crashes_once_an_hour_stores_no_tasks():
    crashes = started(None)
    for hour in range(5):
        crashes = crash(crashes, wall_ms=hour * RECENT_MS)
        assert not crashes.is_watching


def test_one_record_releases_a_batch_of_starts_in_their_order():
    crashes, order = crash(crash(started(None))), []
    for task_id in "ba":
        crashes.start_when_stored(task_id, lambda task_id=task_id: order.append(task_id))
    assert [] == order
    for start in crashes.record()[1]:
        start()
    assert (["b", "a"], []) == (order, crashes.record()[1])


def test_crash_after_a_quiet_hour_is_a_first_one():
    crashes = crash(crash(started(None)))
    crashes.stop_watching()
    assert not crash(crashes).is_watching


@pytest.mark.parametrize("stored", [b"", b"\xff", b"{}", b"[1, 2, 3]", b'[["x"], [], []]', b'[[0], [["a", null]], []]'])
def test_damaged_record_is_ignored(stored):
    assert not started(stored).is_watching
